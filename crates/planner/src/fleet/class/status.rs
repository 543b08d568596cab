//! The status of a class, and of a guest after admission.

use guestcluster_api::class::{
    AllowedOverride, GuestClusterClass, GuestClusterClassSpec, GuestClusterClassStatus,
    UNMERGED_FIELDS,
};
use guestcluster_api::conditions::{ConditionType, Reason};
use k8s_openapi::jiff::Timestamp;

use super::fields::{Kind, SPEC};
use crate::model::condition::new_condition;
use crate::model::resolved::ResolvedGuest;

/// Checks what the CRD cannot. A bound that applied to nothing could leave a field unbounded.
pub(super) fn validate(class: &GuestClusterClassSpec) -> Result<(), String> {
    for bound in &class.allowed_overrides {
        check_bound(bound)
            .map_err(|error| format!("spec.allowedOverrides: {} {error}", bound.path))?;
    }
    super::within_size_limit(class.definition()).map(drop)
}

fn check_bound(bound: &AllowedOverride) -> Result<(), &'static str> {
    let field = SPEC
        .find(&bound.path)
        .ok_or("is not a field: write a path such as workers[].machine.cpu")?;
    let root = bound.path.split('.').next().unwrap_or_default();
    let has_limits = !bound.values.is_empty() || bound.min.is_some() || bound.max.is_some();
    if (root != "workers" && UNMERGED_FIELDS.contains(&root)) || bound.path == "workers[].size" {
        Err("cannot be allowed or bounded: remove it")
    } else if has_limits && !field.children.is_empty() {
        Err("has fields of its own: put values, min and max on one of them")
    } else if !bound.keys.is_empty() && field.kind != Kind::Map {
        Err("is not a map: use values instead of keys")
    } else {
        Ok(())
    }
}

/// Returns the status of a class with these guests.
pub fn class_status(
    class: &GuestClusterClass,
    guests: &[&ResolvedGuest],
    now: Timestamp,
) -> GuestClusterClassStatus {
    let refresh = match class.spec.image_refresh {
        Some(_) => ". imageRefresh takes effect through a GuestClusterRollout of that revision",
        None => "",
    };
    let (ready, stalled, reason, message) = match validate(&class.spec) {
        Ok(()) => (
            "True",
            "False",
            Reason::Available,
            format!("New guests get revision {}{refresh}", class.spec.revision),
        ),
        Err(error) => ("False", "True", Reason::InvalidSpec, error),
    };
    let previous = class
        .status
        .as_ref()
        .map_or(&[][..], |status| &status.conditions);
    let generation = class.metadata.generation.unwrap_or_default();
    let conditions = [
        (ConditionType::Ready, ready),
        (ConditionType::Stalled, stalled),
    ]
    .map(|(type_, status)| {
        new_condition(
            type_.as_str(),
            status,
            reason.as_str(),
            message.clone(),
            generation,
            previous,
            now,
        )
    });
    let updated = guests
        .iter()
        .filter(|guest| has_revision(guest, &class.spec.revision));
    GuestClusterClassStatus {
        observed_generation: Some(generation),
        conditions: conditions.into(),
        guests: guests.len().try_into().unwrap_or(u32::MAX),
        updated_guests: updated.count().try_into().unwrap_or(u32::MAX),
    }
}

pub(super) fn has_revision(guest: &ResolvedGuest, revision: &str) -> bool {
    guest
        .class()
        .is_some_and(|class| class.revision.as_deref() == Some(revision))
}
