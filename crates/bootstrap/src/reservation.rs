//! Resources kept free of the tenant's Pods. Workers get the system reservation and the eviction
//! threshold; converged machines also get requests for the API server and etcd.
//!
//! kubeadm makes its static Pods `system-node-critical`, so they are never evicted, preempt other
//! Pods and are OOM-killed last. But their requests are tiny: no memory for the API server, 100 MiB
//! for etcd, and CPU shares that a busy tenant outweighs tenfold. This module raises them.
//!
//! | for | CPU | memory |
//! |---|---|---|
//! | kubelet, containerd, operating system | 100m + 10m for each CPU | 256 MiB + 1/32, to 4 GiB |
//! | API server | 1/8, from 250m to 4 CPUs | 1/8, from 256 MiB to 16 GiB |
//! | etcd | 1/16, from 200m to 2 CPUs | 1/16, from 128 MiB to 8 GiB |
//! | eviction threshold | | 1/32 free, from 100 MiB to 1 GiB |
//!
//! The API server's and etcd's amounts are Pod requests. Adding them to `kubeReserved` instead would
//! shrink the cgroup that those Pods run in.

/// Size of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Size {
    /// CPUs.
    pub cpus: u32,
    /// Memory in bytes.
    pub memory: u64,
}

/// A quantity of CPU and memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Amount {
    /// Thousandths of a CPU.
    pub millicpu: u64,
    /// Memory in MiB.
    pub mebibytes: u64,
}

/// Resources reserved on a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reservation {
    /// kubelet, containerd and the operating system.
    pub system: Amount,
    /// kube-apiserver.
    pub api_server: Amount,
    /// etcd.
    pub etcd: Amount,
    /// Free memory in MiB at which the kubelet begins to evict.
    pub eviction: u64,
}

impl Reservation {
    /// Computes the reservation for a machine size.
    pub fn of(size: Size) -> Self {
        let millicpu = u64::from(size.cpus) * 1000;
        let mebibytes = size.memory >> 20;
        Self {
            system: Amount {
                millicpu: 100 + millicpu / 100,
                mebibytes: (256 + mebibytes / 32).min(4 << 10),
            },
            api_server: Amount {
                millicpu: (millicpu / 8).clamp(250, 4000),
                mebibytes: (mebibytes / 8).clamp(256, 16 << 10),
            },
            etcd: Amount {
                millicpu: (millicpu / 16).clamp(200, 2000),
                mebibytes: (mebibytes / 16).clamp(128, 8 << 10),
            },
            eviction: (mebibytes / 32).clamp(100, 1 << 10),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reserved(cpus: u32, gibibytes: u64) -> [(u64, u64); 4] {
        let memory = gibibytes << 30;
        let reservation = Reservation::of(Size { cpus, memory });
        let pair = |amount: Amount| (amount.millicpu, amount.mebibytes);
        [
            pair(reservation.system),
            pair(reservation.api_server),
            pair(reservation.etcd),
            (0, reservation.eviction),
        ]
    }

    #[test]
    fn matches_documented_values() {
        assert_eq!(
            reserved(2, 4),
            [(120, 384), (250, 512), (200, 256), (0, 128)],
            "small"
        );
        assert_eq!(
            reserved(4, 8),
            [(140, 512), (500, 1024), (250, 512), (0, 256)],
            "default"
        );
        assert_eq!(
            reserved(16, 64),
            [(260, 2304), (2000, 8192), (1000, 4096), (0, 1024)],
            "large"
        );
        assert_eq!(
            reserved(256, 4096),
            [(2660, 4096), (4000, 16_384), (2000, 8192), (0, 1024)],
            "largest"
        );
    }

    /// kubeadm's minimum for a control plane.
    const MIN_SIZE: Size = Size {
        cpus: 2,
        memory: 1_700_000_000,
    };

    proptest! {
        #[test]
        fn leaves_half_for_workloads(
            cpus in MIN_SIZE.cpus..=256,
            memory in MIN_SIZE.memory..=(4 << 40),
        ) {
            let Reservation { system, api_server, etcd, eviction } =
                Reservation::of(Size { cpus, memory });
            // kubeadm requests 300m for the controller manager and the scheduler.
            let millicpu = system.millicpu + api_server.millicpu + etcd.millicpu + 300;
            let mebibytes = system.mebibytes + api_server.mebibytes + etcd.mebibytes + eviction;
            prop_assert!(millicpu <= u64::from(cpus) * 500);
            prop_assert!(mebibytes <= memory >> 21);
        }

        #[test]
        fn grows_with_machine_size(
            cpus in MIN_SIZE.cpus..=255,
            memory in MIN_SIZE.memory..=(2 << 40),
        ) {
            let (small, large) = (Size { cpus, memory }, Size { cpus: cpus + 1, memory: memory * 2 });
            let (small, large) = (Reservation::of(small), Reservation::of(large));
            for (less, more) in [
                (small.system, large.system),
                (small.api_server, large.api_server),
                (small.etcd, large.etcd),
            ] {
                prop_assert!(less.millicpu <= more.millicpu && less.mebibytes <= more.mebibytes);
            }
            prop_assert!(small.eviction <= large.eviction);
        }
    }
}
