//! Keeps the spec in force from being written back over the user's.

use std::ops::Deref;
use std::sync::Arc;

use guestcluster_api::spec::GuestCluster;

use crate::model::revision::put_in_force;

/// A GuestCluster whose `spec` is the one that it runs, which may not be the one that is stored.
///
/// It can be read like a GuestCluster, but neither edited nor serialized. Only what is stored can:
///
/// ```
/// fn body(guest: &guestcluster_planner::model::desired::InForce) -> serde_json::Value {
///     serde_json::json!(guest.to_stored())
/// }
/// ```
///
/// ```compile_fail,E0277
/// fn body(guest: &guestcluster_planner::model::desired::InForce) -> serde_json::Value {
///     serde_json::json!(guest)
/// }
/// ```
#[derive(Clone, Debug)]
pub struct InForce(Arc<GuestCluster>);

impl InForce {
    /// Applies the class, and takes out the edits that wait.
    pub fn new(mut stored: GuestCluster) -> Self {
        put_in_force(&mut stored);
        Self(Arc::new(stored))
    }

    /// Wraps an object whose spec is in force already, such as one from the operator's cache.
    pub fn assume(cluster: impl Into<Arc<GuestCluster>>) -> Self {
        Self(cluster.into())
    }

    /// Returns the object with the spec that the user wrote.
    pub fn to_stored(&self) -> GuestCluster {
        let mut stored = GuestCluster::clone(self);
        stored.spec.clone_from(self.requested_spec());
        if let Some(status) = &mut stored.status {
            (status.edited_spec, status.specs) = (None, None);
            if let Some(class) = &mut status.class {
                class.requested = None;
            }
        }
        stored
    }

    /// Returns an editable copy to build another object from, as an export does.
    pub fn into_template(self) -> GuestCluster {
        Arc::unwrap_or_clone(self.0)
    }
}

impl Deref for InForce {
    type Target = GuestCluster;

    fn deref(&self) -> &GuestCluster {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn reads_the_effective_spec_and_stores_the_requested_one() {
        let effective = json!({ "version": "v1.36.3" }).to_string();
        let stored: GuestCluster = from_value(json!({
            "metadata": { "name": "a" }, "spec": { "classRef": { "name": "small" } },
            "status": { "class": { "effectiveSpec": effective } },
        }))
        .unwrap();
        let guest = InForce::new(stored.clone());
        assert_eq!(guest.spec.version, "v1.36.3");
        let back = guest.to_stored();
        assert_eq!((back.spec, back.status), (stored.spec, stored.status));
    }
}
