//! Tells whether a DaemonSet of the infrastructure has rolled out.

use std::collections::BTreeSet;

use guestcluster_external_apis::core::LauncherPod;
use k8s_openapi::api::apps::v1::DaemonSet;
use kube::ResourceExt;

use crate::model::observed::Probe;

/// What was read of a DaemonSet.
#[derive(Clone, Debug)]
pub struct DaemonSetProgress {
    desired: i32,
    updated: i32,
    available: i32,
    is_changing: bool,
}

impl DaemonSetProgress {
    /// Leaves out the `unreachable` hosts, whose Pods can be neither updated nor available. Without
    /// such hosts, `pods` may be empty.
    pub fn new(set: &DaemonSet, pods: &[LauncherPod], unreachable: &BTreeSet<String>) -> Self {
        let status = set.status.clone().unwrap_or_default();
        let (mut lost, mut revisions) = (BTreeSet::new(), BTreeSet::new());
        for pod in pods {
            let mut owners = pod.owner_references().iter();
            if !owners.any(|owner| Some(&owner.uid) == set.metadata.uid.as_ref()) {
                continue;
            }
            match &pod.spec.node_name {
                Some(host) if unreachable.contains(host) => lost.insert(host),
                _ => revisions.insert(pod.labels().get("controller-revision-hash")),
            };
        }
        // Status has already left out the Pods that do not tolerate their host's taints.
        let counted = i32::try_from(lost.len()).unwrap_or_default() - status.number_misscheduled;
        Self {
            desired: status.desired_number_scheduled - counted.max(0),
            updated: status.updated_number_scheduled.unwrap_or_default(),
            available: status.number_available.unwrap_or_default(),
            // `updated` may include a lost Pod, and so hide an old one that runs.
            is_changing: revisions.len() > 1
                || status.observed_generation < set.metadata.generation,
        }
    }
}

/// Completes "DaemonSet NAME …", unless it has rolled out.
pub(super) fn problem(read: Option<&Probe<Option<DaemonSetProgress>>>) -> Option<String> {
    Some(match read {
        None | Some(Probe::NotProbed) => "has not been read".to_owned(),
        Some(Probe::Unreachable(error)) => format!("cannot be read ({error})"),
        Some(Probe::Known(None)) => "does not exist".to_owned(),
        Some(Probe::Known(Some(set))) if set.updated.min(set.available) < set.desired => format!(
            "has {} updated and {} available of {} Pods",
            set.updated, set.available, set.desired
        ),
        Some(Probe::Known(Some(set))) => set.is_changing.then_some("is being updated")?.to_owned(),
    })
}
