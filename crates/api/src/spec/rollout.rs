//! Rolling update limits of a worker pool.

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// Rolling update limits of a worker pool.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, PartialEq, Eq)]
#[serde(try_from = "Serialized", into = "Serialized")]
#[schemars(with = "Serialized", !try_from, !into)]
pub struct Rollout {
    /// Machines that may join beyond `replicas`.
    pub max_surge: i32,
    /// Machines that may be missing from `replicas`.
    pub max_unavailable: i32,
    /// Percentage of `replicas` that overrides `max_surge`.
    pub max_surge_percent: Option<u32>,
    /// Percentage of `replicas` that overrides `max_unavailable`.
    pub max_unavailable_percent: Option<u32>,
    /// Planned replacements wait.
    pub paused: bool,
}

impl Default for Rollout {
    fn default() -> Self {
        Self {
            max_surge: 1,
            max_unavailable: 0,
            max_surge_percent: None,
            max_unavailable_percent: None,
            paused: false,
        }
    }
}

impl Rollout {
    /// Returns `maxSurge` and `maxUnavailable` in machines, rounded as for a Deployment, or `None`
    /// if both are set to zero.
    pub fn resolve(&self, replicas: u32) -> Option<(u32, u32)> {
        let limits = |replicas: u32| {
            let count = |number: i32| u32::try_from(number).unwrap_or_default();
            let surge = self
                .max_surge_percent
                .map(|p| p.saturating_mul(replicas).div_ceil(100));
            let unavailable = self
                .max_unavailable_percent
                .map(|p| p.saturating_mul(replicas) / 100);
            let limits = (
                surge.unwrap_or(count(self.max_surge)),
                unavailable.unwrap_or(count(self.max_unavailable)),
            );
            (limits != (0, 0)).then_some(limits)
        };
        // Limits that are zero only by rounding must not block the rollout.
        limits(replicas).or_else(|| limits(100).map(|_| (0, 1)))
    }
}

#[derive(KubeSchema, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("!((self.maxSurge == 0 || self.maxSurge == '0%') && (self.maxUnavailable == 0 || self.maxUnavailable == '0%'))")
    .message("maxSurge and maxUnavailable cannot both be 0: set maxSurge: 1, or maxUnavailable: 1 if \
         the hosts have no spare capacity"))]
#[serde(rename_all = "camelCase")]
struct Serialized {
    /// Machines that may join beyond `replicas`: a number, or a percentage such as `25%` (rounded up).
    /// Unless it is 0, one more may boot and wait for its turn.
    #[serde(default = "one")]
    #[schemars(schema_with = "count_or_percent")]
    max_surge: IntOrString,
    /// Machines that may be missing from `replicas`: a number, or a percentage (rounded down).
    /// As many are drained at once, but at least one.
    #[serde(default)]
    #[schemars(schema_with = "count_or_percent")]
    max_unavailable: IntOrString,
    /// Keep outdated machines, as a closed maintenance window does. Machines that are repaired or added
    /// get the current settings.
    #[serde(default, skip_serializing_if = "super::is_default")]
    paused: bool,
}

const fn one() -> IntOrString {
    IntOrString::Int(1)
}

fn count_or_percent(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "nullable": false,
        "minimum": 0,
        "maximum": 500,
        "maxLength": 4,
        "pattern": "^(100|[1-9]?[0-9])%$",
    })
}

impl TryFrom<Serialized> for Rollout {
    type Error = String;

    fn try_from(rollout: Serialized) -> Result<Self, String> {
        let parse = |limit| match limit {
            IntOrString::Int(count) => Ok((count, None)),
            IntOrString::String(text) => match text.strip_suffix('%').map(str::parse) {
                Some(Ok(percent @ 0..=100)) => Ok((0, Some(percent))),
                _ => Err(format!("{text:?} is not a percentage from 0% to 100%")),
            },
        };
        let (max_surge, max_surge_percent) = parse(rollout.max_surge)?;
        let (max_unavailable, max_unavailable_percent) = parse(rollout.max_unavailable)?;
        Ok(Self {
            max_surge,
            max_unavailable,
            max_surge_percent,
            max_unavailable_percent,
            paused: rollout.paused,
        })
    }
}

impl From<Rollout> for Serialized {
    fn from(rollout: Rollout) -> Self {
        let limit = |count, percent: Option<u32>| {
            percent.map_or(IntOrString::Int(count), |p| {
                IntOrString::String(format!("{p}%"))
            })
        };
        Self {
            max_surge: limit(rollout.max_surge, rollout.max_surge_percent),
            max_unavailable: limit(rollout.max_unavailable, rollout.max_unavailable_percent),
            paused: rollout.paused,
        }
    }
}
