//! Takes one reading of a guest, within limits on time and memory.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join, join_all, ready};
use http::Request;
use http_body_util::BodyExt as _;
use kube::Client;
use kube::client::Body;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::etcd::Member;
use super::pressure::Pressure;
use crate::guest::client_cache::{ClientCache, ClientKey};
use crate::handoff::guest_metrics::Targets;

/// Longer than a probe's, because the slow machines are those of interest.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const NODES_TIMEOUT: Duration = Duration::from_secs(60);
/// etcd's own series sort before those of Go and gRPC, and a summary's Node precedes its Pods.
const HEAD_BYTES: usize = 128 << 10;
/// Each concurrent read costs a TLS handshake, which only large guests need.
const NODES_PER_CONNECTION: usize = 16;
const MAX_CONNECTIONS: usize = 4;

/// What the machines reported, by name.
pub(super) struct Reading {
    pub members: Vec<(String, Member)>,
    pub nodes: Vec<(String, Pressure)>,
}

impl Reading {
    pub fn compare_with(&mut self, last: Self) {
        for (name, last) in last.members {
            if let Some((_, member)) = self.members.iter_mut().find(|(own, _)| *own == name) {
                member.compare_with(last);
            }
        }
    }
}

pub(super) async fn guest(clients: ClientCache, targets: Targets) -> Reading {
    let members = targets.members.into_iter();
    let members = join_all(members.map(|(name, target)| member(&clients, name, target)));
    let nodes = async {
        let client = clients.uncached(&targets.api?, READ_TIMEOUT).await.ok()?;
        Some(nodes(&client, targets.nodes).await)
    };
    let (members, nodes) = join(members, Box::pin(nodes)).await;
    Reading {
        members,
        nodes: nodes.unwrap_or_default(),
    }
}

async fn member(clients: &ClientCache, name: String, key: ClientKey) -> (String, Member) {
    let mut text = None;
    if let Ok(client) = clients.get(&key).await {
        text = head(&client, &name, "/metrics").await;
    }
    // The probe's client saves a handshake, but does not wait as long.
    if text.is_none()
        && let Ok(client) = clients.uncached(&key, READ_TIMEOUT).await
    {
        text = head(&client, &name, "/metrics").await;
    }
    let text = String::from_utf8(text.unwrap_or_default());
    (name, Member::parse(&text.unwrap_or_default()))
}

pub(super) async fn nodes(client: &Client, names: Vec<String>) -> Vec<(String, Pressure)> {
    let connections = (1 + names.len() / NODES_PER_CONNECTION).min(MAX_CONNECTIONS);
    let read = |name: String| async move {
        // `only_cpu_and_memory` would omit I/O.
        let path = format!("/api/v1/nodes/{name}/proxy/stats/summary");
        let pressure = Pressure::parse(&head(client, &name, &path).await?)?;
        Some((name, pressure))
    };
    futures::stream::iter(names)
        .map(read)
        .buffer_unordered(connections)
        .take_until(sleep(NODES_TIMEOUT))
        .filter_map(ready)
        .collect()
        .await
}

/// Returns the start of a response. The rest is read, up to the client's limit, only to keep the
/// connection.
async fn head(client: &Client, machine: &str, path: &str) -> Option<Vec<u8>> {
    let read = async {
        let response = client.send(Request::get(path).body(Body::empty())?).await?;
        anyhow::ensure!(response.status().is_success(), response.status());
        let mut body = response.into_body().into_data_stream();
        let mut head = Vec::with_capacity(HEAD_BYTES);
        while let Some(chunk) = body.next().await.transpose()? {
            head.extend_from_slice(&chunk[..chunk.len().min(HEAD_BYTES - head.len())]);
        }
        Ok(head)
    };
    let result = timeout(READ_TIMEOUT, read).await;
    result
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .inspect_err(|error| debug!(machine, path, %error, "cannot read metrics"))
        .ok()
}
