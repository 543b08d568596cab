//! Cluster API Provider KubeVirt (CAPK): `infrastructure.cluster.x-k8s.io/v1alpha1`.
//!
//! CAPK v0.11 and its main branch use different schemas under this version. The fields that differ,
//! conditions and failure domains, stay untyped.

pub mod contract;

use std::collections::BTreeMap;

use kube::CustomResource;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// Spec of a KubevirtCluster.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "infrastructure.cluster.x-k8s.io",
    version = "v1alpha1",
    kind = "KubevirtCluster",
    plural = "kubevirtclusters",
    namespaced,
    status = "KubevirtClusterStatus",
    schema = "disabled",
    derive = "PartialEq",
    derive = "Default",
    // `spec` is optional, and kube forwards serde attributes only in this form.
    attr = "cfg_attr(all(), serde(default))"
)]
#[serde(rename_all = "camelCase")]
pub struct KubevirtClusterSpec {
    /// The guest's API endpoint; empty until known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_plane_endpoint: Option<Endpoint>,
    /// Template of the endpoint Service.
    #[serde(default)]
    pub control_plane_service_template: ServiceTemplate,
    /// SSH keys for the machines.
    #[serde(default)]
    pub ssh_keys: SshKeys,
    /// Kubeconfig of an external infrastructure cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub infra_cluster_secret_ref: Option<SecretReference>,
}

/// An API endpoint.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// Host name or address.
    #[serde(default)]
    pub host: String,
    /// Port.
    #[serde(default)]
    pub port: i32,
}

/// Template of the endpoint Service.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct ServiceTemplate {
    /// Labels, annotations and namespace.
    #[serde(default, deserialize_with = "nullable")]
    pub metadata: TemplateMeta,
    /// The Service type.
    #[serde(default)]
    pub spec: ServiceTemplateSpec,
}

/// Deserializes null as the default value.
fn nullable<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// CAPK treats an empty string as unset.
fn non_empty<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<String>::deserialize(deserializer)?.filter(|text| !text.is_empty()))
}

/// Spec of a Service template.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceTemplateSpec {
    /// `ClusterIP`, `NodePort` or `LoadBalancer`; absent means `ClusterIP`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_: Option<String>,
}

/// Metadata of a template.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateMeta {
    /// Overrides the infrastructure namespace.
    #[serde(
        default,
        deserialize_with = "non_empty",
        skip_serializing_if = "Option::is_none"
    )]
    pub namespace: Option<String>,
    /// Labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<BTreeMap<String, String>>,
    /// Annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub annotations: Option<BTreeMap<String, String>>,
}

/// SSH keys for the machines.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SshKeys {
    /// Name of the Secret with `pub` and `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_secret_name: Option<String>,
}

/// A reference to a Secret.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct SecretReference {
    /// `v1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_version: Option<String>,
    /// `Secret`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Namespace.
    #[serde(default)]
    pub namespace: String,
    /// Name.
    #[serde(default)]
    pub name: String,
}

/// Status of a KubevirtCluster.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KubevirtClusterStatus {
    /// The endpoint is provisioned.
    #[serde(default)]
    pub ready: bool,
    /// The equivalent of `ready` in the newer schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initialization: Option<Initialization>,
    /// Host zones, as a map or a list depending on the schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_domains: Option<Value>,
    /// Conditions in the installed schema's format.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Value>,
}

/// Initialization status in the v1beta2 contract.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Initialization {
    /// Initial provisioning has completed.
    #[serde(default)]
    pub provisioned: bool,
}

/// Spec of a KubevirtMachine.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "infrastructure.cluster.x-k8s.io",
    version = "v1alpha1",
    kind = "KubevirtMachine",
    plural = "kubevirtmachines",
    namespaced,
    status = "KubevirtMachineStatus",
    schema = "disabled",
    derive = "PartialEq",
    derive = "Default",
    // `spec` is optional, and kube forwards serde attributes only in this form.
    attr = "cfg_attr(all(), serde(default))"
)]
#[serde(rename_all = "camelCase")]
pub struct KubevirtMachineSpec {
    /// Template of the VM.
    #[serde(default)]
    pub virtual_machine_template: VirtualMachineTemplate,
    /// The Node's `spec.providerID`, once it is known.
    #[serde(
        default,
        rename = "providerID",
        deserialize_with = "non_empty",
        skip_serializing_if = "Option::is_none"
    )]
    pub provider_id: Option<String>,
    /// How bootstrap completion is detected.
    #[serde(default)]
    pub virtual_machine_bootstrap_check: BootstrapCheck,
    /// Kubeconfig of an external infrastructure cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub infra_cluster_secret_ref: Option<SecretReference>,
}

/// Template of a VirtualMachine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct VirtualMachineTemplate {
    /// Labels, annotations and namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metadata: Option<TemplateMeta>,
    /// KubeVirt's VirtualMachineSpec, verbatim.
    #[serde(default)]
    pub spec: Value,
}

/// How bootstrap completion is detected.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct BootstrapCheck {
    /// `ssh` or `none`; absent means `ssh`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check_strategy: Option<String>,
}

/// Status of a KubevirtMachine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KubevirtMachineStatus {
    /// The VM is running and bootstrapped.
    #[serde(default)]
    pub ready: bool,
    /// Whether the machine has ever been ready. Newer schema only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initialization: Option<Initialization>,
    /// Host name and addresses.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<MachineAddress>,
    /// Conditions in the installed schema's format.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Value>,
    /// The Node has its provider ID. Upstream spells this field in lowercase.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nodeupdated: bool,
    /// Reason of a terminal failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_reason: Option<String>,
    /// Description of a terminal failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_message: Option<String>,
}

/// A name or address of a machine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct MachineAddress {
    /// `Hostname`, `InternalIP`, `ExternalIP` or `InternalDNS`.
    #[serde(rename = "type")]
    pub type_: String,
    /// The name or address.
    pub address: String,
}

/// Spec of a KubevirtMachineTemplate.
#[derive(CustomResource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[kube(
    group = "infrastructure.cluster.x-k8s.io",
    version = "v1alpha1",
    kind = "KubevirtMachineTemplate",
    plural = "kubevirtmachinetemplates",
    namespaced,
    status = "KubevirtMachineTemplateStatus",
    schema = "disabled",
    derive = "PartialEq",
    derive = "Default"
)]
pub struct KubevirtMachineTemplateSpec {
    /// The machine template.
    #[serde(default)]
    pub template: KubevirtMachineTemplateResource,
}

/// Template of a KubevirtMachine.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct KubevirtMachineTemplateResource {
    /// Spec of the machines to create.
    #[serde(default)]
    pub spec: KubevirtMachineSpec,
}

/// Status of a KubevirtMachineTemplate.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct KubevirtMachineTemplateStatus {
    /// Resources of one machine, for autoscaling from zero.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub capacity: BTreeMap<String, String>,
}
