//! `status.revision` of a GuestCluster.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::class::MAX_RECORD_BYTES;
use crate::spec::GuestClusterSpec;

/// The spec that a guest runs, and what waits to change it.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct Revision {
    /// The effective spec of new machines, as JSON. Absent if it exceeds 256 KiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_RECORD_BYTES))]
    pub spec: Option<String>,
    /// When an edit that replaces machines was last promoted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// Digest of the machine templates before that edit. An edit that returns to them does not wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<String>,
    /// The fields whose edits wait. The `UpToDate` condition says for what.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<String>,
    /// The machines' own revision is not stored, so an edit has taken its place early.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
}

/// The specs of a GuestCluster in which the one in force has taken the place of `spec`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Specs {
    /// What `spec` was.
    pub accepted: GuestClusterSpec,
    /// The same without the edit of a restore that has not completed.
    pub candidate: GuestClusterSpec,
    /// The stored revision's machines, with the candidate's live half.
    pub running: Arc<GuestClusterSpec>,
    /// The fields in which the last two differ.
    pub waiting: Vec<String>,
}
