//! The add-ons that each guest should have, and the result of their last sync.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use guestcluster_api::status::{AddonPhase, AddonStatus};
use guestcluster_planner::model::addons::{Addon, Request};
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::NamespacedName;

use crate::error::Error;
use crate::guest::client_cache::ClientKey;
use crate::mutex::lock;

/// A brief API outage leaves the status alone.
pub(crate) const ERRORS_UNTIL_REPORTED: u32 = 5;

/// Passes requests from the GuestCluster controller, and reports back to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddonSyncs {
    guests: Arc<Mutex<BTreeMap<NamespacedName, Guest>>>,
    pub(crate) queue: Queue<NamespacedName>,
}

#[derive(Clone, Debug)]
pub(crate) struct Guest {
    pub(crate) request: Arc<Request>,
    pub(crate) target: ClientKey,
    report: Option<Vec<AddonStatus>>,
    /// Consecutive syncs that left an add-on unready.
    pub(crate) retries: u32,
    /// Consecutive syncs that could not start.
    errors: u32,
}

impl Guest {
    /// Returns whether the report has changed.
    pub(crate) fn record(&mut self, result: &Result<Vec<AddonStatus>, Error>) -> bool {
        self.errors = if result.is_ok() {
            0
        } else {
            self.errors.saturating_add(1)
        };
        let report = match result {
            Ok(report) => report.clone(),
            // An empty report would mean that pruning has finished.
            Err(_) if self.errors != ERRORS_UNTIL_REPORTED || self.request.addons.is_empty() => {
                return false;
            }
            Err(error) => {
                let failed = |addon: &Addon| AddonStatus {
                    name: addon.name.clone(),
                    phase: AddonPhase::Failed,
                    message: format!("{:.600}", error.explain()),
                    revision: addon.revision(),
                };
                self.request.addons.iter().map(failed).collect()
            }
        };
        let is_ready = report.iter().all(|addon| addon.phase == AddonPhase::Ready);
        self.retries = if is_ready {
            0
        } else {
            self.retries.saturating_add(1)
        };
        self.report.replace(report) != self.report
    }
}

impl AddonSyncs {
    /// Starts, updates or stops the syncing of a guest.
    pub fn request(&self, key: &NamespacedName, work: Option<(Request, ClientKey)>) {
        let mut guests = lock(&self.guests);
        match (work, guests.get_mut(key)) {
            (None, _) => drop(guests.remove(key)),
            (Some((request, target)), Some(guest)) if *guest.request == request => {
                guest.target = target;
            }
            (Some((request, target)), _) => {
                guests.insert(
                    key.clone(),
                    Guest {
                        request: Arc::new(request),
                        target,
                        report: None,
                        retries: 0,
                        errors: 0,
                    },
                );
                self.queue.add(key.clone());
            }
        }
    }

    /// Returns the last result for the current request.
    pub fn report(&self, key: &NamespacedName) -> Option<Vec<AddonStatus>> {
        lock(&self.guests).get(key)?.report.clone()
    }

    pub(crate) fn get(&self, key: &NamespacedName) -> Option<Guest> {
        lock(&self.guests).get(key).cloned()
    }

    /// Calls `update`, unless the request was replaced or withdrawn.
    pub(crate) fn if_current<T>(
        &self,
        key: &NamespacedName,
        request: &Arc<Request>,
        update: impl FnOnce(&mut Guest) -> T,
    ) -> Option<T> {
        let mut guests = lock(&self.guests);
        guests
            .get_mut(key)
            .filter(|guest| Arc::ptr_eq(&guest.request, request))
            .map(update)
    }
}
