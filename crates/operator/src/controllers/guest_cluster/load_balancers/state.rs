//! Remembers a guest's Services between reconciles, and probes new backends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use guestcluster_planner::model::load_balancers::guest_service::{
    GuestService, ServiceRef, ServiceStatus,
};
use guestcluster_planner::model::observed::{Probe, Vmi};
use guestcluster_runtime::clock::Instant;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::controllers::guest_cluster::state::ProbeState;

/// A backend is added after this time even if no probe succeeds, as with UDP or without endpoints.
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// The warm-up is extended up to this limit while another backend accepts the probed port.
const SLOW_PROXY_TIMEOUT: Duration = Duration::from_secs(600);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const MAX_PROBED_MACHINES: usize = 16;
const MAX_COMPARED_BACKENDS: usize = 4;

/// What is remembered between reconciles.
#[derive(Debug, Default)]
pub struct State {
    pub(super) services: ProbeState<Vec<GuestService>>,
    pub(super) watch: Option<Watch>,
    /// From when until when each new backend is probed, by VMI UID.
    warm_up: BTreeMap<String, (Instant, Instant)>,
    /// The ports of each one's last successful probe, by VMI UID.
    accepted: BTreeMap<String, Vec<u16>>,
}

#[derive(Debug)]
pub(super) struct Watch {
    pub(super) started: Instant,
    pub(super) pause: Duration,
    /// The API servers at that time. A change may have cut the connection.
    pub(super) servers: BTreeSet<String>,
    pub(super) has_ended: Arc<AtomicBool>,
    /// Aborts the task when dropped.
    pub(super) _task: JoinSet<()>,
}

impl State {
    /// Keeps a write from being repeated before the next list.
    pub(super) fn record_status(&mut self, id: &ServiceRef, status: Option<&ServiceStatus>) {
        if let Probe::Known(services) = &mut self.services.answer
            && let Some(service) = services.iter_mut().find(|service| service.id == *id)
        {
            service.status = status.cloned();
        }
    }

    /// Returns the candidates that are still warming up, with the ports that already accept.
    pub(super) async fn probe_backends(
        &mut self,
        mut candidates: Vec<(&String, &Vmi, Vec<u16>)>,
        vmis: &BTreeMap<String, Vmi>,
        now: Instant,
    ) -> BTreeMap<String, Vec<u16>> {
        let previous = std::mem::take(&mut self.warm_up);
        self.accepted
            .retain(|uid, _| candidates.iter().any(|(_, vmi, _)| vmi.meta.uid == *uid));
        candidates.retain(|(_, vmi, ports)| {
            let (since, deadline) = previous
                .get(&vmi.meta.uid)
                .copied()
                .unwrap_or((now, now + WARM_UP_TIMEOUT));
            self.warm_up.insert(vmi.meta.uid.clone(), (since, deadline));
            now < deadline && self.accepted.get(&vmi.meta.uid) != Some(ports)
        });
        let mut warming_up: BTreeMap<_, _> = candidates
            .iter()
            .map(|(name, ..)| ((*name).clone(), Vec::new()))
            .collect();
        let probes = candidates
            .iter()
            .take(MAX_PROBED_MACHINES)
            .map(|(_, vmi, ports)| open_ports(vmi, ports));
        let results = futures::future::join_all(probes).await;
        for ((name, vmi, ports), open) in candidates.iter().zip(results) {
            if open.is_empty() || open != *ports {
                warming_up.insert((*name).clone(), open);
            } else {
                self.accepted.insert(vmi.meta.uid.clone(), ports.clone());
                warming_up.remove(*name);
            }
        }
        let mut closed = Vec::new();
        for (name, vmi, ports) in &candidates {
            let open = warming_up.get(*name).unwrap_or(ports);
            let missing = ports.iter().filter(|port| !open.contains(port));
            closed.extend(missing.map(|port| (&vmi.meta.uid, *port)));
        }
        let served = served_ports(vmis, closed.iter().map(|(_, port)| *port).collect()).await;
        for (uid, _) in closed.into_iter().filter(|(_, port)| served.contains(port)) {
            if let Some((since, deadline)) = self.warm_up.get_mut(uid) {
                *deadline = (now + WARM_UP_TIMEOUT).min(*since + SLOW_PROXY_TIMEOUT);
            }
        }
        warming_up
    }
}

/// Returns those of `ports` that a current backend accepts. Backends of `Local` Services are asked first.
async fn served_ports(vmis: &BTreeMap<String, Vmi>, ports: BTreeSet<u16>) -> Vec<u16> {
    if ports.is_empty() {
        return Vec::new();
    }
    let labels = |vmi: &Vmi| {
        vmi.launcher
            .as_ref()
            .map_or(0, |pod| pod.backend_labels.len())
    };
    let mut backends: Vec<_> = vmis.values().filter(|vmi| labels(vmi) > 0).collect();
    backends.sort_by_key(|vmi| std::cmp::Reverse(labels(vmi)));
    backends.truncate(MAX_COMPARED_BACKENDS);
    let ports = Vec::from_iter(ports);
    let probes = backends.iter().map(|vmi| open_ports(vmi, &ports));
    futures::future::join_all(probes).await.concat()
}

async fn open_ports(vmi: &Vmi, ports: &[u16]) -> Vec<u16> {
    let attempts = ports.iter().copied().map(|port| async move {
        let connection = TcpStream::connect((vmi.address.as_deref()?, port));
        timeout(CONNECT_TIMEOUT, connection).await.ok()?.ok()?;
        Some(port)
    });
    let results = futures::future::join_all(attempts).await;
    results.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::Launcher;
    use guestcluster_runtime::clock::monotonic;
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn backend_warms_up_until_it_accepts_or_times_out() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let (name, port) = ("m".to_owned(), socket.local_addr().unwrap().port());
        let vmi = Vmi {
            address: Some("127.0.0.1".to_owned()),
            ..Vmi::default()
        };
        let others = &BTreeMap::new();
        let is_warm = async |state: &mut State, now| {
            state
                .probe_backends(vec![(&name, &vmi, vec![port])], others, now)
                .await
                .is_empty()
        };
        let (mut state, now) = (State::default(), monotonic());
        assert!(!is_warm(&mut state, now).await);
        assert!(is_warm(&mut state, now + WARM_UP_TIMEOUT).await);
        let _listener = socket.listen(2).unwrap();
        let mut state = State::default();
        assert!(is_warm(&mut state, now).await);
        // The next probe may be for another Service.
        let next = state.probe_backends(vec![(&name, &vmi, Vec::new())], others, now);
        assert_eq!(next.await.len(), 1);

        let closed = TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let both = vec![closed.local_addr().unwrap().port(), port];
        let next = state.probe_backends(vec![(&name, &vmi, both)], others, now);
        assert_eq!(next.await[&name], [port]);
    }

    #[rstest::rstest]
    #[case::always(u64::MAX, 600)]
    #[case::until_its_pod_is_evicted(90, 150)]
    #[tokio::test]
    async fn machines_stay_out_while_they_refuse_what_a_backend_accepts(
        #[case] accepts_until: u64,
        #[case] joins_at: u64,
    ) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let vmi = |uid: usize, address: &str| {
            let mut vmi = Vmi::default();
            (vmi.meta.uid, vmi.address) = (uid.to_string(), Some(address.to_owned()));
            vmi
        };
        let new: Vec<_> = (0..=MAX_PROBED_MACHINES)
            .map(|uid| vmi(uid, "127.0.0.2"))
            .collect();
        let launcher = Some(Launcher {
            backend_labels: ["backend".to_owned()].into(),
            ..Launcher::default()
        });
        let mut others: BTreeMap<_, _> = [(
            "old".to_owned(),
            Vmi {
                launcher,
                ..vmi(99, "127.0.0.1")
            },
        )]
        .into();
        let (mut state, start) = (State::default(), monotonic());
        for second in (0..=joins_at).step_by(30) {
            if second > accepts_until {
                others
                    .get_mut("old")
                    .unwrap()
                    .address
                    .clone_from(&new[0].address);
            }
            let candidates = new
                .iter()
                .map(|vmi| (&vmi.meta.uid, vmi, vec![port]))
                .collect();
            let probe =
                state.probe_backends(candidates, &others, start + Duration::from_secs(second));
            let expected = if second < joins_at { new.len() } else { 0 };
            assert_eq!(probe.await.len(), expected, "after {second} s");
        }
    }
}
