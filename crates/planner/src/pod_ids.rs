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

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(annotations: &Value) -> Option<Value> {
        let ids = PodIds::of_namespace(&serde_json::from_value(annotations.clone()).unwrap())?;
        let mut pod = crate::backup::pod::base("n", "p", "image", &[], None);
        ids.apply(&mut pod["spec"]);
        let context = &pod["spec"]["securityContext"];
        Some(json!(
            ["runAsUser", "runAsGroup", "fsGroup"].map(|field| &context[field])
        ))
    }

    #[test]
    fn uses_the_first_ids_of_the_ranges() {
        let both = json!({ USERS: "1000680000/10000", GROUPS: "5000-5999,7000/10" });
        assert_eq!(ids(&both), Some(json!([1_000_680_000, 5000, 5000])));
        assert_eq!(ids(&json!({ USERS: "7-9" })), Some(json!([7, 7, 7])));
        for unusable in [json!({}), json!({ USERS: "0/100" }), json!({ USERS: "x" })] {
            assert_eq!(ids(&unusable), None);
        }
    }
}
