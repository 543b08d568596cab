//! KubeVirt: `kubevirt.io/v1`.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::CustomResource;
use serde::{Deserialize, Serialize};

/// Spec of a VirtualMachine.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "kubevirt.io",
    version = "v1",
    kind = "VirtualMachine",
    plural = "virtualmachines",
    namespaced,
    status = "VirtualMachineStatus",
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct VirtualMachineSpec {
    /// `Always`, `Halted`, …; absent on objects that use the deprecated `running`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run_strategy: Option<String>,
}

/// Status of a VirtualMachine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct VirtualMachineStatus {
    /// Status as kubectl shows it: `Running`, `ErrorUnschedulable`, `Stopped`, …
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub printable_status: Option<String>,
    /// The VMI is ready.
    #[serde(default)]
    pub ready: bool,
    /// Set from when a VMI fails before it runs until one runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_failure: Option<StartFailure>,
    /// Conditions, partly mirrored from the VMI.
    #[serde(default)]
    pub conditions: Vec<VmCondition>,
}

/// The failed starts of a VM.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct StartFailure {
    /// How many VMIs in a row have failed.
    #[serde(default)]
    pub consecutive_fail_count: u32,
}

/// A condition of KubeVirt's objects.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct VmCondition {
    /// Type.
    #[serde(rename = "type")]
    pub type_: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// Machine-readable reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Human-readable message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// When the status last changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_transition_time: Option<Time>,
}

/// Spec of a VirtualMachineInstance (VMI).
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "kubevirt.io",
    version = "v1",
    kind = "VirtualMachineInstance",
    plural = "virtualmachineinstances",
    namespaced,
    status = "VirtualMachineInstanceStatus",
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct VirtualMachineInstanceSpec {
    /// Virtual hardware.
    #[serde(default)]
    pub domain: InstanceDomain,
    /// Effective eviction strategy: the template's, or KubeVirt's cluster-wide default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eviction_strategy: Option<String>,
    /// PriorityClass of the launcher Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority_class_name: Option<String>,
    /// Tolerations of the launcher Pod.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerations: Vec<Toleration>,
}

/// Part of a VMI's domain, after KubeVirt's defaulting.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct InstanceDomain {
    /// Attached devices.
    #[serde(default)]
    pub devices: InstanceDevices,
    /// CPU placement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<InstanceCpu>,
    /// Resources, without KubeVirt's overhead.
    #[serde(default)]
    pub resources: InstanceResources,
}

/// Part of a VMI's CPU settings.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(default, rename_all = "camelCase")]
pub struct InstanceCpu {
    /// Each vCPU has a host CPU of its own.
    pub dedicated_cpu_placement: bool,
}

/// Part of a VMI's resources.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(default)]
pub struct InstanceResources {
    /// Requests by resource name.
    pub requests: BTreeMap<String, Quantity>,
}

/// Part of a VMI's devices.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct InstanceDevices {
    /// Network interfaces.
    #[serde(default)]
    pub interfaces: Vec<InterfaceBinding>,
}

/// How an interface is bound to its network.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct InterfaceBinding {
    /// Set if the interface is behind NAT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masquerade: Option<Masquerade>,
}

/// The masquerade binding, which has no settings.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Masquerade {}

/// Status of a VMI.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct VirtualMachineInstanceStatus {
    /// `Pending`, `Scheduling`, `Scheduled`, `Running`, `Succeeded` or `Failed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Host that runs the VMI.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// Status of the network interfaces.
    #[serde(default)]
    pub interfaces: Vec<InstanceInterface>,
    /// Conditions.
    #[serde(default)]
    pub conditions: Vec<VmCondition>,
    /// Host from which the VMI is being evicted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evacuation_node_name: Option<String>,
    /// Names of the hotplugged volumes.
    #[serde(
        default,
        rename = "volumeStatus",
        deserialize_with = "hotplugged",
        serialize_with = "volume_statuses",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub hotplugged: Vec<String>,
    /// QoS class of the launcher Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qos_class: Option<String>,
    /// When the VMI entered each phase.
    #[serde(default)]
    pub phase_transition_timestamps: Vec<PhaseTransition>,
    /// The current or last live migration, whoever started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration_state: Option<Box<MigrationState>>,
}

/// A live migration, as its VMI records it.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(default, rename_all = "camelCase")]
pub struct MigrationState {
    /// Source host.
    pub source_node: String,
    /// Target host.
    pub target_node: String,
    /// The launcher Pod on the target host.
    pub target_pod: String,
    /// When the VM began to run in that Pod.
    pub target_node_domain_ready_timestamp: Option<Time>,
    /// When it ended.
    pub end_timestamp: Option<Time>,
    /// It has ended, successfully or not.
    pub completed: bool,
    /// It has failed.
    pub failed: bool,
}

/// Drops the other volumes, because every VMI is cached.
fn hotplugged<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct VolumeStatus {
        name: String,
        hotplug_volume: Option<serde::de::IgnoredAny>,
    }
    let all = Vec::<VolumeStatus>::deserialize(deserializer)?;
    Ok(all
        .iter()
        .filter(|volume| volume.hotplug_volume.is_some())
        .map(|volume| volume.name.clone())
        .collect())
}

/// The inverse of [`hotplugged`], because the operator caches VMIs as JSON.
fn volume_statuses<S: serde::Serializer>(
    names: &[String],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let status = |name| serde_json::json!({ "name": name, "hotplugVolume": {} });
    serializer.collect_seq(names.iter().map(status))
}

/// A phase transition of a VMI.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PhaseTransition {
    /// The phase.
    #[serde(default)]
    pub phase: String,
    /// When the phase was entered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase_transition_timestamp: Option<Time>,
}

/// A network interface of a running machine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct InstanceInterface {
    /// Name of the network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// First address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_address: Option<String>,
    /// All addresses, of either family.
    #[serde(default)]
    pub ip_addresses: Vec<String>,
}

/// Spec of a live migration.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "kubevirt.io",
    version = "v1",
    kind = "VirtualMachineInstanceMigration",
    plural = "virtualmachineinstancemigrations",
    namespaced,
    status = "VirtualMachineInstanceMigrationStatus",
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct VirtualMachineInstanceMigrationSpec {
    /// Name of the VMI.
    #[serde(default)]
    pub vmi_name: String,
}

/// Status of a live migration.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct VirtualMachineInstanceMigrationStatus {
    /// `Pending`, `Scheduling`, `Running`, …, then `Succeeded` or `Failed`. Initially absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// When it entered each phase.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub phase_transition_timestamps: Vec<PhaseTransition>,
}

/// Spec of a cluster-scoped MigrationPolicy. The operator never reads its fields.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "migrations.kubevirt.io",
    version = "v1alpha1",
    kind = "MigrationPolicy",
    plural = "migrationpolicies",
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct MigrationPolicySpec {}

/// The KubeVirt installation.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "kubevirt.io",
    version = "v1",
    kind = "KubeVirt",
    plural = "kubevirts",
    namespaced,
    status = "KubeVirtStatus",
    schema = "disabled",
    derive = "PartialEq"
)]
#[serde(rename_all = "camelCase")]
pub struct KubeVirtSpec {
    /// Cluster-wide settings.
    #[serde(default, skip_serializing_if = "serde_json::Value::is_null")]
    pub configuration: serde_json::Value,
    /// What an update does to running VMs.
    #[serde(default, skip_serializing_if = "serde_json::Value::is_null")]
    pub workload_update_strategy: serde_json::Value,
}

/// Status of the KubeVirt installation.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KubeVirtStatus {
    /// `Deployed` once the installation is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Release, such as `v1.8.0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_kube_virt_version: Option<String>,
    /// The release that is being installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_kube_virt_version: Option<String>,
    /// The CPU architecture of VMs that name none, such as `amd64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_architecture: Option<String>,
}
