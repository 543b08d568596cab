//! Makes the writes of a bake.

use guestcluster_api::labels;
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_external_apis::kubevirt::VirtualMachine;
use guestcluster_planner::fleet::baking::Write;
use guestcluster_planner::model::action::Kind;
use guestcluster_runtime::apply::Target;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::expectations::Expectations;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::api::PropagationPolicy;
use serde_json::json;
use tracing::info;

use super::Context;
use crate::error::Error;
use crate::infra_api::{InfraApi, Namespaced};
use crate::json_pointer;

/// Stops at the first failure.
pub(super) async fn run(
    context: &Context<'_>,
    expectations: &Expectations,
    namespace: &str,
    writes: &[Write<'_>],
) -> Result<(), Error> {
    for write in writes {
        let written = Box::pin(execute(context.infra, namespace, write));
        if let Some(volume) = context.leader.guard(written).await? {
            expectations.wrote(&super::key(), &volume, monotonic());
        }
    }
    Ok(())
}

/// Returns the DataVolume if it was written.
async fn execute(
    infra: InfraApi<'_>,
    namespace: &str,
    write: &Write<'_>,
) -> Result<Option<DataVolume>, Error> {
    let (volumes, writer) = (infra.api::<DataVolume>(namespace), infra.writer.strict());
    match write {
        Write::Create(object) if object.kind == Kind::DataVolume => {
            let volume = writer.create(&volumes, &object.body).await?.into_object();
            info!(namespace, image = object.name, "baking node image");
            return Ok(Some(volume));
        }
        Write::Create(object) if object.kind == Kind::Secret => {
            writer
                .create(&infra.api::<Secret>(namespace), &object.body)
                .await?;
        }
        Write::Create(object) => {
            writer
                .create(&infra.api::<VirtualMachine>(namespace), &object.body)
                .await?;
        }
        Write::Record(image, record) => {
            let patch = json!([
                { "op": "test", "path": "/metadata/resourceVersion", "value": image.disk.meta.resource_version },
                { "op": "add", "path": json_pointer::annotation(labels::BAKE), "value": record },
            ]);
            return Ok(Some(
                writer.patch(&volumes, &image.status().name, patch).await?,
            ));
        }
        Write::DeleteBuilder(image) => {
            let (name, owner) = (&image.status().name, &image.disk.meta.uid);
            delete_owned::<Secret>(infra, namespace, name, owner).await?;
            delete_owned::<VirtualMachine>(infra, namespace, name, owner).await?;
        }
        Write::Delete(image) => {
            let name = &image.status().name;
            writer
                .delete(&volumes, target(name, &image.disk.meta.uid))
                .await?;
            info!(namespace, image = name, "deleted node image");
        }
    }
    Ok(None)
}

async fn delete_owned<K: Namespaced>(
    infra: InfraApi<'_>,
    namespace: &str,
    name: &str,
    owner: &str,
) -> Result<(), Error> {
    let live = infra.read::<K>(namespace, name).await?;
    let owned = live.filter(|live| {
        live.owner_references()
            .iter()
            .any(|other| other.uid == owner)
    });
    if let Some(uid) = owned.and_then(|live| live.uid()) {
        infra
            .writer
            .delete(&infra.api::<K>(namespace), target(name, &uid))
            .await?;
    }
    Ok(())
}

const fn target<'a>(name: &'a str, uid: &'a str) -> Target<'a> {
    Target {
        name,
        uid,
        resource_version: None,
        propagation: PropagationPolicy::Background,
    }
}
