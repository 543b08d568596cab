//! Public methods whose code is in a higher layer than their type.

use guestcluster_api::GuestClusterStatus;
use guestcluster_api::spec::CapacityScope;
use guestcluster_capacity::{Allocation, Host, Requests, Usage};
use serde_json::Value;

use crate::facts::{drift, n_plus_one};
use crate::fleet::headroom::{self, Headroom};
use crate::manifests::allocatable;
use crate::model::desired::{Desired, Pool};
use crate::model::drift::Managed;
use crate::model::n_plus_one::{Analysis, Fleet};
use crate::model::observed::Observed;

impl Desired {
    /// Returns a low estimate of the allocatable CPU and memory of one of the pool's Nodes.
    pub fn allocatable(&self, pool: &Pool) -> Requests {
        allocatable::allocatable(self, pool)
    }
}

impl Managed {
    /// Returns the fields that the object must have, or `None` if the spec no longer describes it.
    pub fn manifest(&self, desired: &Desired, observed: &Observed) -> Option<Value> {
        drift::manifest(self, desired, observed)
    }

    /// Returns the manifest that a repair applies in the infrastructure cluster.
    pub fn repair(&self, desired: &Desired, observed: &Observed) -> Option<Value> {
        drift::applied(self, desired, observed).map(|object| object.body)
    }
}

impl Fleet {
    /// Adds a guest's machines. The lowest `maxPerHost` of its tenant and namespace applies.
    pub fn add(&mut self, desired: &Desired, status: &GuestClusterStatus, holdings: &[Allocation]) {
        n_plus_one::add_guest(self, desired, status, holdings);
    }

    /// Analyses the failure of each single host. `usage` covers all Pods, including launchers.
    pub fn analyze(&self, hosts: &[Host], usage: &Usage) -> Analysis {
        n_plus_one::analyze(self, hosts, usage)
    }

    /// Counts the copies that leave no more machines unplaced than today. With `failure`, that must
    /// also hold after any one failure in that scope, as for `capacityPolicy: Enforce`.
    pub fn headroom(
        &self,
        guest: &Desired,
        failure: Option<CapacityScope>,
        hosts: &[Host],
        usage: &Usage,
    ) -> Headroom {
        headroom::headroom(self, guest, failure, hosts, usage)
    }
}
