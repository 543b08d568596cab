//! Maintenance windows, and settings for host drains.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rollout::Window;

/// Maintenance windows, and settings for host drains.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Maintenance {
    /// Live migration limits. Machines with devices never live-migrate.
    #[serde(default)]
    pub migration: Migration,
    /// How long a move waits for the latency of the guest's API to return to normal. With 0, it does
    /// not wait. Default: 300.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 3600))]
    pub latency_timeout_seconds: Option<i32>,
    /// When planned replacements of machines may start. Default: at any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), transform = crate::rules::windows)]
    pub windows: Vec<Window>,
    /// Time zone of `windows`, such as `Europe/Berlin`. Default: UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), pattern("^[A-Za-z][-+_/A-Za-z0-9]*$"))]
    pub time_zone: Option<String>,
    /// No planned replacement starts before this time (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(transform = crate::rules::time)]
    pub frozen_until: Option<Time>,
}

/// Live migration limits.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Migration {
    /// Bandwidth limit of each live migration in bytes per second, such as `1Gi`. Default:
    /// KubeVirt's cluster-wide setting, normally unlimited. A machine whose memory would take more
    /// than 20 minutes to copy is restarted on another host instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("isQuantity(self) && quantity(self).compareTo(quantity('1Mi')) >= 0")
        .message("bandwidthPerMigration must be a quantity of at least 1Mi (bytes per second), such as 1Gi"))]
    pub bandwidth_per_migration: Option<String>,
}
