//! The add-ons that a plan requests.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;

use super::digest::digest;

/// Values of `${GUESTCLUSTER_<name>}`.
pub type Variables = BTreeMap<&'static str, String>;

/// All add-ons that a guest should have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The add-ons. Objects of any other are pruned.
    pub addons: Vec<Addon>,
    /// Substituted in the manifests.
    pub variables: Variables,
    /// Changes whenever the guest's data may have been rewound. Empty until the first time.
    pub epoch: String,
    /// Names of the add-ons that wait for the upgrade of the control plane.
    pub held: Vec<String>,
    /// That upgrade has not begun, so the held add-ons are as they should be.
    pub is_upgrade_waiting: bool,
    /// Kind, namespace and name of the objects of the operator's flannel.
    pub flannel: Vec<[String; 3]>,
}

/// A named set of objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Addon {
    /// Unique within the guest.
    pub name: String,
    /// Where the manifests are.
    pub source: Source,
    /// `spec.addons.manifests[].prune`.
    pub prune: Option<bool>,
}

/// Where an add-on's manifests are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Source {
    /// Namespace and name of a ConfigMap.
    ConfigMap(String, String),
    /// Namespace and name of a Secret.
    Secret(String, String),
    /// Text that the operator rendered.
    BuiltIn(String),
}

impl Addon {
    /// Identifies the settings of the add-on, but not the content of its ConfigMap or Secret.
    pub fn revision(&self) -> String {
        digest(&json!(self).to_string(), 8)
    }
}
