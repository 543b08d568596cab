//! The infrastructure objects that actions refer to.

use serde_json::Value;

use crate::model::digest::{self, RENDER};
use crate::model::observed::Meta;

/// Kinds that the operator manages in the infrastructure cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// `kubevirt.io/v1` VirtualMachine.
    VirtualMachine,
    /// `kubevirt.io/v1` VirtualMachineInstance. Only ever deleted, to restart its VM.
    Vmi,
    /// `kubevirt.io/v1` VirtualMachineInstanceMigration.
    Migration,
    /// `migrations.kubevirt.io/v1alpha1` MigrationPolicy, the only cluster-scoped kind.
    MigrationPolicy,
    /// `cdi.kubevirt.io/v1beta1` DataVolume.
    DataVolume,
    /// PersistentVolumeClaim.
    Claim,
    /// Service.
    Service,
    /// EndpointSlice.
    EndpointSlice,
    /// Secret.
    Secret,
    /// NetworkPolicy.
    NetworkPolicy,
    /// ServiceAccount of the CSI controller or the autoscaler.
    ServiceAccount,
    /// Role of the CSI controller or the autoscaler.
    Role,
    /// RoleBinding of the CSI controller or the autoscaler.
    RoleBinding,
    /// Deployment of the CSI controller or the autoscaler.
    Deployment,
    /// `gateway.networking.k8s.io/v1` TLSRoute.
    TlsRoute,
    /// The autoscaler's view of a pool.
    MachineSet,
    /// The autoscaler's view of a machine.
    Machine,
    /// `snapshot.storage.k8s.io/v1` VolumeSnapshot.
    VolumeSnapshot,
}

impl Kind {
    /// Returns the `apiVersion`.
    pub const fn api_version(self) -> &'static str {
        match self {
            Self::VirtualMachine | Self::Vmi | Self::Migration => "kubevirt.io/v1",
            Self::MigrationPolicy => "migrations.kubevirt.io/v1alpha1",
            Self::DataVolume => "cdi.kubevirt.io/v1beta1",
            Self::NetworkPolicy => "networking.k8s.io/v1",
            Self::EndpointSlice => "discovery.k8s.io/v1",
            Self::Claim | Self::Service | Self::Secret | Self::ServiceAccount => "v1",
            Self::Role | Self::RoleBinding => "rbac.authorization.k8s.io/v1",
            Self::Deployment => "apps/v1",
            Self::VolumeSnapshot => "snapshot.storage.k8s.io/v1",
            Self::TlsRoute => "gateway.networking.k8s.io/v1",
            Self::MachineSet | Self::Machine => "guestcluster.dev/v1alpha1",
        }
    }

    /// Returns the `kind`.
    pub const fn name(self) -> &'static str {
        guestcluster_api::variant_name! { self =>
            VirtualMachine MigrationPolicy DataVolume Service EndpointSlice Secret NetworkPolicy
            ServiceAccount Role RoleBinding Deployment MachineSet Machine VolumeSnapshot;
            Self::TlsRoute => "TLSRoute",
            Self::Vmi => "VirtualMachineInstance",
            Self::Migration => "VirtualMachineInstanceMigration",
            Self::Claim => "PersistentVolumeClaim",
        }
    }
}

/// A rendered object. Namespaced kinds live in the GuestCluster's namespace.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// Kind.
    pub kind: Kind,
    /// Name.
    pub name: String,
    /// Full manifest.
    pub body: Value,
}

impl Object {
    /// Records a digest of the manifest in it. That covers the owner, so a take-back applies the
    /// object again.
    pub(crate) fn with_digest(mut self) -> Self {
        let digest = digest::digest(&self.body.to_string(), 16);
        self.body["metadata"]["annotations"][RENDER] = digest.into();
        self
    }

    pub(crate) fn digest(&self) -> Option<&str> {
        self.body["metadata"]["annotations"][RENDER].as_str()
    }
}

/// A reference to the exact version of an object that was observed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionedRef {
    /// Kind.
    pub kind: Kind,
    /// Name.
    pub name: String,
    /// UID precondition.
    pub uid: String,
    /// Resource-version precondition.
    pub resource_version: String,
}

impl VersionedRef {
    pub(crate) fn new(kind: Kind, name: &str, meta: &Meta) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            uid: meta.uid.clone(),
            resource_version: meta.resource_version.clone(),
        }
    }
}
