//! `status.class` of a GuestCluster, and the effective spec that it holds.

use std::borrow::Cow;
use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Quota;
use crate::defaults::Defaults;
use crate::spec::{GuestCluster, GuestClusterSpec};

/// Maximum size of a class revision, and of an effective spec. Both must fit in the GuestCluster.
pub const MAX_RECORD_BYTES: usize = 256 * 1024;

/// The class revision and the effective spec that a guest runs.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AppliedClass {
    /// Name of the class. Absent if the guest has none yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Revision of the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// That revision's spec, as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_RECORD_BYTES))]
    pub definition: Option<String>,
    /// The last accepted spec merged with the class, as JSON. `deletion`, `paused`, `restore` and
    /// `rolloutAfter` always come from `spec`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4 * MAX_RECORD_BYTES))]
    pub effective_spec: Option<String>,
    /// When the effective spec last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effective_since: Option<Time>,
    /// The namespace of each add-on that the class shares between namespaces.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addon_namespaces: BTreeMap<String, String>,
    /// Overridable fields that have their default value in `spec`, and therefore the class's value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inherited: Vec<String>,
    /// Whether the guest is protected from deletion, unless it sets `spec.deletion.protected`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protected: Option<bool>,
    /// The tenant's quota in the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// The `metadata.generation` that was last accepted or rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Why `spec` is not in effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejection: Option<Rejection>,
    /// What the guest returns to if a restore with an edit does not complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_restore: Option<BeforeRestore>,
    /// The time of the last image refresh that has reached the guest. It acts like `spec.rolloutAfter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub images_after: Option<Time>,
    /// `spec.rolloutAfter` while it lies in the future, and `imagesAfter` applies instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub future_rollout_after: Option<Time>,
}

/// `status.class` from before the edit of a restore.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
pub struct BeforeRestore {
    /// ID of the restore.
    pub id: u32,
    /// The earlier value, as JSON.
    #[schemars(length(max = 4 * MAX_RECORD_BYTES))]
    pub class: String,
}

impl BeforeRestore {
    /// Saves `class`.
    pub fn new(id: u32, class: &AppliedClass) -> Self {
        Self {
            id,
            class: json!(class).to_string(),
        }
    }

    /// Returns what was saved.
    pub fn class(&self) -> Option<AppliedClass> {
        serde_json::from_str(&self.class).ok()
    }
}

/// Why a spec was not accepted.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// Reason of the `Accepted` condition.
    pub reason: String,
    /// The field and what is allowed.
    pub message: String,
}

impl AppliedClass {
    /// Parses the effective spec.
    pub fn spec(&self) -> Option<GuestClusterSpec> {
        serde_json::from_str(self.effective_spec.as_ref()?).ok()
    }

    /// Returns the effective spec with the operations of the tenant's, which no rejection holds up.
    pub fn spec_with(&self, requested: &GuestClusterSpec) -> Option<GuestClusterSpec> {
        let mut spec = self.spec()?.with_operations_of(requested);
        spec.rollout_after = self.rollout_after(spec.rollout_after);
        let generation = &mut spec.credentials.kubeconfig_generation;
        match requested.credentials.kubeconfig_generation {
            0 if self.rejection.is_some() => *generation = self.own_generation().unwrap_or(0),
            0 => {}
            own => *generation = own,
        }
        for addon in &mut spec.addons.manifests {
            addon.namespace = self.addon_namespaces.get(&addon.name).cloned();
        }
        Some(spec)
    }

    /// Returns the `rolloutAfter` in force, given the tenant's.
    pub fn rollout_after(&self, own: Option<Time>) -> Option<Time> {
        let future = self.future_rollout_after.as_ref();
        own.filter(|own| future.is_none_or(|future| own < future))
            .max(self.images_after.clone())
    }

    /// Returns the `kubeconfigGeneration` of the class's template.
    fn own_generation(&self) -> Option<u32> {
        let definition: Value = serde_json::from_str(self.definition.as_ref()?).ok()?;
        let generation = &definition["template"]["credentials"]["kubeconfigGeneration"];
        generation.as_u64()?.try_into().ok()
    }
}

impl GuestCluster {
    /// Returns `status.class`.
    pub fn class(&self) -> Option<&AppliedClass> {
        self.status.as_ref()?.class.as_deref()
    }

    /// Returns the recorded defaults.
    pub fn defaults(&self) -> Defaults {
        self.status.as_ref().map_or_default(Defaults::of)
    }

    /// Returns the spec merged with its class and defaults, or `None` until the operator has accepted one.
    pub fn effective_spec(&self) -> Option<Cow<'_, GuestClusterSpec>> {
        let mut spec = match self.class() {
            Some(class) => Cow::Owned(class.spec_with(&self.spec)?),
            None if self.spec.class_ref.is_some() => return None,
            None => Cow::Borrowed(&self.spec),
        };
        let defaults = self.defaults();
        if !defaults.is_empty() {
            defaults.fill(spec.to_mut());
        }
        Some(spec)
    }
}
