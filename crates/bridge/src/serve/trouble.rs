//! Why a machine is off, and when it is beyond help.

use guestcluster_foreign::core::LauncherPod;
use guestcluster_foreign::kubevirt::{VirtualMachine, VirtualMachineInstance, VmCondition};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt;

use super::condition::{Severity, Verdict};
use super::disk;
use super::seen::Machine;
use super::virtual_machine::disk_name;
use crate::capi;

/// How often pending DataVolumes are read. They carry no label of their Cluster to watch them by.
pub const DISK_POLL: SignedDuration = SignedDuration::from_secs(20);

/// Why a machine will not come back by itself, if so: a person declared it lost, it forgot who it is, or
/// its run strategy starts it no more.
pub(super) fn terminal(machine: &Machine, vm: &VirtualMachine) -> Option<String> {
    let instance = machine.instance.as_ref()?;
    let declared = vm
        .labels()
        .get(capi::TERMINAL)
        .or_else(|| instance.labels().get(capi::TERMINAL));
    if let Some(why) = declared {
        return Some(format!("the virtual machine is marked as lost: {why}"));
    }
    if disk::is_lost(machine) {
        let why = "the virtual machine was started again from a disk that begins anew each time, and its \
                   token is spent: give machines a DataVolume as their root disk if they are to survive that";
        return Some(why.to_owned());
    }
    let phase = instance
        .status
        .as_ref()
        .and_then(|status| status.phase.as_deref());
    let strategy = vm.spec.run_strategy.as_deref();
    let is_over = match (strategy, phase) {
        (Some("Halted" | "Once"), Some("Succeeded" | "Failed")) => true,
        (Some("RerunOnFailure"), Some(phase)) => phase == "Succeeded",
        _ => false,
    };
    is_over.then(|| {
        format!(
            "the virtual machine has ended ({}), and its runStrategy {} does not start it again",
            phase.unwrap_or_default(),
            strategy.unwrap_or_default()
        )
    })
}

/// Whether there is such a reason.
pub(super) fn is_terminal(machine: &Machine) -> bool {
    let vm = machine.vm.as_ref();
    vm.is_some_and(|vm| terminal(machine, vm).is_some())
}

/// Why a virtual machine does not run, as KubeVirt, CDI and the scheduler tell it.
pub(super) fn why_off(machine: &Machine, vm: &VirtualMachine) -> Verdict {
    if let Some(why) = machine.launcher.as_ref().and_then(unschedulable) {
        return Verdict::fails("Unschedulable", Severity::Warning, why);
    }
    let status = vm.status.clone().unwrap_or_default();
    let word = status
        .printable_status
        .as_deref()
        .unwrap_or("not seen by KubeVirt yet");
    let import = stalled_import(machine);
    let cannot_pull = import.as_ref().is_some_and(|(cannot_pull, _)| *cannot_pull);
    let detail = import
        .map(|(_, message)| message)
        .or_else(|| status.conditions.iter().find_map(complaint));
    let message = |what: &str| match &detail {
        Some(detail) => format!("{what}: {detail}"),
        None => what.to_owned(),
    };
    let (reason, severity, what) = match word {
        _ if cannot_pull => (
            "DVImagePullFailed",
            Severity::Error,
            "cannot pull a disk image",
        ),
        "Provisioning" => ("DVNotReady", Severity::Info, "its disks are being filled"),
        "WaitingForVolumeBinding" => (
            "DVPending",
            Severity::Info,
            "its disks wait for their volumes",
        ),
        "DataVolumeError" => ("DVFailed", Severity::Error, "a disk cannot be filled"),
        "ErrImagePull" | "ImagePullBackOff" => (
            "VMNotReady",
            Severity::Error,
            "an image of the machine cannot be fetched",
        ),
        "ErrorUnschedulable" => ("Unschedulable", Severity::Warning, "no host takes it"),
        "Stopped" => ("VMNotReady", Severity::Warning, "somebody has stopped it"),
        other => ("VMNotReady", Severity::Info, other),
    };
    Verdict::fails(reason, severity, message(what))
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
    let names = templates.filter_map(|one| one["metadata"]["name"].as_str());
    names.map(|name| disk_name(machine.name(), name)).collect()
}

/// Whether an image pull failed, and CDI's message, which KubeVirt does not copy to the VM.
fn stalled_import(machine: &Machine) -> Option<(bool, String)> {
    let stalled = machine.data_volumes.iter().filter_map(|disk| {
        let status = disk
            .status
            .as_ref()
            .filter(|one| one.phase.as_deref() != Some("Succeeded"))?;
        let mut conditions = status.conditions.iter();
        let running = conditions.find(|one| one.type_ == "Running" && one.status == "False")?;
        let message = running.message.as_ref().filter(|text| !text.is_empty())?;
        let cannot_pull = running.reason.as_deref() == Some("ImagePullFailed");
        Some((
            cannot_pull,
            format!("DataVolume {}: {message}", disk.name_any()),
        ))
    });
    stalled.max_by_key(|(cannot_pull, _)| *cannot_pull)
}

/// What KubeVirt complains of, in its own words.
fn complaint(condition: &VmCondition) -> Option<String> {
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

/// Whether KubeVirt could move the machine while it runs, in its own words.
pub(super) fn migratable(instance: &VirtualMachineInstance) -> Verdict {
    let conditions = instance.status.iter().flat_map(|status| &status.conditions);
    let told = conditions.into_iter().find(|c| c.type_ == "LiveMigratable");
    match told {
        Some(told) if told.status == "True" => Verdict::holds(),
        Some(told) => Verdict::fails(
            told.reason
                .as_deref()
                .filter(|reason| !reason.is_empty())
                .unwrap_or("NotLiveMigratable"),
            Severity::Info,
            told.message.clone().unwrap_or_default(),
        ),
        None => Verdict::fails("NotKnown", Severity::Info, "KubeVirt has not told yet"),
    }
}
