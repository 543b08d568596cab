//! Fake virt-handler: boots a machine for each scheduled VMI and reports its phase.
//!
//! It uses the ServiceAccount of the real virt-handler, whose RBAC allows list, watch, update and
//! patch on VMIs, but not get.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::core::DynamicObject;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::context::{InfraContext, vmi_resource};
use crate::hosts::Host;
use crate::informer::Change;
use crate::machine::{PowerState, imported_image};
use crate::node_image::NodeImage;
use crate::storage::DISK_FILE;
use crate::vms::VmConfig;

mod container_disk;
mod io_error;
mod machine_spec;
mod migratable;
mod migration;
mod migration_worker;
mod multus;
mod seed;
mod status;

pub use io_error::set_io_error;
pub use machine_spec::parse_bytes;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const BOOT_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// KubeVirt's default termination grace period.
const DEFAULT_GRACE_SECONDS: u64 = 30;

type VmiWatch = watch::Receiver<Arc<DynamicObject>>;

/// Runs the virt-handler of `host` until it is dropped.
pub async fn run(host: Arc<Host>, ctx: Arc<InfraContext>) {
    tokio::join!(
        migration_worker::run(host.clone(), ctx.clone()),
        run_vmi_workers(host, ctx)
    );
}

async fn run_vmi_workers(host: Arc<Host>, ctx: Arc<InfraContext>) {
    let is_here = |vmi: &DynamicObject| node_name(vmi) == Some(&host.name);
    for_each_vmi(&ctx, is_here, |updates| {
        let (host, ctx) = (host.clone(), ctx.clone());
        VmiWorker { host, ctx, updates }.run()
    })
    .await;
}

/// Runs one worker per VMI for as long as the VMI matches `filter`.
async fn for_each_vmi<F>(
    ctx: &InfraContext,
    filter: impl Fn(&DynamicObject) -> bool,
    work: impl Fn(VmiWatch) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut updates = ctx.vmis.subscribe();
    let mut known: HashMap<String, watch::Sender<Arc<DynamicObject>>> = HashMap::new();
    let mut workers = JoinSet::new();
    while let Some(change) = updates.recv().await {
        match change {
            Change::Applied(vmi) if filter(&vmi) => {
                let uid = vmi.uid().unwrap_or_default();
                if let Some(sender) = known.get(&uid) {
                    sender.send_replace(vmi);
                } else {
                    let (sender, receiver) = watch::channel(vmi);
                    known.insert(uid, sender);
                    workers.spawn(work(receiver));
                }
            }
            // Deleted, or migrated to another host.
            Change::Applied(vmi) | Change::Deleted(vmi) => {
                known.remove(&vmi.uid().unwrap_or_default());
            }
        }
        while workers.try_join_next().is_some() {}
    }
}

/// Manages the lifecycle of one VMI.
struct VmiWorker {
    host: Arc<Host>,
    ctx: Arc<InfraContext>,
    updates: VmiWatch,
}

impl VmiWorker {
    async fn run(mut self) {
        match self.phase().as_str() {
            "Scheduled" if self.boot().await => self.wait_for_exit().await,
            // The VMI migrated to this host.
            "Running" if self.vm_is_here() => self.wait_for_exit().await,
            // The VMI predates this handler, so it died when the host lost power.
            "Running" => drop(
                self.write(|vmi| status::set_finished(vmi, false, &now()))
                    .await,
            ),
            _ => {}
        }
    }

    /// Boots the machine and marks the VMI Running. Returns false if the VMI is deleted first.
    async fn boot(&mut self) -> bool {
        self.report_migratable().await;
        loop {
            if self.is_terminating() || self.updates.has_changed().is_err() {
                return false;
            }
            let Some(pod) = self.wait_for_launcher().await else {
                return false;
            };
            match self.start_machine(&pod).await {
                Ok(()) => break,
                Err(error) => {
                    tracing::warn!(vmi = self.vmi().name_any(), "boot failed: {error:#}");
                    let message = format!("{error:#}");
                    self.write(|vmi| status::set_sync_failed(vmi, &message, &now()))
                        .await;
                    tokio::time::sleep(BOOT_RETRY_INTERVAL).await;
                }
            }
        }
        let address = self
            .wait_for_launcher()
            .await
            .and_then(|pod| pod.status.clone()?.pod_ip);
        let address = address.unwrap_or_default();
        self.write(|vmi| status::set_running(vmi, &address, &now()))
            .await
            && self
                .write(|vmi| status::set_agent_connected(vmi, &now()))
                .await
    }

    /// The real virt-handler reports this before the VM starts.
    async fn report_migratable(&mut self) {
        let pvcs = self.ctx.pvcs.clone();
        let namespace = self.vmi().namespace().unwrap_or_default();
        let modes = move |name: &str| {
            let pvc = pvcs.find(&namespace, name);
            let spec = pvc.and_then(|pvc| pvc.spec.clone()).unwrap_or_default();
            spec.access_modes.unwrap_or_default()
        };
        self.write(|vmi| {
            let blockers = migratable::blockers(&to_json(vmi), &modes);
            for condition in migratable::conditions(&blockers, &now()) {
                status::set_condition(&mut vmi.data["status"], condition);
            }
            true
        })
        .await;
    }

    async fn start_machine(&self, pod: &Pod) -> anyhow::Result<()> {
        let vmi = self.vmi();
        let namespace = vmi.namespace().unwrap_or_default();
        let address = pod
            .status
            .as_ref()
            .and_then(|status| status.pod_ip.as_ref());
        let address = address.and_then(|ip| ip.parse().ok());
        let address = address.ok_or_else(|| anyhow::anyhow!("the launcher Pod has no IP"))?;
        let uid = vmi.uid().unwrap_or_default();
        let machine = if self.ctx.uses_fake_vms(&namespace) {
            None
        } else {
            let mut manifest = to_json(&vmi);
            let scratch = container_disk::prepare(&self.ctx, &mut manifest, &uid)?;
            let secrets = self.secrets(&namespace, &seed::secrets(&manifest)).await?;
            let nics = multus::nics(&self.ctx.clients.admin, pod).await?;
            let inputs = machine_spec::MachineInputs {
                namespace: &namespace,
                address,
                image: &|disk| {
                    scratch
                        .as_ref()
                        .map_or_else(|| self.image(disk), |(_, image)| Ok(image.clone()))
                },
                disk: &|pvc| {
                    self.disk(&namespace, pvc).or_else(|| {
                        scratch
                            .as_ref()
                            .filter(|_| pvc == uid)
                            .map(|(dir, _)| dir.clone())
                    })
                },
                secret: &|name, keys| {
                    let data = secrets.get(name)?;
                    keys.iter()
                        .find_map(|key| data.get(*key))
                        .map(|value| value.0.clone())
                },
                run: self.ctx.run.machine(&namespace, &vmi.name_any(), &uid),
            };
            let mut spec = machine_spec::from_vmi(&manifest, &inputs)?;
            spec.secondary_nics = nics;
            Some(spec)
        };
        let config = VmConfig {
            uid,
            namespace,
            name: vmi.name_any(),
            host: self.host.name.clone(),
            address,
            machine,
        };
        self.ctx.vms.start(config).await.map(drop)
    }

    /// Waits for the VM to exit and sets the VMI's final phase.
    async fn wait_for_exit(&mut self) {
        let uid = self.vmi().uid().unwrap_or_default();
        let vms = self.ctx.vms.clone();
        let exited = vms.wait_for_exit(&uid);
        tokio::pin!(exited);
        let exit = loop {
            if self.is_terminating() {
                let grace = self.grace();
                break vms.stop(&uid, grace).await;
            }
            if status::is_serving(&self.vmi()) {
                vms.favour(&uid);
            }
            tokio::select! {
                changed = self.updates.changed() => if changed.is_err() { return },
                exit = &mut exited => break exit,
            }
        };
        let succeeded = exit != PowerState::Killed;
        self.write(|vmi| status::set_finished(vmi, succeeded, &now()))
            .await;
    }

    /// Waits for a running launcher Pod on this host. Returns `None` if the VMI is deleted first.
    async fn wait_for_launcher(&mut self) -> Option<Arc<Pod>> {
        let uid = self.vmi().uid().unwrap_or_default();
        let host = self.host.name.clone();
        let is_launcher = |pod: &Pod| {
            let status = pod.status.as_ref();
            pod.labels().get("kubevirt.io/created-by") == Some(&uid)
                && pod.spec.as_ref().and_then(|spec| spec.node_name.as_ref()) == Some(&host)
                && status.and_then(|status| status.phase.as_deref()) == Some("Running")
                && status.is_some_and(|status| status.pod_ip.is_some())
        };
        let mut pods = self.ctx.pods.subscribe();
        loop {
            if let Some(pod) = self.ctx.pods.list(is_launcher).pop() {
                return Some(pod);
            }
            tokio::select! {
                _ = pods.recv() => {}
                changed = self.updates.changed() => {
                    if changed.is_err() || self.is_terminating() { return None }
                }
            }
        }
    }

    async fn secrets(
        &self,
        namespace: &str,
        names: &[String],
    ) -> anyhow::Result<HashMap<String, std::collections::BTreeMap<String, k8s_openapi::ByteString>>>
    {
        let api: Api<Secret> = Api::namespaced(self.ctx.clients.kubelet.clone(), namespace);
        let mut found = HashMap::new();
        for name in names {
            found.insert(name.clone(), api.get(name).await?.data.unwrap_or_default());
        }
        Ok(found)
    }

    /// Returns the node image that was imported into `disk`.
    fn image(&self, disk: &Path) -> anyhow::Result<NodeImage> {
        // Beside real hosts, disks hold the bootable image. Its twin for namespaces stands in.
        if let Some(real) = &self.ctx.options.real
            && disk.join(DISK_FILE).exists()
        {
            return Ok(real.host_image.clone());
        }
        let digest = imported_image(disk)?;
        let mut images = self.ctx.options.images();
        let image = images.find(|image| Some(&image.digest) == digest.as_ref());
        image
            .cloned()
            .context("the root disk has no image to boot from")
    }

    /// Returns the directory of the volume that a PVC is bound to.
    fn disk(&self, namespace: &str, pvc: &str) -> Option<PathBuf> {
        let pvc = self.ctx.pvcs.find(namespace, pvc)?;
        let bound = pvc.status.as_ref()?.phase.as_deref() == Some("Bound");
        let volume = pvc.spec.as_ref()?.volume_name.clone().filter(|_| bound)?;
        Some(self.ctx.run.disk(&volume))
    }

    async fn write(&mut self, change: impl Fn(&mut DynamicObject) -> bool) -> bool {
        update_vmi(&self.ctx.clients.handler, &mut self.updates, change).await
    }

    fn vm_is_here(&self) -> bool {
        let uid = self.vmi().uid().unwrap_or_default();
        self.ctx.vms.is_on_host(&uid, &self.host.name)
    }

    fn vmi(&self) -> Arc<DynamicObject> {
        self.updates.borrow().clone()
    }

    fn phase(&self) -> String {
        let vmi = self.vmi();
        vmi.data
            .pointer("/status/phase")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .into()
    }

    fn is_terminating(&self) -> bool {
        self.updates.borrow().metadata.deletion_timestamp.is_some()
    }

    fn grace(&self) -> Duration {
        let vmi = self.vmi();
        let seconds = vmi.data.pointer("/spec/terminationGracePeriodSeconds");
        Duration::from_secs(
            seconds
                .and_then(Value::as_u64)
                .unwrap_or(DEFAULT_GRACE_SECONDS),
        )
    }
}

/// Applies `change` and updates the VMI if it returns true, retrying through API outages. Returns
/// false if the VMI is gone.
async fn update_vmi(
    client: &Client,
    updates: &mut VmiWatch,
    change: impl Fn(&mut DynamicObject) -> bool,
) -> bool {
    loop {
        let mut vmi = DynamicObject::clone(&updates.borrow_and_update());
        if !change(&mut vmi) {
            return true;
        }
        let namespace = vmi.namespace().unwrap_or_default();
        let api: Api<DynamicObject> =
            Api::namespaced_with(client.clone(), &namespace, &vmi_resource());
        let name = vmi.name_any();
        match api.replace(&name, &PostParams::default(), &vmi).await {
            Ok(_) => return true,
            Err(kube::Error::Api(status)) if status.is_not_found() => return false,
            Err(kube::Error::Api(status)) if status.is_conflict() => {
                // Wait for the watch to deliver the newer version.
                let newer = tokio::time::timeout(RETRY_INTERVAL, updates.changed()).await;
                if matches!(newer, Ok(Err(_))) {
                    return false;
                }
            }
            Err(error) => {
                tracing::debug!(name, %error, "failed to update VMI");
                if updates.has_changed().is_err() {
                    return false;
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

fn node_name(vmi: &DynamicObject) -> Option<&str> {
    vmi.data.pointer("/status/nodeName").and_then(Value::as_str)
}

/// Returns the VMI's metadata, spec and status as one JSON value.
fn to_json(vmi: &DynamicObject) -> Value {
    let mut document = vmi.data.clone();
    document["metadata"] = json!({
        "name": vmi.metadata.name,
        "annotations": vmi.metadata.annotations,
    });
    document
}

fn now() -> String {
    Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
