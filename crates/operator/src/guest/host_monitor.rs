//! Detects failed hosts within seconds, by connecting to the machines that run on them.
//!
//! A healthy host costs one TCP handshake a second, however many guests it runs. The result is only
//! a suspicion, because the operator's own network may be at fault.
//!
//! A host with API servers is judged by those alone, because a site may shield its workers.

use std::collections::{BTreeMap, BTreeSet, HashMap};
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

/// The address of each attempt, and whether it is a worker's.
type Targets = [(SocketAddr, bool); ATTEMPTS];

impl State {
    /// Rotates through each host's machines, so that one broken guest does not implicate the host.
    fn targets(&self, round: usize) -> BTreeMap<String, Targets> {
        let mut hosts = HashMap::<&str, [Vec<&Backend>; 2]>::new();
        for backend in self.backends.values().flatten() {
            hosts.entry(&backend.host).or_default()[usize::from(backend.is_worker)].push(backend);
        }
        let choose = |(host, [members, workers]): (&str, [Vec<&Backend>; 2])| {
            let all = if members.is_empty() { workers } else { members };
            let chosen = std::array::from_fn(|attempt| all[(round + attempt) % all.len()]);
            (
                host.to_owned(),
                chosen.map(|own| (own.address, own.is_worker)),
            )
        };
        hosts.into_iter().map(choose).collect()
    }
}

impl HostMonitor {
    /// Sets a guest's backends, and returns its control-plane machines on unreachable hosts.
    pub fn watch(&self, cluster: &NamespacedName, backends: Vec<Backend>) -> BTreeSet<String> {
        lock(&self.0).backends.insert(cluster.clone(), backends);
        self.affected(cluster, |backend| !backend.is_worker)
    }

    /// Returns all of a guest's machines on unreachable hosts.
    pub fn suspects(&self, cluster: &NamespacedName) -> BTreeSet<String> {
        self.affected(cluster, |_| true)
    }

    fn affected(&self, cluster: &NamespacedName, counts: fn(&Backend) -> bool) -> BTreeSet<String> {
        let state = lock(&self.0);
        let backends = state.backends.get(cluster).into_iter().flatten();
        backends
            .filter(|backend| counts(backend) && state.unreachable.contains(&backend.host))
            .map(|backend| backend.machine.clone())
            .collect()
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
        let hosts = lock(&self.0).targets(round);
        let probed: BTreeSet<String> = hosts.keys().cloned().collect();
        let unreachable: BTreeSet<String> = futures::stream::iter(hosts)
            .map(|(host, targets)| async move { (!responds(targets).await).then_some(host) })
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

async fn responds(targets: Targets) -> bool {
    for (address, is_worker) in targets {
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
        assert!(responds([(backends[0].address, true); ATTEMPTS]).await);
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

    #[tokio::test]
    async fn api_servers_speak_for_the_workers_on_their_host() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let backend = |machine: &str, address, is_worker| Backend {
            machine: machine.to_owned(),
            host: "host-1".to_owned(),
            address,
            is_worker,
        };
        let member = backend("member", refusing.local_addr().unwrap(), false);
        let worker = backend("worker", listener.local_addr().unwrap(), true);
        let (monitor, guest) = (HostMonitor::default(), NamespacedName::new("n", "a"));
        let both = vec![member, worker.clone()];
        monitor.watch(&guest, both.clone());
        monitor.probe(0).await;
        assert!(listener.accept().is_err(), "a second probe of the host");
        assert_eq!(monitor.watch(&guest, both), ["member".to_owned()].into());
        assert_eq!(monitor.suspects(&guest).len(), 2);

        monitor.watch(&guest, vec![worker]);
        monitor.probe(1).await;
        assert!(listener.accept().is_ok() && monitor.suspects(&guest).is_empty());
    }
}
