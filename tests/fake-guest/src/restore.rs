//! Snapshots, and the guests that start from them.
//!
//! A snapshot file holds only an ID. It passes through the real backup and restore Pods, and selects
//! the objects that the restored guest starts with.

use std::net::SocketAddrV4;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::objects::Objects;
use crate::reply::Reply;
use crate::runtime::Shared;
use crate::world::{Key, World};

/// Enough for a gate that stays closed while a restore is paused.
const ATTEMPTS: usize = 1200;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(500);

impl World {
    /// Keeps the objects, and responds with their ID and its digest.
    pub(crate) fn take_snapshot(&mut self, objects: Objects) -> Reply {
        let id: u64 = rand::random();
        self.snapshots.insert(id, objects);
        let data = id.to_be_bytes();
        let line = |blob: &[u8]| json!({ "result": { "blob": STANDARD.encode(blob) } });
        Reply::Text(
            200,
            format!("{}\n{}\n", line(&data), line(&Sha256::digest(data))),
        )
    }

    /// Connects workers to whichever control plane of their guest is up: the restored one, or the
    /// old one after a cancel.
    pub(crate) fn follow_endpoints(&mut self) {
        for cluster in self.restored.clone() {
            let serving: Vec<u64> = self.available(&cluster).map(|(id, _)| *id).collect();
            let Some(&id) = serving.first() else { continue };
            let is_worker = |key: &&Key| {
                self.booted(key)
                    .is_some_and(|(disk, boot)| disk.cluster == cluster && !boot.is_control_plane())
            };
            let others = self.machines.iter().filter(|(other, _)| **other != id);
            let workers = others.flat_map(|(_, machines)| machines).filter(is_worker);
            for worker in workers.cloned().collect::<Vec<_>>() {
                for machines in self.machines.values_mut() {
                    machines.remove(&worker);
                }
                self.assign_to_guest(&worker, id);
            }
            if let (Some((namespace, name)), [_, _, ..]) = (
                self.machines.get(&id).and_then(|all| all.first()),
                &*serving,
            ) {
                let violation = format!("{namespace}/{name} runs beside another control plane");
                if !self.violations.contains(&violation) {
                    self.violations.push(violation);
                }
            }
        }
    }
}

/// Downloads a snapshot to a disk. The machine's boot fails if that never succeeds.
pub async fn download(shared: Arc<Shared>, disk: String, server: SocketAddrV4, tls: ClientConfig) {
    let connector = TlsConnector::from(Arc::new(tls));
    for _ in 0..ATTEMPTS {
        if let Ok(Ok(id)) = tokio::time::timeout(ATTEMPT_TIMEOUT, fetch(&connector, server)).await {
            shared.world().disks.entry(disk).or_default().snapshot = Some(id);
            return;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn fetch(connector: &TlsConnector, server: SocketAddrV4) -> anyhow::Result<u64> {
    let stream = TcpStream::connect(server).await?;
    let stream = connector.connect("snapshot".try_into()?, stream).await?;
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let request = http::Request::get("/snapshot.db").body(Empty::<Bytes>::new())?;
    let body = sender.send_request(request).await?.collect().await?;
    let body = body.to_bytes();
    Ok(u64::from_be_bytes(
        *body.first_chunk().context("no snapshot")?,
    ))
}
