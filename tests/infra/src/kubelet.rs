//! Fake kubelet.
//!
//! Launcher Pods become Running, and Ready according to their probes. Pods with a registered image,
//! such as the operator's, run as real processes. All other Pods stay in ImagePullBackOff.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams, Preconditions};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::context::InfraContext;
use crate::hosts::Host;
use crate::informer::Change;
use crate::kubevirt::HANDLER_IMAGE;
use images::Images;
use pod_status::{ContainerView, Phase, PodView};

pub mod container;
mod container_worker;
mod environment;
pub mod images;
mod launcher;
mod log_follow;
mod log_query;
mod pod_status;
mod pod_worker;
mod probe;
mod prober;
mod references;
mod restarts;
mod security_context;
pub mod server;
mod volumes;

/// Delay before a failed API request is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Receives the latest version of a Pod. The channel closes when the Pod is deleted.
type PodWatch = watch::Receiver<Arc<Pod>>;

/// Runs the kubelet of `host` until it is dropped.
pub async fn run(host: Arc<Host>, ctx: Arc<InfraContext>) {
    let mut updates = ctx.pods.subscribe();
    let mut known: HashMap<String, watch::Sender<Arc<Pod>>> = HashMap::new();
    let mut workers = JoinSet::new();
    while let Some(change) = updates.recv().await {
        match change {
            Change::Deleted(pod) => {
                known.remove(&pod.uid().unwrap_or_default());
            }
            Change::Applied(pod) if is_on_host(&pod, &host.name) => {
                let uid = pod.uid().unwrap_or_default();
                if let Some(sender) = known.get(&uid) {
                    sender.send_replace(pod);
                } else {
                    let (sender, receiver) = watch::channel(pod.clone());
                    known.insert(uid, sender);
                    workers.spawn(run_pod(host.clone(), ctx.clone(), receiver));
                }
            }
            Change::Applied(_) => {}
        }
        while workers.try_join_next().is_some() {}
    }
}

/// How the kubelet handles a Pod.
#[derive(Debug, Clone, PartialEq, Eq)]
enum PodKind {
    /// A virt-launcher Pod.
    Launcher,
    /// All images are known and run as processes.
    Processes,
    /// Reported as Running, but runs nothing.
    Placeholder,
    /// This image cannot be pulled.
    UnknownImage(String),
}

fn kind(pod: &Pod, known: &Images) -> PodKind {
    if pod
        .labels()
        .get("kubevirt.io")
        .is_some_and(|label| label == "virt-launcher")
    {
        return PodKind::Launcher;
    }
    let spec = pod.spec.as_ref();
    let all = spec.into_iter().flat_map(|spec| {
        spec.init_containers
            .iter()
            .flatten()
            .chain(&spec.containers)
    });
    let images: Vec<_> = all
        .map(|container| container.image.clone().unwrap_or_default())
        .collect();
    if images.iter().all(|image| image == HANDLER_IMAGE) {
        return PodKind::Placeholder;
    }
    match images.iter().find(|image| !known.is_known(image)) {
        Some(image) => PodKind::UnknownImage(image.clone()),
        None => PodKind::Processes,
    }
}

async fn run_pod(host: Arc<Host>, ctx: Arc<InfraContext>, updates: PodWatch) {
    let pod = updates.borrow().clone();
    let mut state = PodState::new(host, ctx, updates);
    let kind = kind(&pod, &state.ctx.images.borrow());
    match kind {
        _ if state.is_finished() => state.wait_for_deletion().await,
        PodKind::Launcher => launcher::run(state).await,
        PodKind::Processes => pod_worker::run(state).await,
        PodKind::Placeholder => {
            state.set_phase(Phase::Running);
            state.set_containers(&ContainerView {
                ready: true,
                ..ContainerView::running(now())
            });
            state.sync_until_deleted().await;
        }
        PodKind::UnknownImage(image) => {
            let message = format!(
                "Back-off pulling image \"{image}\": not registered with the local infrastructure"
            );
            state.set_containers(&ContainerView::waiting("ImagePullBackOff", message));
            state.sync_until_deleted().await;
        }
    }
}

/// The kubelet's state for one Pod: the latest object and the status to report.
struct PodState {
    host: Arc<Host>,
    ctx: Arc<InfraContext>,
    updates: PodWatch,
    view: PodView,
    /// Result of the last status update, which the watch may not have delivered yet.
    written: Option<Arc<Pod>>,
}

impl PodState {
    fn new(host: Arc<Host>, ctx: Arc<InfraContext>, updates: PodWatch) -> Self {
        let pod = updates.borrow().clone();
        let spec = pod.spec.clone().unwrap_or_default();
        let waiting = ContainerView::waiting("ContainerCreating", "");
        let view = PodView {
            phase: Phase::Pending,
            address: spec.host_network.unwrap_or(false).then_some(host.address),
            host_address: host.address,
            since: now(),
            containers: vec![waiting.clone(); spec.containers.len()],
            init_containers: vec![
                waiting;
                spec.init_containers
                    .map_or(0, |containers| containers.len())
            ],
        };
        Self {
            host,
            ctx,
            updates,
            view,
            written: None,
        }
    }

    fn pod(&self) -> Arc<Pod> {
        let watched = self.updates.borrow().clone();
        match &self.written {
            Some(written) if version(written) > version(&watched) => written.clone(),
            _ => watched,
        }
    }

    fn phase(&self) -> String {
        self.pod()
            .status
            .as_ref()
            .and_then(|status| status.phase.clone())
            .unwrap_or_default()
    }

    fn is_finished(&self) -> bool {
        matches!(self.phase().as_str(), "Succeeded" | "Failed")
    }

    fn is_terminating(&self) -> bool {
        self.pod().metadata.deletion_timestamp.is_some()
    }

    fn set_phase(&mut self, phase: Phase) {
        self.view.phase = phase;
    }

    /// Gives every container the same state.
    fn set_containers(&mut self, container: &ContainerView) {
        let all = self
            .view
            .containers
            .iter_mut()
            .chain(&mut self.view.init_containers);
        all.for_each(|view| view.clone_from(container));
    }

    /// Patches the status if it changed. Returns false if a retry is needed.
    async fn sync_status(&mut self) -> bool {
        let pod = self.pod();
        let status = pod_status::status(&pod, &self.view, now());
        if !pod_status::differs(&pod, &status) {
            return true;
        }
        let mut patch = json!({"metadata": {"uid": pod.uid()}, "status": status});
        replace_addresses(&mut patch);
        let written = self
            .api()
            .patch_status(
                &pod.name_any(),
                &PatchParams::default(),
                &Patch::Strategic(patch),
            )
            .await;
        match written {
            Ok(pod) => {
                self.written = Some(Arc::new(pod));
                true
            }
            // Deleted or recreated; the watch will report it.
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => true,
            Err(error) => {
                if matches!(&error, kube::Error::Api(status) if status.is_invalid()) {
                    tracing::error!(pod = pod.name_any(), %error, "status update rejected");
                }
                false
            }
        }
    }

    /// Patches the status, retrying through API outages. Returns false if the Pod is gone.
    async fn sync_status_with_retry(&mut self) -> bool {
        while !self.sync_status().await {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        self.updates.has_changed().is_ok()
    }

    /// Keeps the status in sync until the Pod is deleted, then finalizes it.
    async fn sync_until_deleted(mut self) {
        loop {
            let written = self.sync_status().await;
            if self.is_terminating() {
                return self.finalize().await;
            }
            tokio::select! {
                changed = self.updates.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RETRY_INTERVAL), if !written => {}
            }
        }
    }

    /// Waits until a finished Pod is deleted, then finalizes it.
    async fn wait_for_deletion(mut self) {
        while !self.is_terminating() {
            if self.updates.changed().await.is_err() {
                return self.release_ip();
            }
        }
        self.finalize().await;
    }

    /// Completes the Pod's deletion and releases its IP.
    async fn finalize(self) {
        let pod = self.pod();
        let parameters = DeleteParams {
            grace_period_seconds: Some(0),
            preconditions: Some(Preconditions {
                uid: pod.uid(),
                resource_version: None,
            }),
            ..DeleteParams::default()
        };
        loop {
            match self.api().delete(&pod.name_any(), &parameters).await {
                Ok(_) => break,
                Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => {
                    break;
                }
                Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
            }
        }
        self.release_ip();
    }

    fn release_ip(&self) {
        if let Some(address) = self
            .view
            .address
            .filter(|address| *address != self.host.address)
        {
            self.ctx.network.release_ip(address);
        }
    }

    fn api(&self) -> Api<Pod> {
        let namespace = self.pod().namespace().unwrap_or_default();
        Api::namespaced(self.ctx.clients.kubelet.clone(), &namespace)
    }
}

/// A strategic merge would keep the address that the Pod had before its host lost power.
fn replace_addresses(patch: &mut Value) {
    if let Some(addresses) = patch
        .pointer_mut("/status/podIPs")
        .and_then(Value::as_array_mut)
    {
        addresses.insert(0, json!({"$patch": "replace"}));
    }
}

/// Parses the resourceVersion, which increases for a given object.
fn version(pod: &Pod) -> u64 {
    pod.resource_version()
        .and_then(|version| version.parse().ok())
        .unwrap_or(0)
}

/// Returns the time truncated to seconds, as the API stores it. Otherwise an unchanged status would
/// look changed.
fn now() -> Timestamp {
    let now = Timestamp::now();
    Timestamp::from_second(now.as_second()).unwrap_or(now)
}

fn is_on_host(pod: &Pod, host: &str) -> bool {
    pod.spec.as_ref().and_then(|spec| spec.node_name.as_deref()) == Some(host)
}

#[cfg(test)]
mod tests {
    use super::{Images, PodKind, kind};
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    fn pod(labels: &serde_json::Value, images: &[&str]) -> Pod {
        let containers: Vec<_> = images
            .iter()
            .map(|image| json!({"name": "c", "image": image}))
            .collect();
        serde_json::from_value(
            json!({"metadata": {"labels": labels}, "spec": {"containers": containers}}),
        )
        .unwrap()
    }

    #[test]
    fn runs_only_known_images() {
        let images = Images::default();
        let operator = "registry.local/guestcluster/operator:0.1.0";
        let found = kind(&pod(&json!({}), &[operator]), &images);
        assert_eq!(found, PodKind::Processes);
        let other = "registry.local/guestcluster/operator-x:1";
        let found = kind(&pod(&json!({}), &[operator, other]), &images);
        assert_eq!(found, PodKind::UnknownImage(other.into()));
    }

    #[test]
    fn detects_launcher_by_label() {
        let labels = json!({"kubevirt.io": "virt-launcher"});
        let found = kind(&pod(&labels, &["anything"]), &Images::default());
        assert_eq!(found, PodKind::Launcher);
    }
}
