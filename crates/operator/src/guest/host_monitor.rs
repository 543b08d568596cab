//! Detects failed hosts within seconds, by connecting to the machines that run on them.
//!
//! A healthy host costs one TCP handshake a second, however many guests it runs. The result is only
//! a suspicion, because the operator's own network may be at fault.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use guestcluster_runtime::store::NamespacedName;
use tokio::net::TcpStream;

use crate::mutex::lock;

const INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Consecutive failures after which a host is unreachable.
const ATTEMPTS: usize = 2;
const MAX_CONNECTIONS: usize = 128;

/// A ready machine.
#[derive(Clone, Debug)]
pub struct Backend {
    /// Name of the machine.
    pub machine: String,
    /// Its host.
    pub host: String,
    /// Where its API server listens.
    pub address: SocketAddr,
    /// It has none, so a refusal shows that it runs.
    pub is_worker: bool,
}

/// A shared handle to the monitor.
#[derive(Clone, Debug, Default)]
pub struct HostMonitor(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    backends: BTreeMap<NamespacedName, Vec<Backend>>,
    unreachable: BTreeSet<String>,
}

impl HostMonitor {
    /// Sets a guest's backends, and returns its machines on unreachable hosts.
    pub fn watch(&self, cluster: &NamespacedName, backends: Vec<Backend>) -> BTreeSet<String> {
        let mut state = lock(&self.0);
        let affected = backends
            .iter()
            .filter(|backend| state.unreachable.contains(&backend.host));
        let machines = affected.map(|backend| backend.machine.clone()).collect();
        state.backends.insert(cluster.clone(), backends);
        machines
    }

    /// Drops the backends of a deleted guest.
    pub fn forget(&self, cluster: &NamespacedName) {
        lock(&self.0).backends.remove(cluster);
    }

    /// Calls `notify` for each guest on a host that fails or recovers.
    pub async fn run_forever(self, notify: impl Fn(NamespacedName)) {
        for round in 0..usize::MAX {
            tokio::time::sleep(INTERVAL).await;
            self.probe(round).await.into_iter().for_each(&notify);
        }
    }

    /// Probes every host, and returns the guests on hosts whose state changed.
    pub(crate) async fn probe(&self, round: usize) -> Vec<NamespacedName> {
        let mut hosts = BTreeMap::<String, Vec<(SocketAddr, bool)>>::new();
        for backend in lock(&self.0).backends.values().flatten() {
            hosts
                .entry(backend.host.clone())
                .or_default()
                .push((backend.address, backend.is_worker));
        }
        let probed: BTreeSet<String> = hosts.keys().cloned().collect();
        let unreachable: BTreeSet<String> =
            futures::stream::iter(hosts)
                .map(|(host, addresses)| async move {
                    (!responds(&addresses, round).await).then_some(host)
                })
                .buffer_unordered(MAX_CONNECTIONS)
                .filter_map(std::future::ready)
                .collect()
                .await;
        let mut state = lock(&self.0);
        let changed = &state.unreachable ^ &unreachable;
        for host in changed.intersection(&probed) {
            let reachable = !unreachable.contains(host);
            tracing::info!(host, reachable, "reachability of a host changed");
        }
        state.unreachable = unreachable;
        let guests = state.backends.iter();
        let affected =
            guests.filter(|(_, backends)| backends.iter().any(|b| changed.contains(&b.host)));
        affected.map(|(cluster, _)| cluster.clone()).collect()
    }
}

/// Rotates through the host's machines, so that one broken guest does not implicate the host.
async fn responds(addresses: &[(SocketAddr, bool)], round: usize) -> bool {
    for attempt in 0..ATTEMPTS {
        let (address, is_worker) = addresses[(round + attempt) % addresses.len()];
        match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) if is_worker && error.kind() == ErrorKind::ConnectionRefused => {
                return true;
            }
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn reports_host_until_one_of_its_machines_responds() {
        // Bound sockets refuse connections until they listen.
        let sockets = [(); 2].map(|()| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
            socket
        });
        let backends = sockets.each_ref().map(|socket| Backend {
            machine: "m".to_owned(),
            host: "host-1".to_owned(),
            address: socket.local_addr().unwrap(),
            is_worker: false,
        });
        assert!(responds(&[(backends[0].address, true)], 0).await);
        let guests = ["a", "b"].map(|name| NamespacedName::new("n", name));
        let monitor = HostMonitor::default();
        let watch = |n: usize| monitor.watch(&guests[n], vec![backends[n].clone()]);
        assert!(watch(0).is_empty() && watch(1).is_empty());
        assert_eq!(monitor.probe(0).await, guests);
        assert!(watch(0).contains("m"));
        assert_eq!(monitor.probe(1).await, []);
        let [_refusing, socket] = sockets;
        let _listener = socket.listen(8).unwrap();
        assert_eq!(monitor.probe(2).await, guests);
        assert!(watch(0).is_empty());
    }
}
