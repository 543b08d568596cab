//! Decides which optional lists are read from a guest. A feature's objects can outlast its setting.

use std::collections::BTreeMap;

use guestcluster_api::spec::Security;

use crate::model::observed::{Secret, Service};
use crate::model::resolved::ResolvedGuest;

/// Returns whether certificate requests need an answer. Old kubelets ask until they are replaced.
pub fn needs_requests(security: &Security, secrets: &BTreeMap<String, Secret>) -> bool {
    security.effective_kubelet_certificates().is_some()
        || secrets.values().any(|secret| secret.signed_kubelet)
}

/// Returns whether LoadBalancer Services need a status. A restore can bring back the address of a
/// mirror that was deleted since.
pub fn needs_services(cluster: &ResolvedGuest, services: &BTreeMap<String, Service>) -> bool {
    let mut restores = cluster.status.iter().flat_map(|status| &status.restore);
    cluster.running.load_balancers.is_enabled()
        || services
            .values()
            .any(|service| service.mirrored_ports.is_some())
        || restores.any(|restore| !restore.phase.is_finished())
}
