//! Reads the expiry and SANs of API server certificates.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_pki::SubjectAltName;
use guestcluster_planner::model::address::canonical;
use guestcluster_planner::model::observed::{Certificate, Observed};
use guestcluster_runtime::clock::{Instant, monotonic};
use k8s_openapi::jiff::Timestamp;

use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::targets::machine_client_keys;
use crate::guest::client_cache::ClientCache;

/// Certificates are re-read because an administrator may renew them in place.
const CACHE_TTL: Duration = Duration::from_secs(3600);

/// Returns the serving certificate of each control-plane machine.
pub(super) async fn certificates(
    clients: &ClientCache,
    scope: &Scope<'_>,
    observed: &Observed,
    state: &mut ClusterState,
) -> BTreeMap<String, Certificate> {
    let time = monotonic();
    let is_expired = |fetched_at: Instant| time.saturating_duration_since(fetched_at) >= CACHE_TTL;
    state.certificates.retain(|machine, (fetched_at, _)| {
        observed.vms.contains_key(machine) && !is_expired(*fetched_at)
    });
    for (machine, target) in machine_client_keys(scope.key, observed) {
        let is_ready = observed.vms.get(&machine).is_some_and(|vm| vm.ready);
        if !is_ready || state.certificates.contains_key(&machine) {
            continue;
        }
        if let Ok(presented) = clients.certificate(&target).await
            && let Some(certificate) = read_certificate(&presented)
        {
            state.certificates.insert(machine, (time, certificate));
        }
    }
    let cached = state.certificates.iter();
    cached
        .map(|(machine, (_, certificate))| (machine.clone(), certificate.clone()))
        .collect()
}

fn read_certificate(presented: &guestcluster_pki::Certificate) -> Option<Certificate> {
    let names = presented.subject_alt_names().iter().map(|name| match name {
        SubjectAltName::Dns(name) => canonical(name),
        SubjectAltName::Ip(address) => address.to_string(),
    });
    Some(Certificate {
        not_after: Timestamp::from_second(presented.not_after()).ok()?,
        names: names.collect(),
    })
}
