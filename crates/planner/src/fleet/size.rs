//! What a guest takes of the infrastructure.

use std::iter::Sum;

use guestcluster_api::operations::Mode;
use guestcluster_api::spec::{GuestClusterSpec, Machine, WorkerPool};
use guestcluster_capacity::Quantity;
use serde::Serialize;

use crate::model::autoscaling;
use crate::model::resolved::ResolvedGuest;

/// The total of some machines, without KubeVirt's overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Size {
    /// Number of machines.
    pub machines: u64,
    /// Their vCPUs.
    pub cpus: u64,
    /// Their memory.
    pub memory_bytes: u64,
    /// Their root, etcd and data disks.
    pub disk_bytes: u64,
}

impl Size {
    /// Returns the size of the spec in force. A hibernated guest holds no CPUs and no memory.
    pub fn of(guest: &ResolvedGuest) -> Self {
        if !guest.is_accepted {
            return Self::default();
        }
        let status = guest.status.as_ref();
        let mut size = Self::with_pools(&guest.running, |pool| autoscaling::replicas(pool, status));
        if guest.mode() == Mode::Hibernated {
            (size.cpus, size.memory_bytes) = (0, 0);
        }
        size
    }

    /// Returns the size of a spec whose pools have these numbers of machines.
    pub(crate) fn with_pools(
        spec: &GuestClusterSpec,
        replicas: impl Fn(&WorkerPool) -> u32,
    ) -> Self {
        let members = u32::try_from(spec.control_plane.replicas).unwrap_or_default();
        let workers = spec
            .workers
            .iter()
            .map(|pool| Self::of_pool(&pool.machine, replicas(pool)));
        workers
            .chain([Self::of_pool(&spec.control_plane.machine, members)])
            .sum()
    }

    fn of_pool(machine: &Machine, replicas: u32) -> Self {
        let total =
            |each: Quantity| u64::try_from((each * replicas.into()).ceil()).unwrap_or_default();
        let parse = |text: &str| text.parse::<Quantity>().unwrap_or_default();
        let data = machine.data_disks.iter().map(|own| &own.disk);
        let disks = data.chain(&machine.etcd_disk).chain([&machine.root_disk]);
        Self {
            machines: replicas.into(),
            cpus: total(Quantity::units(machine.cpu.try_into().unwrap_or_default())),
            memory_bytes: total(parse(&machine.memory)),
            disk_bytes: total(disks.fold(Quantity::default(), |sum, disk| sum + parse(&disk.size))),
        }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), |a, b| Self {
            machines: a.machines.saturating_add(b.machines),
            cpus: a.cpus.saturating_add(b.cpus),
            memory_bytes: a.memory_bytes.saturating_add(b.memory_bytes),
            disk_bytes: a.disk_bytes.saturating_add(b.disk_bytes),
        })
    }
}
