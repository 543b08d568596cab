//! N+1 capacity and co-location policies.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What to do if the N+1 check fails.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CapacityPolicy {
    /// Add no machine that would fail the check.
    Enforce,
    /// Report it in a condition.
    #[default]
    Warn,
    /// Neither enforce nor report it.
    Ignore,
}

/// Failure domain of the N+1 check.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CapacityScope {
    /// Any one host.
    #[default]
    Host,
    /// Any one host, and any one zone.
    Zone,
}

/// Automatic correction of placement problems.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Repair {
    /// What to do if control-plane machines share a host. `Move`: restart them on other hosts one
    /// at a time, if capacity and etcd quorum allow. `Report`: only set the `PlacementHealthy`
    /// condition.
    #[serde(default)]
    pub co_location: CoLocation,
}

/// What to do if control-plane machines share a host.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CoLocation {
    /// Move them to separate hosts.
    #[default]
    Move,
    /// Report it in a condition.
    Report,
}

/// `Report`: violations of `maxPerHost` appear in `PlacementHealthy`. `Enforce`: the scheduler also keeps
/// this guest's machines off hosts that have reached the lowest `maxPerHost` of its pools, and a change
/// of either replaces all machines. Default: `Enforce` if `status.defaults` says so, as for a new guest.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MaxPerHostPolicy {
    /// Report violations in a condition.
    #[default]
    Report,
    /// Leave a machine pending rather than exceed the limit.
    Enforce,
}
