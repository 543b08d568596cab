//! `status.revision` of a GuestCluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::class::MAX_RECORD_BYTES;

/// The spec that a guest runs, and what waits to change it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Revision {
    /// The effective spec of new machines, as JSON. Absent if it exceeds 256 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_RECORD_BYTES))]
    pub spec: Option<String>,
    /// The ControllerRevision that holds that spec, if it exceeds 128 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_in: Option<String>,
    /// When an edit that replaces machines was last promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// Digest of the machine templates before that edit. An edit that returns to them does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// The fields whose edits wait. The `UpToDate` condition says for what.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<String>,
    /// If those edits take several revisions: the ones that remain. The last is the spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<String>,
    /// The access that this spec has withdrawn, and that works until older machines are replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub withdrawn: Vec<String>,
    /// An API server still has the earlier sign-in settings, so no further group is bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changes_sign_in: bool,
    /// The machines' own revision is not stored, so an edit has taken its place early.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
}
