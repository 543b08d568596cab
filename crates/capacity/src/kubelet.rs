//! Computes a Node's allocatable resources from its capacity.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::requests::resource::{EPHEMERAL_STORAGE, HUGEPAGES, MEMORY};
use crate::{Quantity, Requests};

/// A kubelet hard eviction threshold.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Threshold {
    /// An absolute amount in bytes.
    Amount(Quantity),
    /// A percentage of capacity.
    Percent(f32),
}

impl Threshold {
    /// Returns the threshold in bytes. Percentages use the kubelet's arithmetic (`f32`, then
    /// `f64`), which differs from the exact value by a few bytes.
    fn resolve(self, capacity: Quantity) -> Quantity {
        match self {
            Self::Amount(amount) => amount,
            Self::Percent(percent) => {
                #[allow(
                    clippy::cast_precision_loss,
                    clippy::cast_possible_truncation,
                    clippy::cast_sign_loss,
                    reason = "the kubelet's own arithmetic"
                )]
                let bytes = (capacity.ceil() as f64 * f64::from(percent / 100.0)) as u64;
                Quantity::units(bytes)
            }
        }
    }
}

/// The resources that a kubelet withholds from Pods.
#[derive(Clone, Debug, PartialEq)]
pub struct Kubelet {
    /// `kubeReserved`.
    pub kube_reserved: Requests,
    /// `systemReserved`.
    pub system_reserved: Requests,
    /// `memory.available` of `evictionHard`; `None` if `evictionHard` is set without it.
    pub memory_available: Option<Threshold>,
    /// `nodefs.available` of `evictionHard`.
    pub nodefs_available: Option<Threshold>,
}

impl Default for Kubelet {
    /// Returns the kubelet's built-in defaults.
    fn default() -> Self {
        Self {
            kube_reserved: Requests::new(),
            system_reserved: Requests::new(),
            memory_available: Some(Threshold::Amount(Quantity::units(100 << 20))),
            nodefs_available: Some(Threshold::Percent(10.0)),
        }
    }
}

impl Kubelet {
    /// Returns `status.allocatable` for a given `status.capacity`: capacity minus reservations and
    /// eviction thresholds, clamped at zero. Huge pages are subtracted from memory.
    ///
    /// Follows <https://kubernetes.io/docs/tasks/administer-cluster/reserve-compute-resources/>
    /// and, in k8s.io/kubernetes v1.36, `GetNodeAllocatableReservation` (`pkg/kubelet/cm`) and
    /// `MachineInfo` (`pkg/kubelet/nodestatus/setters.go`).
    ///
    /// Devices that a device plugin reports as unhealthy are still counted.
    pub fn allocatable(&self, capacity: &BTreeMap<String, Quantity>) -> BTreeMap<String, Quantity> {
        let zero = Quantity::default();
        let total = |resource: &str| capacity.get(resource).copied().unwrap_or_default();
        let mut reserved = self.kube_reserved.clone();
        reserved.add(&self.system_reserved);
        for (resource, threshold) in [
            (MEMORY, self.memory_available),
            (EPHEMERAL_STORAGE, self.nodefs_available),
        ] {
            let free = threshold.map_or(zero, |threshold| threshold.resolve(total(resource)));
            reserved.add(&Requests::new().with(resource, free));
        }
        let left = |(name, amount): (&String, &Quantity)| {
            let left = (*amount - reserved.of(name)).max(zero);
            (name.clone(), left)
        };
        let mut allocatable: BTreeMap<_, _> = capacity.iter().map(left).collect();
        let pages = capacity
            .iter()
            .filter(|(name, _)| name.starts_with(HUGEPAGES));
        if let Some(memory) = allocatable.get_mut(MEMORY) {
            for (_, pages) in pages {
                *memory = (*memory - *pages).max(zero);
            }
        }
        allocatable
    }
}

/// Estimates the memory capacity, in bytes, that a guest Node reports for a VM of this size.
///
/// On KubeVirt, Linux keeps 1/58 for its page structures and tables, and 100 MiB for its image and bounce
/// buffers. The lower bound leaves room for a larger kernel; the upper bound assumes no overhead. Memory
/// reserved by the image, such as `crashkernel` or boot-time huge pages, is not accounted for.
pub fn guest_memory(machine: Quantity) -> RangeInclusive<Quantity> {
    let overhead = Quantity::from_milli(machine.milli() / 56) + Quantity::units(112 << 20);
    (machine - overhead).max(Quantity::default())..=machine
}

#[cfg(test)]
mod tests {
    use super::*;

    fn capacity(amounts: &[(&str, &str)]) -> BTreeMap<String, Quantity> {
        let amount = |(name, amount): &(&str, &str)| ((*name).to_owned(), amount.parse().unwrap());
        amounts.iter().map(amount).collect()
    }

    fn machine() -> BTreeMap<String, Quantity> {
        capacity(&[
            ("cpu", "4"),
            ("memory", "8Gi"),
            ("ephemeral-storage", "19221248Ki"),
            ("pods", "110"),
        ])
    }

    #[test]
    fn defaults_reserve_eviction_thresholds() {
        let allocatable = Kubelet::default().allocatable(&machine());
        let expected = capacity(&[
            ("cpu", "4"),
            ("memory", "8092Mi"),
            // The kubelet's floating-point 10% is 29 bytes above the exact value.
            ("ephemeral-storage", "17714302128"),
            ("pods", "110"),
        ]);
        assert_eq!(allocatable, expected);
    }

    #[test]
    fn subtracts_reservations_and_clamps_at_zero() {
        let kubelet = Kubelet {
            kube_reserved: Requests::new()
                .with("cpu", Quantity::from_milli(140))
                .with("memory", Quantity::units(512 << 20)),
            system_reserved: Requests::new().with("cpu", Quantity::from_milli(60)),
            memory_available: Some(Threshold::Amount(Quantity::units(256 << 20))),
            nodefs_available: None,
        };
        let allocatable = kubelet.allocatable(&machine());
        assert_eq!(allocatable["cpu"], "3800m".parse().unwrap());
        assert_eq!(allocatable["memory"], "7424Mi".parse().unwrap());
        assert_eq!(
            allocatable["ephemeral-storage"],
            machine()["ephemeral-storage"]
        );
        let tiny = kubelet.allocatable(&capacity(&[("memory", "1Mi"), ("cpu", "100m")]));
        assert_eq!(tiny, capacity(&[("memory", "0"), ("cpu", "0")]));
    }

    #[test]
    fn subtracts_huge_pages_from_memory() {
        let pages = capacity(&[
            ("memory", "8Gi"),
            ("hugepages-2Mi", "2Gi"),
            ("hugepages-1Gi", "4Gi"),
        ]);
        let allocatable = Kubelet::default().allocatable(&pages);
        assert_eq!(allocatable["memory"], "1948Mi".parse().unwrap());
        assert_eq!(allocatable["hugepages-1Gi"], pages["hugepages-1Gi"]);
    }

    #[test]
    fn guest_memory_allows_for_kernel_overhead() {
        // MemTotal in KiB of the node image's kernel on KubeVirt v1.8.4.
        for (machine, total) in [
            ("1Gi", 929_556),
            ("1850Mi", 1_758_568),
            ("2Gi", 1_959_272),
            ("4Gi", 4_020_580),
            ("8Gi", 8_141_244),
            ("16Gi", 16_386_440),
        ] {
            let estimate = guest_memory(machine.parse().unwrap()).start().ceil() >> 10;
            assert!(
                (total * 98 / 100..=total).contains(&estimate),
                "{machine}: {estimate}"
            );
        }
        assert_eq!(
            *guest_memory(Quantity::units(1)).start(),
            Quantity::default()
        );
    }
}
