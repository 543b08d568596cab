//! Differences between Cluster API's v1beta1 and v1beta2.

use std::collections::BTreeMap;

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::capi;

type GroupKind = (&'static str, &'static str);

/// A Cluster API version. Exports in either version need Cluster API v1.12 or newer, for
/// `encryptionAlgorithm`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ApiVersion {
    /// For older tools, while it is still served.
    V1Beta1,
    /// The current version.
    #[default]
    V1Beta2,
}

impl ApiVersion {
    /// Returns the version string.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::V1Beta1 => "v1beta1",
            Self::V1Beta2 => "v1beta2",
        }
    }

    pub(super) fn for_group(self, group: &str) -> String {
        let version = if group == capi::INFRASTRUCTURE {
            "v1alpha1"
        } else {
            self.as_str()
        };
        format!("{group}/{version}")
    }

    /// Builds a reference to an object in the same namespace.
    pub(super) fn reference(self, (group, kind): GroupKind, name: &str) -> Value {
        match self {
            Self::V1Beta1 => {
                json!({ "apiVersion": self.for_group(group), "kind": kind, "name": name })
            }
            Self::V1Beta2 => json!({ "apiGroup": group, "kind": kind, "name": name }),
        }
    }

    /// Formats `extraArgs`.
    pub(super) fn arguments(self, map: &BTreeMap<String, String>) -> Value {
        let pair = |(name, value)| json!({ "name": name, "value": value });
        match self {
            Self::V1Beta1 => json!(map),
            Self::V1Beta2 => map.iter().map(pair).collect(),
        }
    }

    /// Sets the rollout time in the spec of a KubeadmControlPlane or MachineDeployment.
    pub(super) fn set_rollout_after(self, spec: &mut Value, time: Option<Timestamp>) {
        let Some(time) = time else { return };
        match self {
            Self::V1Beta1 => spec["rolloutAfter"] = json!(time.to_string()),
            Self::V1Beta2 => spec["rollout"]["after"] = json!(time.to_string()),
        }
    }

    /// Formats a duration field. In v1beta2 the key carries the unit.
    pub(super) fn seconds(self, key: &str, seconds: i64) -> (String, Value) {
        match self {
            Self::V1Beta1 => (key.to_owned(), json!(format!("{seconds}s"))),
            Self::V1Beta2 => (format!("{key}Seconds"), json!(seconds)),
        }
    }
}
