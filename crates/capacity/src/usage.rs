//! Allocated and free resources per host.

use std::collections::BTreeMap;

use crate::{Host, Requests};

/// The sum of Pod requests on each host. Like the scheduler, this ignores actual consumption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage(BTreeMap<String, Requests>);

/// A machine's requests on one host. A migrating machine has two allocations, until its source
/// launcher Pod terminates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Allocation {
    /// The machine.
    pub machine: String,
    /// The host.
    pub host: String,
    /// The launcher Pod's requests.
    pub requests: Requests,
}

impl Usage {
    /// Adds a Pod's requests to `host`.
    pub fn allocate(&mut self, host: &str, requests: &Requests) {
        match self.0.get_mut(host) {
            Some(sum) => sum.add(requests),
            None => {
                self.0.insert(host.to_owned(), requests.clone());
            }
        }
    }

    /// Removes a machine's allocation.
    pub fn release(&mut self, allocation: &Allocation) {
        let sum = self.0.entry(allocation.host.clone()).or_default();
        sum.subtract(&allocation.requests);
    }

    /// Returns the sum of requests on `host`.
    pub fn of(&self, host: &str) -> Option<&Requests> {
        self.0.get(host)
    }

    /// Returns allocatable minus requests. An amount is negative if allocatable has dropped below
    /// the requests, or if the host no longer offers the resource.
    pub fn free(&self, host: &Host) -> Requests {
        let allocatable = host.allocatable.iter();
        let mut free: Requests = allocatable.map(|(name, amount)| (name, *amount)).collect();
        if let Some(requested) = self.of(&host.name) {
            free.subtract(requested);
        }
        free
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Quantity;

    fn cpus(number: u64) -> Requests {
        Requests::new().with("cpu", Quantity::units(number))
    }

    fn host() -> Host {
        Host {
            name: "host-1".into(),
            allocatable: [("cpu".to_owned(), Quantity::units(8))].into(),
            ..Host::default()
        }
    }

    #[test]
    fn free_subtracts_requests_on_same_host() {
        let mut usage = Usage::default();
        usage.allocate("host-1", &cpus(3));
        usage.allocate("host-1", &cpus(1));
        usage.allocate("host-2", &cpus(7));
        assert_eq!(usage.free(&host()), cpus(4));
    }

    #[test]
    fn empty_host_is_entirely_free() {
        assert_eq!(Usage::default().free(&host()), cpus(8));
    }

    #[test]
    fn release_frees_capacity() {
        let mut usage = Usage::default();
        usage.allocate("host-1", &cpus(6));
        usage.release(&Allocation {
            machine: "a-cp-1".into(),
            host: "host-1".into(),
            requests: cpus(4),
        });
        assert_eq!(usage.free(&host()), cpus(6));
    }

    #[test]
    fn overcommitted_host_has_negative_free() {
        let mut usage = Usage::default();
        usage.allocate(
            "host-1",
            &cpus(9).with("gone.example/device", Quantity::units(1)),
        );
        let free = usage.free(&host());
        assert_eq!(free.of("cpu").milli(), -1000);
        assert_eq!(free.of("gone.example/device").milli(), -1000);
    }
}
