//! Tells the drain of a host from other evictions. KubeVirt marks a VMI alike for all of them.

use std::collections::BTreeMap;

use guestcluster_capacity::Host;
use k8s_openapi::jiff::Timestamp;

use crate::model::observed::Vmi;

/// The default of KubeVirt's `nodeDrainTaintKey`.
pub const DRAIN_TAINT: &str = "kubevirt.io/drain";
const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";

/// Kubernetes sets these on a host that does not respond.
pub(crate) const HOST_OUTAGE_TAINTS: [&str; 2] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
];

/// Why something other than a HostMaintenance wants a VM off its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction {
    /// It was evicted from a host that takes no new Pods, as by `kubectl drain`.
    Drain,
    /// Its host has KubeVirt's drain taint, for which KubeVirt leaves our VMs to us.
    DrainTaint,
    /// KubeVirt evicted it to update its launcher.
    Update,
    /// It was evicted from a host that is in service, as by a descheduler.
    Rebalancing,
}

/// What decides the meaning of a mark or a taint at this site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EvictionRules {
    /// KubeVirt's `nodeDrainTaintKey`, if it is set.
    pub drain_taint: Option<String>,
    /// KubeVirt has the update method `Evict`. It labels outdated launchers also without.
    pub updates_by_eviction: bool,
    /// The hosts that a HostMaintenance has cordoned, with its creation time.
    pub own_cordons: BTreeMap<String, Timestamp>,
}

impl EvictionRules {
    /// Classifies a VMI on its host.
    pub fn classify(&self, vmi: &Vmi, host: &Host) -> Option<Eviction> {
        // A maintenance's cordon must not turn an earlier mark into a drain that overrides its policy.
        let ignores_cordon = self.own_cordons.get(&host.name).is_some_and(|since| {
            vmi.evicted_from.is_none() || vmi.evicted_since.is_some_and(|marked| marked < *since)
        });
        // A platform also taints a dead host, until shortly after its return.
        let is_up = host.ready
            && !host
                .taints
                .iter()
                .any(|t| HOST_OUTAGE_TAINTS.contains(&&*t.key));
        // A VM that tolerates a taint could start on the same host again, without end.
        let mut taints = host.taints.iter().filter(|taint| {
            is_up
                && taint.effect == "NoSchedule"
                && !(ignores_cordon && taint.key == CORDON_TAINT)
                && !vmi.tolerations.iter().any(|t| t.tolerates(taint))
        });
        if vmi.evicted_from.is_none() {
            let key = self.drain_taint.as_deref().unwrap_or(DRAIN_TAINT);
            taints
                .any(|taint| taint.key == key)
                .then_some(Eviction::DrainTaint)
        } else if (host.unschedulable && !ignores_cordon) || taints.next().is_some() {
            Some(Eviction::Drain)
        } else if vmi.has_outdated_launcher && self.updates_by_eviction {
            Some(Eviction::Update)
        } else {
            Some(Eviction::Rebalancing)
        }
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_capacity::Taint;
    use rstest::rstest;

    use super::*;

    #[rstest]
    #[case::unmarked(None, None)]
    #[case::by_a_descheduler(Some(-1), Some(Eviction::Rebalancing))]
    #[case::by_kubectl_drain(Some(1), Some(Eviction::Drain))]
    fn the_cordon_of_a_maintenance_is_no_further_drain(
        #[case] marked: Option<i64>,
        #[case] expected: Option<Eviction>,
    ) {
        let cordon = Taint {
            key: CORDON_TAINT.to_owned(),
            effect: "NoSchedule".to_owned(),
            ..Taint::default()
        };
        let host = Host {
            ready: true,
            unschedulable: true,
            taints: vec![cordon],
            ..Host::default()
        };
        let rules = EvictionRules {
            drain_taint: Some(CORDON_TAINT.to_owned()),
            own_cordons: [(host.name.clone(), Timestamp::UNIX_EPOCH)].into(),
            updates_by_eviction: false,
        };
        let vmi = Vmi {
            evicted_from: marked.map(|_| host.name.clone()),
            evicted_since: marked.map(|second| Timestamp::from_second(second).unwrap()),
            has_outdated_launcher: true,
            ..Vmi::default()
        };
        assert_eq!(rules.classify(&vmi, &host), expected);
    }
}
