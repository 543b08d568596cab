//! The NodesHealthy condition: what is wrong with Nodes that may well be Ready.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;

use crate::facts::machines::MachineView;
use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::features::security::approval;
use crate::model::observed::LocalVolume;

/// The node controller keeps these taints equal to the Node's conditions.
const PRESSURES: [(&str, &str); 3] = [
    (
        "node.kubernetes.io/disk-pressure",
        "DiskPressure, and evicts Pods: free space, or raise rootDisk.size",
    ),
    (
        "node.kubernetes.io/memory-pressure",
        "MemoryPressure, and evicts Pods: limit their memory, or raise machine.memory",
    ),
    (
        "node.kubernetes.io/pid-pressure",
        "PIDPressure, and evicts Pods: find the one that leaks processes",
    ),
];
const MAX_SHOWN: usize = 3;

pub(super) fn healthy(facts: &Facts<'_>) -> Verdict {
    if facts.observed.guest.known().is_none() {
        return unknown(Reason::Pending, "Waiting for the guest API");
    }
    let security = &facts.observed.security;
    let machines = || {
        facts
            .machines
            .values()
            .filter(|machine| !machine.is_leaving())
    };
    let denials = machines().filter_map(|machine| {
        let cause = approval::denial(machine, security.requests.as_ref()?)?;
        let message = format!(
            "The kubelet of {} is denied the serving certificate that logs and exec need: {cause}",
            machine.name
        );
        Some((Reason::CertificateDenied, message))
    });
    let volumes = facts.observed.local_volumes.known().into_iter().flatten();
    let lost = volumes.filter_map(|volume| lost_volume(facts, volume));
    let (reasons, mut messages): (Vec<_>, Vec<_>) = lost
        .chain(machines().filter_map(pressure))
        .chain(denials)
        .unzip();
    if messages.len() > MAX_SHOWN {
        messages.truncate(MAX_SHOWN);
        messages.push(format!("And {} more", reasons.len() - MAX_SHOWN));
    }
    match (reasons.first(), &security.requests_error) {
        (Some(reason), _) => no(*reason, messages.join(". ")),
        (None, Some(_)) => unknown(
            Reason::Pending,
            "Cannot list the guest's CSRs: see CertificatesReady",
        ),
        (None, None) => yes(
            Reason::Available,
            "No Node is under pressure or denied its certificate",
        ),
    }
}

fn lost_volume(facts: &Facts<'_>, volume: &LocalVolume) -> Option<(Reason, String)> {
    let (claim, machine) = (volume.claim.as_ref()?, volume.machines.first()?);
    let disks = if facts.observed.retained.contains(machine) {
        format!(
            "Its disks are retained, as PVCs with the label {}={machine}: copy the data, and delete",
            labels::MACHINE
        )
    } else {
        "Delete".to_owned()
    };
    let message = format!(
        "The PVC {claim} is bound to a local PV on {machine}, which was removed. {disks} the guest's PVC"
    );
    let mut machines = volume.machines.iter();
    (!machines.any(|name| facts.machines.contains_key(name)))
        .then_some((Reason::LocalVolumeLost, message))
}

fn pressure(machine: &MachineView<'_>) -> Option<(Reason, String)> {
    let mut taints = machine.node?.taints.iter();
    let (_, text) = taints.find_map(|taint| PRESSURES.iter().find(|(key, _)| key == taint))?;
    Some((
        Reason::NodePressure,
        format!("Node {} has {text}", machine.name),
    ))
}
