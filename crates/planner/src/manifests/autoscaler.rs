//! Renders the autoscaler's permissions inside the guest.

use guestcluster_pki::ClientProfile;
use serde_json::Value;

use super::sidecar::{grant, rbac_rule, user};
use crate::model::autoscaling;
use crate::model::desired::Desired;

pub(crate) fn objects(desired: &Desired) -> Vec<Value> {
    if !autoscaling::is_enabled(desired) {
        return Vec::new();
    }
    // What the scheduler reads, and the owners of Pods.
    let read: [(&str, &[&str]); 6] = [
        (
            "",
            &[
                "namespaces",
                "nodes",
                "persistentvolumeclaims",
                "persistentvolumes",
                "pods",
                "replicationcontrollers",
                "services",
            ],
        ),
        ("apps", &["daemonsets", "replicasets", "statefulsets"]),
        ("batch", &["jobs"]),
        ("policy", &["poddisruptionbudgets"]),
        (
            "resource.k8s.io",
            &["deviceclasses", "resourceclaims", "resourceslices"],
        ),
        (
            "storage.k8s.io",
            &[
                "csidrivers",
                "csinodes",
                "csistoragecapacities",
                "storageclasses",
                "volumeattachments",
            ],
        ),
    ];
    let mut rules = Vec::from(
        read.map(|(group, resources)| rbac_rule(group, resources, &["get", "list", "watch"])),
    );
    let mut status = rbac_rule("", &["configmaps"], &["get", "update", "delete"]);
    status["resourceNames"] = ["cluster-autoscaler-status"].into();
    rules.extend([
        rbac_rule("", &["nodes"], &["update"]),
        rbac_rule("", &["pods/eviction", "configmaps"], &["create"]),
        rbac_rule("", &["events"], &["create", "patch"]),
        status,
    ]);
    grant(&user(ClientProfile::Autoscaler), &rules).into()
}
