//! VMs, VMIs, their launcher Pods and migrations.

use std::collections::BTreeSet;

use guestcluster_placement::Toleration;
use k8s_openapi::jiff::Timestamp;

use super::Meta;
use crate::model::site::alteration::Guarantees;

/// A VirtualMachine.
#[derive(Clone, Debug, Default, PartialEq)]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Vm {
    /// Identity.
    pub meta: Meta,
    /// Value of the template-hash label.
    pub template_hash: Option<String>,
    /// `Always`, `Halted`, …
    pub run_strategy: Option<String>,
    /// `status.printableStatus`.
    pub printable_status: Option<String>,
    /// Its readiness probe passes (control plane: `/readyz`).
    pub ready: bool,
    /// Why it fails to start, according to KubeVirt.
    pub failure: Option<String>,
    /// A user marked the machine as unmanaged.
    pub unmanaged: bool,
    /// It has the annotation `cluster.x-k8s.io/delete-machine`.
    pub delete_first: bool,
    /// When a hibernation stopped it.
    pub hibernated_at: Option<Timestamp>,
    /// It has the label with which a restore keeps it off.
    pub halted_by_restore: bool,
    /// `metadata.generation`.
    pub generation: i64,
    /// How many of its VMIs in a row have failed before they ran.
    pub failed_starts: u32,
}

/// A VirtualMachineInstance.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Vmi {
    /// Identity.
    pub meta: Meta,
    /// `Pending`, `Scheduling`, `Scheduled`, `Running`, `Succeeded` or `Failed`.
    pub phase: String,
    /// Host.
    pub host: Option<String>,
    /// When it was scheduled.
    pub scheduled_at: Option<Timestamp>,
    /// Address on the pod network.
    pub address: Option<String>,
    /// The scheduler's message while it is unschedulable.
    pub unschedulable: Option<String>,
    /// The host from which KubeVirt was asked to evict it.
    pub evicted_from: Option<String>,
    /// When KubeVirt reported the eviction.
    pub evicted_since: Option<Timestamp>,
    /// Its launcher Pod.
    pub launcher: Option<Launcher>,
    /// Why KubeVirt cannot create its launcher Pod or start it.
    pub failure: Option<String>,
    /// The latest warning event, while it waits to start, to migrate or for its storage.
    pub warning: Option<String>,
    /// Names of its hotplugged volumes, until they are fully detached.
    pub hotplugged: Vec<String>,
    /// Its PriorityClass.
    pub priority_class: Option<String>,
    /// Whether it is live-migratable.
    pub migratable: Migratable,
    /// Why it is paused.
    pub pause: Option<Pause>,
    /// Set if it is bridged, and relies on the network to keep its address.
    pub pod_addresses: Option<PodAddresses>,
    /// KubeVirt was updated after it started.
    pub has_outdated_launcher: bool,
    /// Its tolerations, which may differ from those that its pool has by now.
    pub tolerations: Vec<Toleration>,
    /// What admission has left of its settings.
    pub guarantees: Guarantees,
}

/// The addresses of a VMI's launcher Pods, where they are known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodAddresses {
    /// Of the Pod that runs the VM.
    pub current: Option<String>,
    /// Of the source of the last live migration, while that Pod exists.
    pub source: Option<String>,
    /// Of the target of an unfinished live migration.
    pub target: Option<String>,
}

/// Why KubeVirt has paused a VM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pause {
    /// A read or write of one of its disks failed.
    StorageError,
    /// A user paused it.
    User,
}

impl Pause {
    /// Interprets the reason of a `Paused` condition. The pause that ends a live migration does not count.
    pub fn from_reason(reason: &str) -> Option<Self> {
        match reason {
            "PausedIOError" => Some(Self::StorageError),
            "PausedByUser" => Some(Self::User),
            _ => None,
        }
    }
}

/// A VMI's `LiveMigratable` condition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Migratable {
    /// Live-migratable.
    Yes,
    /// Not live-migratable, for the given reason.
    No(String),
    /// Not reported yet.
    #[default]
    Unknown,
}

/// A VirtualMachineInstanceMigration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Migration {
    /// Name.
    pub name: String,
    /// Identity.
    pub meta: Meta,
    /// Progress.
    pub progress: Progress,
    /// KubeVirt has not started it, usually because of its limits on parallel migrations.
    pub is_queued: bool,
    /// When it left that queue.
    pub started: Option<Timestamp>,
}

/// A managed MigrationPolicy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MigrationPolicy {
    /// Identity.
    pub meta: Meta,
    /// Digest of the last applied manifest.
    pub manifest_digest: Option<String>,
}

/// Progress of a live migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Progress {
    /// In progress.
    #[default]
    Running,
    /// The machine runs on the target host.
    Succeeded,
    /// The machine still runs on the source host.
    Failed,
}

/// A VMI's launcher Pod.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Launcher {
    /// Name.
    pub name: String,
    /// Identity.
    pub meta: Meta,
    /// The endpoint Service may select it.
    pub serving: bool,
    /// When it was removed from the endpoint.
    pub out_since: Option<Timestamp>,
    /// Live migration from this Pod timed out and is not retried.
    pub migration_ruled_out: bool,
    /// Its labels that mirrors select.
    pub backend_labels: BTreeSet<String>,
    /// When it last lost one of them.
    pub backend_removed: Option<Timestamp>,
}
