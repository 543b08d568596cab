//! Machine size, virtual hardware and placement.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::{cpu_count, int_or_digits, is_default};
use super::{DataDisk, Disk, SecondaryNetwork};

/// Size and disks of one machine. Memory is always reserved; CPUs are pinned by default.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[x_kube(validation = Rule::new("!has(self.numa) || has(self.hugepages)")
    .message("numa needs hugepages as well: set hugepages to 2Mi or 1Gi"))]
#[x_kube(validation = Rule::new("!has(self.dedicatedCPU) || self.dedicatedCPU || !(has(self.numa) || self.isolateEmulatorThread)")
    .message("numa and isolateEmulatorThread need dedicated CPUs: remove them, or remove dedicatedCPU: false"))]
#[x_kube(validation = Rule::new("!has(self.cpuOvercommit) || (has(self.dedicatedCPU) && !self.dedicatedCPU)")
    .message("dedicated CPUs cannot be overcommitted: set dedicatedCPU: false, or remove cpuOvercommit"))]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.hugepages) || !isQuantity(self.memory) || int(quantity(self.memory).asApproximateFloat() + 0.5) % (self.hugepages == '1Gi' ? 1073741824 : 2097152) == 0")
    .message("memory must be a multiple of the hugepages size, such as 8Gi"))]
pub struct Machine {
    /// Number of vCPUs, as `4` or `"4"`.
    #[serde(default = "four", deserialize_with = "int_or_digits")]
    #[schemars(schema_with = "cpu_count")]
    #[x_kube(validation = Rule::new("int(self) >= 1 && int(self) <= 256")
        .message("cpu must be a whole number from 1 to 256"))]
    pub cpu: i32,
    /// Pin each vCPU to a host CPU (the default). Set to false on hosts without the static CPU manager;
    /// the launcher Pod stays Guaranteed unless `cpuOvercommit` is set.
    #[serde(
        rename = "dedicatedCPU",
        default = "enabled",
        skip_serializing_if = "Clone::clone"
    )]
    pub dedicated_cpu: bool,
    /// vCPUs per requested host CPU: with 4, a machine of 8 vCPUs requests 2 CPUs. Workers only; needs
    /// `dedicatedCPU: false`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32))]
    pub cpu_overcommit: Option<f64>,
    /// `host-passthrough`, `host-model` or a libvirt model such as `EPYC-Rome`. Default: KubeVirt's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 63),
        pattern("^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$")
    )]
    pub cpu_model: Option<String>,
    /// `BIOS` (the default), or `EFI` without Secure Boot.
    #[serde(default, skip_serializing_if = "is_default")]
    pub firmware: Firmware,
    /// Give the network interface one queue per vCPU.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network_multiqueue: bool,
    /// Memory, such as `8Gi`.
    #[serde(default = "eight_gibibytes")]
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("isQuantity(self) && quantity(self).compareTo(quantity('1Gi')) >= 0 && quantity(self).compareTo(quantity('4Ti')) <= 0")
        .message("memory must be a quantity from 1Gi to 4Ti, such as 8Gi"))]
    pub memory: String,
    /// Boot disk, cloned from `spec.image`.
    #[serde(default)]
    pub root_disk: Disk,
    /// Separate disk for etcd; control plane only. By default etcd uses the root disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_disk: Option<Disk>,
    /// Extra blank disks, attached unformatted. They are deleted when their machine is replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    #[x_kube(validation = Rule::new("self.all(d, d.name != 'etcd')")
        .message("the disk name etcd is reserved for etcdDisk: choose another name"))]
    pub data_disks: Vec<DataDisk>,
    /// NICs in addition to the one on the pod network. They need Multus.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub networks: Vec<SecondaryNetwork>,
    /// Back the memory with huge pages of this size: `2Mi` or `1Gi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 3))]
    #[x_kube(validation = Rule::new("self in ['2Mi', '1Gi']").message("hugepages must be 2Mi or 1Gi"))]
    pub hugepages: Option<String>,
    /// `Passthrough`: give the guest the host's NUMA topology; needs hugepages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub numa: Option<Numa>,
    /// Pin QEMU's emulator thread to an additional dedicated CPU.
    #[serde(default)]
    pub isolate_emulator_thread: bool,
    /// PriorityClass of the machine's launcher Pod. Default for the control plane:
    /// `guestcluster-control-plane`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(transform = crate::rules::object_name)]
    pub priority_class_name: Option<String>,
    /// Extra labels on the VM, the VMI and the launcher Pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(transform = crate::rules::labels, transform = crate::rules::unreserved_keys)]
    pub labels: BTreeMap<String, String>,
    /// Extra annotations on the VM, the VMI and the launcher Pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(transform = crate::rules::annotations, transform = crate::rules::unreserved_keys)]
    pub annotations: BTreeMap<String, String>,
}

impl Machine {
    /// Returns all disks of the machine, root disk first.
    pub fn disks(&self) -> impl Iterator<Item = &Disk> {
        let data = self.data_disks.iter().map(|data| &data.disk);
        std::iter::once(&self.root_disk)
            .chain(&self.etcd_disk)
            .chain(data)
    }
}

/// The firmware that boots a machine.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "UPPERCASE")]
pub enum Firmware {
    /// SeaBIOS.
    #[default]
    Bios,
    /// OVMF, without Secure Boot.
    Efi,
}

impl Default for Machine {
    fn default() -> Self {
        Self {
            cpu: four(),
            dedicated_cpu: enabled(),
            cpu_overcommit: None,
            cpu_model: None,
            firmware: Firmware::default(),
            network_multiqueue: false,
            memory: eight_gibibytes(),
            root_disk: Disk::default(),
            etcd_disk: None,
            data_disks: Vec::new(),
            networks: Vec::new(),
            hugepages: None,
            numa: None,
            isolate_emulator_thread: false,
            priority_class_name: None,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
        }
    }
}

const fn enabled() -> bool {
    true
}

const fn four() -> i32 {
    4
}

fn eight_gibibytes() -> String {
    "8Gi".to_owned()
}

/// NUMA topology of the VM. `Passthrough` mirrors the host's and needs `hugepages`.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Numa {
    /// Mirror the host's topology.
    Passthrough,
}

/// Scheduling constraints of a VM.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// Labels that a host must have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(transform = crate::rules::labels)]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations for host taints.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(transform = crate::rules::tolerations)]
    pub tolerations: Vec<Toleration>,
    /// Spread the machines over failure domains, such as racks. Default: zones, preferred.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<Spread>,
}

/// How machines are spread over failure domains.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Spread {
    /// The host label whose values are the failure domains, such as `example.com/rack`.
    #[schemars(length(min = 1, max = 316), transform = crate::rules::qualified_name)]
    pub topology_key: String,
    /// `Preferred` (the default): the scheduler spreads the machines where it can. `Required`: each
    /// new machine is assigned to a domain with the fewest machines, and never leaves it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policy: SpreadPolicy,
}

/// Whether a spread may be violated.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SpreadPolicy {
    /// A machine runs wherever it fits.
    #[default]
    Preferred,
    /// A machine stays pending while its domain has no room.
    Required,
}

/// A toleration, as in a Pod spec.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Toleration {
    /// Taint key to match. Empty with operator `Exists` matches all taints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 317))]
    pub key: Option<String>,
    /// `Exists` or `Equal` (default).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub operator: Option<String>,
    /// Taint value to match with operator `Equal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,
    /// Taint effect to match. Empty matches all effects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub effect: Option<String>,
}

/// A taint of a guest Node.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Taint {
    /// Taint key.
    #[schemars(length(min = 1, max = 316))]
    pub key: String,
    /// Taint value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub value: Option<String>,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`.
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("self in ['NoSchedule', 'PreferNoSchedule', 'NoExecute']")
        .message("effect must be NoSchedule, PreferNoSchedule or NoExecute"))]
    pub effect: String,
}
