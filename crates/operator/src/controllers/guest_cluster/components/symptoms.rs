//! Lists what the guest's components have not done yet.

use guestcluster_api::names;
use guestcluster_planner::model::observed::{Components, Observed};

use crate::guest::addresses::is_control_plane;
use crate::guest::api::dry_run::Symptom;

/// A missing mirror Pod hinders only a join, so a settled guest is left alone.
pub(super) fn find(observed: &Observed, components: &Components, is_settled: bool) -> Vec<Symptom> {
    let leaderless = components.leaderless.iter().flatten();
    let mut symptoms: Vec<_> = leaderless.map(|name| Symptom::NoLease(name)).collect();
    let Some(guest) = observed.guest.known() else {
        return symptoms;
    };
    for (name, vmi) in &observed.vmis {
        if vmi.phase != "Running" || vmi.meta.deleting || observed.is_waiting(name) {
            continue;
        }
        let Some(node) = guest.nodes.get(name) else {
            // A kubelet registers only once, so a deleted Node stays away whatever the guest allows.
            let user_data = observed.secrets.get(&names::user_data_secret(name));
            let is_joining = user_data.is_some_and(|secret| !secret.scrubbed);
            symptoms.extend(is_joining.then(|| Symptom::NoNode(name.clone())));
            continue;
        };
        if !node.ready {
            symptoms.push(Symptom::NotReady(name.clone()));
        }
        let is_member = (observed.vms.get(name)).is_some_and(|vm| is_control_plane(&vm.meta));
        let pods = components.etcd_pods.as_ref();
        if is_member && !is_settled && pods.is_some_and(|nodes| !nodes.contains(name)) {
            symptoms.push(Symptom::NoMirrorPod(name.clone(), node.uid.clone()));
        }
        let mut pods = guest.pods.get(name).into_iter().flatten();
        symptoms.extend(pods.find(|pod| pod.deleting).map(|pod| {
            Symptom::Terminating(name.clone(), pod.namespace.clone(), pod.name.clone())
        }));
    }
    symptoms
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::{Guest, Probe};

    use super::*;

    #[test]
    fn only_a_joining_machine_is_expected_to_register() {
        let mut observed = Observed {
            guest: Probe::Known(Guest::default()),
            ..Observed::default()
        };
        for (name, has_joined) in [("new", false), ("old", true)] {
            observed.vmis.entry(name.to_owned()).or_default().phase = "Running".to_owned();
            let user_data = observed.secrets.entry(names::user_data_secret(name));
            user_data.or_default().scrubbed = has_joined;
        }
        let found = find(&observed, &Components::default(), false);
        assert_eq!(found, [Symptom::NoNode("new".to_owned())]);
    }
}
