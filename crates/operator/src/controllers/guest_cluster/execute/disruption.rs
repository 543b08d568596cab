//! Changes that prepare a machine for eviction or removal.

use guestcluster_api::labels;
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use guestcluster_planner::model::action::VersionedRef;
use guestcluster_planner::model::observed::{GuestPod, Launcher};
use guestcluster_runtime::clock::monotonic;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::ObjectMeta;
use serde_json::{Value, json};

use super::objects::Objects;
use crate::controllers::guest_cluster::guest_clients::GuestWriter;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::error::Error;
use crate::json_pointer;

/// Sets or removes the label that the endpoint Service selects. The Pod is patched directly,
/// because KubeVirt copies labels only when it creates the Pod.
pub(super) async fn set_serving(
    objects: Objects<'_>,
    pod: &Launcher,
    out_since: Option<Timestamp>,
) -> Result<(), Error> {
    let patch = serving_patch(pod, out_since);
    objects.patch::<LauncherPod>(&pod.name, patch).await
}

/// Annotates a launcher Pod so that its VMI is not live-migrated.
pub(super) async fn rule_out_migration(objects: Objects<'_>, pod: &Launcher) -> Result<(), Error> {
    let annotation = json_pointer::annotation(labels::MIGRATION_RULED_OUT);
    let patch = json!([
        { "op": "test", "path": "/metadata/uid", "value": pod.meta.uid },
        { "op": "add", "path": annotation, "value": "true" },
    ]);
    objects.patch::<LauncherPod>(&pod.name, patch).await
}

/// Evicts Pods and records denials.
pub(super) async fn evict(
    guest: GuestWriter<'_>,
    pods: &[GuestPod],
    state: &mut ClusterState,
) -> Result<(), Error> {
    let mut answers = Vec::new();
    let result = guest.write(state, async |api| {
        for pod in api.next_evictions(pods).await? {
            let denial = api.evict(&pod).await?;
            answers.push((pod, denial, monotonic()));
        }
        Ok(())
    });
    let result = result.await;
    for (pod, denial, time) in answers {
        state.record_eviction(&pod, denial, time);
    }
    result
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

/// Stops or starts a VM, and records that in the same write. A stale plan must not take over a
/// user's stop, or undo one.
pub(super) async fn set_hibernated(
    objects: Objects<'_>,
    vm: &VersionedRef,
    since: Option<Timestamp>,
) -> Result<(), Error> {
    let observed = objects.run.observed.vms.get(&vm.name);
    let strategy = observed.and_then(|vm| vm.run_strategy.as_ref());
    let patch = |live: &ObjectMeta| {
        let mut annotations = live.annotations.clone().unwrap_or_default();
        annotations.remove(labels::HIBERNATED_AT);
        annotations
            .extend(since.map(|time| (labels::HIBERNATED_AT.to_owned(), format!("{time:.0}"))));
        json!([
            { "op": "test", "path": "/metadata/uid", "value": vm.uid },
            { "op": "test", "path": "/metadata/annotations", "value": live.annotations },
            { "op": "test", "path": "/spec/runStrategy", "value": strategy },
            { "op": "add", "path": "/metadata/annotations", "value": annotations },
            { "op": "add", "path": "/spec/runStrategy", "value": since.map_or("Always", |_| "Halted") },
        ])
    };
    objects.patch_metadata(vm, patch).await
}

/// A machine that has restarted since it was observed serves again by itself, maybe on another host.
pub(super) async fn ensure_not_restarted(objects: Objects<'_>, machine: &str) -> Result<(), Error> {
    if !can_name_machine(machine) {
        return Ok(());
    }
    let (scope, observed) = (objects.run.scope, objects.run.observed);
    let live: Option<VirtualMachineInstance> =
        objects.infra.read(&scope.key.namespace, machine).await?;
    let own = live
        .filter(|vmi| vmi.labels().get(labels::CLUSTER_UID) == Some(&scope.desired.identity.uid));
    let known = observed.vmis.get(machine).map(|vmi| &vmi.meta.uid);
    if own.is_some_and(|vmi| vmi.metadata.uid.as_ref() != known) {
        return Err(Error::Gone(format!("{machine} has restarted")));
    }
    Ok(())
}

/// An etcd member without a machine can have any name, and kube puts names into URLs unescaped.
fn can_name_machine(name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
    name.starts_with(char::is_alphanumeric) && name.chars().all(allowed)
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::Meta;

    use super::*;

    #[test]
    fn only_object_names_are_looked_up() {
        for name in ["a-cp-1", "1.adopted-x7k2p"] {
            assert!(can_name_machine(name), "{name}");
        }
        let unnamed = "an unknown machine (https://10.0.0.9:2380)";
        for name in [unnamed, "", "..", "a/status", "a?watch=1", "a%2f", "é"] {
            assert!(!can_name_machine(name), "{name}");
        }
    }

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
