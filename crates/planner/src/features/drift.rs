//! Detects managed objects that others deleted or altered, in either cluster.
//!
//! An object is repaired only once it has been seen to match, which `status.enforced` records. A
//! difference that exists when the operator is upgraded is therefore reported and kept.

mod compare;
pub(crate) mod condition;
pub(crate) mod decide;

use std::collections::BTreeMap;

use guestcluster_api::status::GuestClusterStatus;

use crate::model::drift::State;
use crate::model::observed::Observed;

pub use compare::{compare, is_tolerated};

/// Returns the next `status.enforced`.
pub(crate) fn enforced(observed: &Observed, previous: &GuestClusterStatus) -> Vec<String> {
    let mut matches = BTreeMap::new();
    for (object, finding) in &observed.drift {
        if object.manual_fix(&State::Missing).is_none() {
            *matches.entry(object.class()).or_insert(true) &= finding.state == State::Matches;
        }
    }
    matches.extend(previous.enforced.iter().map(|class| (class.clone(), true)));
    matches.retain(|_, matches| *matches);
    matches.into_keys().collect()
}
