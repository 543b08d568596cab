//! Labels load balancer backends, and writes the status of guest Services.

use std::collections::BTreeSet;

use guestcluster_api::labels;
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_planner::model::action::LoadBalancerAction;
use guestcluster_planner::model::observed::Launcher;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::guest_api;
use crate::controllers::guest_cluster::execute::objects::Objects;
use crate::controllers::guest_cluster::guest_clients::GuestWriter;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::json_pointer;

pub(crate) async fn execute(
    objects: Objects<'_>,
    guest: GuestWriter<'_>,
    action: &LoadBalancerAction,
    state: &mut ClusterState,
) -> Result<(), Error> {
    match action {
        LoadBalancerAction::SetBackend { machine, labels } => {
            let vmi = objects.run.observed.vmis.get(machine);
            let pod = vmi.and_then(|vmi| vmi.launcher.as_ref());
            let pod = pod.ok_or_else(|| Error::Gone(format!("{machine} has no launcher Pod")))?;
            let patch = backend_patch(pod, labels, objects.run.now);
            objects.patch::<LauncherPod>(&pod.name, patch).await
        }
        LoadBalancerAction::MarkPodsUnready(node) => {
            let now = guest.run.now;
            let write = async |api: &GuestApi<'_>| api.mark_pods_unready(node, now).await;
            guest.write(state, write).await?;
            state.kubelets.mark(node);
            Ok(())
        }
        LoadBalancerAction::SetStatus { service, status } => {
            let now = guest.run.now;
            guest
                .write(state, async |api| {
                    guest_api::set_service_status(api, service, status.as_ref(), now).await
                })
                .await?;
            state.load_balancers.record_status(service, status.as_ref());
            Ok(())
        }
    }
}

fn backend_patch(pod: &Launcher, keys: &BTreeSet<String>, now: Timestamp) -> Value {
    let mut ops = vec![json!({ "op": "test", "path": "/metadata/uid", "value": pod.meta.uid })];
    for key in keys.difference(&pod.backend_labels) {
        ops.push(json!({ "op": "add", "path": json_pointer::label(key), "value": "true" }));
    }
    for key in pod.backend_labels.difference(keys) {
        ops.push(json!({ "op": "remove", "path": json_pointer::label(key) }));
    }
    if !pod.backend_labels.is_subset(keys) {
        let path = json_pointer::annotation(labels::BACKEND_REMOVED);
        ops.push(json!({ "op": "add", "path": path, "value": now.to_string() }));
    }
    Value::Array(ops)
}
