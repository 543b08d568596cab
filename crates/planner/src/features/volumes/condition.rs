//! The VolumesReady condition.

use std::collections::BTreeSet;

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use guestcluster_api::spec::GuestStorageClass;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::manifests::csi::snapshots;
use crate::model::observed::Probe;
use crate::model::volumes::{
    self, CsiState, HOTPLUG_GATE, gate_advice, needs_driver, requested_classes,
};

pub(crate) fn ready(facts: &Facts<'_>) -> Verdict {
    let (desired, csi) = (facts.desired, &facts.observed.csi);
    if !needs_driver(desired, facts.observed) {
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
        return no(
            Reason::FeatureGateMissing,
            format!("spec.volumes needs a feature gate: {}", gate_advice(gate)),
        );
    }
    let problem = classes.iter().find_map(|class| {
        let (reason, problem) = class_problem(facts, class)?;
        Some(no(
            reason,
            format!("Guest StorageClass {} is unusable: {problem}", class.name),
        ))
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

fn class_problem(facts: &Facts<'_>, class: &GuestStorageClass) -> Option<(Reason, String)> {
    let (infra, settings) = (&facts.observed.infra, &facts.desired.settings.csi);
    let named = class.infra_storage_class_name.as_ref();
    if !settings.allows(class) {
        let message = format!(
            "{} is not allowed. Set infraStorageClassName to one of {:?}, or ask an administrator to \
             extend the chart value volumes.allowedStorageClasses",
            named.map_or("the default class", String::as_str),
            Vec::from_iter(&settings.allowed_classes)
        );
        return Some((Reason::StorageClassUnusable, message));
    }
    let name = named.or(infra.default_storage_class.as_ref());
    let Some(name) = name.filter(|name| infra.storage_classes.contains(*name)) else {
        let missing = named.map_or("default class".to_owned(), |name| format!("class {name}"));
        let message = format!(
            "the infrastructure cluster has no {missing}. Set infraStorageClassName to one that exists"
        );
        return Some((Reason::StorageClassNotFound, message));
    };
    // The driver leaves the access mode to CDI.
    infra.storage_profiles.get(name).is_some_and(BTreeSet::is_empty).then(|| {
        let message = format!("CDI knows no access mode for {name}. Set spec.claimPropertySets of StorageProfile {name}");
        (Reason::StorageClassUnusable, message)
    })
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
