//! Tells a setting that a rollback has taken from one that a user has removed.
//!
//! An older CRD prunes fields without a trace, so their paths are kept in status and in the lasting
//! record. Unlike an edit, pruning leaves `metadata.generation` as it is.

use std::collections::BTreeSet;

use guestcluster_api::status::{GuestClusterStatus, NewerSettings};
use guestcluster_api::{labels, names};
use serde_json::{Value, json};

use super::Context;
use crate::model::desired::Desired;
use crate::model::digest::digest;
use crate::model::migrate;
use crate::model::newer_settings::is_known;
use crate::model::observed::Observed;

/// Returns the next `status.newerSettings`. Once set it stays, so if only the record has it, an
/// operator or CRD that predates it has been at work.
pub(crate) fn status(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> Option<Box<NewerSettings>> {
    let (usage, generation) = (&desired.source.usage, Some(desired.identity.generation));
    let known = previous
        .newer_settings
        .clone()
        .or_else(|| recorded(desired, observed));
    if known.is_none() && usage.requested.is_empty() && usage.effective.is_empty() {
        return None;
    }
    let was_pruned = known.is_some() && previous.newer_settings.is_none();
    let mut own = known.unwrap_or_default();
    let revision = previous
        .class
        .as_ref()
        .and_then(|class| class.revision.as_ref());
    let is_rolled_back = was_pruned || !own.missing.is_empty();
    // A guest runs its own copy of a class, until a new revision or a take-back reads the class again.
    let rereads_class = own
        .pruned_revision
        .take_if(|pruned| Some(&*pruned) != revision || own.generation.is_none())
        .is_some();
    let mut lost = [
        missing(
            &own.requested,
            &usage.requested,
            is_rolled_back || own.generation == generation,
        ),
        missing(
            &own.effective,
            &usage.effective,
            is_rolled_back || rereads_class,
        ),
    ];
    own.missing = lost[0].union(&lost[1]).cloned().collect();
    if usage
        .consent
        .iter()
        .any(|given| *given == consent(desired, &own))
    {
        (lost, own.missing) = Default::default();
    }
    own.requested = usage.requested.union(&lost[0]).cloned().collect();
    own.effective = usage.effective.union(&lost[1]).cloned().collect();
    own.generation = generation;
    if was_pruned || !own.missing.is_empty() {
        own.pruned_revision = revision.cloned();
    }
    Some(own)
}

fn missing(before: &[String], present: &BTreeSet<String>, must_stay: bool) -> BTreeSet<String> {
    let gone = before
        .iter()
        .filter(|path| !present.contains(*path) && migrate::is_setting(path));
    gone.filter(|path| must_stay || !is_known(path))
        .cloned()
        .collect()
}

fn recorded(desired: &Desired, observed: &Observed) -> Option<Box<NewerSettings>> {
    let name = &desired.identity.name;
    let holders = [names::secrets::kubeconfig(name), names::secrets::ca(name)];
    let parse = |name| {
        observed
            .secrets
            .get(name)?
            .record
            .as_ref()?
            .parse::<Value>()
            .ok()
    };
    let mut newest = holders
        .iter()
        .filter_map(parse)
        .max_by_key(|copy| copy["serial"].as_u64())?;
    serde_json::from_value(newest.get_mut("newerSettings")?.take()).ok()
}

/// Returns what the lasting record keeps. It must not begin before status has, which would look
/// like a rollback.
pub(crate) fn to_record(context: &Context<'_>) -> Option<Box<NewerSettings>> {
    let (desired, observed, previous) = (context.desired, context.unfiltered, context.previous);
    let mut own = status(desired, observed, previous)?;
    own.generation = None;
    let has_begun = previous.newer_settings.is_some() || recorded(desired, observed).is_some();
    (has_begun && *own != NewerSettings::default()).then_some(own)
}

/// Depends on the loss, so that a forgotten annotation does not accept another one.
fn consent(desired: &Desired, own: &NewerSettings) -> String {
    let loss = json!([desired.identity.generation, own.missing]);
    // The prefix keeps YAML from reading a number.
    format!("id-{}", digest(&loss.to_string(), 8))
}

/// Says which settings are missing, if any are.
pub(crate) fn message(desired: &Desired, own: &NewerSettings) -> Option<String> {
    let paths = Some(own.missing.join(", ")).filter(|paths| !paths.is_empty())?;
    let problem = if own.missing.iter().all(|path| is_known(path)) {
        format!(
            "An older CRD has pruned {paths:.600}: set that again, in the spec or in a new revision of its class"
        )
    } else {
        format!("This operator is too old for {paths:.600}: upgrade it again")
    };
    Some(format!(
        "{problem}. No machine is created, replaced or repaired meanwhile. To go on without those \
         settings, annotate the GuestCluster with {}={}",
        labels::DROP_SETTINGS,
        consent(desired, own)
    ))
}
