//! Methods and functions with their 0.1.0 names and signatures.

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::{GuestCluster, HostMaintenance};
use guestcluster_capacity::{Host, Usage};

use crate::facts::machines::MachineView;
use crate::fleet::maintenance;
use crate::manifests;
use crate::model::action::Object;
use crate::model::desired::{Desired, Pool, Settings};
use crate::model::disruption::DisruptionReason;
use crate::model::n_plus_one::{Analysis, Fleet};
use crate::model::observed::{GuestPod, Observed};

impl DisruptionReason {
    #[doc(hidden)]
    #[deprecated = "use `PERMANENT`"]
    pub const FOR_GOOD: [Self; 5] = Self::PERMANENT;

    #[doc(hidden)]
    #[deprecated = "use `is_temporary`"]
    pub const fn returns(self) -> bool {
        self.is_temporary()
    }

    #[doc(hidden)]
    #[deprecated = "use `description`"]
    pub const fn words(self) -> &'static str {
        self.description()
    }
}

impl Analysis {
    #[doc(hidden)]
    #[deprecated = "use `failing_hosts`"]
    pub fn short(&self) -> usize {
        self.failing_hosts()
    }

    #[doc(hidden)]
    #[deprecated = "use `with_stable_messages`"]
    #[must_use]
    pub fn in_the_words_of(self, previous: &Self) -> Self {
        self.with_stable_messages(previous)
    }
}

impl Fleet {
    #[doc(hidden)]
    #[deprecated = "use `analyze`"]
    pub fn ask(&self, hosts: &[Host], usage: &Usage) -> Analysis {
        self.analyze(hosts, usage)
    }
}

impl MachineView<'_> {
    #[doc(hidden)]
    #[deprecated = "use `is_bootstrapped`"]
    pub fn is_settled(&self) -> bool {
        self.is_bootstrapped()
    }

    #[doc(hidden)]
    #[deprecated = "use `is_marked_failed`"]
    pub fn is_given_up(&self) -> bool {
        self.is_marked_failed()
    }

    #[doc(hidden)]
    #[deprecated = "use `removal_reason`"]
    pub fn leaves(&self) -> Option<DisruptionReason> {
        self.removal_reason()
    }

    #[doc(hidden)]
    #[deprecated = "use `problem`"]
    pub fn trouble(&self) -> Option<String> {
        self.problem()
    }
}

#[doc(hidden)]
#[deprecated = "use `affects_guest`"]
pub fn concerns(
    maintenance: &HostMaintenance,
    namespace: &str,
    (name, status): (&str, Option<&GuestClusterStatus>),
) -> bool {
    maintenance::affects_guest(maintenance, namespace, name, status)
}

#[doc(hidden)]
#[deprecated = "use `vmi_migration`"]
pub fn migration(desired: &Desired, pool: &Pool, (machine, pod): (&str, &str)) -> Object {
    manifests::vmi_migration(desired, pool, machine, pod)
}

#[doc(hidden)]
#[deprecated = "use `virtual_machine`"]
pub fn vm(desired: &Desired, pool: &Pool, (machine, hash): (&str, Option<&str>)) -> Object {
    manifests::virtual_machine(desired, pool, machine, hash)
}

impl GuestPod {
    #[doc(hidden)]
    #[deprecated = "use `eviction_errors`"]
    pub fn held_up(pods: &[Self]) -> Option<String> {
        Self::eviction_errors(pods)
    }
}

impl Observed {
    #[doc(hidden)]
    #[deprecated = "use `is_endpoint_down`"]
    pub fn is_endpoint_dark(&self) -> bool {
        self.is_endpoint_down()
    }
}

impl Desired {
    #[doc(hidden)]
    #[deprecated = "use `parse_partial`"]
    pub fn read(cluster: &GuestCluster, settings: &Settings) -> (Self, Vec<String>) {
        // Unlike `parse_partial`, this also reports the errors of a cluster being deleted.
        let mut live = cluster.clone();
        live.metadata.deletion_timestamp = None;
        let errors = Self::parse_partial(&live, settings).1;
        let errors = errors.map(|errors| errors.0).unwrap_or_default();
        (Self::parse_partial(cluster, settings).0, errors)
    }
}
