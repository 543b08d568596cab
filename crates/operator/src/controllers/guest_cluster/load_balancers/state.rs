//! Remembers a guest's Services between reconciles, and probes new backends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use guestcluster_planner::load_balancers::{GuestService, ServiceRef, ServiceStatus};
use guestcluster_planner::observed::{Probe, Vmi};
use guestcluster_shell::clock::Instant;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::controllers::guest_cluster::state::ProbeState;

/// A backend is added after this time even if no probe succeeds, as with UDP or without endpoints.
const WARM_UP_TIMEOUT: Duration = Duration::from_secs(60);
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const MAX_PROBED_MACHINES: usize = 16;

/// What is remembered between reconciles.
#[derive(Debug, Default)]
pub struct State {
    pub(super) services: ProbeState<Vec<GuestService>>,
    pub(super) watch: Option<Watch>,
    /// Until when each new backend is probed, by VMI UID.
    warm_up: BTreeMap<String, Instant>,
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
        now: Instant,
    ) -> BTreeMap<String, Vec<u16>> {
        let previous = std::mem::take(&mut self.warm_up);
        self.accepted
            .retain(|uid, _| candidates.iter().any(|(_, vmi, _)| vmi.meta.uid == *uid));
        candidates.retain(|(_, vmi, ports)| {
            let deadline = previous
                .get(&vmi.meta.uid)
                .copied()
                .unwrap_or(now + WARM_UP_TIMEOUT);
            self.warm_up.insert(vmi.meta.uid.clone(), deadline);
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
        warming_up
    }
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
    use guestcluster_shell::clock::monotonic;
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
        let is_warm = async |state: &mut State, now| {
            state
                .probe_backends(vec![(&name, &vmi, vec![port])], now)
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
        let next = state.probe_backends(vec![(&name, &vmi, Vec::new())], now);
        assert_eq!(next.await.len(), 1);

        let closed = TcpSocket::new_v4().unwrap();
        closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let both = vec![closed.local_addr().unwrap().port(), port];
        let next = state.probe_backends(vec![(&name, &vmi, both)], now);
        assert_eq!(next.await[&name], [port]);
    }
}
