//! Probes a guest's API server, etcd and endpoint, with caching and backoff.

mod requests;

use std::time::Duration;

use guestcluster_planner::facts::mode::has_stopped_vm;
use guestcluster_planner::model::observed::{Etcd, Observed, Probe};
use guestcluster_planner::model::restore::is_switching;
use guestcluster_runtime::clock::{Instant, monotonic, now};
use tokio::time::timeout;

use super::certificates::certificates;
use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::{ClusterState, Probes, TOLERATED_FAILURES};
use crate::guest::addresses::{control_plane_addresses, is_control_plane};
use crate::guest::api::EVICTION_RETRY;
use crate::task::on_worker;
use requests::Requests;

/// Probe interval while work is in progress.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(400);
const SETTLED_INTERVAL: Duration = Duration::from_secs(45);
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(15);

/// Timeout for each probe of a guest that has never responded.
const BOOTING_TIMEOUT: Duration = Duration::from_secs(1);
/// Until the guest first responds, the interval doubles after each batch of this many failures.
const BOOT_FAILURES_PER_DOUBLING: u32 = 40;

/// Probes the guest if due, and otherwise uses the cached results.
pub(in crate::controllers::guest_cluster) async fn probe(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &mut Observed,
    state: &mut ClusterState,
) {
    if !should_probe(scope, observed) {
        state.probes = Probes::default();
        return;
    }
    let time = monotonic();
    let initialised = scope.is_initialised();
    // No response is expected while the first machine boots.
    let should_respond = initialised || has_ready_control_plane(observed);
    let stale = guests.states.take_stale(scope.key);
    let settled = guests.states.is_settled(scope.key)
        && observed.infra.forced.is_empty()
        && !state.kubelets.has_silent();
    let probes = &mut state.probes;
    if stale || is_due(probes, initialised, settled, time) {
        let init_finished = initialised || probes.init_finished;
        // A booting guest drops packets, which must not delay other clusters.
        let limit = if should_respond {
            Duration::MAX
        } else {
            BOOTING_TIMEOUT
        };
        let expects_health = settled
            && observed.unreachable.is_empty()
            && !has_unhealthy_member(&probes.etcd.answer);
        let requests = Requests::new(guests, scope, observed);
        let results = on_worker(async move {
            let api = async { (requests.api().await, monotonic()) };
            let results = futures::future::join4(
                timeout(limit, api),
                timeout(limit, confirmed(expects_health, || requests.etcd())),
                timeout(limit, async { init_finished || requests.init().await }),
                timeout(limit, requests.endpoint()),
            );
            Box::pin(results).await
        });
        let (guest, etcd, finished, endpoint) = results.await;
        let ((guest, readyz), ended) = guest.unwrap_or_else(|_| ((no_response(), None), time));
        if guest.known().is_some() {
            let elapsed = ended.saturating_duration_since(time);
            probes.latency.record(elapsed, settled, now());
        }
        let (etcd, quorum_lost) = etcd.unwrap_or_else(|_| (no_response(), false));
        probes.readyz = readyz;
        probes.probed_at = Some(time);
        probes.duration = monotonic().saturating_duration_since(time);
        probes.init_finished = finished.unwrap_or(init_finished);
        // The endpoint probe is meaningless if the guest itself is unreachable.
        let endpoint = guest.known().and(endpoint.ok()).unwrap_or_default();
        probes.endpoint.record(endpoint);
        probes.guest.record(guest);
        probes.etcd.record(etcd);
        probes.record_leader(quorum_lost);
    }
    report(state, observed, initialised, time);
    observed.certificates = certificates(guests.cache, scope, observed, state).await;
}

/// Copies the latest results.
fn report(state: &ClusterState, observed: &mut Observed, initialised: bool, time: Instant) {
    let (probes, should_respond) = (
        &state.probes,
        initialised || has_ready_control_plane(observed),
    );
    observed.latency = probes.latency;
    observed.init_unfinished = !initialised && !probes.init_finished;
    let result = probes.guest.answer.clone();
    observed.guest = match result {
        Probe::Unreachable(_) if !should_respond => Probe::NotProbed,
        result => result,
    };
    observed.is_guest_unconfirmed = probes.guest.is_unconfirmed();
    observed.etcd = probes.etcd.answer.clone();
    observed.endpoint = probes.endpoint.answer.clone();
    observed.quorum_lost = probes.quorum_lost && matches!(observed.etcd, Probe::Unreachable(_));
    for pod in observed.guest_pods_mut() {
        let denial = state.refusals.get(&pod.uid);
        pod.refused = denial.map(|denial| denial.why.clone());
        pod.due = denial.is_none_or(|r| time.saturating_duration_since(r.at) >= EVICTION_RETRY);
    }
}

/// A busy operator can miss one response of a healthy member, which must not flap status. Asks
/// again instead of keeping the last result, because etcd's health decides disruptions.
async fn confirmed<F: Future<Output = (Probe<Etcd>, bool)>>(
    expects_health: bool,
    probe: impl Fn() -> F,
) -> F::Output {
    let first = probe().await;
    if expects_health && has_unhealthy_member(&first.0) {
        let second = probe().await;
        // A failed probe is tolerated, and would leave the member healthy.
        if second.0.known().is_some() {
            return second;
        }
    }
    first
}

fn has_unhealthy_member(etcd: &Probe<Etcd>) -> bool {
    etcd.known()
        .is_some_and(|etcd| etcd.members.iter().any(|member| !member.healthy))
}

fn no_response<T>() -> Probe<T> {
    Probe::Unreachable("no response yet".to_owned())
}

/// Probing starts when a control-plane VMI runs. It stops on deletion, which needs no probes.
fn should_probe(scope: &Scope<'_>, observed: &Observed) -> bool {
    let is_running = || control_plane_addresses(observed).next().is_some();
    let is_needed = if scope.desired.is_being_removed() {
        // A forced drain needs etcd's health even if a deletion is blocked.
        !observed.infra.forced.is_empty()
    } else {
        // The planner ignores a control plane that a restore stops, and each probe would time out.
        // A pause may leave it serving, and then metrics need the probes.
        scope.desired.paused || !scope.cluster.status.as_ref().is_some_and(is_switching)
    };
    is_needed
        && (!has_stopped_vm(observed) || is_running())
        && (scope.is_initialised() || has_ready_control_plane(observed) || is_running())
}

/// A ready VM passes KubeVirt's readiness probe, so it backs the endpoint.
fn has_ready_control_plane(observed: &Observed) -> bool {
    let mut vms = observed.vms.values();
    vms.any(|vm| vm.ready && is_control_plane(&vm.meta))
}

/// Returns whether to probe again. Failures back off, because each costs a timeout.
fn is_due(probes: &Probes, initialised: bool, settled: bool, time: Instant) -> bool {
    let Some(probed_at) = probes.probed_at else {
        return true;
    };
    let failures = probes.guest.failures;
    let doublings = failures.saturating_sub(TOLERATED_FAILURES).min(6);
    let interval = match (settled, failures) {
        _ if !initialised => ACTIVE_INTERVAL
            .saturating_mul(1 << (failures / BOOT_FAILURES_PER_DOUBLING).min(6))
            .min(MAX_BACKOFF),
        (true, 0) if !probes.is_unconfirmed() && !probes.has_unmasked_failure() => SETTLED_INTERVAL,
        (_, 0) => ACTIVE_INTERVAL,
        _ => INITIAL_BACKOFF
            .saturating_mul(1 << doublings)
            .min(MAX_BACKOFF),
    };
    time.saturating_duration_since(probed_at) >= interval
}

#[cfg(test)]
mod tests;
