//! Creates, applies and deletes objects in the infrastructure cluster.

use std::collections::BTreeMap;

use guestcluster_api::autoscaler::{Machine, MachineSet};
use guestcluster_api::labels;
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_external_apis::core::SlimService;
use guestcluster_external_apis::gateway::TlsRoute;
use guestcluster_external_apis::kubevirt::{
    MigrationPolicy, VirtualMachine, VirtualMachineInstance, VirtualMachineInstanceMigration,
};
use guestcluster_external_apis::snapshot::VolumeSnapshot;
use guestcluster_planner::model::action::{Kind, Object, VersionedRef};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::apply::{self, Created, Deleted, Target};
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::error::Error as CallError;
use guestcluster_runtime::expectations::Expectations;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use kube::api::{ObjectMeta, PropagationPolicy};
use kube::core::{PartialObjectMeta, PartialObjectMetaExt};
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde_json::{Value, json};

use crate::cache::csi::SlimDeployment;
use crate::cache::stores::cluster_of;
use crate::cache::views::SlimSlice;
use crate::controllers::guest_cluster::scope::Reconcile;
use crate::error::Error;
use crate::infra_api::{InfraApi, Namespaced};
use crate::json_pointer;

/// Evaluates `$body` with an `Api` for `$kind`, typed like that kind's store.
macro_rules! with_api {
    ($objects:expr, $kind:expr, $api:ident => $body:expr) => {
        with_api!($objects, $kind, $api => $body;
            VirtualMachine: VirtualMachine,
            Vmi: VirtualMachineInstance,
            Migration: VirtualMachineInstanceMigration,
            DataVolume: DataVolume,
            Claim: PartialObjectMeta<PersistentVolumeClaim>,
            Service: SlimService,
            EndpointSlice: SlimSlice,
            ServiceAccount: PartialObjectMeta<ServiceAccount>,
            Role: PartialObjectMeta<Role>,
            RoleBinding: PartialObjectMeta<RoleBinding>,
            Deployment: SlimDeployment,
            TlsRoute: TlsRoute,
            VolumeSnapshot: VolumeSnapshot,
            MachineSet: MachineSet,
            Machine: PartialObjectMeta<Machine>,
            NetworkPolicy: PartialObjectMeta<NetworkPolicy>,
            Secret: PartialObjectMeta<Secret>,
        )
    };
    ($objects:expr, $kind:expr, $api:ident => $body:expr; $($name:ident: $type:ty,)+) => {
        match $kind {
            $(Kind::$name => {
                let $api = $objects.api::<$type>();
                $body
            })+
            Kind::MigrationPolicy => {
                let $api = Api::<MigrationPolicy>::all($objects.infra.client.clone());
                $body
            }
        }
    };
}

/// Writes the objects of one guest, and records each write for the next reconcile to wait for.
#[derive(Clone, Copy)]
pub(crate) struct Objects<'a> {
    pub infra: InfraApi<'a>,
    pub expectations: &'a Expectations,
    pub run: &'a Reconcile<'a>,
}

impl Objects<'_> {
    /// Creates an object. Succeeds if this cluster already owns it.
    pub async fn create(self, object: &Object) -> Result<(), Error> {
        with_api!(self, object.kind, api => {
            self.create_with(&api, &object.body).await.map(drop)
        })
    }

    /// Applies an object. An uncached object is first checked for another owner.
    pub async fn apply(self, object: &Object) -> Result<(), Error> {
        with_api!(self, object.kind, api => self.apply_with(&api, object).await)
    }

    /// Deletes an object, with UID and resourceVersion preconditions.
    pub async fn delete(self, object_ref: &VersionedRef) -> Result<(), Error> {
        with_api!(self, object_ref.kind, api => self.delete_with(&api, object_ref).await)
    }

    /// Applies the JSON patch that `change` builds from the live metadata. Cached metadata is partial.
    pub async fn patch_metadata(
        self,
        object_ref: &VersionedRef,
        change: impl FnOnce(&ObjectMeta) -> Value,
    ) -> Result<(), Error> {
        with_api!(self, object_ref.kind, api => {
            let name = &object_ref.name;
            let live = self.infra.writer.read(&api, name).await?;
            let live = live.ok_or_else(|| Error::Gone(format!("{name} no longer exists")))?;
            let written = self.infra.writer.patch(&api, name, change(live.meta())).await?;
            self.record_write(&written);
            Ok(())
        })
    }

    /// Creates an object. Returns `false` if it already existed.
    pub async fn create_with<K: apply::Object, P: Serialize>(
        self,
        api: &Api<K>,
        body: &P,
    ) -> Result<bool, Error> {
        let created = self.infra.writer.strict().create(api, body).await?;
        if let Created::Existing(live) = &created {
            check_ownership(self.run, live)?;
        }
        let is_new = matches!(created, Created::New(_));
        self.record_write(&created.into_object());
        Ok(is_new)
    }

    async fn apply_with<K: apply::Object>(
        self,
        api: &Api<K>,
        object: &Object,
    ) -> Result<(), Error> {
        let mut body = object.body.clone();
        let uid = match observed_uid(self.run, object) {
            Some(uid) => Some(uid),
            None => self.live_uid(api, object).await?,
        };
        if let Some(uid) = uid {
            // The UID keeps the apply from changing a recreated object.
            body["metadata"]["uid"] = json!(uid);
        }
        let written = self.infra.writer.apply(api, &body).await?;
        self.record_write(&written);
        Ok(())
    }

    /// Reads the object's UID from the API server. Fails if it has another owner.
    async fn live_uid<K: apply::Object>(
        self,
        api: &Api<K>,
        object: &Object,
    ) -> Result<Option<String>, Error> {
        let Some(live) = self.infra.writer.read(api, &object.name).await? else {
            return Ok(None);
        };
        check_ownership(self.run, &live)?;
        Ok(live.uid())
    }

    async fn delete_with<K: apply::Object>(
        self,
        api: &Api<K>,
        object_ref: &VersionedRef,
    ) -> Result<(), Error> {
        let target = Target {
            name: &object_ref.name,
            uid: &object_ref.uid,
            resource_version: Some(&object_ref.resource_version),
            propagation: PropagationPolicy::Background,
        };
        let (key, time) = (self.run.scope.key, monotonic());
        match self.infra.writer.delete(api, target).await? {
            Deleted::Terminating(object) => self.expectations.wrote(key, object.as_ref(), time),
            Deleted::Gone => {
                let gone = ObjectMeta {
                    namespace: api.namespace().map(str::to_owned),
                    name: Some(object_ref.name.clone()),
                    uid: Some(object_ref.uid.clone()),
                    ..ObjectMeta::default()
                };
                self.expectations
                    .removed(key, &gone.into_response_partial::<K>(), time);
            }
        }
        Ok(())
    }

    /// Retains a disk: orphans and labels its PVC, then deletes the DataVolume.
    pub async fn retain(
        self,
        disk: &VersionedRef,
        labels: &BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let api = self.api::<PartialObjectMeta<PersistentVolumeClaim>>();
        if let Some(pvc) = self.infra.writer.read(&api, &disk.name).await? {
            let patch = release_patch(&pvc, labels);
            let written = self.infra.writer.patch(&api, &disk.name, patch).await?;
            self.record_write(&written);
        }
        match disk.kind {
            Kind::Claim => Ok(()),
            _ => self.delete(disk).await,
        }
    }

    pub async fn add_finalizer(self) -> Result<(), Error> {
        let (api, cluster) = (self.api::<ResolvedGuest>(), self.run.scope.cluster);
        if let Some(written) = self
            .infra
            .writer
            .add_finalizer(&api, cluster, labels::FINALIZER)
            .await?
        {
            self.record_write(&written);
        }
        Ok(())
    }

    pub async fn remove_finalizer(self) -> Result<(), Error> {
        let (api, cluster) = (self.api::<ResolvedGuest>(), self.run.scope.cluster);
        let removed = self
            .infra
            .writer
            .remove_finalizer(&api, cluster, labels::FINALIZER)
            .await?;
        match removed {
            // Removing the last finalizer deletes the object.
            Some(written) if written.finalizers().is_empty() => {
                self.expectations
                    .removed(self.run.scope.key, &written, monotonic());
            }
            Some(written) => self.record_write(&written),
            None => {}
        }
        Ok(())
    }

    pub fn api<K: Namespaced>(self) -> Api<K> {
        self.infra.api(&self.run.scope.key.namespace)
    }

    /// Applies a JSON patch.
    pub async fn patch<K: Namespaced>(self, name: &str, patch: Value) -> Result<(), Error> {
        let written: K = self.infra.writer.patch(&self.api(), name, patch).await?;
        self.record_write(&written);
        Ok(())
    }

    pub fn record_write<K: Resource<DynamicType = ()>>(self, written: &K) {
        self.expectations
            .wrote(self.run.scope.key, written, monotonic());
    }
}

/// Fails if the object has another owner. Golden images are shared within a namespace.
fn check_ownership<K: Resource<DynamicType = ()>>(
    run: &Reconcile<'_>,
    live: &K,
) -> Result<(), Error> {
    let disk = live.labels().get(labels::DISK);
    let is_shared = disk.is_some_and(|disk| disk == labels::DISK_GOLDEN);
    let (owner, uid) = owner_of(live);
    let identity = &run.scope.desired.identity;
    if is_shared || uid.is_some_and(|uid| uid == identity.uid || uid == identity.owner_uid()) {
        return Ok(());
    }
    let call = format!("write {} {}", K::kind(&()), live.name_any());
    Err(CallError::Taken { call, owner }.into())
}

/// Returns the owner's description and UID, from the controller reference or else our labels.
fn owner_of<K: Resource>(live: &K) -> (String, Option<String>) {
    let mut owners = live.owner_references().iter();
    if let Some(owner) = owners.find(|owner| owner.controller == Some(true)) {
        let description = format!("{} {}", owner.kind, owner.name);
        return (description, Some(owner.uid.clone()));
    }
    cluster_of(live).map_or_else(
        || ("an object without an owner".to_owned(), None),
        |cluster| {
            let uid = live.labels().get(labels::CLUSTER_UID);
            (format!("GuestCluster {cluster}"), uid.cloned())
        },
    )
}

fn observed_uid(run: &Reconcile<'_>, object: &Object) -> Option<String> {
    let (observed, name) = (run.observed, &object.name);
    let meta = match object.kind {
        Kind::VirtualMachine => observed.vms.get(name).map(|vm| &vm.meta),
        Kind::Vmi => observed.vmis.get(name).map(|vmi| &vmi.meta),
        Kind::Migration => observed
            .migrations
            .get(name)
            .map(|migration| &migration.meta),
        Kind::MigrationPolicy => {
            let policies = observed.migration_policies.as_ref();
            policies.and_then(|all| Some(&all.get(name)?.meta))
        }
        Kind::DataVolume => observed.disks.get(name).map(|disk| &disk.meta),
        Kind::NetworkPolicy => observed
            .network_policies
            .get(name)
            .map(|policy| &policy.meta),
        Kind::Claim => observed.claims.get(name),
        Kind::ServiceAccount | Kind::Role | Kind::RoleBinding | Kind::Deployment
            if *name == guestcluster_api::names::csi_controller(&run.scope.key.name) =>
        {
            observed
                .csi
                .objects
                .get(&object.kind)
                .map(|live| &live.meta)
        }
        Kind::ServiceAccount
        | Kind::Role
        | Kind::RoleBinding
        | Kind::Deployment
        | Kind::MachineSet
        | Kind::Machine => observed
            .autoscaler
            .get(object.kind, name)
            .map(|live| &live.meta),
        Kind::VolumeSnapshot => None,
        Kind::TlsRoute => observed.route.as_ref().map(|route| &route.meta),
        Kind::Service => observed.services.get(name).map(|service| &service.meta),
        Kind::EndpointSlice => observed.slices.get(name).map(|slice| &slice.meta),
        Kind::Secret => observed.secrets.get(name).map(|secret| &secret.meta),
    };
    meta.map(|meta| meta.uid.clone())
}

/// Builds a patch that removes a PVC's owners and sets labels, with a UID precondition.
fn release_patch<K: Resource>(pvc: &K, labels: &BTreeMap<String, String>) -> Value {
    let meta = pvc.meta();
    let mut ops = vec![json!({ "op": "test", "path": "/metadata/uid", "value": meta.uid })];
    if meta.owner_references.is_some() {
        ops.push(json!({ "op": "remove", "path": "/metadata/ownerReferences" }));
    }
    if meta.labels.is_none() {
        ops.push(json!({ "op": "add", "path": "/metadata/labels", "value": {} }));
    }
    for (key, value) in labels {
        let path = json_pointer::label(key);
        ops.push(json!({ "op": "add", "path": path, "value": value }));
    }
    Value::Array(ops)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retained_pvc_is_orphaned_and_labelled() {
        let pvc: PartialObjectMeta<PersistentVolumeClaim> = serde_json::from_value(json!({
            "metadata": {
                "name": "a-cp-1-root", "uid": "u", "labels": {},
                "ownerReferences": [{
                    "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
                    "name": "a-cp-1-root", "uid": "d",
                }],
            },
        }))
        .unwrap();
        let labels = [("guestcluster.dev/retained".to_owned(), "true".to_owned())].into();
        assert_eq!(
            release_patch(&pvc, &labels),
            json!([
                { "op": "test", "path": "/metadata/uid", "value": "u" },
                { "op": "remove", "path": "/metadata/ownerReferences" },
                {
                    "op": "add", "path": "/metadata/labels/guestcluster.dev~1retained",
                    "value": "true",
                },
            ])
        );
    }
}
