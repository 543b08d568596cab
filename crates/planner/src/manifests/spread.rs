//! Renders a pool's topology spread constraints.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::spec::{MaxPerHostPolicy, SpreadPolicy};
use serde_json::{Value, json};

use crate::manifests;
use crate::model::desired::{Desired, Pool};

pub(crate) fn required_key(pool: &Pool) -> Option<&str> {
    let spread = pool.placement.spread.as_ref()?;
    (spread.policy == SpreadPolicy::Required).then_some(&spread.topology_key)
}

/// Returns the limit that the scheduler enforces on the tenant's machines per host.
pub(crate) fn enforced_cap(desired: &Desired) -> Option<usize> {
    let caps = desired.pools.iter().filter_map(|pool| pool.max_per_host);
    caps.min()
        .filter(|_| desired.max_per_host_policy == MaxPerHostPolicy::Enforce)
}

/// Returns the topology spread constraints of a VM. The defaults are soft, so that a zone failure
/// does not block recovery.
pub(crate) fn constraints(desired: &Desired, pool: &Pool) -> Value {
    const HOST: &str = "kubernetes.io/hostname";
    let (mut selector, mut keys) = (
        manifests::launcher_selector(desired, pool.role),
        vec![labels::ZONE],
    );
    if pool.role == Role::Worker {
        selector[labels::POOL] = json!(pool.name);
        keys.push(HOST);
    }
    let own = pool
        .placement
        .spread
        .as_ref()
        .map(|spread| &*spread.topology_key);
    // The scheduler ignores all soft constraints on a host that lacks the label of one.
    if let Some(own) = own.filter(|own| !keys.contains(own) && required_key(pool).is_none()) {
        keys[0] = own;
    }
    let soft = keys.iter().map(|key| {
        json!({
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": { "matchLabels": selector },
        })
    });
    // With fewer hosts than `minDomains`, the skew is counted from zero, which makes it a limit.
    let cap = enforced_cap(desired).map(|cap| {
        json!({
            "maxSkew": cap,
            "minDomains": i32::MAX,
            "topologyKey": HOST,
            "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": { "matchLabels": {
                labels::TENANT: desired.tenant,
                labels::KUBEVIRT_APP: labels::KUBEVIRT_LAUNCHER,
            }},
        })
    });
    soft.chain(cap).collect()
}
