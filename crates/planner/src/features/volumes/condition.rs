//! The VolumesReady condition.

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::manifests::csi::snapshots;
use crate::model::observed::Probe;
use crate::model::volumes::{
    self, CsiState, HOTPLUG_GATE, class_problem, missing_gate, needs_driver, requested_classes,
};

pub(crate) fn ready(facts: &Facts<'_>) -> Verdict {
    let (desired, csi) = (facts.desired, &facts.observed.csi);
    if !desired.volumes.enabled && !needs_driver(desired, facts.observed) {
        return unknown(
            Reason::VolumesDisabled,
            "The guest has no CSI driver: set spec.volumes.enabled",
        );
    }
    if let Some(message) = remaining(csi).filter(|_| !desired.volumes.enabled) {
        return no(Reason::VolumesRemain, message);
    }
    let classes = requested_classes(desired);
    let expands = classes.iter().any(|class| class.allow_volume_expansion);
    if let Some(gate) = csi
        .missing_gates
        .iter()
        .find(|gate| expands || **gate == HOTPLUG_GATE)
    {
        let (reason, message) = missing_gate(gate);
        return no(reason, message);
    }
    let problem = classes.iter().find_map(|class| {
        let (reason, message) = class_problem(desired, facts.observed, class)?;
        Some(no(reason, message))
    });
    let lacks_snapshots = snapshots::are_requested(desired) && csi.snapshots.is_none();
    let unserved = lacks_snapshots.then(|| {
        let message = format!(
            "spec.volumes.snapshots is set, but {}",
            volumes::snapshots::NOT_SERVED
        );
        no(Reason::StorageClassUnusable, message)
    });
    problem.or(unserved).unwrap_or_else(|| controller(facts))
}

fn remaining(csi: &CsiState) -> Option<String> {
    let volumes = csi.data_volumes.keys().map(|name| ("DataVolume", name));
    let snapshots = volumes::snapshots::of_guest(csi).map(|(name, _)| ("VolumeSnapshot", name));
    let all: Vec<_> = volumes.chain(snapshots).collect();
    let (kind, name) = all.first()?;
    Some(format!(
        "The CSI driver stays until all volumes are deleted ({} left, such as {kind} {name})",
        all.len()
    ))
}

fn controller(facts: &Facts<'_>) -> Verdict {
    let (name, csi) = (
        names::csi_controller(&facts.desired.identity.name),
        &facts.observed.csi,
    );
    if let Some(owner) = facts.observed.name_conflicts.get(&name) {
        return no(
            Reason::NameTaken,
            format!("The name {name} is taken by {owner}: delete or rename that object"),
        );
    }
    if !facts.status.initialised {
        return unknown(
            Reason::NotInitialised,
            "The CSI driver is deployed after kubeadm init",
        );
    }
    if !csi.available {
        let cause = csi.failure.as_deref().unwrap_or("waiting for its Pod");
        return no(
            Reason::CsiControllerUnavailable,
            format!("Deployment {name} is unavailable: {cause}"),
        );
    }
    if matches!(facts.observed.guest, Probe::Unreachable(_)) {
        let message = format!("Deployment {name} is available, but the guest API is unreachable");
        return unknown(Reason::GuestUnreachable, message);
    }
    // The guest's PVC is Bound even if CDI cannot create the volume, so only this shows why.
    let mut pending = csi
        .data_volumes
        .iter()
        .filter(|(_, disk)| !disk.is_populated());
    let note = pending.find_map(|(name, disk)| {
        Some(format!(
            ". DataVolume {name} is not ready: {}",
            disk.message.as_ref()?
        ))
    });
    let note = note.or_else(|| {
        volumes::snapshots::of_guest(csi).find_map(|(name, snapshot)| {
            let error = snapshot.error.as_ref()?;
            Some(format!(". VolumeSnapshot {name} is not ready: {error}"))
        })
    });
    yes(
        Reason::Available,
        format!("Deployment {name} is available{}", note.unwrap_or_default()),
    )
}
