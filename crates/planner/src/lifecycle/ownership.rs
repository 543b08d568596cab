//! Honours `--cascade=orphan`, and takes back orphaned or restored guests.
//!
//! The garbage collector removes the `orphan` finalizer without waiting for the operator. The only
//! lasting trace is that the dependents have lost their owner, so the CA Secrets of a live cluster
//! must always have one.

use guestcluster_api::conditions::Reason;
use guestcluster_api::updates::{FixedValues, hint, immutable_values, is_forward};

use super::{Flow, PlanBuilder, record};
use crate::facts::Context;
use crate::model::action::{Action, CaKind, VersionedRef};
use crate::model::migrate;
use crate::model::observed::Predecessor;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if let Some(predecessor) = &context.observed.predecessor
        && context.machines.is_empty()
    {
        take_back(context, plan, predecessor);
        return Flow::Stop;
    }
    set_owners(context, plan);

    Flow::Next
}

/// Removes the finalizer, after recording what a later GuestCluster must match.
pub(super) fn release(context: &Context<'_>, plan: &mut PlanBuilder) {
    record::step(context, plan);
    plan.push(Action::RemoveFinalizer);
}

/// Admission compares the immutable fields on updates, which recreating the GuestCluster bypasses.
fn take_back(context: &Context<'_>, plan: &mut PlanBuilder, predecessor: &Predecessor) {
    if !predecessor.damaged.is_empty() {
        let message = format!(
            "Cannot take back the guest, because neither Secret {} has a readable annotation {}: \
             correct it in one, or remove it from both to continue without what it recorded",
            record::holders(&context.desired.identity.name).join(" nor "),
            predecessor.damaged.join(", ")
        );
        plan.block_on_user(Reason::RecordDamaged, message);
        plan.requeue_at(context.in_seconds(60), "damaged record");
        return;
    }
    let recorded = predecessor.immutable_spec.as_deref().unwrap_or_default();
    let current = immutable_values(
        &context.desired.source.spec,
        &context.desired.identity.namespace,
    );
    let recorded = migrate::immutable_values(recorded, current.keys().copied());
    let old = current
        .iter()
        .map(|(path, now)| (*path, recorded.get(*path).unwrap_or(now).clone()));
    let old: FixedValues = old.collect();
    // From its recorded revision, the guest takes the same steps as after an edit.
    let has_revision = record::has_revision(predecessor);
    let changed: Vec<String> = old
        .iter()
        .filter(|(path, value)| {
            current[*path] != **value && !(has_revision && is_forward(path, &old, &current))
        })
        .map(|(path, value)| format!("spec.{path}: {value}{}", hint(path)))
        .collect();
    if changed.is_empty() {
        plan.push(Action::RecordTakeBack(predecessor.uid.clone()));
        return;
    }
    plan.block_on_user(
        Reason::NameTaken,
        format!(
            "Cannot take back the orphaned guest {}, because immutable fields differ: recreate \
             this GuestCluster with {}",
            context.desired.identity.name,
            changed.join(", ")
        ),
    );
}

/// Disks never have an owner. Neither do machines from Cluster API, whose adoption may be undone.
fn set_owners(context: &Context<'_>, plan: &mut PlanBuilder) {
    let (identity, observed) = (&context.desired.identity, context.observed);
    for (kind, name, meta) in observed.owned_objects() {
        if !meta.ownerless || meta.adopted || meta.deleting {
            continue;
        }
        let is_ca = CaKind::ALL
            .iter()
            .any(|ca| ca.secret(&identity.name) == *name);
        if is_ca || identity.taken_back_by.is_some() {
            plan.push(Action::SetOwner(VersionedRef::new(kind, name, meta)));
        }
    }
}
