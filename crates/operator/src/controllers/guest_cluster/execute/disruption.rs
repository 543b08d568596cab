//! Launcher Pod and etcd changes that prepare a machine for eviction or removal.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_foreign::core::LauncherPod;
use guestcluster_planner::observed::Launcher;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::super::observe::etcd_endpoints;
use super::super::{Context, Reconcile};
use crate::error::Error;
use crate::guest::etcd::{EtcdClient, MemberEndpoint};
use crate::json_pointer;

impl Context {
    /// Sets or removes the label that the endpoint Service selects. The Pod is patched directly,
    /// because KubeVirt copies labels only when it creates the Pod.
    pub(super) async fn set_serving(
        &self,
        run: &Reconcile<'_>,
        pod: &Launcher,
        out_since: Option<Timestamp>,
    ) -> Result<(), Error> {
        self.patch_launcher(run, pod, serving_patch(pod, out_since))
            .await
    }

    /// Annotates a launcher Pod so that its VMI is not live-migrated.
    pub(super) async fn rule_out_migration(
        &self,
        run: &Reconcile<'_>,
        pod: &Launcher,
    ) -> Result<(), Error> {
        let annotation = json_pointer::annotation(labels::MIGRATION_RULED_OUT);
        let patch = json!([
            { "op": "test", "path": "/metadata/uid", "value": pod.meta.uid },
            { "op": "add", "path": annotation, "value": "true" },
        ]);
        self.patch_launcher(run, pod, patch).await
    }

    pub(super) async fn patch_launcher(
        &self,
        run: &Reconcile<'_>,
        pod: &Launcher,
        patch: Value,
    ) -> Result<(), Error> {
        let api = self.api::<LauncherPod>(run);
        let written = self.writer.patch(&api, &pod.name, patch).await?;
        self.record_write(run, &written);
        Ok(())
    }

    pub(super) async fn remove_etcd_member(
        &self,
        run: &Reconcile<'_>,
        id: u64,
        machine: &str,
    ) -> Result<(), Error> {
        let members = self.members(run);
        let result = self.etcd(&members).remove(id, machine).await;
        // A pooled connection may lead to that machine's API server, which now hangs.
        self.doors.disconnect(run.scope.key);
        result
    }

    pub(super) async fn move_leader(
        &self,
        run: &Reconcile<'_>,
        from: &str,
        to: u64,
    ) -> Result<(), Error> {
        let members = self.members(run);
        self.etcd(&members).move_leader(from, to).await
    }

    /// Returns the member endpoints, and invalidates the cached probes ahead of a change.
    pub(super) fn members(&self, run: &Reconcile<'_>) -> BTreeMap<String, MemberEndpoint> {
        self.memories.invalidate(run.scope.key);
        etcd_endpoints(run.scope.key, run.observed)
    }

    pub(super) const fn etcd<'a>(
        &'a self,
        members: &'a BTreeMap<String, MemberEndpoint>,
    ) -> EtcdClient<'a> {
        EtcdClient {
            doors: &self.doors,
            calls: &self.guest_calls,
            members,
        }
    }
}

/// KubeVirt always sets labels and annotations on launcher Pods, so both maps exist.
fn serving_patch(pod: &Launcher, out_since: Option<Timestamp>) -> Value {
    let label = json_pointer::label(labels::ENDPOINT);
    let annotation = json_pointer::annotation(labels::LEFT_ENDPOINT);
    let meta = &pod.meta;
    // Test the label instead of resourceVersion, which changes with every status update.
    let mut ops = vec![json!({ "op": "test", "path": "/metadata/uid", "value": meta.uid })];
    let serving = labels::ENDPOINT_SERVING;
    if let Some(time) = out_since {
        ops.push(json!({ "op": "test", "path": label, "value": serving }));
        ops.push(json!({ "op": "remove", "path": label }));
        ops.push(json!({ "op": "add", "path": annotation, "value": time.to_string() }));
    } else {
        if pod.out_since.is_some() {
            ops.push(json!({ "op": "remove", "path": annotation }));
        }
        ops.push(json!({ "op": "add", "path": label, "value": serving }));
    }
    Value::Array(ops)
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::observed::Meta;

    use super::*;

    #[test]
    fn records_time_of_removal_from_endpoint() {
        let pod = Launcher {
            name: "virt-launcher-a-cp-1-x".to_owned(),
            meta: Meta {
                uid: "u".to_owned(),
                ..Meta::default()
            },
            serving: true,
            ..Launcher::default()
        };
        let time: Option<Timestamp> = "2026-12-01T00:00:00Z".parse().ok();
        let patch = serving_patch(&pod, time);
        assert_eq!(
            patch[2]["path"],
            "/metadata/labels/guestcluster.dev~1endpoint"
        );
        assert_eq!(patch[3]["value"], "2026-12-01T00:00:00Z");
        let out = Launcher {
            serving: false,
            out_since: time,
            ..pod
        };
        let back = serving_patch(&out, None);
        assert_eq!(back[1]["op"], "remove");
        assert_eq!(back[2]["value"], "serving");
    }
}
