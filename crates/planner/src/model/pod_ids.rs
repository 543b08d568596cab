//! User and group IDs for the Pods that the operator runs in a guest's namespace on OpenShift.
//!
//! The `restricted-v2` SCC admits only IDs from the namespace's ranges. Omitting the IDs is not
//! enough: a laxer SCC assigns none, and the images of etcd and the CSI driver would run as root.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use serde_json::{Value, json};

const USERS: &str = "openshift.io/sa.scc.uid-range";
const GROUPS: &str = "openshift.io/sa.scc.supplemental-groups";

/// The first IDs of a namespace's ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PodIds {
    user: NonZeroU32,
    group: NonZeroU32,
}

impl PodIds {
    /// Reads a Namespace's annotations. Returns `None` if it has no range.
    pub fn of_namespace(annotations: &BTreeMap<String, String>) -> Option<Self> {
        // A range is FIRST/COUNT or FIRST-LAST.
        let first = |key| annotations.get(key)?.split(['/', '-']).next()?.parse().ok();
        let user = first(USERS)?;
        let group = first(GROUPS).unwrap_or(user);
        Some(Self { user, group })
    }

    /// Replaces the IDs that a Pod's `spec.securityContext` sets.
    pub fn apply(self, pod_spec: &mut Value) {
        for (field, id) in [
            ("/securityContext/runAsUser", self.user),
            ("/securityContext/runAsGroup", self.group),
            ("/securityContext/fsGroup", self.group),
        ] {
            if let Some(value) = pod_spec.pointer_mut(field) {
                *value = json!(id);
            }
        }
    }
}
