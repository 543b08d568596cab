//! Fake storage: provisioners whose volumes are directories, and CDI 1.64 on top of them.
//!
//! Phases, conditions, PVC rendering and admission follow CDI's source. Not modelled: scratch space,
//! HTTP sources, worker Pods on network storage, and a clone's wait for the Pods of its source.
//!
//! With upstream's CDI, only the provisioners run.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::storage::v1::StorageClass;
use kube::Api;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::controller::{Action, Config, Controller};
use kube::runtime::watcher;
use serde_json::{Value, json};

use crate::context::InfraContext;
use crate::informer::Informer;
use crate::kubectl::Kubectl;
use crate::pki::Ca;
use class::Class;
pub use class::{CLONE_SECONDS, DEFAULT_CLASS, DEFAULT_VIRT_CLASS, Driver, TRANSFER_SECONDS};
pub use registry::{PRIVATE_LOGIN, PRIVATE_REPOSITORY};

pub(crate) mod block;
mod class;
mod import;
mod model;
mod profile;
mod provisioner;
mod pvc;
mod registry;
mod resizer;
pub mod snapshots;
mod source;
mod status;
mod webhook;
mod worker;

/// The default StorageClass.
pub const STORAGE_CLASS: &str = "standard";

/// Where a machine on a fake host sees its hotplugged volumes, by serial, from its next boot on.
pub const HOTPLUG_DIR: &str = "/mnt/hotplug";

/// The release whose CRDs are installed and whose behaviour is faked.
const CDI_VERSION: &str = "v1.64.0";
const API_VERSION: &str = "cdi.kubevirt.io/v1beta1";
/// The file that KubeVirt boots from a Filesystem volume.
pub(crate) const DISK_FILE: &str = "disk.img";
const REQUEUE_AFTER: Duration = Duration::from_secs(1);
/// How many DataVolumes are reconciled at a time.
const CONCURRENCY: u16 = 8;

/// State shared by the storage controllers.
struct Storage {
    ctx: Arc<InfraContext>,
    classes: Informer<StorageClass>,
    profiles: Informer<DynamicObject>,
}

impl Storage {
    /// Returns the PVC's class, if it exists and its driver can provision the PVC.
    fn class_of(&self, pvc: &PersistentVolumeClaim) -> Option<Class> {
        let spec = pvc.spec.as_ref()?;
        let class = self.classes.find("", spec.storage_class_name.as_ref()?)?;
        Class::read(&class).filter(|class| class.driver.supports(spec))
    }
}

/// Installs the default class, CDI's objects and its webhook, and starts the controllers.
pub(crate) async fn start(
    ctx: Arc<InfraContext>,
    ca: &Ca,
    kubectl: &Kubectl,
) -> anyhow::Result<()> {
    let client = ctx.clients.storage.clone();
    let fakes_cdi = !ctx.options.has_upstream_images();
    let mut class = Driver::Network.class(STORAGE_CLASS);
    class["metadata"]["annotations"] = json!({DEFAULT_CLASS: "true"});
    // Only a real VM notices that its disk has grown.
    class["allowVolumeExpansion"] = json!(ctx.options.real.is_some());
    let mut objects = vec![class];
    if fakes_cdi {
        objects.extend(cdi_objects());
        objects.push(webhook::start(client.clone(), ca).await?);
    }
    kubectl.create(objects).await?;
    // After the class, because CDI deletes a StorageProfile without one.
    if ctx.options.real.is_some() {
        kubectl.apply(real_host_objects().into()).await?;
    }
    let storage = Arc::new(Storage {
        classes: Informer::start(Api::all(client.clone())),
        profiles: Informer::start(Api::all_with(client, &resource("StorageProfile"))),
        ctx,
    });
    tokio::spawn(provisioner::reclaim(storage.ctx.clone()));
    tokio::spawn(resizer::run(storage.clone()));
    if fakes_cdi {
        let storage = storage.clone();
        tokio::spawn(
            async move { tokio::join!(profile::run(&storage), import_all(storage.clone())) },
        );
    }
    tokio::spawn(async move { provisioner::provision(&storage).await });
    Ok(())
}

/// The default class of real hosts has Filesystem volumes. The CSIDriver makes CDI use
/// volume populators, as it does with most storage.
fn real_host_objects() -> [Value; 2] {
    let modes = ["ReadWriteMany", "ReadWriteOnce"]
        .map(|mode| json!({"accessModes": [mode], "volumeMode": "Filesystem"}));
    [
        json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver",
            "metadata": {"name": Driver::Network.provisioner()}, "spec": {},
        }),
        json!({
            "apiVersion": API_VERSION, "kind": "StorageProfile",
            "metadata": {"name": STORAGE_CLASS}, "spec": {"claimPropertySets": modes},
        }),
    ]
}

fn cdi_objects() -> Vec<Value> {
    let config = json!({"featureGates": ["HonorWaitForFirstConsumer"]});
    let overhead = format!("0.{:02}", pvc::OVERHEAD_PERCENT);
    vec![
        // virt-controller fails to sync VMIs if there is a CDI object but no CDIConfig.
        json!({
            "apiVersion": API_VERSION, "kind": "CDIConfig", "metadata": {"name": "config"},
            "spec": config,
            "status": {"filesystemOverhead": {"global": overhead}},
        }),
        json!({
            "apiVersion": API_VERSION, "kind": "CDI", "metadata": {"name": "cdi"},
            "spec": {"config": config},
            "status": {
                "phase": "Deployed", "observedVersion": CDI_VERSION,
                "operatorVersion": CDI_VERSION, "targetVersion": CDI_VERSION,
            },
        }),
    ]
}

/// Runs the DataVolume controller.
async fn import_all(storage: Arc<Storage>) {
    let client = storage.ctx.clients.storage.clone();
    let resource = resource("DataVolume");
    let volumes: Api<DynamicObject> = Api::all_with(client.clone(), &resource);
    let config = Config::default().concurrency(CONCURRENCY);
    Controller::new_with(volumes, watcher::Config::default(), resource)
        .with_config(config)
        .owns(
            Api::<PersistentVolumeClaim>::all(client),
            watcher::Config::default(),
        )
        .run(
            import::reconcile,
            |_, _, _| Action::requeue(REQUEUE_AFTER),
            storage,
        )
        .for_each(|outcome| async move {
            if let Err(error) = outcome {
                tracing::debug!("DataVolume: {error:#}");
            }
        })
        .await;
}

/// Returns the API resource of a CDI kind.
fn resource(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("cdi.kubevirt.io", "v1beta1", kind))
}
