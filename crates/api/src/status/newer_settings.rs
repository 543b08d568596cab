//! `status.newerSettings`. Older operators read it, so its fields must keep their meaning.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The fields in use that an older operator may not know.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct NewerSettings {
    /// The `metadata.generation` that they were read from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<i64>,
    /// Their paths in `spec`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requested: Vec<String>,
    /// Their paths in the spec in force, which includes the class.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effective: Vec<String>,
    /// Those that the operator does not know, or that an older CRD has pruned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// A class revision that an older CRD may have pruned. The next one must keep these fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pruned_revision: Option<String>,
}
