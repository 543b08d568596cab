//! Keeps connections to the application open, with requests and responses above any MTU.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_runtime::clock::monotonic;
use kube::ResourceExt;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::application::{self, METRICS_PORT};
use super::guest::Guest;
use super::log;

/// The proxies choose a Node and a replica at random. This many connections take every path.
const CONNECTIONS: usize = 32;
const JUMBO_MTU: usize = 9216;
const MAX_RESPONSE_BYTES: usize = 1 << 20;
/// CoreDNS closes a connection that idles for five seconds.
const PAUSE: Duration = Duration::from_secs(1);
const STALLED_AFTER: Duration = Duration::from_secs(10);
const LAST_CHUNK: &[u8] = b"\r\n0\r\n\r\n";

pub(super) async fn run(guest: &Guest, hold: Duration) -> Result<String> {
    let host = Box::pin(application::serve(guest, true)).await?;
    log(&format!("  holding the connections for {hold:?}"));
    let open = |_| keep_open((host.clone(), METRICS_PORT), hold);
    let connections: JoinSet<_> = (0..CONNECTIONS).map(open).collect();
    let results = connections.join_all().await;
    let failed = results.iter().filter(|result| result.is_err()).count();
    let pages: Result<Vec<_>> = results.into_iter().collect();
    let pages = pages.with_context(|| format!("{failed} of {CONNECTIONS} connections broke"))?;
    for replica in application::replicas(&guest.connect().await?).await? {
        let name = replica.name_any();
        let was_reached = pages.iter().any(|page| page.contains(&name));
        ensure!(was_reached, "no connection reached Pod {name}");
    }
    let size = pages.iter().map(String::len).min().unwrap_or_default();
    Ok(format!(
        "Kept {CONNECTIONS} connections for {hold:?}, with responses of {size} bytes from both replicas"
    ))
}

/// Returns the last response. An HTTP client would hide a broken connection by opening another.
pub(super) async fn keep_open(address: (String, u16), hold: Duration) -> Result<String> {
    let stream = timeout(STALLED_AFTER, TcpStream::connect(address)).await;
    let (mut stream, opened) = (stream.context("cannot connect")??, monotonic());
    loop {
        let age = opened.elapsed();
        let page = timeout(STALLED_AFTER, fetch(&mut stream)).await.ok();
        let page = page.context("it stalled").flatten();
        // A black hole need not look like a stall: the server may give up on the request first.
        let page = page.with_context(|| match age.as_secs() {
            0 => "a first large transfer failed, so check the MTU between the hosts".to_owned(),
            age => format!("one lasted {age}s, so check the timeouts of load balancers and NAT"),
        })?;
        if age >= hold {
            return Ok(page);
        }
        sleep(PAUSE).await;
    }
}

async fn fetch(stream: &mut TcpStream) -> Result<String> {
    let (padding, mut page) = ("x".repeat(JUMBO_MTU), Vec::new());
    let request = format!("GET /metrics HTTP/1.1\r\nHost: gameday\r\nPadding: {padding}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    while !page.ends_with(LAST_CHUNK) {
        ensure!(stream.read_buf(&mut page).await? > 0, "it was closed");
        ensure!(page.len() < MAX_RESPONSE_BYTES, "the response has no end");
    }
    Ok(String::from_utf8_lossy(&page).into_owned())
}
