//! Partial types and metadata stripping that keep the stores small.

use guestcluster_api::labels;
use guestcluster_external_apis::core::SlimVolume;
use guestcluster_planner::model::volumes::CLONE_TYPE;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::ServiceCIDR;
use kube::Resource;
use kube::api::ObjectMeta;
use serde::{Deserialize, Serialize};

/// The label that ties an EndpointSlice to its Service.
pub(crate) const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// KubeVirt's label on a VMI that started before its last update.
pub(crate) const OUTDATED_LAUNCHER: &str = "kubevirt.io/outdatedLauncherImage";

/// An EndpointSlice: its addresses.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = EndpointSlice)]
pub struct SlimSlice {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// Endpoints; absent and empty are the same.
    #[serde(default)]
    pub endpoints: Option<Vec<SlimEndpoint>>,
}

/// An endpoint of a slice.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct SlimEndpoint {
    /// Addresses.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// Readiness.
    #[serde(default)]
    pub conditions: SlimEndpointConditions,
}

/// Conditions of an endpoint.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct SlimEndpointConditions {
    /// Absent means ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<bool>,
}

/// A ServiceCIDR.
#[derive(Resource, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[resource(inherit = ServiceCIDR)]
pub struct SlimServiceCidr {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// Spec.
    #[serde(default)]
    pub spec: SlimServiceCidrSpec,
}

/// Part of a ServiceCIDR's spec.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct SlimServiceCidrSpec {
    /// One CIDR per IP family.
    #[serde(default)]
    pub cidrs: Vec<String>,
}

/// The label of a migration's target Pod. Its value is the migration's UID.
pub(crate) const MIGRATION_JOB: &str = "kubevirt.io/migrationJobUID";

/// Strips metadata to the keys that we read, the controller and the delete preconditions.
pub fn slim<K: Resource>(object: &mut K) {
    let ours = |key: &String, _: &mut String| {
        key.split('/').next() == Some(labels::GROUP)
            || key == labels::DELETE_MACHINE
            || key == SERVICE_NAME
            || key == OUTDATED_LAUNCHER
            || key == MIGRATION_JOB
            || key == CLONE_TYPE
    };
    let meta = object.meta_mut();
    let is_managed = meta
        .labels
        .as_ref()
        .is_some_and(|all| all.contains_key(labels::CLUSTER));
    let mut owners = meta.owner_references.take().into_iter().flatten();
    let controller = owners.find(|owner| is_managed && owner.controller == Some(true));
    meta.owner_references = controller.map(|owner| vec![owner]);
    meta.finalizers = None;
    meta.generate_name = None;
    for map in [&mut meta.labels, &mut meta.annotations] {
        if let Some(map) = map {
            map.retain(ours);
        }
        // An emptied map keeps its root node, which is half a kilobyte.
        map.take_if(|map| map.is_empty());
    }
}

/// Strips a PV's metadata further, because every PV in the cluster is cached.
pub fn slim_volume(volume: &mut SlimVolume) {
    slim(volume);
    let meta = &mut volume.metadata;
    meta.uid = None;
    meta.labels = None;
    meta.annotations = None;
}
