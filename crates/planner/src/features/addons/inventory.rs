//! The record of applied objects, which decides what is applied again and what is pruned.

use std::collections::BTreeMap;
use std::fmt;

use guestcluster_api::labels::managers;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::manifest::Manifest;
use super::owners::holds_data;
use crate::model::digest::digest;

/// The objects of all add-ons of a guest.
pub type Inventory = BTreeMap<ObjectId, Entry>;

/// Identifies an object across API versions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ObjectId {
    /// API group; empty for core.
    pub group: String,
    /// Kind.
    pub kind: String,
    /// Empty if cluster-scoped.
    pub namespace: String,
    /// Name.
    pub name: String,
}

impl ObjectId {
    /// Returns the position in the apply order: dependencies first, and last whatever can reject
    /// other objects.
    pub fn rank(&self) -> u8 {
        match (&*self.group, &*self.kind) {
            ("apiextensions.k8s.io", _) | ("", "Namespace") => 0,
            ("apps" | "batch", _) | ("", "Pod") => 2,
            ("" | "rbac.authorization.k8s.io" | "scheduling.k8s.io" | "storage.k8s.io", _) => 1,
            ("admissionregistration.k8s.io" | "apiregistration.k8s.io", _) => 4,
            _ => 3,
        }
    }

    /// Returns whether the object is a Secret.
    pub fn is_secret(&self) -> bool {
        self.group.is_empty() && self.kind == "Secret"
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.namespace.is_empty() { "" } else { "/" };
        write!(
            f,
            "{} {}{separator}{}",
            self.kind, self.namespace, self.name
        )
    }
}

/// What is recorded about an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// Name of its add-on.
    pub addon: String,
    /// API version, without the group.
    pub version: String,
    /// The object did not exist before its add-on.
    pub created: bool,
    /// Its add-on allows pruning.
    pub prune: bool,
    /// The [`fingerprint`] after the last apply.
    pub applied: String,
    /// The [`Request::epoch`](crate::model::addons::Request::epoch) in which an add-on last had the object.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub epoch: String,
}

impl Entry {
    /// Returns whether to delete the object once no add-on has it.
    pub fn is_prunable(&self, id: &ObjectId) -> bool {
        self.created && self.prune && !holds_data(&id.kind)
    }

    /// Returns whether a restore may have rewound this entry: the object could have been released
    /// since. Built-in add-ons never release theirs.
    pub fn may_be_restored(&self, epoch: &str) -> bool {
        self.epoch != epoch && !self.is_built_in()
    }

    pub(super) fn is_built_in(&self) -> bool {
        self.addon.starts_with(super::BUILT_IN)
    }
}

/// Returns a digest that changes when the manifest does, or when the live object drifts.
///
/// Whoever changes or removes an applied field takes it out of our `managedFields`. Comparing values
/// instead would mistake the server's normalization for drift.
pub fn fingerprint(manifest: &Manifest, live: &Value) -> String {
    let mut entries = live["metadata"]["managedFields"]
        .as_array()
        .into_iter()
        .flatten();
    let own = entries.find(|entry| entry["manager"] == managers::GUEST_MANIFESTS);
    let fields = own.map_or(&Value::Null, |entry| &entry["fieldsV1"]);
    digest(&format!("{}{fields}", manifest.body), 16)
}
