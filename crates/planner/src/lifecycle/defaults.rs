//! Decides which defaults a guest has (ADR 31).

use guestcluster_api::defaults::{Defaults, ENCRYPTION};
use guestcluster_api::restore::Edit;
use guestcluster_api::status::GuestClusterStatus;

use super::record;
use crate::model::action::CaKind;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

/// Returns a status with other defaults, if the guest needs them.
pub(super) fn record(
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
) -> Option<GuestClusterStatus> {
    let has = |ca: CaKind| {
        observed
            .secrets
            .contains_key(&ca.secret(&desired.identity.name))
    };
    let (current, spec) = (Defaults::of(previous), &desired.source.spec);
    let is_new = previous.awaits_first_machine();
    let next = match &observed.predecessor {
        // The take-back compares the immutable fields, so it needs these first.
        Some(predecessor) if is_new => record::defaults_in(predecessor.record.as_deref()),
        _ if !current.is_empty() => return None,
        // An adoption begins paused, and brings its machines before it ends.
        _ if is_new && !has(CaKind::Kubernetes) && !desired.paused => Defaults::for_new_guest(spec),
        _ => {
            let recorded = record::defaults(desired, observed);
            // A guest that has lost its record too must not get API servers without its key.
            let lacks_key = has(CaKind::EncryptionKey)
                && spec.control_plane.encryption_at_rest.is_none()
                && !spec.encrypts_at_rest()
                && desired.source.edit == Edit::None;
            if recorded.is_empty() && lacks_key {
                Defaults::named(|entry| entry == ENCRYPTION)
            } else {
                recorded
            }
        }
    };
    (next != current).then(|| GuestClusterStatus {
        defaults: next.entries(),
        // It would bring back what a take-back has dropped.
        newer_settings: previous
            .newer_settings
            .clone()
            .filter(|_| current.is_empty()),
        ..previous.clone()
    })
}
