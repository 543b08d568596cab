//! Computes the requests of a virt-launcher Pod: the VM's size plus KubeVirt's overhead.

use crate::requests::resource::{CPU, EPHEMERAL_STORAGE, HUGEPAGES, MEMORY, PODS};
use crate::{Quantity, Requests};

const fn mebibytes(number: u64) -> Quantity {
    Quantity::units(number << 20)
}

/// Resident memory of the launcher monitor, launcher, virtlogd, virtqemud and QEMU itself.
const PROCESSES: Quantity = mebibytes(25 + 100 + 25 + 40 + 30);
/// Overhead per vCPU.
const VCPU: Quantity = mebibytes(8);
/// Overhead of the I/O thread, which always exists.
const IO_THREAD: Quantity = mebibytes(8);
/// Headroom that keeps a Guaranteed Pod below its hard limit.
const GUARANTEED: Quantity = mebibytes(100);
/// Firmware flash on arm64.
const ARM64: Quantity = mebibytes(128);
/// Added once if the VM has any host device, which maps all guest memory.
const DEVICES: Quantity = mebibytes(1 << 10);
/// Bytes of guest memory per byte of page tables.
const PAGE_TABLE_RATIO: u64 = 512;
/// Limits of the `guest-console-log` container, which are also its requests in a Guaranteed Pod.
const CONSOLE_LOG: (Quantity, Quantity) = (Quantity::from_milli(15), Quantity::units(60_000_000));
/// Requests of that container in a Burstable Pod.
const BURSTABLE_CONSOLE_LOG: (Quantity, Quantity) =
    (Quantity::from_milli(5), Quantity::units(35_000_000));
/// Ephemeral storage for KubeVirt's own files.
const EPHEMERAL: Quantity = Quantity::units(50_000_000);

/// The VM settings that determine the requests of its virt-launcher Pod.
///
/// The Pod is Guaranteed unless CPUs are overcommitted. The VM is assumed to have no graphics,
/// container disk or exec probe. PVCs, the cloud-init volume and network probes add no overhead.
///
/// # Guarantees
/// [`requests`](Self::requests) matches KubeVirt v1.8 and v1.9 to the byte. It follows
/// kubevirt/kubevirt v1.8.0: `GetMemoryOverhead` in `pkg/hypervisor/kvm/hypervisorbackend.go`, and
/// `renderresources.go` and `serialconsolelog.go` in `pkg/virt-controller/services`. Releases after
/// v1.9 count 50 MiB for QEMU instead of 30.
///
/// # Caveats
/// - These KubeVirt CR settings are ignored: `supportContainerResources` and the
///   `EmulatorThreadCompleteToEvenParity` annotation.
/// - `devices.kubevirt.io/*` are not counted: a host offers 1,000 of each and reaches its Pod limit
///   first.
#[derive(Clone, Debug, PartialEq)]
pub struct Launcher {
    /// vCPUs.
    pub cpus: u64,
    /// The CPU request, if it is less than `cpus`. The Pod is then Burstable.
    pub overcommitted_cpu: Option<Quantity>,
    /// Guest memory in bytes.
    pub memory: Quantity,
    /// Whether QEMU's emulator thread gets an extra CPU.
    pub isolate_emulator_thread: bool,
    /// The huge page size that backs guest memory, such as `2Mi`.
    pub hugepages: Option<String>,
    /// Whether the console log container runs, as it does by default.
    pub console_log: bool,
    /// Whether the architecture is arm64.
    pub arm64: bool,
    /// `gpus` and `hostDevices` by resource name, such as `nvidia.com/TU104GL`.
    pub devices: Requests,
    /// KubeVirt's `additionalGuestMemoryOverheadRatio`.
    pub overhead_ratio: Option<Quantity>,
}

impl Launcher {
    /// Creates a launcher with KubeVirt's defaults.
    pub const fn new(cpus: u64, memory: Quantity) -> Self {
        Self {
            cpus,
            overcommitted_cpu: None,
            memory,
            isolate_emulator_thread: false,
            hugepages: None,
            console_log: true,
            arm64: false,
            devices: Requests::new(),
            overhead_ratio: None,
        }
    }

    /// Returns the Pod's total requests.
    pub fn requests(&self) -> Requests {
        let cores = Quantity::units(self.cpus + u64::from(self.isolate_emulator_thread));
        let (mut cpu, console_log) = match self.overcommitted_cpu {
            Some(cpu) => (cpu, BURSTABLE_CONSOLE_LOG),
            None => (cores, CONSOLE_LOG),
        };
        let mut memory = self.memory_overhead();
        let mut requests = self.devices.clone();
        match &self.hugepages {
            Some(size) => requests = requests.with(&format!("{HUGEPAGES}{size}"), self.memory),
            None => memory += self.memory,
        }
        if self.console_log {
            cpu += console_log.0;
            memory += console_log.1;
        }
        requests
            .with(CPU, cpu)
            .with(MEMORY, memory)
            .with(EPHEMERAL_STORAGE, EPHEMERAL)
            .with(PODS, Quantity::units(1))
    }

    /// Returns the memory that KubeVirt adds to the `compute` container, in bytes.
    pub(crate) fn memory_overhead(&self) -> Quantity {
        let mut overhead = self.page_tables() + PROCESSES + VCPU * self.cpus.max(1);
        overhead += IO_THREAD;
        if self.overcommitted_cpu.is_none() {
            overhead += GUARANTEED;
        }
        if self.arm64 {
            overhead += ARM64;
        }
        let zero = Quantity::default();
        if self.devices.iter().any(|(_, number)| number > zero) {
            overhead += DEVICES;
        }
        let extra = self.overhead_ratio.map_or(0, |ratio| ratio.milli() - 1000);
        // KubeVirt multiplies whole kilobytes.
        let kilobytes = (overhead.ceil() + 999) / 1000 * extra / 1000;
        overhead + Quantity::units(u64::try_from(kilobytes * 1000).unwrap_or_default())
    }

    /// Rounds guest memory up to kilobytes before dividing, as KubeVirt does.
    fn page_tables(&self) -> Quantity {
        let bytes = u64::try_from(self.memory.ceil()).unwrap_or_default();
        Quantity::units(bytes.div_ceil(1000) * 1000 / PAGE_TABLE_RATIO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn launcher(cpus: u64, memory: &str) -> Launcher {
        Launcher {
            console_log: false,
            ..Launcher::new(cpus, memory.parse().unwrap())
        }
    }

    fn bytes(requests: &Requests, resource: &str) -> i128 {
        requests.of(resource).ceil()
    }

    /// Values from the `compute` container of a Pod created by KubeVirt v1.8.0.
    #[test]
    fn matches_measured_launcher_pod() {
        let requests = launcher(2, "4Gi").requests();
        assert_eq!(bytes(&requests, "memory"), 4_664_066_049);
        assert_eq!(requests.of("cpu"), Quantity::units(2));
    }

    /// Values returned by `GetMemoryOverhead` and `NewResourceRenderer` in KubeVirt v1.8.0.
    #[test]
    fn memory_matches_kubevirt_exactly() {
        for (memory, cpus, expected) in [
            ("1Gi", 1, 1_428_160_512),
            ("8Gi", 4, 8_984_199_168),
            ("16Gi", 8, 17_624_465_409),
            ("2500M", 1, 2_857_204_348),
            ("2500M", 255, 4_987_910_780),
            ("10000001Ki", 2, 10_620_711_171),
            ("160Gi", 8, 172_545_277_952),
            ("4Ti", 255, 4_409_119_473_665),
        ] {
            let requests = launcher(cpus, memory).requests();
            assert_eq!(bytes(&requests, "memory"), expected, "{memory}, {cpus}");
        }
    }

    #[test]
    fn a_ratio_multiplies_the_whole_overhead() {
        let mut launcher = launcher(4, "8Gi");
        assert_eq!(launcher.memory_overhead().ceil(), 394_264_576);
        launcher.overhead_ratio = "1.5".parse().ok();
        assert_eq!(launcher.memory_overhead().ceil(), 591_396_576);
    }

    #[test]
    fn arm64_adds_firmware_flash() {
        for (memory, expected) in [("4Gi", 4_815_060_993), ("2500M", 3_016_587_900)] {
            let arm64 = Launcher {
                arm64: true,
                ..launcher(4, memory)
            };
            assert_eq!(bytes(&arm64.requests(), "memory"), expected, "{memory}");
        }
    }

    #[test]
    fn huge_pages_back_only_guest_memory() {
        for (memory, cpus, guest, rest) in [
            ("4Gi", 2, 4_294_967_296, 369_098_753),
            ("160Gi", 8, 171_798_691_840, 746_586_112),
        ] {
            let huge = Launcher {
                hugepages: Some("2Mi".into()),
                ..launcher(cpus, memory)
            };
            let requests = huge.requests();
            assert_eq!(bytes(&requests, "hugepages-2Mi"), guest);
            assert_eq!(bytes(&requests, "memory"), rest);
        }
    }

    #[test]
    fn host_devices_add_1gi_once() {
        let plain = launcher(4, "8Gi").requests();
        for number in [1, 2] {
            let devices = Requests::new()
                .with("example.com/gpu", Quantity::units(number))
                .with("example.com/nic", Quantity::units(1));
            let with_devices = Launcher {
                devices: devices.clone(),
                ..launcher(4, "8Gi")
            };
            let mut expected = plain.clone();
            expected.add(&devices);
            expected.add(&Requests::new().with("memory", Quantity::units(1 << 30)));
            assert_eq!(with_devices.requests(), expected);
        }
    }

    #[test]
    fn isolated_emulator_thread_adds_one_cpu() {
        let isolated = Launcher {
            isolate_emulator_thread: true,
            ..launcher(8, "16Gi")
        };
        assert_eq!(isolated.requests().of("cpu"), Quantity::units(9));
        assert_eq!(bytes(&isolated.requests(), "memory"), 17_624_465_409);
    }

    #[test]
    fn console_log_adds_container_requests() {
        let requests = Launcher::new(4, Quantity::units(8 << 30)).requests();
        assert_eq!(requests.of("cpu"), Quantity::from_milli(4015));
        assert_eq!(bytes(&requests, "memory"), 8_984_199_168 + 60_000_000);
    }

    #[test]
    fn requests_pod_slot_and_ephemeral_storage() {
        let requests = launcher(2, "4Gi").requests();
        assert_eq!(requests.of("pods"), Quantity::units(1));
        assert_eq!(bytes(&requests, "ephemeral-storage"), 50_000_000);
    }
}
