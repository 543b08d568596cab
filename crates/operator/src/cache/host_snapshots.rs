//! Lends reconciles the hosts and their usage, because copying them is most of an idle one's work.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use guestcluster_capacity::{Host, Usage};
use guestcluster_planner::model::cidr::Cidr;
use guestcluster_planner::model::observed::Infra;

use super::capacity;
use super::stores::Stores;
use crate::mutex::lock;

/// The revisions of the stores of hosts and of Pods that a snapshot was made from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Loan(u64, u64);

/// Snapshots that no reconcile uses. A loan spans no wait, so there is at most one for each thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostSnapshots {
    spare: Arc<Mutex<Vec<Snapshot>>>,
    pod_cidrs: Arc<Mutex<Option<PodCidrs>>>,
}

type Snapshot = (Loan, Vec<Host>, Usage);
/// With the revision of the store of hosts.
type PodCidrs = (u64, BTreeSet<Cidr>);

impl HostSnapshots {
    /// Sets the current hosts and usage. Only a part whose store has changed is computed.
    pub fn lend(&self, stores: &Stores, infra: &mut Infra) -> Loan {
        // Read first, so that a concurrent change makes the snapshot look old.
        let loan = Loan(stores.hosts.revision(), stores.host_pods.revision());
        let (hosts, usage) = match lock(&self.spare).pop() {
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

    /// Returns the hosts' Pod CIDRs, which are parsed only after a host has changed.
    pub fn pod_cidrs(&self, stores: &Stores) -> BTreeSet<Cidr> {
        let (revision, mut last) = (stores.hosts.revision(), lock(&self.pod_cidrs));
        last.take_if(|(old, _)| *old != revision);
        let (_, cidrs) = last.get_or_insert_with(|| {
            let hosts = stores.hosts.all();
            let texts = hosts.iter().flat_map(|host| &host.spec.pod_cidrs);
            (
                revision,
                texts.filter_map(|text| text.parse().ok()).collect(),
            )
        });
        cidrs.clone()
    }

    pub fn take_back(&self, loan: Loan, infra: &mut Infra) {
        lock(&self.spare).push((
            loan,
            std::mem::take(&mut infra.hosts),
            std::mem::take(&mut infra.usage),
        ));
    }
}
