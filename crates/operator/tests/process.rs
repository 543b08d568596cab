//! The operator binary against a real API server, without KubeVirt.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod drains;

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::spec::GuestCluster;
use guestcluster_envtest::{Server, tools};
use kube::{Client, Config, CustomResourceExt};
use serde_json::{Value, json};
use tokio::process::{Child, Command};

const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

async fn start_server() -> Server {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    for crd in [GuestCluster::crd(), HostMaintenance::crd()] {
        create(&server, CRDS, json!(crd)).await;
        let list = format!("/apis/guestcluster.dev/v1alpha1/{}", crd.spec.names.plural);
        wait_for(&server.admin(), &list, "items").await;
    }
    server
}

/// Returns the process and a client for its probes.
fn start_operator(server: &Server, flag: &str) -> (Child, Client) {
    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let process = Command::new(env!("CARGO_BIN_EXE_guestcluster-operator"))
        .args([flag, "--lease-namespace=default", "--log-level=error"])
        .arg(format!("--http-address={address}"))
        .env("KUBECONFIG", server.kubeconfig())
        // A loopback server is never proxied. This proxy would refuse every tunnel.
        .env("HTTPS_PROXY", format!("http://{address}"))
        .env("NO_PROXY", "10.*,<local>")
        .kill_on_drop(true)
        .spawn();
    let mut config = Config::new(format!("http://{address}").parse().unwrap());
    config.default_retry = false;
    (process.unwrap(), Client::try_from(config).unwrap())
}

async fn create(server: &Server, path: &str, object: Value) -> Value {
    let request = http::Request::post(path).header("Content-Type", "application/json");
    let request = request.body(object.to_string().into_bytes()).unwrap();
    server.admin().request(request).await.unwrap()
}

/// Creates a CRD without a schema.
async fn create_crd(server: &Server, group: &str, version: &str, kind: &str) {
    let plural = format!("{}s", kind.to_lowercase());
    let schema = json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true });
    let crd = json!({
        "metadata": { "name": format!("{plural}.{group}") },
        "spec": {
            "group": group, "scope": "Namespaced", "names": { "kind": kind, "plural": plural },
            "versions": [{
                "name": version, "served": true, "storage": true,
                "schema": { "openAPIV3Schema": schema },
            }],
        },
    });
    create(server, CRDS, crd).await;
    wait_for(
        &server.admin(),
        &format!("/apis/{group}/{version}/{plural}"),
        "items",
    )
    .await;
}

/// Polls until the response, as `success: BODY` or `failure: ERROR`, contains `expected`.
async fn wait_for(client: &Client, path: &str, expected: &str) {
    let mut text = String::new();
    for _ in 0..600 {
        let request = http::Request::get(path).body(Vec::new()).unwrap();
        text = match client.request_text(request).await {
            Ok(body) => format!("success: {body}"),
            Err(error) => format!("failure: {error:?}"),
        };
        if text.contains(expected) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("{path} never showed {expected}: {text}");
}

#[tokio::test]
#[ignore = "needs tools"]
async fn standby_is_not_ready_without_cluster_api() {
    let server = start_server().await;
    let lease = json!({
        "metadata": { "name": "guestcluster-operator" },
        "spec": { "holderIdentity": "leader", "leaseDurationSeconds": 3600 },
    });
    let leases = "/apis/coordination.k8s.io/v1/namespaces/default/leases";
    create(&server, leases, lease).await;
    let (_operator, probes) = start_operator(&server, "--capk-provider");
    wait_for(&probes, "/readyz", "Cluster API is not installed").await;
    create_crd(&server, "cluster.x-k8s.io", "v1beta2", "Cluster").await;
    wait_for(&probes, "/readyz", "Provider KubeVirt").await;
    create_crd(
        &server,
        "infrastructure.cluster.x-k8s.io",
        "v1alpha1",
        "KubevirtMachine",
    )
    .await;
    wait_for(&probes, "/readyz", "success: ").await;
    wait_for(&server.admin(), leases, r#""holderIdentity":"leader""#).await;
}
