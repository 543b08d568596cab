//! Sets owner references and annotations on existing objects.

use std::collections::BTreeMap;

use guestcluster_api::names;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::manifests;
use guestcluster_planner::model::action::VersionedRef;
use k8s_openapi::api::rbac::v1::Role;
use kube::core::{ObjectMeta, PartialObjectMeta};
use serde_json::{Value, json};

use super::objects::Objects;
use crate::cache::convert::controller_uid;
use crate::error::Error;

/// Makes the GuestCluster the object's controller.
pub(super) async fn set_owner(objects: Objects<'_>, object: &VersionedRef) -> Result<(), Error> {
    let identity = &objects.run.scope.desired.identity;
    // The owner may be missing because of an orphaning deletion that is not cached yet.
    let clusters = objects.api::<PartialObjectMeta<GuestCluster>>();
    let live = objects.infra.writer.read(&clusters, &identity.name).await?;
    let live = live.filter(|live| live.metadata.deletion_timestamp.is_none());
    if live.is_none_or(|live| live.metadata.uid.as_deref() != Some(identity.owner_uid())) {
        return Err(Error::Gone("the GuestCluster was deleted".to_owned()));
    }
    let owner = manifests::owner(identity);
    // The kubeconfig's Role goes first, because only the Secret triggers a retry.
    if object.name == names::secrets::kubeconfig(&identity.name) {
        let roles = objects.api::<PartialObjectMeta<Role>>();
        let role = objects.infra.writer.read(&roles, &object.name).await?;
        if let Some(role) = role.filter(|role| controller_uid(role).is_none()) {
            let version = role.metadata.resource_version.as_deref();
            let patch = owner_patch(&role.metadata, version, &owner);
            objects
                .infra
                .writer
                .patch(&roles, &object.name, patch)
                .await?;
        }
    }
    let patch = |live: &ObjectMeta| owner_patch(live, Some(&object.resource_version), &owner);
    objects.patch_metadata(object, patch).await
}

pub(super) async fn annotate(
    objects: Objects<'_>,
    object: &VersionedRef,
    annotations: &BTreeMap<&'static str, String>,
) -> Result<(), Error> {
    let patch = |live: &ObjectMeta| {
        let mut merged = json!(live.annotations);
        for (key, value) in annotations {
            merged[*key] = json!(value);
        }
        json!([
            { "op": "test", "path": "/metadata/uid", "value": object.uid },
            { "op": "test", "path": "/metadata/annotations", "value": live.annotations },
            { "op": "add", "path": "/metadata/annotations", "value": merged },
        ])
    };
    objects.patch_metadata(object, patch).await
}

fn owner_patch(live: &ObjectMeta, version: Option<&str>, owner: &Value) -> Value {
    let others = live
        .owner_references
        .iter()
        .flatten()
        .map(|other| json!(other));
    let owners: Vec<Value> = others.chain([owner.clone()]).collect();
    json!([
        { "op": "test", "path": "/metadata/resourceVersion", "value": version },
        { "op": "add", "path": "/metadata/ownerReferences", "value": owners },
    ])
}
