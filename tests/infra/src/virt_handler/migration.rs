//! State machine for the VMI updates of the source and target virt-handlers during a live
//! migration.
//!
//! The next step is derived from the VMI alone, so a restarted handler resumes where it stopped.

use std::net::Ipv4Addr;

use kube::core::DynamicObject;
use serde_json::{Value, json};

use super::status::remove_condition;
use crate::faults::MigrationFault;

/// Label that tells the target virt-handler about an incoming VMI.
const TARGET_LABEL: &str = "kubevirt.io/migrationTargetNodeName";
/// Conditions that a completed migration clears.
const HOTPLUG_CONDITIONS: [&str; 3] = ["HotVCPUChange", "HotMemoryChange", "VolumesChange"];

/// A migration step, in order of execution. The last two end an unsuccessful migration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// The target is ready to receive the VM.
    Prepare,
    /// The source begins to copy.
    Start,
    /// The target detects the domain.
    Detect,
    /// The VM begins to run on the target.
    Resume,
    /// The VMI names the target as its host.
    TakeOver,
    /// The migration is complete.
    Complete,
    /// The target removes its label from the VMI, and only now reports the new Pod's IP.
    CleanUp,
    /// The source reports a failure with this reason.
    Fail(String),
    /// The source honours an abort request.
    Abort,
}

/// Returns the next step for `host`, if it has one.
pub fn next_step(vmi: &DynamicObject, host: &str, fault: Option<&MigrationFault>) -> Option<Step> {
    let state = vmi.data.pointer("/status/migrationState")?;
    let is_set = |field: &str| !matches!(&state[field], Value::Null | Value::Bool(false));
    let runs_here = vmi.data["status"]["nodeName"] == host;
    let (is_source, is_target) = (state["sourceNode"] == host, state["targetNode"] == host);
    if is_set("completed") || is_set("failed") {
        let labels = vmi.metadata.labels.as_ref();
        let labelled = labels.is_some_and(|labels| labels.contains_key(TARGET_LABEL));
        let needs_cleanup = labelled && is_set("completed") && !is_set("failed") && runs_here;
        return needs_cleanup.then_some(Step::CleanUp);
    }
    if vmi.data["status"]["phase"] != "Running" {
        return None;
    }
    // A migration cannot be aborted once the target has detected the domain.
    if is_source && runs_here && !is_set("targetNodeDomainDetected") {
        if is_set("abortRequested") {
            return Some(Step::Abort);
        }
        if !is_set("startTimestamp") {
            return is_set("targetNodeAddress").then_some(Step::Start);
        }
        return match fault {
            Some(MigrationFault::Fail(reason)) => Some(Step::Fail(reason.clone())),
            _ => None,
        };
    }
    if !is_target {
        return None;
    }
    if runs_here {
        return is_set("endTimestamp").then_some(Step::Complete);
    }
    if is_set("targetNodeDomainReadyTimestamp") {
        return Some(Step::TakeOver);
    }
    if is_set("targetNodeDomainDetected") {
        return Some(Step::Resume);
    }
    if is_set("abortRequested") {
        return None;
    }
    if !is_set("targetNodeAddress") {
        return Some(Step::Prepare);
    }
    (is_set("startTimestamp") && fault.is_none()).then_some(Step::Detect)
}

/// Inputs of a step besides the VMI.
#[derive(Debug, Clone)]
pub struct StepInputs<'a> {
    /// The host that performs the step.
    pub host: &'a str,
    /// IP of that host.
    pub host_address: Ipv4Addr,
    /// IP of the target Pod, for [`Step::CleanUp`].
    pub pod_address: Option<Ipv4Addr>,
    /// The current time.
    pub now: &'a str,
}

/// Applies `step` to the VMI.
pub fn apply_step(vmi: &mut DynamicObject, step: &Step, inputs: &StepInputs<'_>) {
    let now = json!(inputs.now);
    match step {
        Step::TakeOver => take_over(vmi, inputs),
        Step::CleanUp => clean_up(vmi, inputs),
        _ => {}
    }
    let status = &mut vmi.data["status"];
    let mut set = |field: &str, value: Value| status["migrationState"][field] = value;
    match step {
        Step::Prepare => {
            set("targetNodeAddress", json!(inputs.host_address.to_string()));
            set("targetDirectMigrationNodePorts", json!({"49152": 0}));
        }
        Step::Start => {
            set("startTimestamp", now);
            set("mode", json!("PreCopy"));
        }
        Step::Detect => set("targetNodeDomainDetected", json!(true)),
        Step::Resume => {
            set("targetNodeDomainReadyTimestamp", now);
            remove_condition(status, "MigrationRequired");
        }
        Step::TakeOver => set("endTimestamp", now),
        Step::Complete => set("completed", json!(true)),
        Step::CleanUp => {}
        Step::Fail(reason) => {
            set("failed", json!(true));
            set("failureReason", json!(reason));
        }
        Step::Abort => {
            set("failed", json!(true));
            set("failureReason", json!("Live migration was aborted"));
            set("abortStatus", json!("Succeeded"));
        }
    }
    if matches!(step, Step::Fail(_) | Step::Abort) {
        let state = &mut vmi.data["status"]["migrationState"];
        state["completed"] = json!(true);
        state["endTimestamp"] = json!(inputs.now);
    }
}

/// Records that the VMI now runs on the target host.
fn take_over(vmi: &mut DynamicObject, inputs: &StepInputs<'_>) {
    let labels = vmi.metadata.labels.get_or_insert_default();
    labels.insert("kubevirt.io/nodeName".to_owned(), inputs.host.to_owned());
    remove_label(vmi, "kubevirt.io/outdatedLauncherImage");
    if let Some(annotations) = &mut vmi.metadata.annotations {
        annotations.remove("kubevirt.io/eviction-source");
    }
    let domain = vmi.data["spec"]["domain"].clone();
    let status = &mut vmi.data["status"];
    status["nodeName"] = json!(inputs.host);
    status["evacuationNodeName"] = json!("");
    status["launcherContainerImageVersion"] = json!("");
    status["migrationTransport"] = json!("Unix");
    for kind in HOTPLUG_CONDITIONS {
        remove_condition(status, kind);
    }
    let cpu = &domain["cpu"];
    if cpu.is_object() {
        let parts = ["cores", "sockets", "threads"].into_iter();
        let present = parts.filter(|part| cpu[part].is_u64());
        let topology = present.map(|part| (part.to_owned(), cpu[part].clone()));
        status["currentCPUTopology"] = Value::Object(topology.collect());
    }
    if let (Some(memory), Some(guest)) = (
        status["memory"].as_object_mut(),
        domain["memory"].get("guest"),
    ) {
        memory.insert("guestCurrent".to_owned(), guest.clone());
        memory.insert("guestRequested".to_owned(), guest.clone());
    }
}

fn clean_up(vmi: &mut DynamicObject, inputs: &StepInputs<'_>) {
    remove_label(vmi, TARGET_LABEL);
    if let (Some(address), Some(interface)) = (
        inputs.pod_address.map(|address| address.to_string()),
        vmi.data["status"]["interfaces"].get_mut(0),
    ) {
        interface["ipAddresses"] = json!([address]);
        interface["ipAddress"] = json!(address);
    }
}

fn remove_label(vmi: &mut DynamicObject, label: &str) {
    if let Some(labels) = &mut vmi.metadata.labels {
        labels.remove(label);
    }
}

#[cfg(test)]
mod tests;
