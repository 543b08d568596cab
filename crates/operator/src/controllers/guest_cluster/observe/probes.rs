//! Probes a guest's API server, etcd and endpoint, with caching and backoff.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use guestcluster_api::names;
use guestcluster_bootstrap::API_SERVER_PORT;
use guestcluster_planner::action::CaKind;
use guestcluster_planner::decide::endpoint;
use guestcluster_planner::observed::{Meta, Observed, Probe};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::{Instant, monotonic};
use tokio::time::timeout;

use super::Scope;
use crate::controllers::guest_cluster::Context;
use crate::controllers::guest_cluster::state::{ClusterState, Probes, TOLERATED_FAILURES};
use crate::guest::api::{EVICTION_RETRY, NodeFilter};
use crate::guest::client_cache::ClientKey;
use crate::guest::etcd::{CLIENT_PORT, EtcdClient, MemberEndpoint};
use crate::guest::host_monitor::Backend;

/// Probe interval while work is in progress.
const ACTIVE_INTERVAL: Duration = Duration::from_millis(400);
const SETTLED_INTERVAL: Duration = Duration::from_secs(45);
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(15);

/// kubeadm includes this SAN in every API server certificate.
pub(in crate::controllers::guest_cluster) const API_SERVER_SAN: &str = "kubernetes";

/// Timeout for each probe of a guest that has never responded.
const BOOTING_TIMEOUT: Duration = Duration::from_secs(1);
/// Until the guest first responds, the interval doubles after each batch of this many failures.
const BOOT_FAILURES_PER_DOUBLING: u32 = 40;
const ETCD_TIMEOUT: Duration = Duration::from_millis(2500);
/// A joining member is unresponsive for seconds, which must not stall the reconcile.
const UNREADY_ETCD_TIMEOUT: Duration = Duration::from_millis(500);

impl Context {
    /// Probes the guest if due, and otherwise uses the cached results.
    pub(super) async fn probe(
        &self,
        scope: &Scope<'_>,
        observed: &mut Observed,
        state: &mut ClusterState,
    ) {
        if !should_probe(scope, observed) {
            state.probes = Probes::default();
            return;
        }
        let time = monotonic();
        let initialised = is_initialised(scope);
        // No response is expected while the first machine boots.
        let should_respond = initialised || has_ready_control_plane(observed);
        let stale = self.memories.take_stale(scope.key);
        let settled = self.memories.is_settled(scope.key) && observed.infra.forced.is_empty();
        let probes = &mut state.probes;
        if stale || is_due(probes, initialised, settled, time) {
            let init_finished = initialised || probes.init_finished;
            // A booting guest drops packets, which must not delay other clusters.
            let limit = if should_respond {
                Duration::MAX
            } else {
                BOOTING_TIMEOUT
            };
            let results = futures::future::join4(
                timeout(limit, self.probe_api(scope, observed)),
                timeout(limit, self.probe_etcd(scope, observed)),
                timeout(limit, self.probe_init(scope, observed, init_finished)),
                timeout(limit, self.probe_endpoint(scope, observed, initialised)),
            );
            let (guest, etcd, finished, endpoint) = Box::pin(results).await;
            let guest = guest.unwrap_or_else(|_| no_response());
            let (etcd, quorum_lost) = etcd.unwrap_or_else(|_| (no_response(), false));
            let finished = finished.unwrap_or(init_finished);
            let endpoint = endpoint.unwrap_or_default();
            probes.asked = Some(time);
            probes.duration = monotonic().saturating_duration_since(time);
            probes.init_finished = finished;
            // The endpoint probe is meaningless if the guest itself is unreachable.
            let endpoint = guest.known().map_or(Probe::NotAsked, |_| endpoint);
            probes.endpoint.record(endpoint);
            probes.guest.record(guest);
            probes.etcd.record(etcd);
            probes.quorum_lost = quorum_lost;
        }
        observed.init_unfinished = !initialised && !probes.init_finished;
        let result = probes.guest.answer.clone();
        observed.guest = match result {
            Probe::Unreachable(_) if !should_respond => Probe::NotAsked,
            result => result,
        };
        observed.etcd = probes.etcd.answer.clone();
        observed.endpoint = probes.endpoint.answer.clone();
        observed.quorum_lost = probes.quorum_lost && matches!(observed.etcd, Probe::Unreachable(_));
        for pod in observed.guest_pods_mut() {
            let denial = state.refusals.get(&pod.uid);
            pod.refused = denial.map(|denial| denial.why.clone());
            pod.due = denial.is_none_or(|r| time.saturating_duration_since(r.at) >= EVICTION_RETRY);
        }
        observed.certificates = self.certificates(scope, observed, state).await;
    }

    async fn probe_api(
        &self,
        scope: &Scope<'_>,
        observed: &Observed,
    ) -> Probe<guestcluster_planner::observed::Guest> {
        let Some(target) = api_client_key(scope, observed) else {
            return Probe::NotAsked;
        };
        let guest = self.guest_api(&target);
        let tokens: BTreeSet<String> = observed
            .secrets
            .values()
            .filter_map(|secret| secret.token_id.clone())
            .collect();
        guest.probe(&tokens, &node_filter(scope, observed)).await
    }

    /// Dials the address that users and workers use. All other probes bypass the load balancer.
    async fn probe_endpoint(
        &self,
        scope: &Scope<'_>,
        observed: &Observed,
        initialised: bool,
    ) -> Probe<()> {
        let Some(target) = external_client_key(scope, observed).filter(|_| initialised) else {
            return Probe::NotAsked;
        };
        match self.doors.check_endpoint(&target).await {
            Ok(()) => Probe::Known(()),
            Err(error) => Probe::Unreachable(error.explain()),
        }
    }

    /// Checks whether `kubeadm init` has finished, unless that is already known.
    async fn probe_init(
        &self,
        scope: &Scope<'_>,
        observed: &Observed,
        init_finished: bool,
    ) -> bool {
        match api_client_key(scope, observed).filter(|_| !init_finished) {
            Some(target) if !scope.desired.kube_proxy => {
                self.guest_api(&target).has_dns_service().await
            }
            Some(target) => self.guest_api(&target).has_finished_init().await,
            None => init_finished,
        }
    }

    async fn probe_etcd(
        &self,
        scope: &Scope<'_>,
        observed: &Observed,
    ) -> (Probe<guestcluster_planner::observed::Etcd>, bool) {
        let members = etcd_endpoints(scope.key, observed);
        let etcd = EtcdClient {
            doors: &self.doors,
            calls: &self.guest_calls,
            members: &members,
        };
        let (mut result, quorum_lost) = etcd.observe().await;
        if let (Probe::Known(state), false) = (&mut result, observed.unreachable.is_empty()) {
            etcd.mark_disconnected(state).await;
        }
        (result, quorum_lost)
    }
}

fn no_response<T>() -> Probe<T> {
    Probe::Unreachable("no response yet".to_owned())
}

/// Probing starts when a control-plane VMI runs. It stops on deletion, which needs no probes.
fn should_probe(scope: &Scope<'_>, observed: &Observed) -> bool {
    let is_running = || control_plane_addresses(observed).next().is_some();
    // A forced drain needs etcd's health even if a deletion is blocked.
    (!scope.desired.identity.deleting || !observed.infra.forced.is_empty())
        && (is_initialised(scope) || has_ready_control_plane(observed) || is_running())
}

/// A ready VM passes KubeVirt's readiness probe, so it backs the endpoint.
fn has_ready_control_plane(observed: &Observed) -> bool {
    let mut vms = observed.vms.values();
    vms.any(|vm| vm.ready && is_control_plane(&vm.meta))
}

fn is_control_plane(meta: &Meta) -> bool {
    meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL)
}

/// Returns the Service IP of each running control-plane machine, or its Pod IP if it is adopted or
/// its Service was deleted. Skips a machine with a stale EndpointSlice: the probe would time out
/// and delay the update.
fn control_plane_addresses(observed: &Observed) -> impl Iterator<Item = (&String, &String)> {
    let services = observed.services.iter();
    let via_service = services.filter_map(move |(name, service)| {
        let vmi = observed.instances.get(name)?;
        let is_routed = observed
            .slices
            .get(name)?
            .addresses
            .contains(vmi.address.as_ref()?);
        let is_reachable = vmi.phase == "Running" && is_routed;
        let address = service.cluster_ip.as_ref()?;
        (is_reachable && is_control_plane(&service.meta)).then_some((name, address))
    });
    let direct = observed.instances.iter().filter(move |(name, vmi)| {
        let meta = &vmi.meta;
        let lacks_service = meta.adopted || !observed.services.contains_key(*name);
        lacks_service && is_control_plane(meta) && vmi.phase == "Running"
    });
    via_service.chain(direct.filter_map(|(name, vmi)| Some((name, vmi.address.as_ref()?))))
}

/// Returns the API servers that Kubernetes considers ready.
pub(super) fn backends(observed: &Observed) -> Vec<Backend> {
    let backend = |(name, address): (&String, &String)| {
        observed.vms.get(name).filter(|vm| vm.ready)?;
        Some(Backend {
            machine: name.clone(),
            host: observed.instances.get(name)?.host.clone()?,
            address: SocketAddr::new(address.parse().ok()?, API_SERVER_PORT),
        })
    };
    control_plane_addresses(observed)
        .filter_map(backend)
        .collect()
}

/// Includes the machines in status, because a machine whose VM was deleted is still drained.
fn node_filter(scope: &Scope<'_>, observed: &Observed) -> NodeFilter {
    let recorded = scope
        .cluster
        .status
        .iter()
        .flat_map(guestcluster_planner::machines::recorded);
    let names = recorded
        .map(|machine| &machine.name)
        .chain(observed.vms.keys());
    NodeFilter {
        all: false,
        names: names.cloned().collect(),
        prefix: Some(format!("{}-", scope.key.name)),
    }
}

fn is_initialised(scope: &Scope<'_>) -> bool {
    let status = scope.cluster.status.as_ref();
    status.is_some_and(|status| status.initialised)
}

/// Returns whether to probe again. Failures back off, because each costs a timeout.
fn is_due(probes: &Probes, initialised: bool, settled: bool, time: Instant) -> bool {
    let Some(probed_at) = probes.asked else {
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

/// Targets the endpoint Service's ClusterIP. Falls back to a running machine if the Service is
/// missing (during adoption), has no ready endpoints, or may route to a failed host.
pub(in crate::controllers::guest_cluster) fn api_client_key(
    scope: &Scope<'_>,
    observed: &Observed,
) -> Option<ClientKey> {
    let cluster = &*scope.key.name;
    let service = observed.services.get(&names::endpoint_service(cluster));
    let port = scope.desired.endpoint().port;
    let is_direct =
        observed.serving.is_empty() || service.is_none() || !observed.unreachable.is_empty();
    let machine = control_plane_addresses(observed).min_by_key(|(name, _)| {
        let is_ready = observed.vms.get(*name).is_some_and(|vm| vm.ready);
        (observed.unreachable.contains(*name), !is_ready)
    });
    let (address, port) = match machine.filter(|_| is_direct) {
        Some((_, address)) => (address, i32::from(API_SERVER_PORT)),
        None => (service?.cluster_ip.as_ref()?, port),
    };
    base_client_key(scope.key, observed, CaKind::Kubernetes).map(|target| ClientKey {
        url: format!("https://{address}:{port}"),
        server_name: Some(API_SERVER_SAN.to_owned()),
        ..target
    })
}

/// Targets the external endpoint, unless it is the ClusterIP or has no backends.
fn external_client_key(scope: &Scope<'_>, observed: &Observed) -> Option<ClientKey> {
    // The operator is not attached to the network of a VIP.
    if scope.desired.endpoint().vip.is_some() {
        return None;
    }
    let service = names::endpoint_service(&scope.key.name);
    let cluster_ip = observed.services.get(&service)?.cluster_ip.as_ref()?;
    let (host, port) = endpoint::published(scope.desired, observed)?;
    let differs = host != *cluster_ip && !observed.serving.is_empty();
    let target = base_client_key(scope.key, observed, CaKind::Kubernetes).filter(|_| differs)?;
    Some(ClientKey {
        url: format!("https://{host}:{port}"),
        ..target
    })
}

/// Targets the API server of each control-plane machine.
pub(super) fn machine_client_keys(
    key: &NamespacedName,
    observed: &Observed,
) -> BTreeMap<String, ClientKey> {
    let Some(target) = base_client_key(key, observed, CaKind::Kubernetes) else {
        return BTreeMap::new();
    };
    let targets = control_plane_addresses(observed).map(|(name, address)| {
        let url = format!("https://{address}:{API_SERVER_PORT}");
        let target = ClientKey {
            url,
            ..target.clone()
        };
        (name.clone(), target)
    });
    targets.collect()
}

/// Returns the etcd member endpoints by machine.
pub(in crate::controllers::guest_cluster) fn etcd_endpoints(
    key: &NamespacedName,
    observed: &Observed,
) -> BTreeMap<String, MemberEndpoint> {
    let Some(target) = base_client_key(key, observed, CaKind::Etcd) else {
        return BTreeMap::new();
    };
    let members = control_plane_addresses(observed).map(|(name, address)| {
        let is_ready = observed.vms.get(name).is_some_and(|vm| vm.ready);
        let url = format!("https://{address}:{CLIENT_PORT}");
        // An adopted member's SAN is its Pod IP. Ours have the Service IP and the machine name.
        let is_adopted = observed.instances.get(name).is_some_and(|i| i.meta.adopted);
        let by_name = !is_adopted && !observed.services.contains_key(name);
        let member = MemberEndpoint {
            door: ClientKey {
                url,
                server_name: by_name.then(|| name.clone()),
                ..target.clone()
            },
            patience: if is_ready && !observed.unreachable.contains(name) {
                ETCD_TIMEOUT
            } else {
                UNREADY_ETCD_TIMEOUT
            },
        };
        (name.clone(), member)
    });
    members.collect()
}

/// Returns a key for this CA with an empty URL.
fn base_client_key(key: &NamespacedName, observed: &Observed, ca: CaKind) -> Option<ClientKey> {
    let secret = observed.secrets.get(&ca.secret(&key.name))?;
    Some(ClientKey {
        cluster: key.clone(),
        authority: ca,
        secret_version: secret.meta.resource_version.clone(),
        url: String::new(),
        server_name: None,
    })
}

#[cfg(test)]
mod tests;
