//! The facts that cannot be observed again, and must outlast a GuestCluster's status (ADR 24).
//!
//! Two Secrets hold the record in their annotations. Status refills a Secret that was replaced, and
//! the newer Secret refills the status of a GuestCluster that takes the guest back.

mod inherited;

use std::collections::BTreeMap;

use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::updates::{ISSUER, immutable_values};
use guestcluster_api::{GuestClusterStatus, labels, names};
use serde_json::json;

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::model::action::{Action, Kind, VersionedRef};
use crate::model::desired::Desired;
use crate::model::observed::{Observed, Predecessor, Secret};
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
) -> impl DoubleEndedIterator<Item = (&'a String, &'a Secret)> + use<'a> {
    let names = holders(&desired.identity.name).into_iter();
    names.filter_map(|name| observed.secrets.get_key_value(&name))
}

/// Earlier releases wrote no serial, and only to the CA Secret, so the first copy wins a tie.
fn newest<'a>(copies: impl DoubleEndedIterator<Item = &'a Secret>) -> Option<&'a Secret> {
    copies
        .rev()
        .max_by_key(|copy| Inherited::parse(copy.record.as_deref()).serial)
}

/// Describes a guest that was left behind, from those of its [`holders`] that exist.
pub fn predecessor(uid: &str, holders: &[Secret]) -> Predecessor {
    let copy = newest(holders.iter()).cloned().unwrap_or_default();
    Predecessor {
        uid: uid.to_owned(),
        immutable_spec: copy.immutable_spec,
        restore: copy.restore,
        record: copy.record,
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
pub fn from_backup(status: &GuestClusterStatus) -> String {
    json!(Inherited::sizes(status)).to_string()
}

/// The last `kubeconfigGeneration`, and how often it has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revocations {
    pub(crate) count: u32,
    pub(crate) generation: u32,
}

impl Revocations {
    /// The count only grows, so the highest copy is the current one.
    pub(crate) fn of(desired: &Desired, observed: &Observed, status: &GuestClusterStatus) -> Self {
        let parse = |text: &String| {
            let (generation, count) = text.split_once('/')?;
            Some(Self {
                count: count.parse().ok()?,
                generation: generation.parse().ok()?,
            })
        };
        let stored = copies(desired, observed).flat_map(|(_, copy)| &copy.revocations);
        let reported = status.credentials.iter().flat_map(|own| &own.revocations);
        stored
            .chain(reported)
            .filter_map(parse)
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
    let copy = newest(copies(desired, observed).map(|(_, copy)| copy));
    copy.and_then(|copy| copy.history_uid.clone())
        .or_else(|| previous.history_uid.clone())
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

    /// What the spec itself says is recorded only for orphaning, after which it may differ.
    fn next(&self, context: &Context<'_>) -> Self {
        let (desired, observed, status) = (context.desired, context.unfiltered, context.previous);
        // A class can change these fields without the user, and Velero gives no notice.
        // Admission does not compare `spec.security` when a class is added.
        let is_unguarded =
            status.class.is_some() || desired.security.hardened || desired.issuer().is_some();
        let may_differ = desired.identity.deleting || (is_unguarded && context.initialised);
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
            immutable_spec: may_differ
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
    let Some(stored) = newest(copies().map(|(_, copy)| copy)).map(Record::read) else {
        return Flow::Next;
    };
    let mut next = stored.next(context);
    next.history_uid = history_uid.or(next.history_uid);
    if next != stored || (next.inherited.serial == 0 && next != Record::default()) {
        next.inherited.serial = next.inherited.serial.saturating_add(1);
    }
    // Without these, a take-back could start two control planes, or prune another guest's backups.
    let must_wait = next.restore != stored.restore || next.history_uid != stored.history_uid;
    for (name, copy) in copies().filter(|(_, copy)| Record::read(copy) != next) {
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
