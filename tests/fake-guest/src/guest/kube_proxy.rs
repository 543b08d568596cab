//! The DaemonSet controller, for kube-proxy.

use serde_json::json;

use super::{Guest, SYSTEM};

const DAEMON_SET: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";
const GENERATION: &str = "pod-template-generation";

impl Guest {
    /// Replaces one outdated Pod. With `maxUnavailable: 1`, a Node that is down holds that up.
    pub(super) fn roll_out_kube_proxy(&mut self) {
        let Some(set) = self.objects.get(DAEMON_SET) else {
            return;
        };
        let (generation, nodes) = (set["metadata"]["generation"].clone(), self.nodes());
        let label = json!(generation.to_string());
        let available = nodes
            .iter()
            .filter(|node| self.heartbeats.contains_key(*node))
            .count();
        let (mut updated, mut may_replace) = (0, available == nodes.len());
        for node in &nodes {
            let name = format!("kube-proxy-{node}");
            let pod = self.objects.get(&format!("{SYSTEM}/pods/{name}"));
            if pod.is_some_and(|pod| pod["metadata"]["labels"][GENERATION] == label) {
                updated += 1;
            } else if pod.is_none() || std::mem::take(&mut may_replace) {
                let metadata = json!({
                    "labels": { GENERATION: label, "k8s-app": "kube-proxy" },
                    "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "DaemonSet",
                        "name": "kube-proxy", "uid": "kube-proxy", "controller": true }],
                });
                self.run_pod(&name, node, metadata);
            }
        }
        self.objects.update(DAEMON_SET, |set| {
            set["status"] = json!({
                "observedGeneration": generation, "desiredNumberScheduled": nodes.len(),
                "updatedNumberScheduled": updated, "numberAvailable": available,
            });
        });
    }
}
