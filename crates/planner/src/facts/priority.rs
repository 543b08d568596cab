//! Protects control-plane VMs from Pod deletions that bypass the eviction API and so the quorum
//! checks. None of this is part of the template hash.

use guestcluster_api::labels::Role;
use guestcluster_api::names::{CONTROL_PLANE_POOL, CONTROL_PLANE_PRIORITY_CLASS};
use serde_json::json;

use crate::model::action::Object;
use crate::model::desired::Pool;
use crate::model::observed::{Infra, Observed};
use crate::model::site::eviction::HOST_OUTAGE_TAINTS;

fn exists(infra: &Infra, class: &str) -> Option<bool> {
    Some(infra.priority_classes.as_ref()?.contains(class))
}

/// Returns the PriorityClass of the pool's new VMs.
pub(crate) fn class<'a>(infra: &Infra, pool: &'a Pool) -> Option<&'a str> {
    let has_default = pool.role == Role::ControlPlane
        && exists(infra, CONTROL_PLANE_PRIORITY_CLASS) == Some(true);
    let own = pool.machine.priority_class_name.as_deref();
    own.or(has_default.then_some(CONTROL_PLANE_PRIORITY_CLASS))
}

/// Describes a PriorityClass of the pool that does not exist.
pub(crate) fn missing_class(infra: &Infra, pool: &Pool) -> Option<String> {
    let class = class(infra, pool)?;
    (!exists(infra, class)?).then(|| format!("PriorityClass {class} does not exist"))
}

/// Adds the default PriorityClass and tolerations to a new control-plane VM.
pub(crate) fn protect(mut vm: Object, infra: &Infra, pool: &Pool) -> Object {
    if pool.role != Role::ControlPlane {
        return vm;
    }
    let spec = &mut vm.body["spec"]["template"]["spec"];
    if let Some(class) = class(infra, pool) {
        spec["priorityClassName"] = json!(class);
    }
    let mut tolerations = spec["tolerations"].as_array().cloned().unwrap_or_default();
    // Kubernetes deletes a Pod five minutes after its host gets one of these. Hosts that had only
    // lost contact would stop their etcd members together when they reconnect.
    for key in HOST_OUTAGE_TAINTS {
        if tolerations.iter().all(|own| own["key"] != key) {
            tolerations.push(json!({ "key": key, "operator": "Exists", "effect": "NoExecute" }));
        }
    }
    spec["tolerations"] = json!(tolerations);
    vm
}

/// Describes VMs whose PriorityClass is gone, or else control-plane VMs that have none.
pub(crate) fn warning(observed: &Observed) -> Option<String> {
    let mut preemptible = Vec::new();
    for (name, vmi) in &observed.vmis {
        match &vmi.priority_class {
            Some(class) if !exists(&observed.infra, class)? => {
                return Some(format!(
                    "{name} cannot restart or live-migrate until PriorityClass {class} is created"
                ));
            }
            None if vmi.meta.pool.as_deref() == Some(CONTROL_PLANE_POOL) => {
                preemptible.push(name.as_str());
            }
            _ => {}
        }
    }
    let first = if exists(&observed.infra, CONTROL_PLANE_PRIORITY_CLASS)? {
        String::new()
    } else {
        format!("install PriorityClass {CONTROL_PLANE_PRIORITY_CLASS}, then ")
    };
    (!preemptible.is_empty()).then(|| {
        format!(
            "Without a PriorityClass, {} can be preempted: {first}set spec.rolloutAfter",
            preemptible.join(", ")
        )
    })
}
