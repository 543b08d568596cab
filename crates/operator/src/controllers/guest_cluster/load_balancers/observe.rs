//! Observes a guest's LoadBalancer Services.
//!
//! A reconcile lists the Services, and a watch only reports that the list is out of date. So every
//! decision rests on a complete list, and the limits on lists bound the memory that a guest can take.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use guestcluster_planner::facts::backends;
use guestcluster_planner::facts::probes::needs_services;
use guestcluster_planner::model::load_balancers::limits::Limits;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_runtime::clock::monotonic;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::guest_api::{self, WATCH_TIMEOUT};
use super::state::{State, Watch};
use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::targets::api_client_key;
use crate::guest::client_cache::ClientKey;

/// Lists repeat at the first reconcile after this time, because a watch can die silently.
const RESYNC: Duration = Duration::from_secs(45);
const RETRY: Duration = Duration::from_secs(3);
/// While a guest changes constantly, each list adds this much to the pause before the next.
const PAUSE_STEP: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn observe(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &mut Observed,
    state: &mut ClusterState,
) {
    let mut listed = state
        .load_balancers
        .services
        .answer
        .known()
        .into_iter()
        .flatten();
    // Statuses are cleared in batches, which can outlast a restore.
    let is_needed = needs_services(scope.cluster, &observed.services)
        || listed.any(|service| service.status.is_some());
    let is_up = observed.guest.known().is_some() && !observed.init_unfinished;
    let Some(target) = api_client_key(scope, observed).filter(|_| is_needed && is_up) else {
        state.load_balancers = State::default();
        if let Probe::Unreachable(error) = &observed.guest {
            observed.guest_services = Probe::Unreachable(error.clone());
        }
        return;
    };
    let (responds, state) = (state.probes.guest.failures == 0, &mut state.load_balancers);
    let is_current = state.watch.as_ref().is_some_and(|watch| {
        !watch.has_ended.load(Ordering::Acquire)
            && watch.servers == observed.serving
            && monotonic() < watch.started + RESYNC
    });
    if responds && !is_current {
        let limits = &scope.desired.settings.load_balancers;
        list_and_watch(guests, limits, &target, observed, state).await;
    }
    observed.guest_services = state.services.answer.clone();
    observed.open_node_ports = state
        .probe_backends(
            backends::candidates(scope.desired, observed),
            &observed.vmis,
            monotonic(),
        )
        .await;
    observed.warming_up = observed.open_node_ports.keys().cloned().collect();
}

async fn list_and_watch(
    guests: GuestClients<'_>,
    limits: &Limits,
    target: &ClientKey,
    observed: &Observed,
    state: &mut State,
) {
    let started = monotonic();
    let recent = state
        .watch
        .take()
        .filter(|watch| started < watch.started + RETRY);
    let pause = recent.map_or(Duration::ZERO, |watch| {
        (watch.pause + PAUSE_STEP).min(MAX_PAUSE)
    });
    let guest = guests.api(target);
    let listed = guest_api::load_balancers(&guest, limits, observed.vms.len()).await;
    let (services, position) = match listed {
        Ok((services, position)) => (Probe::Known(services), Some(position)),
        Err(error) => (Probe::Unreachable(error.explain()), None),
    };
    state.services.record(services);
    let client = guests.cache.uncached(target, WATCH_TIMEOUT).await.ok();
    let has_ended = Arc::new(AtomicBool::new(false));
    let (flag, queue, cluster) = (
        has_ended.clone(),
        guests.states.queue.clone(),
        target.cluster.clone(),
    );
    let mut task = JoinSet::new();
    task.spawn(async move {
        sleep(pause).await;
        let has_changed = match position.zip(client) {
            Some((position, client)) => position.wait_for_change(client).await,
            None => false,
        };
        if !has_changed {
            sleep((started + RETRY).saturating_duration_since(monotonic())).await;
        }
        flag.store(true, Ordering::Release);
        if let Some(queue) = queue {
            queue.add(cluster);
        }
    });
    state.watch = Some(Watch {
        started,
        pause,
        servers: observed.serving.clone(),
        has_ended,
        _task: task,
    });
}
