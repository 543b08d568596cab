//! Reads the record from copies whose annotations may have been damaged or removed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels;
use serde_json::{Value, from_str};

use super::{Inherited, Revocations};
use crate::model::observed::Secret;

pub(super) fn serial(copy: &Secret) -> u32 {
    Inherited::parse(copy.record.as_deref()).serial
}

/// Takes each annotation from the newest copy in which it is readable. The operator removes none.
pub(super) fn readable<'a>(copies: impl IntoIterator<Item = &'a Secret>) -> Secret {
    let mut copies: Vec<_> = copies.into_iter().collect();
    // Earlier releases wrote no serial, and only to the CA Secret, so the first copy wins a tie.
    copies.sort_by_key(|copy| Reverse(serial(copy)));
    let first = |get: fn(&Secret) -> &Option<String>, is_valid: fn(&str) -> bool| {
        let mut texts = copies.iter().flat_map(|copy| get(copy));
        texts.find(|text| is_valid(text)).cloned()
    };
    Secret {
        restore: copies.iter().find_map(|copy| copy.restore.clone()),
        revocations: first(
            |copy| &copy.revocations,
            |text| Revocations::parse(text).is_some(),
        ),
        history_uid: first(|copy| &copy.history_uid, is_history_uid),
        immutable_spec: first(
            |copy| &copy.immutable_spec,
            |text| from_str::<BTreeMap<String, Value>>(text).is_ok_and(|fields| !fields.is_empty()),
        ),
        record: first(
            |copy| &copy.record,
            |text| from_str::<Inherited>(text).is_ok(),
        ),
        ..Secret::default()
    }
}

/// A UID, followed by the ID of a restore.
pub(super) fn is_history_uid(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        && text
            .rsplit_once('-')
            .is_some_and(|(_, id)| id.parse::<u32>().is_ok())
}

/// Returns the annotations that are set, but readable in no copy.
pub(super) fn lost(copies: &[Secret]) -> Vec<&'static str> {
    let present = |copy: &Secret| {
        let all = [
            (
                labels::RESTORE_STATUS,
                copy.restore.is_some() || copy.has_damaged_restore,
            ),
            (labels::REVOCATIONS, copy.revocations.is_some()),
            (labels::HISTORY_UID, copy.history_uid.is_some()),
            (labels::IMMUTABLE_SPEC, copy.immutable_spec.is_some()),
            (labels::RECORD, copy.record.is_some()),
        ];
        all.into_iter()
            .filter_map(|(key, is_set)| is_set.then_some(key))
    };
    let kept: BTreeSet<_> = present(&readable(copies)).collect();
    let all: BTreeSet<_> = copies.iter().flat_map(present).collect();
    all.difference(&kept).copied().collect()
}
