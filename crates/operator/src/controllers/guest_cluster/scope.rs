//! The inputs and the result of one reconcile.

use std::time::Duration;

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::action::{Action, Plan};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::jiff::Timestamp;

use crate::error::Error;

/// The cluster being reconciled.
pub(crate) struct Scope<'a> {
    pub(super) key: &'a NamespacedName,
    pub(super) cluster: &'a ResolvedGuest,
    pub(super) desired: &'a Desired,
}

impl Scope<'_> {
    pub(super) fn is_initialised(&self) -> bool {
        let status = self.cluster.status.as_ref();
        status.is_some_and(|status| status.initialised)
    }
}

/// The inputs and plan of one reconcile.
pub(super) struct Reconcile<'a> {
    pub(super) scope: &'a Scope<'a>,
    pub(super) observed: &'a Observed,
    pub(super) plan: &'a Plan,
    pub(super) status: &'a GuestClusterStatus,
    pub(super) now: Timestamp,
}

/// The result of executing a plan.
pub(super) struct Execution<'a> {
    /// The actions that succeeded.
    pub(super) actions: Vec<&'a Action>,
    /// An object's name is in use by another owner.
    pub(super) name_conflict: bool,
    /// A service account key is still being generated.
    pub(super) waits_for_key: bool,
    /// Time until a rejected write is retried.
    pub(super) retry: Option<Duration>,
    /// The last error.
    pub(super) outcome: Result<(), Error>,
}
