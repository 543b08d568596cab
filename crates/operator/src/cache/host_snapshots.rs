//! Lends reconciles the hosts and their usage, because copying them is most of an idle one's work.

use std::sync::{Arc, Mutex};

use guestcluster_capacity::{Host, Usage};
use guestcluster_planner::observed::Infra;

use super::capacity;
use super::stores::Stores;
use crate::mutex::lock;

/// The revisions of the stores of hosts and of Pods that a snapshot was made from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loan(u64, u64);

/// Snapshots that no reconcile uses. A loan spans no wait, so there is at most one for each thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostSnapshots(Arc<Mutex<Vec<Snapshot>>>);

type Snapshot = (Loan, Vec<Host>, Usage);

impl HostSnapshots {
    /// Sets the current hosts and usage. Only a part whose store has changed is computed.
    pub fn lend(&self, stores: &Stores, infra: &mut Infra) -> Loan {
        // Read first, so that a concurrent change makes the snapshot look old.
        let loan = Loan(stores.hosts.revision(), stores.host_pods.revision());
        let (hosts, usage) = match lock(&self.0).pop() {
            Some((old, hosts, usage)) => (
                (old.0 == loan.0).then_some(hosts),
                (old.1 == loan.1).then_some(usage),
            ),
            None => (None, None),
        };
        infra.hosts = hosts.unwrap_or_else(|| capacity::hosts(stores));
        infra.usage = usage.unwrap_or_else(|| capacity::usage(stores));
        loan
    }

    pub fn take_back(&self, loan: Loan, infra: &mut Infra) {
        lock(&self.0).push((
            loan,
            std::mem::take(&mut infra.hosts),
            std::mem::take(&mut infra.usage),
        ));
    }
}
