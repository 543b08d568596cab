//! Checks whether a machine fits on a host, given the host's current usage.

use guestcluster_capacity::{Allocation, Host, Quantity, Requests};

use crate::eligible::unsuitable;
use crate::{Refusal, Requirements};

/// The constraints and requests of a machine to be placed.
#[derive(Clone, Copy, Debug)]
pub struct Needs<'a> {
    /// Scheduling constraints.
    pub requirements: &'a Requirements,
    /// The launcher Pod's requests. These are used instead of the VM's size, because a VM on huge
    /// pages needs little regular memory.
    pub requests: &'a Requests,
    /// Allocations of the machines that it has anti-affinity with.
    pub apart_from: &'a [Allocation],
}

/// Checks whether a machine fits on `host`. If several checks fail, returns the one that is hardest
/// to fix: eligibility, then anti-affinity, then capacity.
///
/// As in the scheduler's `NodeResourcesFit`, a resource that the host does not list is zero, and
/// resources that are not requested are ignored.
pub fn fit(host: &Host, needs: &Needs<'_>, free: &Requests) -> Result<(), Refusal> {
    if let Some(refusal) = unsuitable(host, needs.requirements) {
        return Err(refusal);
    }
    let mut apart_from = needs.apart_from.iter();
    if let Some(other) = apart_from.find(|other| other.host == host.name) {
        return Err(Refusal::Carries(other.machine.clone()));
    }
    let zero = Quantity::default();
    let requested = needs.requests.iter().filter(|(_, needs)| *needs > zero);
    for (name, needs) in requested {
        let resource = name.to_owned();
        let has = host.allocatable.get(name).copied().unwrap_or_default();
        let free = free.of(name).max(zero);
        if has < needs {
            return Err(Refusal::TooSmall {
                resource,
                has,
                needs,
            });
        }
        if free < needs {
            return Err(Refusal::Full {
                resource,
                free,
                needs,
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use guestcluster_capacity::Launcher;

    use super::*;

    fn host() -> Host {
        let label = |key: &str| (key.to_owned(), "true".to_owned());
        let amount = |name: &str, units| (name.to_owned(), Quantity::units(units));
        Host {
            name: "host-1".into(),
            labels: [
                label("kubevirt.io/schedulable"),
                label("kubevirt.io/cpumanager"),
            ]
            .into(),
            ready: true,
            allocatable: [
                amount("cpu", 8),
                amount("memory", 16 << 30),
                amount("ephemeral-storage", 100 << 30),
                amount("pods", 110),
            ]
            .into(),
            ..Host::default()
        }
    }

    /// Returns the host's free capacity after these requests.
    fn free(used: &[(&str, u64)]) -> Requests {
        let host = host();
        let mut free: Requests = host.allocatable.iter().map(|(n, q)| (n, *q)).collect();
        free.subtract(
            &used
                .iter()
                .map(|(n, units)| (n, Quantity::units(*units)))
                .collect(),
        );
        free
    }

    fn launcher() -> Launcher {
        Launcher::new(4, Quantity::units(8 << 30))
    }

    fn check(launcher: &Launcher, free: &Requests) -> String {
        let needs = Needs {
            requirements: &Requirements::default(),
            requests: &launcher.requests(),
            apart_from: &[],
        };
        fit(&host(), &needs, free).map_or_else(|reason| reason.to_string(), |()| "fits".into())
    }

    #[test]
    fn fits_on_empty_host() {
        assert_eq!(check(&launcher(), &free(&[])), "fits");
    }

    #[test]
    fn counts_cpu_overhead() {
        let remaining = free(&[("cpu", 4)]);
        assert_eq!(
            check(&launcher(), &remaining),
            "has 4 cpu free, the machine needs 4.015"
        );
        let without_log = Launcher {
            console_log: false,
            ..launcher()
        };
        assert_eq!(check(&without_log, &remaining), "fits");
    }

    #[test]
    fn counts_memory_overhead() {
        assert_eq!(
            check(&launcher(), &free(&[("memory", 8 << 30)])),
            "has 8Gi memory free, the machine needs 8.43Gi"
        );
    }

    #[test]
    fn reports_negative_free_as_zero() {
        assert_eq!(
            check(&launcher(), &free(&[("cpu", 9)])),
            "has 0 cpu free, the machine needs 4.015"
        );
    }

    #[test]
    fn respects_max_pods() {
        assert_eq!(
            check(&launcher(), &free(&[("pods", 110)])),
            "has 0 pods free, the machine needs 1"
        );
    }

    #[test]
    fn rejects_host_without_huge_pages() {
        let huge = Launcher {
            hugepages: Some("1Gi".into()),
            ..launcher()
        };
        assert_eq!(
            check(&huge, &free(&[])),
            "has 0 hugepages-1Gi allocatable, the machine needs 8Gi"
        );
    }

    #[test]
    fn huge_pages_need_little_regular_memory() {
        let mut host = host();
        host.allocatable
            .insert("hugepages-1Gi".into(), Quantity::units(32 << 30));
        let huge = Launcher {
            hugepages: Some("1Gi".into()),
            ..Launcher::new(4, Quantity::units(32 << 30))
        };
        let needs = Needs {
            requirements: &Requirements {
                memory: huge.memory,
                ..Requirements::default()
            },
            requests: &huge.requests(),
            apart_from: &[],
        };
        let free = host.allocatable.iter().map(|(n, q)| (n, *q)).collect();
        assert_eq!(fit(&host, &needs, &free), Ok(()));
    }

    #[test]
    fn reports_eligibility_then_anti_affinity_then_capacity() {
        let other = Allocation {
            machine: "prod-cp-2".into(),
            host: "host-1".into(),
            requests: Requests::new(),
        };
        let needs = Needs {
            requirements: &Requirements::default(),
            requests: &launcher().requests(),
            apart_from: &[other],
        };
        let check = |host: &Host| fit(host, &needs, &Requests::new()).unwrap_err().to_string();
        assert_eq!(check(&host()), "already runs prod-cp-2");
        let cordoned = Host {
            unschedulable: true,
            ..host()
        };
        assert_eq!(check(&cordoned), "is cordoned (kubectl uncordon)");
    }
}
