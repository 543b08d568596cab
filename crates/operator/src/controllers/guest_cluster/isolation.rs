//! Finds out whether the infrastructure enforces a guest's NetworkPolicy.
//!
//! The policy admits the operator to the API server, but not to the kubelet. A dropped connection takes
//! its whole timeout, so the probe runs in the background.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_api::names;
use guestcluster_bootstrap::API_SERVER_PORT;
use guestcluster_planner::model::observed::{NetworkPolicy, Observed, Probe};
use guestcluster_runtime::clock::{Instant, monotonic};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::scope::Scope;
use super::state::{ClusterState, ClusterStates};
use super::targets::members;
use crate::mutex::lock;

const KUBELET_PORT: u16 = 10250;
const INTERVAL: Duration = Duration::from_secs(300);
const RETRY: Duration = Duration::from_secs(30);
/// Covers one lost SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a CNI may take to enforce a new policy.
const GRACE: Duration = Duration::from_secs(10);

/// What is remembered between reconciles.
#[derive(Debug, Default)]
pub struct State {
    answer: Arc<Mutex<Probe<bool>>>,
    /// When the policy was first seen.
    seen: Option<Instant>,
    started: Option<Instant>,
    task: JoinSet<()>,
}

pub(super) fn observe(
    states: &ClusterStates,
    scope: &Scope<'_>,
    observed: &mut Observed,
    state: &mut ClusterState,
) {
    observed.isolation.is_enforced = latest(states, scope, observed, &mut state.isolation);
}

/// Returns the last result, and starts a probe if one is due.
fn latest(
    states: &ClusterStates,
    scope: &Scope<'_>,
    observed: &Observed,
    state: &mut State,
) -> Probe<bool> {
    let name = names::network_policy(&scope.key.name);
    let policy = observed.network_policies.get(&name);
    if !policy.is_some_and(NetworkPolicy::restricts_ingress) {
        *state = State::default();
        return Probe::NotProbed;
    }
    let age = monotonic().saturating_duration_since(*state.seen.get_or_insert_with(monotonic));
    let answer = lock(&state.answer).clone();
    let interval = if answer == Probe::Known(true) {
        INTERVAL
    } else {
        RETRY
    };
    let is_due = state.started.is_none_or(|at| monotonic() >= at + interval);
    if let Some(address) = is_due.then(|| target(observed)).flatten() {
        let (slot, queue, key) = (
            state.answer.clone(),
            states.queue.clone(),
            scope.key.clone(),
        );
        (state.started, state.task) = (Some(monotonic()), JoinSet::new());
        state.task.spawn(async move {
            sleep(GRACE.saturating_sub(age)).await;
            let [open, closed] =
                [API_SERVER_PORT, KUBELET_PORT].map(|port| SocketAddr::new(address, port));
            let new = probe(open, closed).await;
            let old = std::mem::replace(&mut *lock(&slot), new.clone());
            if let Some(queue) = queue.filter(|_| old != new) {
                queue.add(key);
            }
        });
    }
    answer
}

/// Returns the Pod IP of a control-plane machine whose kubelet listens. A ClusterIP may be masqueraded.
fn target(observed: &Observed) -> Option<IpAddr> {
    let nodes = &observed.guest.known()?.nodes;
    members(observed).iter().find_map(|backend| {
        let name = &backend.machine;
        let vmi = observed.vmis.get(name)?;
        let is_up = nodes.get(name)?.ready && !observed.unreachable.contains(name);
        vmi.address.as_ref().filter(|_| is_up)?.parse().ok()
    })
}

/// Some CNIs reject a connection instead of dropping it, so any failure counts while `open` answers.
async fn probe(open: SocketAddr, closed: SocketAddr) -> Probe<bool> {
    let connects = async |address| {
        let connection = timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
        matches!(connection, Ok(Ok(_)))
    };
    let was_up = connects(open).await;
    if connects(closed).await {
        Probe::Known(false)
    } else if was_up && connects(open).await {
        Probe::Known(true)
    } else {
        Probe::Unreachable(
            "The operator cannot reach a control-plane machine's Pod IP, so it cannot test the policy"
                .to_owned(),
        )
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn unreachable_machine_does_not_count_as_isolated() {
        // Bound sockets refuse connections until they listen.
        let [api, kubelet] = [(); 2].map(|()| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
            socket
        });
        let (open, closed) = (api.local_addr().unwrap(), kubelet.local_addr().unwrap());
        assert!(matches!(probe(open, closed).await, Probe::Unreachable(_)));
        let _api = api.listen(8).unwrap();
        assert_eq!(probe(open, closed).await, Probe::Known(true));
        let _kubelet = kubelet.listen(8).unwrap();
        assert_eq!(probe(open, closed).await, Probe::Known(false));
    }
}
