//! The facts that cannot be observed again, and must outlast a GuestCluster's status (ADR 24).
//!
//! Two Secrets hold the record in their annotations. Status refills a Secret that was replaced, and
//! the newer Secret refills the status of a GuestCluster that takes the guest back.

mod damage;
mod inherited;

use std::collections::BTreeMap;

use guestcluster_api::defaults::Defaults;
use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::status::{GuestClusterStatus, Revision};
use guestcluster_api::updates::{ISSUER, immutable_values};
use guestcluster_api::{labels, names};
use serde_json::json;

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::model::access::is_unaccepted;
use crate::model::action::{Action, Kind, VersionedRef};
use crate::model::desired::Desired;
use crate::model::observed::{Observed, Predecessor, Secret};
use crate::model::resolved::ResolvedGuest;
use crate::model::revision::{encode, fits_record};
use inherited::Inherited;

/// Returns the names of the Secrets that hold the record. No backup contains the second.
pub fn holders(cluster: &str) -> [String; 2] {
    [
        names::secrets::ca(cluster),
        names::secrets::kubeconfig(cluster),
    ]
}

fn copies<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> impl Iterator<Item = (&'a String, &'a Secret)> + use<'a> {
    let names = holders(&desired.identity.name).into_iter();
    names.filter_map(|name| observed.secrets.get_key_value(&name))
}

fn stored(desired: &Desired, observed: &Observed) -> Secret {
    damage::readable(copies(desired, observed).map(|(_, copy)| copy))
}

/// Describes a guest that was left behind, from those of its [`holders`] that exist.
pub fn predecessor(uid: &str, holders: &[Secret]) -> Predecessor {
    let copy = damage::readable(holders);
    Predecessor {
        uid: uid.to_owned(),
        immutable_spec: copy.immutable_spec,
        restore: copy.restore,
        record: copy.record,
        damaged: damage::lost(holders),
    }
}

/// Fills the status of a GuestCluster that takes a guest back.
pub(crate) fn inherit(status: &mut GuestClusterStatus, predecessor: &Predecessor) {
    if let Some(restore) = &predecessor.restore {
        status.restore = Some(RestoreStatus::clone(restore));
    }
    Inherited::parse(predecessor.record.as_deref()).fill(status);
}

/// Returns the `guestcluster.dev/record` annotation for a guest that is recreated from a backup
/// with this status.
pub(crate) fn from_backup(status: &GuestClusterStatus) -> String {
    json!(Inherited::sizes(status)).to_string()
}

/// Like [`from_backup`], with what the backup's spec in force says about its data. With
/// `keeps_waiting`, the guest starts with that spec, and the edit that waited waits again.
pub fn for_recreation(saved: &ResolvedGuest, keeps_waiting: bool) -> String {
    let sizes = saved.status.as_ref().map(from_backup);
    let mut record = Inherited::parse(sizes.as_deref());
    record.unencrypted = !saved.running.encrypts_at_rest();
    record.defaults = saved.defaults().entries();
    if keeps_waiting {
        record.revision = saved.revision().map(|spec| encode(spec));
        record.waiting = saved.waiting().to_vec();
    }
    json!(record).to_string()
}

/// Returns whether an edit waits, and the record has room for the spec from before it.
pub fn can_keep_waiting(saved: &ResolvedGuest) -> bool {
    saved.candidate().is_some()
        && saved
            .revision()
            .is_some_and(|spec| fits_record(&encode(spec)))
}

/// Returns the copy of `status.defaults`.
pub(super) fn defaults(desired: &Desired, observed: &Observed) -> Defaults {
    defaults_in(stored(desired, observed).record.as_deref())
}

pub(super) fn defaults_in(record: Option<&str>) -> Defaults {
    let mut status = GuestClusterStatus::default();
    Inherited::parse(record).fill(&mut status);
    Defaults::of(&status)
}

/// Returns the copy of `status.revision`.
pub(super) fn revision(desired: &Desired, observed: &Observed) -> Option<Revision> {
    Inherited::parse(stored(desired, observed).record.as_deref()).into_revision()
}

pub(super) fn has_revision(predecessor: &Predecessor) -> bool {
    Inherited::parse(predecessor.record.as_deref())
        .into_revision()
        .is_some()
}

/// Returns whether the guest is being recreated from a backup that has no encryption key.
pub(crate) fn is_unencrypted(context: &Context<'_>) -> bool {
    Inherited::parse(
        stored(context.desired, context.unfiltered)
            .record
            .as_deref(),
    )
    .unencrypted
}

/// The last `kubeconfigGeneration`, and how often it has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revocations {
    pub(crate) count: u32,
    pub(crate) generation: u32,
}

impl Revocations {
    fn parse(text: &str) -> Option<Self> {
        let (generation, count) = text.split_once('/')?;
        let count = count.parse().ok().filter(|count| *count > 0)?;
        Some(Self {
            count,
            generation: generation.parse().ok()?,
        })
    }

    /// The count only grows, so the highest copy is the current one.
    pub(crate) fn of(desired: &Desired, observed: &Observed, status: &GuestClusterStatus) -> Self {
        let stored = copies(desired, observed).flat_map(|(_, copy)| &copy.revocations);
        let reported = status.credentials.iter().flat_map(|own| &own.revocations);
        stored
            .chain(reported)
            .filter_map(|text| Self::parse(text))
            .max()
            .unwrap_or_default()
    }

    pub(crate) fn text(self) -> Option<String> {
        (self.count > 0).then(|| format!("{}/{}", self.generation, self.count))
    }

    fn after(self, generation: u32) -> Self {
        Self {
            count: self
                .count
                .saturating_add(u32::from(generation != self.generation)),
            generation,
        }
    }
}

/// Returns `status.historyUID`.
pub(crate) fn history_uid(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> Option<String> {
    let (stored, known) = (stored(desired, observed), &previous.history_uid);
    // Copies with the same serial differ only if one was edited.
    let is_confirmed = known.as_deref().is_some_and(damage::is_history_uid)
        && copies(desired, observed).any(|(_, copy)| {
            copy.history_uid == *known && damage::serial(copy) == damage::serial(&stored)
        });
    stored
        .history_uid
        .filter(|_| !is_confirmed)
        .or_else(|| known.clone().filter(|uid| damage::is_history_uid(uid)))
}

#[derive(Clone, Default, PartialEq)]
struct Record {
    restore: Option<Box<RestoreStatus>>,
    revocations: Option<String>,
    history_uid: Option<String>,
    immutable_spec: Option<String>,
    inherited: Inherited,
}

impl Record {
    fn read(copy: &Secret) -> Self {
        Self {
            restore: copy.restore.clone(),
            revocations: copy.revocations.clone(),
            history_uid: copy.history_uid.clone(),
            immutable_spec: copy.immutable_spec.clone(),
            inherited: Inherited::parse(copy.record.as_deref()),
        }
    }

    fn annotations(&self) -> BTreeMap<&'static str, String> {
        let all = [
            (
                labels::RESTORE_STATUS,
                self.restore
                    .as_ref()
                    .map(|restore| json!(restore).to_string()),
            ),
            (labels::REVOCATIONS, self.revocations.clone()),
            (labels::HISTORY_UID, self.history_uid.clone()),
            (labels::IMMUTABLE_SPEC, self.immutable_spec.clone()),
            (labels::RECORD, Some(json!(self.inherited).to_string())),
        ];
        all.into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect()
    }

    /// Fields of the spec are recorded only for orphaning, after which the spec may differ.
    fn next(&self, context: &Context<'_>) -> Self {
        let (desired, observed, status) = (context.desired, context.unfiltered, context.previous);
        // A class can change these fields without the user, and Velero gives no notice.
        // Admission does not compare `spec.security` when a class is added.
        let is_unguarded =
            status.class.is_some() || desired.security.hardened || desired.issuer().is_some();
        let may_differ = desired.is_being_removed()
            || (is_unguarded && context.initialised && !is_unaccepted(status));
        let immutable = || {
            let mut values = immutable_values(&desired.source.spec, &desired.identity.namespace);
            values.retain(|path, value| *path != ISSUER || !value.is_null());
            json!(values).to_string()
        };
        let has_acted = |restore: &&RestoreStatus| {
            let is_harmless = matches!(
                restore.phase,
                RestorePhase::Verifying | RestorePhase::Failed | RestorePhase::Cancelled
            );
            self.restore.is_some() || restore.first_machine.is_some() || !is_harmless
        };
        let restore = status
            .restore
            .as_ref()
            .filter(has_acted)
            .cloned()
            .map(Box::new);
        Self {
            restore: restore.or_else(|| self.restore.clone()),
            revocations: Revocations::of(desired, observed, status)
                .after(desired.credentials.kubeconfig_generation)
                .text(),
            history_uid: history_uid(desired, observed, status),
            immutable_spec: (may_differ && !context.signals.lacks_settings)
                .then(immutable)
                .or_else(|| self.immutable_spec.clone()),
            inherited: self.inherited.next(context),
        }
    }
}

/// Brings the copies up to date, ahead of the plan's other writes.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    write(context, plan, None)
}

/// Like [`step`], and may start a new history of backups.
pub(crate) fn write(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    history_uid: Option<String>,
) -> Flow {
    let copies = || copies(context.desired, context.unfiltered);
    if copies().next().is_none() {
        return Flow::Next;
    }
    let stored = Record::read(&stored(context.desired, context.unfiltered));
    let mut next = stored.next(context);
    next.history_uid = history_uid.or(next.history_uid);
    if next != stored || (next.inherited.serial == 0 && next != Record::default()) {
        next.inherited.serial = next.inherited.serial.saturating_add(1);
    }
    // Without these, a take-back could start two control planes, or prune another guest's backups.
    let must_wait = next.restore != stored.restore || next.history_uid != stored.history_uid;
    let is_stale = |copy: &Secret| {
        let readable = damage::readable([copy]);
        // A write cannot remove an annotation, so damage counts only where there is a value to write.
        readable.record != copy.record || Record::read(&readable) != next
    };
    for (name, copy) in copies().filter(|(_, copy)| is_stale(copy)) {
        let action = Action::Annotate {
            object: VersionedRef::new(Kind::Secret, name, &copy.meta),
            annotations: next.annotations(),
        };
        if !plan.inner.actions.contains(&action) {
            plan.push(action);
        }
    }
    if must_wait { Flow::Stop } else { Flow::Next }
}
