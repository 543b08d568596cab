//! Determines what a candidate waits for.

use guestcluster_api::conditions::Reason;

use super::backup;
use super::images::Images;
use crate::model::action::Blocker;
use crate::model::desired::{Desired, Pool};
use crate::model::revision::staged::accepted_only;

/// Keeps a message short. `status.revision.waiting` has all.
const MAX_FIELDS: usize = 5;

/// Names what waits, as the subject of a sentence.
pub(crate) fn subject(desired: &Desired) -> Option<String> {
    let fields = desired.source.waiting().chunks(MAX_FIELDS).next()?;
    Some(match desired.awaited_version() {
        Some(version) => format!("The upgrade to {version}"),
        None if accepted_only(&desired.source.spec).is_some() => {
            "The next step of the edit".to_owned()
        }
        None => format!("The edit of {}", fields.join(", ")),
    })
}

/// Returns the file, image or backup that the candidate lacks. `running` is of the spec in force.
pub(crate) fn lacks(running: Images<'_>) -> Option<Blocker> {
    let (old, desired) = (running.desired, running.desired.candidate()?);
    let (next, is_upgrade) = (
        Images { desired, ..running },
        desired.version != old.version,
    );
    let is_new = |pool: &&Pool| {
        is_upgrade
            || old
                .pools
                .iter()
                .all(|own| old.image_of(own) != desired.image_of(pool))
    };
    let image = desired
        .pools
        .iter()
        .filter(is_new)
        .find_map(|pool| next.obstacle(pool));
    let files = running.observed.next_user_data_error.as_ref();
    let files = files.map(|error| {
        Blocker::for_user(
            Reason::UserDataInvalid,
            format!("Cannot render user-data for {error}"),
        )
    });
    files.or(image).or_else(|| {
        backup::before_upgrade(old, running.observed, &old.version).filter(|_| is_upgrade)
    })
}
