//! Host feasibility, rollout strategy, bin packing for N+1 analysis, and etcd disk spread.

mod eligible;
mod fit;
mod rollout;
mod storage;
mod what_if;

pub use eligible::{Refusal, Requirements, Toleration, refusal};
pub use fit::{Needs, fit};
pub use rollout::{Replacement, Rollout, reasons, rollout};
pub use storage::{
    Domain, EtcdDisk, SelectorKey, SelectorOperator, SelectorRequirement, SharedDomain, Spread,
    VolumeAffinity, disk_spread,
};
pub use what_if::{
    Fleet, Machine, NewHost, NoSuchHost, Outcome, Recommendation, Shortfall, WhatIf,
};
