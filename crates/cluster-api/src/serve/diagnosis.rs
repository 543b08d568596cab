//! Explains why a VM is not running, and detects terminal failures.

use guestcluster_external_apis::core::LauncherPod;
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance, VmCondition};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt;

use super::condition::{Severity, Verdict};
use super::disk;
use super::observed::Machine;
use super::virtual_machine::disk_name;
use crate::capi;

/// How often pending DataVolumes are read. They carry no label of their Cluster to watch them by.
pub const DISK_POLL: SignedDuration = SignedDuration::from_secs(20);

/// Returns why the VM cannot recover: a user marked it as failed, it lost its ephemeral disk, or
/// its run strategy will not restart it.
pub(super) fn terminal_failure(machine: &Machine, vm: &VirtualMachine) -> Option<String> {
    let vmi = machine.vmi.as_ref()?;
    let declared = vm
        .labels()
        .get(capi::TERMINAL)
        .or_else(|| vmi.labels().get(capi::TERMINAL));
    if let Some(reason) = declared {
        return Some(format!("the VM is marked as failed: {reason}"));
    }
    if disk::is_lost(machine) {
        let reason = "the VM restarted from an ephemeral disk and its join token has expired: use a \
             DataVolume as the root disk to survive restarts";
        return Some(reason.to_owned());
    }
    let phase = machine.vmi_status().and_then(|s| s.phase.as_deref());
    let strategy = vm.spec.run_strategy.as_deref();
    let has_exited = match (strategy, phase) {
        (Some("Halted" | "Once"), Some("Succeeded" | "Failed")) => true,
        (Some("RerunOnFailure"), Some(phase)) => phase == "Succeeded",
        _ => false,
    };
    has_exited.then(|| {
        format!(
            "the VM has stopped ({}), and runStrategy {} does not restart it",
            phase.unwrap_or_default(),
            strategy.unwrap_or_default()
        )
    })
}

pub(super) fn is_terminal(machine: &Machine) -> bool {
    let vm = machine.vm.as_ref();
    vm.is_some_and(|vm| terminal_failure(machine, vm).is_some())
}

/// Summarises the status reported by KubeVirt, CDI and the scheduler.
pub(super) fn why_not_running(machine: &Machine, vm: &VirtualMachine) -> Verdict {
    if let Some(reason) = machine.launcher.as_ref().and_then(unschedulable) {
        return Verdict::fails("Unschedulable", Severity::Warning, reason);
    }
    let status = vm.status.clone().unwrap_or_default();
    let printable = status
        .printable_status
        .as_deref()
        .unwrap_or("waiting for KubeVirt to observe the VM");
    let import = stalled_import(machine);
    let cannot_pull = import.as_ref().is_some_and(|(cannot_pull, _)| *cannot_pull);
    let detail = import.map(|(_, message)| message).or_else(|| {
        // `Ready` comes first, but says only that there is no Pod or VMI.
        let mut conditions: Vec<_> = status.conditions.iter().collect();
        conditions.sort_by_key(|condition| condition.type_ == "Ready");
        conditions.into_iter().find_map(failure_message)
    });
    let message = |summary: &str| match &detail {
        Some(detail) => format!("{summary}: {detail}"),
        None => summary.to_owned(),
    };
    let (reason, severity, summary) = match printable {
        _ if cannot_pull => (
            "DVImagePullFailed",
            Severity::Error,
            "cannot pull a disk image",
        ),
        "Provisioning" => ("DVNotReady", Severity::Info, "provisioning disks"),
        "WaitingForVolumeBinding" => ("DVPending", Severity::Info, "waiting for PVCs to be bound"),
        "DataVolumeError" => ("DVFailed", Severity::Error, "cannot provision a disk"),
        "ErrImagePull" | "ImagePullBackOff" => (
            "VMNotReady",
            Severity::Error,
            "cannot pull an image for the VM",
        ),
        "ErrorUnschedulable" => (
            "Unschedulable",
            Severity::Warning,
            "the VM is unschedulable",
        ),
        "Stopped" => ("VMNotReady", Severity::Warning, "the VM was stopped"),
        other => ("VMNotReady", Severity::Info, other),
    };
    Verdict::fails(reason, severity, message(summary))
}

/// Names of the machine's DataVolumes, while its VM waits for them.
pub fn pending_disks(machine: &Machine) -> Vec<String> {
    let status = machine
        .vm
        .as_ref()
        .and_then(|vm| vm.status.as_ref()?.printable_status.as_deref());
    if !matches!(
        status,
        Some("Provisioning" | "WaitingForVolumeBinding" | "DataVolumeError")
    ) {
        return Vec::new();
    }
    let templates = &machine.object.spec.virtual_machine_template.spec["dataVolumeTemplates"];
    let templates = templates.as_array().into_iter().flatten();
    let names = templates.filter_map(|template| template["metadata"]["name"].as_str());
    names.map(|name| disk_name(machine.name(), name)).collect()
}

/// Whether an image pull failed, and CDI's message, which KubeVirt does not copy to the VM.
fn stalled_import(machine: &Machine) -> Option<(bool, String)> {
    let stalled = machine.data_volumes.iter().filter_map(|disk| {
        let status = disk
            .status
            .as_ref()
            .filter(|s| s.phase.as_deref() != Some("Succeeded"))?;
        // `Bound` has the error if CDI could not create the PVC.
        let (failed, message) = ["Running", "Bound"].into_iter().find_map(|type_| {
            let condition = status
                .conditions
                .iter()
                .find(|c| c.type_ == type_ && c.status != "True")?;
            Some((
                condition,
                condition.message.as_ref().filter(|text| !text.is_empty())?,
            ))
        })?;
        let cannot_pull = failed.reason.as_deref() == Some("ImagePullFailed");
        Some((
            cannot_pull,
            format!("DataVolume {}: {message}", disk.name_any()),
        ))
    });
    stalled.max_by_key(|(cannot_pull, _)| *cannot_pull)
}

fn failure_message(condition: &VmCondition) -> Option<String> {
    let is_bad = match condition.type_.as_str() {
        "Failure" => condition.status == "True",
        "Ready" | "DataVolumesReady" | "Synchronized" => condition.status == "False",
        _ => false,
    };
    condition
        .message
        .clone()
        .filter(|message| is_bad && !message.is_empty())
}

fn unschedulable(pod: &LauncherPod) -> Option<String> {
    let mut conditions = pod.status.conditions.iter();
    let scheduled = conditions.find(|c| c.type_ == "PodScheduled" && c.status == "False")?;
    scheduled.message.clone()
}

/// Mirrors the VMI's `LiveMigratable` condition.
pub(super) fn migratable(vmi: &VirtualMachineInstance) -> Verdict {
    let conditions = vmi.status.iter().flat_map(|status| &status.conditions);
    let condition = conditions.into_iter().find(|c| c.type_ == "LiveMigratable");
    match condition {
        Some(condition) if condition.status == "True" => Verdict::holds(),
        Some(condition) => Verdict::fails(
            condition
                .reason
                .as_deref()
                .filter(|reason| !reason.is_empty())
                .unwrap_or("NotLiveMigratable"),
            Severity::Info,
            condition.message.clone().unwrap_or_default(),
        ),
        None => Verdict::fails(
            "NotKnown",
            Severity::Info,
            "KubeVirt has not reported LiveMigratable yet",
        ),
    }
}
