//! Runs a Pod's containers as real processes, in their own namespaces and with a ServiceAccount
//! token.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::core::v1::{Container, Pod};
use kube::ResourceExt;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::container::{ContainerConfig, Mount};
use super::container_worker::ContainerJob;
use super::environment::{environment, expand};
use super::images::Images;
use super::pod_status::{ContainerView, Phase, RunState};
use super::references::References;
use super::restarts::RestartPolicy;
use super::security_context::SecurityContext;
use super::volumes::VolumeManager;
use super::{PodState, RETRY_INTERVAL};
use crate::machine::delete_disk;

pub use super::container_worker::log_file;

const SETUP_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the Pod to completion.
pub(super) async fn run(mut state: PodState) {
    // Read before the first status update overwrites it.
    let starts = previous_starts(&state.pod());
    if !wait_for_images(&mut state).await {
        return state.finalize().await;
    }
    let address = match state.ctx.network.allocate_ip() {
        Ok(address) => address,
        Err(error) => {
            state.set_containers(&ContainerView::waiting(
                "CreateContainerError",
                error.to_string(),
            ));
            return state.sync_until_deleted().await;
        }
    };
    state.view.address = Some(address);
    // Report the IP first, because environment variables may refer to it.
    state.sync_status().await;
    let sandbox = Sandbox::new(&state, address, starts);
    if let Some(resources) = sandbox.set_up(&mut state).await {
        let phase = run_stages(&mut state, &sandbox, &resources).await;
        if let Some(phase) = phase {
            state.set_phase(phase);
        }
    }
    sandbox.remove(&state).await;
    let ended = matches!(state.view.phase, Phase::Succeeded | Phase::Failed);
    if ended && !state.is_terminating() {
        state.sync_status_with_retry().await;
        state.wait_for_deletion().await;
    } else {
        state.finalize().await;
    }
    // Logs are kept until the Pod is deleted.
    remove_dir(&sandbox.dir);
}

/// Waits until all images are registered. Returns false if the Pod is deleted first.
async fn wait_for_images(state: &mut PodState) -> bool {
    let mut images = state.ctx.images.subscribe();
    while !has_all_images(&images.borrow_and_update(), &state.pod()) {
        let message = "no binary is registered for the operator's image";
        state.set_containers(&ContainerView::waiting("ImagePullBackOff", message));
        let written = state.sync_status().await;
        if state.is_terminating() {
            return false;
        }
        tokio::select! {
            _ = images.changed() => {}
            changed = state.updates.changed() => if changed.is_err() { return false },
            () = tokio::time::sleep(RETRY_INTERVAL), if !written => {}
        }
    }
    state.set_containers(&ContainerView::waiting("ContainerCreating", ""));
    true
}

/// Lists the init containers, then the others.
fn all_containers(pod: &Pod) -> impl Iterator<Item = &Container> {
    pod.spec.iter().flat_map(|spec| {
        spec.init_containers
            .iter()
            .flatten()
            .chain(&spec.containers)
    })
}

fn has_all_images(images: &Images, pod: &Pod) -> bool {
    let containers = all_containers(pod);
    let mut required = containers.filter_map(|container| container.image.as_deref());
    required.all(|image| images.find(image).is_some())
}

/// Resources shared by a Pod's containers.
struct Sandbox {
    dir: PathBuf,
    netns: String,
    address: Ipv4Addr,
    /// Start count per container from before this kubelet started.
    starts: BTreeMap<String, i32>,
}

/// ConfigMaps, Secrets and volumes of a prepared sandbox.
struct PodResources {
    references: References,
    volumes: BTreeMap<String, PathBuf>,
}

impl Sandbox {
    fn new(state: &PodState, address: Ipv4Addr, starts: BTreeMap<String, i32>) -> Self {
        let pod = state.pod();
        let uid = pod.uid().unwrap_or_default();
        let short = uid.split('-').next().unwrap_or_default();
        Self {
            dir: state.ctx.run.pod(&uid),
            netns: state
                .ctx
                .network
                .netns_for(&format!("pod.{}.{short}", pod.name_any())),
            address,
            starts,
        }
    }

    /// Sets up the network and volumes, with retries. Returns `None` if the Pod is deleted first.
    async fn set_up(&self, state: &mut PodState) -> Option<PodResources> {
        loop {
            match self.try_set_up(state).await {
                Ok(resources) => return Some(resources),
                Err(error) => {
                    let message = format!("{error:#}");
                    state.set_containers(&ContainerView::waiting("ContainerCreating", message));
                    state.sync_status().await;
                }
            }
            // Start the next attempt from a clean state.
            self.remove(state).await;
            if state.is_terminating() || state.updates.has_changed().is_err() {
                return None;
            }
            tokio::time::sleep(SETUP_RETRY_INTERVAL).await;
        }
    }

    async fn try_set_up(&self, state: &PodState) -> anyhow::Result<PodResources> {
        let pod = state.pod();
        let references = References::read(&state.ctx.clients.kubelet, &pod).await?;
        std::fs::create_dir_all(&self.dir)?;
        let volumes = VolumeManager {
            pod: &pod,
            ctx: &state.ctx,
            references: &references,
            dir: &self.dir.join("volumes"),
        }
        .create()
        .await?;
        state
            .ctx
            .network
            .attach(&self.netns, self.address, None)
            .await?;
        Ok(PodResources {
            references,
            volumes,
        })
    }

    async fn remove(&self, state: &PodState) {
        if let Err(error) = state.ctx.network.detach(&self.netns).await {
            tracing::warn!(netns = self.netns, "failed to detach network: {error:#}");
        }
        for dir in ["volumes", "roots"] {
            remove_dir(&self.dir.join(dir));
        }
    }

    fn job(
        &self,
        state: &PodState,
        resources: &PodResources,
        index: usize,
        container: &Container,
    ) -> anyhow::Result<ContainerJob> {
        let pod = state.pod();
        let spec = pod.spec.clone().unwrap_or_default();
        let variables = environment(&pod, container, &resources.references)?;
        let root = self.dir.join("roots").join(&container.name);
        std::fs::create_dir_all(&root)?;
        let expand_all = |args: &Option<Vec<String>>| {
            args.iter()
                .flatten()
                .map(|arg| expand(arg, &variables))
                .collect::<Vec<_>>()
        };
        let mut argv = expand_all(&container.command);
        if argv.is_empty() {
            let image = container.image.as_deref().unwrap_or_default();
            let images = state.ctx.images.borrow();
            argv.extend(images.find(image).map(|image| image.entry_point.clone()));
        }
        argv.extend(expand_all(&container.args));
        let security = SecurityContext::resolve(&spec, container)?;
        let config = ContainerConfig {
            network: Path::new("/run/netns").join(&self.netns),
            hostname: pod.name_any(),
            root,
            read_only_root: security.read_only_root,
            mounts: mounts(container, &resources.volumes)?,
            argv,
            environment: variables,
            folder: container
                .working_dir
                .clone()
                .unwrap_or_else(|| "/".to_owned())
                .into(),
            user: security.user,
            group: security.group,
            groups: security.groups,
        };
        let grace = spec.termination_grace_period_seconds.unwrap_or(30);
        Ok(ContainerJob {
            index,
            spec: container.clone(),
            config,
            dir: self.dir.clone(),
            address: self.address,
            restarts: self.starts.get(&container.name).copied().unwrap_or(0),
            policy: match RestartPolicy::parse(spec.restart_policy.as_deref()) {
                RestartPolicy::Always if index < state.view.init_containers.len() => {
                    RestartPolicy::OnFailure
                }
                policy => policy,
            },
            grace: Duration::from_secs(grace.try_into().unwrap_or(0)),
            images: state.ctx.images.subscribe(),
        })
    }
}

fn remove_dir(dir: &Path) {
    if let Err(error) = delete_disk(dir) {
        tracing::warn!("failed to remove directory: {error:#}");
    }
}

/// Runs each init container, then the others together. Returns `None` if the Pod is deleted early.
async fn run_stages(
    state: &mut PodState,
    sandbox: &Sandbox,
    resources: &PodResources,
) -> Option<Phase> {
    let inits = state.view.init_containers.len();
    for index in 0..inits {
        run_containers(state, sandbox, resources, index..index + 1).await?;
        if state.is_terminating()
            || final_phase(&state.view.init_containers[..=index]) == Phase::Failed
        {
            return Some(Phase::Failed);
        }
    }
    state.set_phase(Phase::Running);
    run_containers(state, sandbox, resources, inits..usize::MAX).await?;
    Some(final_phase(&state.view.containers))
}

/// Runs a range of [`all_containers`] until they have terminated or the Pod is deleted.
async fn run_containers(
    state: &mut PodState,
    sandbox: &Sandbox,
    resources: &PodResources,
    stage: Range<usize>,
) -> Option<()> {
    let (stop, stopped) = watch::channel(false);
    let (reports, mut reported) = mpsc::unbounded_channel();
    let mut containers = JoinSet::new();
    let pod = state.pod();
    for (index, container) in all_containers(&pod)
        .enumerate()
        .take(stage.end)
        .skip(stage.start)
    {
        match sandbox.job(state, resources, index, container) {
            Ok(job) => drop(containers.spawn(job.run(reports.clone(), stopped.clone()))),
            Err(error) => {
                let view =
                    ContainerView::waiting("CreateContainerConfigError", format!("{error:#}"));
                state.view.set_container(index, view);
            }
        }
    }
    let manager = VolumeManager {
        pod: &pod,
        ctx: &state.ctx.clone(),
        references: &resources.references,
        dir: &sandbox.dir.join("volumes"),
    };
    let refresh = manager.refresh_tokens();
    tokio::pin!(refresh);
    loop {
        let written = state.sync_status().await;
        if state.is_terminating() {
            stop.send_replace(true);
        }
        tokio::select! {
            Some((index, view)) = reported.recv() => state.view.set_container(index, view),
            ended = containers.join_next(), if reported.is_empty() => if ended.is_none() {
                return Some(());
            },
            changed = state.updates.changed() => if changed.is_err() {
                // Force-deleted. Dropping the tasks kills the containers.
                return None;
            },
            () = &mut refresh => {}
            () = tokio::time::sleep(RETRY_INTERVAL), if !written => {}
        }
    }
}

/// Returns the phase of a Pod whose containers have all stopped.
fn final_phase(containers: &[ContainerView]) -> Phase {
    let failed = |view: &ContainerView| match view.state {
        RunState::Terminated { code, .. } => code != 0,
        RunState::Waiting(..) | RunState::Running(_) => true,
    };
    if containers.iter().any(failed) {
        Phase::Failed
    } else {
        Phase::Succeeded
    }
}

/// Returns how often each container was started before the host lost power.
fn previous_starts(pod: &Pod) -> BTreeMap<String, i32> {
    let statuses = pod
        .status
        .iter()
        .flat_map(|status| &status.container_statuses);
    statuses
        .flatten()
        .filter(|status| status.container_id.is_some())
        .map(|status| (status.name.clone(), status.restart_count + 1))
        .collect()
}

fn mounts(
    container: &Container,
    volumes: &BTreeMap<String, PathBuf>,
) -> anyhow::Result<Vec<Mount>> {
    let mounts = container.volume_mounts.iter().flatten().map(|mount| {
        let dir = volumes.get(&mount.name);
        let dir = dir.with_context(|| format!("no volume \"{}\"", mount.name))?;
        let source = match &mount.sub_path {
            Some(path) => dir.join(path),
            None => dir.clone(),
        };
        anyhow::Ok(Mount {
            source,
            target: mount.mount_path.clone().into(),
            read_only: mount.read_only.unwrap_or(false),
        })
    });
    mounts.collect()
}

#[cfg(test)]
mod tests {
    use super::{final_phase, previous_starts};
    use crate::kubelet::pod_status::{ContainerView, Phase, RunState};
    use k8s_openapi::jiff::Timestamp;

    fn terminated(code: i32) -> ContainerView {
        let at = Timestamp::UNIX_EPOCH;
        ContainerView {
            state: RunState::Terminated {
                code,
                started: at,
                finished: at,
            },
            ..ContainerView::running(at)
        }
    }

    #[test]
    fn pod_fails_if_any_container_failed() {
        assert_eq!(
            final_phase(&[terminated(0), terminated(0)]),
            Phase::Succeeded
        );
        assert_eq!(final_phase(&[terminated(0), terminated(1)]), Phase::Failed);
    }

    #[test]
    fn power_loss_counts_as_restart() {
        let pod = serde_json::from_value(serde_json::json!({"status": {"containerStatuses": [
            {"name": "ran", "containerID": "fake://ran", "restartCount": 2,
             "image": "", "imageID": "", "ready": true},
            {"name": "waited", "restartCount": 0, "image": "", "imageID": "", "ready": false},
        ]}}))
        .unwrap();
        assert_eq!(previous_starts(&pod), [("ran".to_owned(), 3)].into());
    }
}
