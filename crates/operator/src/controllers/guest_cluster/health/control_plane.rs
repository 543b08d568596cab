//! Exports the API's latency and each etcd member's leader, which the probes know already.

use std::time::Duration;

use guestcluster_planner::model::observed::{AlarmKind, Observed};
use guestcluster_runtime::metrics::Sink;
use guestcluster_runtime::store::NamespacedName;

#[derive(Debug, Default)]
pub(super) struct ControlPlane {
    latency: Option<Duration>,
    has_leader: Vec<(String, bool)>,
}

impl ControlPlane {
    pub fn new(observed: &Observed, latency: Option<Duration>) -> Self {
        let machines = crate::guest::addresses::control_plane_addresses(observed);
        let known =
            machines.filter_map(|(name, _)| Some((name.clone(), has_leader(observed, name)?)));
        Self {
            latency,
            has_leader: known.collect(),
        }
    }

    pub fn gauges(&self, sink: &mut Sink<'_>, key: &NamespacedName) {
        let namespace = ("namespace", &*key.namespace);
        if let Some(seconds) = self.latency.as_ref().map(Duration::as_secs_f64) {
            let help = "How long a guest's API took to pass /readyz in the last probe";
            let labels = [namespace, ("name", &key.name)];
            sink.gauge("guest_api_latency_seconds", help, &labels, seconds);
        }
        for (machine, has_leader) in &self.has_leader {
            let labels = [namespace, ("cluster", &key.name), ("machine", machine)];
            let help = "Whether an etcd member has a leader (1 or 0)";
            sink.gauge("etcd_has_leader", help, &labels, (*has_leader).into());
        }
    }
}

fn has_leader(observed: &Observed, machine: &str) -> Option<bool> {
    let Some(etcd) = observed.etcd.known() else {
        return observed.quorum_lost.then_some(false);
    };
    let member = etcd.members.iter().find(|member| member.name == machine)?;
    // A member is also unhealthy if it is silent, and then has no version, or if it is corrupt.
    let is_known = member.version.is_some() && !etcd.has_alarm(AlarmKind::Corrupt);
    (is_known && !member.learner).then_some(member.healthy)
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::{Etcd, EtcdMember, Probe};

    use super::*;

    #[test]
    fn a_silent_member_is_unknown_until_quorum_is_lost() {
        let names = ["healthy", "partitioned", "silent", "learner"];
        let members = names.map(|name| EtcdMember {
            name: name.to_owned(),
            healthy: name == "healthy",
            learner: name == "learner",
            version: (name != "silent").then(|| "3.6.8".to_owned()),
            ..EtcdMember::default()
        });
        let mut observed = Observed::default();
        let all = |observed: &Observed| names.map(|name| has_leader(observed, name));
        assert_eq!(all(&observed), [None; 4]);
        observed.etcd = Probe::Known(Etcd {
            members: members.into(),
            ..Etcd::default()
        });
        assert_eq!(all(&observed), [Some(true), Some(false), None, None]);
        (observed.etcd, observed.quorum_lost) = (Probe::Unreachable(String::new()), true);
        assert_eq!(all(&observed), [Some(false); 4]);
    }
}
