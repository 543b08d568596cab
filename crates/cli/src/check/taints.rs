//! Checks that the VMs and the Pods beside them tolerate the taints of some host.

use guestcluster_capacity::Taint;
use guestcluster_external_apis::core::HostNode;
use guestcluster_planner::model::desired::placement_requirements;
use guestcluster_planner::model::site::eviction::DRAIN_TAINT;
use serde_json::{Value, json};

use super::finding::Outcome;
use super::hosts::vm_hosts;
use super::snapshot::{Read, Snapshot, items};
use crate::shape::Shape;

fn taints(host: &HostNode) -> impl Iterator<Item = Taint> {
    let hard = host
        .spec
        .taints
        .iter()
        .filter(|taint| taint.effect != "PreferNoSchedule");
    hard.map(|taint| Taint {
        key: taint.key.clone(),
        value: taint.value.clone().unwrap_or_default(),
        effect: taint.effect.clone(),
    })
}

/// Returns whether the host takes a Pod with these tolerations.
pub fn admits(host: &HostNode, tolerations: &Value) -> bool {
    let placement = serde_json::from_value(json!({ "tolerations": tolerations }));
    let tolerations = placement_requirements(&placement.unwrap_or_default()).tolerations;
    taints(host).all(|taint| tolerations.iter().any(|own| own.tolerates(&taint)))
}

pub fn check(cluster: &Snapshot, guest: &Shape) -> Read<Outcome> {
    let hosts = vm_hosts(cluster)?;
    let least = hosts.iter().min_by_key(|host| taints(host).count());
    let keys: Vec<_> = least
        .into_iter()
        .flat_map(|host| taints(host))
        .map(|taint| taint.key)
        .collect();
    if keys.is_empty() {
        return Ok(Outcome::pass("no toleration is needed"));
    }
    if let Some(key) = keys
        .iter()
        .find(|key| key.starts_with("node.kubernetes.io/") || *key == DRAIN_TAINT)
    {
        return Ok(Outcome::warn(
            format!("every host is tainted, as with {key}"),
            "return a host to service",
        ));
    }
    advise(cluster, guest, &keys)
}

/// Names what must tolerate the taints with these keys.
fn advise(cluster: &Snapshot, guest: &Shape, keys: &[String]) -> Read<Outcome> {
    let hosts = vm_hosts(cluster)?;
    let nodes = cluster.nodes.as_ref()?;
    let is_stranded = |tolerations: &Value| !nodes.iter().any(|node| admits(node, tolerations));
    let (helper, cdi) = (cluster.helper_pod()?, cluster.cdis.as_ref()?.first());
    let helper = &helper["spec"]["tolerations"];
    let machines = !hosts
        .iter()
        .any(|host| admits(host, &json!(guest.toleration)));
    // Builder VMs get the same tolerations.
    let helpers = !hosts.iter().any(|host| admits(host, helper));
    let imports = cdi.is_some_and(|cdi| is_stranded(&cdi.data["spec"]["workload"]["tolerations"]));
    let missing = [
        (machines, "the guest's placement.tolerations"),
        (helpers, "the chart value helperPods.tolerations"),
        (imports, "spec.workload.tolerations of the CDI object"),
    ];
    let missing: Vec<_> = missing
        .iter()
        .filter_map(|(lacks, place)| lacks.then_some(*place))
        .collect();
    let message = format!("every host is tainted, as with {}", keys.join(", "));
    if missing.is_empty() {
        return Ok(Outcome::pass(format!("{message}, which is tolerated")));
    }
    let fix = format!("tolerate that in {}", missing.join(", and in "));
    let mut outcome = if machines || imports {
        Outcome::fail(message, fix)
    } else {
        Outcome::warn(message, fix)
    };
    let needed = keys
        .iter()
        .map(|key| json!({ "key": key, "operator": "Exists" }));
    if helpers {
        outcome = outcome.value(
            "helperPods.tolerations",
            items(helper)
                .cloned()
                .chain(needed.clone())
                .collect::<Value>(),
        );
    }
    let operator = cluster.operators.as_ref()?.first();
    if is_stranded(operator.map_or(
        &Value::Null,
        |own| &own.data["spec"]["template"]["spec"]["tolerations"],
    )) {
        outcome = outcome.value("tolerations", needed.collect::<Value>());
    }
    Ok(outcome.flags(
        keys.iter()
            .filter(|_| machines)
            .map(|key| format!("--toleration={key}")),
    ))
}
