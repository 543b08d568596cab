//! Simulates a virt-launcher Pod, which runs as long as its VM.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::{Container, Secret};
use kube::core::DynamicObject;
use kube::{Api, ResourceExt};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::pod_status::{ContainerView, Phase, RunState};
use super::probe::ProbeConfig;
use super::prober::{self, ProbeKind, ProbeUpdate};
use super::{PodState, RETRY_INTERVAL, now};
use crate::context::InfraContext;
use crate::machine::PowerState;

/// How long a launcher waits for its VMI to reach a final phase.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit code of a container that was killed.
const KILLED: i32 = 137;
/// Marks the Pod that KubeVirt schedules only to bind WaitForFirstConsumer PVCs. It exits at once.
const PROVISIONING_ANNOTATION: &str = "kubevirt.io/ephemeral-provisioning";

/// Runs a launcher Pod to completion.
pub(super) async fn run(mut state: PodState) {
    let vmi = vmi_uid(&state);
    if state.phase() == "Running" {
        // The Pod predates this kubelet, so the host lost power. Launchers do not restart.
        return finish(state, PowerState::Killed).await;
    }
    if !wait_for_secrets(&mut state).await {
        return state.finalize().await;
    }
    if state
        .pod()
        .annotations()
        .contains_key(PROVISIONING_ANNOTATION)
    {
        return finish(state, PowerState::PowerOff).await;
    }
    let kept = state.ctx.vms.address_of(&vmi).filter(|_| {
        state
            .ctx
            .keeps_addresses(&state.pod().namespace().unwrap_or_default())
    });
    match kept.map_or_else(|| state.ctx.network.allocate_ip(), Ok) {
        Ok(address) => state.view.address = Some(address),
        Err(error) => {
            tracing::error!("{error:#}");
            return state.sync_until_deleted().await;
        }
    }
    start_containers(&mut state);
    let exited = monitor(&mut state, &vmi).await;
    // Leave the VM alone if it migrated away or never arrived.
    if state.has_vm(&vmi) {
        if exited.is_some() {
            wait_for_handler(&state, &vmi).await;
        }
        // The VM must not outlive its Pod.
        state.ctx.vms.remove(&vmi).await;
    }
    match exited {
        Some(exit) => finish(state, exit).await,
        None => state.release_ip(),
    }
}

/// Syncs probe results until the VM exits or migrates. Returns `None` if the Pod is gone.
async fn monitor(state: &mut PodState, vmi: &str) -> Option<PowerState> {
    let (results_tx, mut results_rx) = mpsc::unbounded_channel();
    let mut probes = JoinSet::new();
    start_probes(state, &mut probes, &results_tx);
    let vms = state.ctx.vms.clone();
    let exited = vms.wait_for_exit(vmi);
    tokio::pin!(exited);
    let migrated = wait_for_migration(state.ctx.clone(), vmi.to_owned(), state.pod().name_any());
    tokio::pin!(migrated);
    loop {
        let written = state.sync_status().await;
        if state.is_terminating() {
            return Some(stop(state, vmi).await);
        }
        tokio::select! {
            changed = state.updates.changed() => if changed.is_err() { return None },
            exit = &mut exited => return Some(exit),
            exit = &mut migrated => return Some(exit),
            Some(result) = results_rx.recv() => {
                if result.kind == ProbeKind::Liveness && !result.passing {
                    // Ignore liveness failures on a migration target until the VM arrives.
                    if state.has_vm(vmi) {
                        return Some(PowerState::Killed);
                    }
                    continue;
                }
                if let Some(container) = state.view.containers.get_mut(result.container) {
                    container.ready = result.passing;
                }
            }
            () = tokio::time::sleep(RETRY_INTERVAL), if !written => {}
        }
    }
}

/// Waits until a migration leaves this Pod without a VM, and returns the Pod's exit state.
async fn wait_for_migration(ctx: Arc<InfraContext>, vmi: String, pod: String) -> PowerState {
    let mut changes = ctx.vmis.subscribe();
    loop {
        let vmi = ctx.vmis.get(&vmi);
        if let Some(exit) = vmi.and_then(|vmi| exit_after_migration(&vmi.data, &pod)) {
            return exit;
        }
        drop(changes.recv().await);
    }
}

/// Returns the Pod's exit state if the VMI's latest migration terminates it.
fn exit_after_migration(vmi: &Value, pod: &str) -> Option<PowerState> {
    let state = vmi.pointer("/status/migrationState")?;
    if state["completed"] != true {
        return None;
    }
    let has_failed = state["failed"] == true;
    match has_failed {
        false if state["sourcePod"] == pod => Some(PowerState::PowerOff),
        true if state["targetPod"] == pod => Some(PowerState::Killed),
        _ => None,
    }
}

/// Shuts the VM down within the Pod's deletion grace period.
async fn stop(state: &PodState, vmi: &str) -> PowerState {
    if !state.has_vm(vmi) {
        return PowerState::PowerOff;
    }
    let seconds = state
        .pod()
        .metadata
        .deletion_grace_period_seconds
        .unwrap_or(30);
    let grace = Duration::from_secs(seconds.try_into().unwrap_or(0));
    state.ctx.vms.stop(vmi, grace).await
}

fn start_containers(state: &mut PodState) {
    let now = now();
    let skip_probes = state
        .ctx
        .skips_probes(&state.pod().namespace().unwrap_or_default());
    let pod = state.pod();
    let spec = pod.spec.clone().unwrap_or_default();
    state.set_phase(Phase::Running);
    state.view.containers = spec
        .containers
        .iter()
        .map(|container| ContainerView {
            ready: skip_probes || container.readiness_probe.is_none(),
            ..ContainerView::running(now)
        })
        .collect();
    // Init containers with `restartPolicy: Always` are sidecars and keep running.
    state.view.init_containers = spec
        .init_containers
        .iter()
        .flatten()
        .map(|container| ContainerView {
            ready: true,
            state: if container.restart_policy.as_deref() == Some("Always") {
                RunState::Running(now)
            } else {
                RunState::Terminated {
                    code: 0,
                    started: now,
                    finished: now,
                }
            },
            ..ContainerView::running(now)
        })
        .collect();
}

fn start_probes(
    state: &PodState,
    probes: &mut JoinSet<()>,
    out: &mpsc::UnboundedSender<ProbeUpdate>,
) {
    let pod = state.pod();
    let Some(address) = state.view.address else {
        return;
    };
    let namespace = pod.namespace().unwrap_or_default();
    if state.ctx.skips_probes(&namespace) {
        return;
    }
    // KubeVirt adds ten seconds for libvirt to start, which fake VMs do not need.
    let skip_delay = state.ctx.uses_fake_vms(&namespace);
    let containers = pod
        .spec
        .iter()
        .flat_map(|spec| &spec.containers)
        .enumerate();
    for (index, container) in containers {
        for (kind, mut config) in probe_configs(container) {
            if skip_delay {
                config.initial_delay = Duration::ZERO;
            }
            probes.spawn(prober::run(config, address, index, kind, out.clone()));
        }
    }
}

/// KubeVirt gives launchers readiness and liveness probes only.
fn probe_configs(container: &Container) -> Vec<(ProbeKind, ProbeConfig)> {
    let read = |kind, probe: &Option<_>| {
        probe
            .as_ref()
            .map(|probe| (kind, ProbeConfig::new(probe, container)))
    };
    [
        read(ProbeKind::Readiness, &container.readiness_probe),
        read(ProbeKind::Liveness, &container.liveness_probe),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Waits until all mounted Secrets exist. Returns false if the Pod is deleted first.
async fn wait_for_secrets(state: &mut PodState) -> bool {
    let pod = state.pod();
    let namespace = pod.namespace().unwrap_or_default();
    let secrets: Api<Secret> = Api::namespaced(state.ctx.clients.kubelet.clone(), &namespace);
    let volumes = pod
        .spec
        .iter()
        .flat_map(|spec| spec.volumes.iter().flatten());
    let mut names: Vec<_> = volumes
        .filter_map(|volume| volume.secret.as_ref())
        .filter(|secret| !secret.optional.unwrap_or(false))
        .filter_map(|secret| secret.secret_name.clone())
        .collect();
    while let Some(name) = names.last() {
        if state.is_terminating() || state.updates.has_changed().is_err() {
            return false;
        }
        match secrets.get_metadata_opt(name).await {
            Ok(Some(_)) => drop(names.pop()),
            Ok(None) => {
                let message = format!("secret \"{name}\" not found");
                state.set_containers(&ContainerView::waiting("ContainerCreating", message));
                state.sync_status().await;
                // The real kubelet also polls for missing Secrets.
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    }
    !state.is_terminating()
}

/// Waits until virt-handler has set the VMI's final phase. KubeVirt would fail a Running VMI whose
/// Pod exits.
async fn wait_for_handler(state: &PodState, vmi: &str) {
    let (vmis, uid) = (state.ctx.vmis.clone(), vmi.to_owned());
    let mut changes = vmis.subscribe();
    let settled = async move {
        let is_running = |vmi: &DynamicObject| {
            vmi.data
                .pointer("/status/phase")
                .is_some_and(|phase| phase == "Running")
        };
        while vmis.get(&uid).is_some_and(|vmi| is_running(&vmi)) {
            drop(changes.recv().await);
        }
    };
    // Do not block the Pod forever if virt-handler cannot update the VMI.
    let _ = tokio::time::timeout(HANDLER_TIMEOUT, settled).await;
}

/// Sets the Pod's final phase from the VM's exit state, and waits for deletion.
async fn finish(mut state: PodState, exit: PowerState) {
    let code = if exit == PowerState::Killed {
        KILLED
    } else {
        0
    };
    let now = now();
    let since = state.view.since;
    state.set_phase(if code == 0 {
        Phase::Succeeded
    } else {
        Phase::Failed
    });
    state.set_containers(&ContainerView {
        state: RunState::Terminated {
            code,
            started: since,
            finished: now,
        },
        ready: false,
        ..ContainerView::running(now)
    });
    if state.sync_status_with_retry().await {
        state.wait_for_deletion().await;
    } else {
        state.release_ip();
    }
}

impl PodState {
    fn has_vm(&self, vmi: &str) -> bool {
        self.ctx.vms.is_in_pod(vmi, self.view.address)
            && self.ctx.vms.is_on_host(vmi, &self.host.name)
    }
}

/// Returns the UID of the launcher's VMI.
fn vmi_uid(state: &PodState) -> String {
    state
        .pod()
        .labels()
        .get("kubevirt.io/created-by")
        .cloned()
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::exit_after_migration;
    use crate::machine::PowerState;
    use rstest::rstest;
    use serde_json::{Value, json};

    #[rstest]
    #[case::source_after_success("old", json!({"completed": true}), Some(PowerState::PowerOff))]
    #[case::target_after_success("new", json!({"completed": true}), None)]
    #[case::source_after_failure("old", json!({"completed": true, "failed": true}), None)]
    #[case::target_after_failure(
        "new", json!({"completed": true, "failed": true}), Some(PowerState::Killed))]
    #[case::in_progress("new", json!({}), None)]
    #[case::unrelated_pod("older", json!({"completed": true}), None)]
    fn pod_without_vm_exits_after_migration(
        #[case] pod: &str,
        #[case] mut state: Value,
        #[case] expected: Option<PowerState>,
    ) {
        state["sourcePod"] = json!("old");
        state["targetPod"] = json!("new");
        let vmi = json!({"status": {"migrationState": state}});
        assert_eq!(exit_after_migration(&vmi, pod), expected);
    }
}
