//! Tests the controller runtime against a real API server from `GUESTCLUSTER_TOOLS`. The scenarios
//! share the server, each in its own namespace.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod prober;
mod scenarios;
mod strings;

use std::path::Path;

use guestcluster_envtest::Server;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tools"]
async fn real_api_server_scenarios() {
    let tools = guestcluster_envtest::tools();
    let server = Server::start(&tools, Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    scenarios::run(&server).await;
    prober::finds_a_lost_write(&server).await;
    strings::survive_an_apply(&server).await;
    strings::survive_kubectl(&server);
}
