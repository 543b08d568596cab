//! Renders the autoscaler, which runs in the guest's namespace of the infrastructure cluster.

use std::collections::BTreeSet;

use guestcluster_api::{labels, names};
use serde_json::{Value, json};

use crate::facts::machines::Phase;
use crate::facts::{Context, mode};
use crate::manifests::sidecar::{self, rbac_rule};
use crate::model::action::{Kind, Object};
use crate::model::autoscaling::pools;
use crate::model::node_update::is_startup_taint;

/// Renders the objects that run the autoscaler, which may write only `published`.
pub(super) fn objects(context: &Context<'_>, published: &[Object]) -> Vec<Object> {
    let (desired, observed) = (context.desired, context.observed);
    let name = names::autoscaler(&desired.identity.name);
    let mut rules = vec![rbac_rule(
        labels::GROUP,
        &["machinesets", "machines"],
        &["get", "list", "watch"],
    )];
    for (kind, resource) in [
        (Kind::MachineSet, "machinesets/scale"),
        (Kind::Machine, "machines"),
    ] {
        let names: Vec<_> = published
            .iter()
            .filter(|o| o.kind == kind)
            .map(|o| &o.name)
            .collect();
        // An empty list would allow them all.
        if !names.is_empty() {
            let mut rule = rbac_rule(labels::GROUP, &[resource], &["get", "patch", "update"]);
            rule["resourceNames"] = json!(names);
            rules.push(rule);
        }
    }
    let parts = sidecar::Parts {
        name: &name,
        label: labels::AUTOSCALER,
        rules,
        containers: vec![container(context)],
    };
    // The autoscaler would crash during a hibernation, and add workers while the guest is starting.
    let is_up = context
        .active_machines(names::CONTROL_PLANE_POOL)
        .iter()
        .any(|m| m.phase() == Phase::Ready);
    let is_running = observed.autoscaler.get(Kind::Deployment, &name).is_some();
    let may_run = !mode::has_stopped_vm(observed) && (is_running || is_up);
    let kinds = sidecar::KINDS
        .into_iter()
        .filter(|kind| may_run || *kind != Kind::Deployment);
    kinds
        .filter_map(|kind| parts.render(desired, observed, kind))
        .collect()
}

fn container(context: &Context<'_>) -> Value {
    let (desired, identity) = (context.desired, &context.desired.identity);
    let delay = pools(desired)
        .map(|(_, range)| range.scale_down_seconds)
        .min()
        .unwrap_or_default();
    let args = [
        "--cloud-provider=clusterapi",
        &format!("--kubeconfig={}", sidecar::kubeconfig_path()),
        "--clusterapi-cloud-config-authoritative",
        &format!(
            "--node-group-auto-discovery=clusterapi:namespace={},clusterName={}",
            identity.namespace, identity.name
        ),
        "--leader-elect=false",
        // A new Pod may only be waiting for a Node to lose its startup taints.
        "--new-pod-scale-up-delay=10s",
        "--expander=least-waste",
        // An unready Node is for remediation or fencing, or was stopped on purpose.
        "--scale-down-unready-enabled=false",
        &format!("--status-taint={}", labels::OUTDATED_TAINT),
        &format!("--scale-down-delay-after-add={delay}s"),
        &format!("--unremovable-node-recheck-timeout={}s", delay.min(300)),
    ];
    // A Node with such a taint then counts as starting, and no second one is added for the same Pods.
    let startup: BTreeSet<_> = pools(desired)
        .flat_map(|(pool, _)| &pool.node_taints)
        .filter(|taint| is_startup_taint(taint))
        .map(|taint| format!("--startup-taint={}", taint.key))
        .collect();
    let mut args = Vec::from(args);
    args.extend(startup.iter().map(String::as_str));
    let version = context
        .previous
        .version
        .as_ref()
        .unwrap_or(&desired.version);
    let mut container = sidecar::container(
        "autoscaler",
        &desired.settings.autoscaler.for_version(version),
        &args,
    );
    // The image has no entry point.
    container["command"] = json!(["/cluster-autoscaler"]);
    container["env"] = json!([
        { "name": "CAPI_GROUP", "value": labels::GROUP },
        { "name": "CAPI_VERSION", "value": "v1alpha1" },
    ]);
    // The autoscaler caches every Pod of the guest.
    container["resources"]["limits"] = json!({ "cpu": "1", "memory": "2Gi" });
    container
}
