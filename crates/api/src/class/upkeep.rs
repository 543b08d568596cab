//! The dates by which a class keeps its guests current.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// When guests get freshly baked node images.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = Rule::new("has(self.after) || has(self.maxAgeDays)")
    .message("imageRefresh needs after or maxAgeDays: set one, or remove it"))]
#[serde(rename_all = "camelCase")]
pub struct ImageRefresh {
    /// Once this time (RFC 3339) has passed, the images that were baked before it are replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = crate::rules::time)]
    pub after: Option<Time>,
    /// Once a guest's image is this old, the images of all guests are replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub max_age_days: Option<u16>,
}

/// The end of support for a Kubernetes version.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct EndOfSupport {
    /// A minor such as `v1.34`, or a patch release. It need not be on offer.
    #[schemars(length(max = 20), pattern("^v1([.](0|[1-9][0-9]*)){1,2}$"))]
    pub version: String,
    /// The first day without support, in UTC, such as `2027-10-27`.
    #[schemars(length(max = 10), extend("format" = "date"))]
    pub date: String,
}
