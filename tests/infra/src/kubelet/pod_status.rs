//! Builds a Pod's status from the kubelet's view of its containers.

use std::net::Ipv4Addr;

use k8s_openapi::api::core::v1::{
    Container, ContainerState, ContainerStateRunning, ContainerStateTerminated,
    ContainerStateWaiting, ContainerStatus, HostIP, Pod, PodCondition, PodIP, PodStatus,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use sha2::{Digest, Sha256};

use crate::cache::to_hex;

/// The run state of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunState {
    /// Waiting, with reason and message.
    Waiting(&'static str, String),
    /// Running since the given time.
    Running(Timestamp),
    /// Terminated.
    Terminated {
        /// The exit code.
        code: i32,
        /// Start time.
        started: Timestamp,
        /// Exit time.
        finished: Timestamp,
    },
}

/// The kubelet's view of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerView {
    /// Current state.
    pub state: RunState,
    /// Last termination state, if the container restarted.
    pub last: Option<RunState>,
    /// Its startup probe has passed, or it has none.
    pub started: bool,
    /// Its readiness probe passes, or it has none.
    pub ready: bool,
    /// Restart count.
    pub restarts: i32,
    /// Termination message.
    pub message: Option<String>,
}

impl ContainerView {
    /// Creates a waiting container.
    pub fn waiting(reason: &'static str, message: impl Into<String>) -> Self {
        Self {
            state: RunState::Waiting(reason, message.into()),
            last: None,
            started: false,
            ready: false,
            restarts: 0,
            message: None,
        }
    }

    fn has_run(&self) -> bool {
        self.restarts > 0 || !matches!(self.state, RunState::Waiting(..))
    }

    /// Creates a container that started at `now` and is not yet ready.
    pub fn running(now: Timestamp) -> Self {
        Self {
            state: RunState::Running(now),
            last: None,
            started: true,
            ready: false,
            restarts: 0,
            message: None,
        }
    }
}

/// The phase of a Pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Not all containers have been started.
    Pending,
    /// At least one container is running or restarting.
    Running,
    /// All containers exited successfully.
    Succeeded,
    /// All containers exited, and at least one failed.
    Failed,
}

impl Phase {
    /// Returns the value of `status.phase`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Running => "Running",
            Self::Succeeded => "Succeeded",
            Self::Failed => "Failed",
        }
    }
}

/// The kubelet's view of a Pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodView {
    /// The Pod phase.
    pub phase: Phase,
    /// Pod IP, once allocated.
    pub address: Option<Ipv4Addr>,
    /// Host IP.
    pub host_address: Ipv4Addr,
    /// When the kubelet accepted the Pod.
    pub since: Timestamp,
    /// The containers, in the order of the spec.
    pub containers: Vec<ContainerView>,
    /// The init containers, in the order of the spec.
    pub init_containers: Vec<ContainerView>,
}

impl PodView {
    /// Updates a container. Init containers are counted first.
    pub fn set_container(&mut self, index: usize, view: ContainerView) {
        if let Some(container) = self
            .init_containers
            .iter_mut()
            .chain(&mut self.containers)
            .nth(index)
        {
            *container = view;
        }
    }
}

/// Builds the status of `pod`.
///
/// Unchanged conditions keep their transition time, so the same view yields the same status.
pub fn status(pod: &Pod, view: &PodView, now: Timestamp) -> PodStatus {
    let spec = pod.spec.clone().unwrap_or_default();
    let address = view.address.map(|address| address.to_string());
    PodStatus {
        phase: Some(view.phase.as_str().to_owned()),
        conditions: Some(conditions(pod, view, now)),
        host_ip: Some(view.host_address.to_string()),
        host_ips: Some(vec![HostIP {
            ip: view.host_address.to_string(),
        }]),
        pod_ips: address.clone().map(|ip| vec![PodIP { ip }]),
        pod_ip: address,
        start_time: Some(Time(view.since)),
        container_statuses: Some(statuses(&spec.containers, &view.containers)),
        init_container_statuses: spec
            .init_containers
            .map(|containers| statuses(&containers, &view.init_containers)),
        ..PodStatus::default()
    }
}

/// Returns whether `desired` differs from the Pod's current status.
pub fn differs(pod: &Pod, desired: &PodStatus) -> bool {
    let Some(current) = &pod.status else {
        return true;
    };
    let same = current.phase == desired.phase
        && current.pod_ip == desired.pod_ip
        && current.container_statuses == desired.container_statuses
        && current.init_container_statuses.clone().unwrap_or_default()
            == desired.init_container_statuses.clone().unwrap_or_default()
        && desired.conditions.iter().flatten().all(|condition| {
            current
                .conditions
                .iter()
                .flatten()
                .any(|old| old == condition)
        });
    !same
}

fn conditions(pod: &Pod, view: &PodView, now: Timestamp) -> Vec<PodCondition> {
    let old = pod
        .status
        .as_ref()
        .and_then(|status| status.conditions.clone())
        .unwrap_or_default();
    let is_true = |kind: &str| old.iter().any(|c| c.type_ == kind && c.status == "True");
    let gates = pod
        .spec
        .as_ref()
        .and_then(|spec| spec.readiness_gates.clone())
        .unwrap_or_default();
    let gates_open = gates.iter().all(|gate| is_true(&gate.condition_type));
    let ended = matches!(view.phase, Phase::Succeeded | Phase::Failed);
    let containers_ready = !ended
        && view.phase == Phase::Running
        && view.containers.iter().all(|container| container.ready);
    let initialized = view.phase != Phase::Pending || view.init_containers.is_empty();
    let not_ready_reason = match (ended, containers_ready) {
        (true, _) => Some("PodCompleted"),
        (false, false) => Some("ContainersNotReady"),
        (false, true) => None,
    };
    let ready = containers_ready && gates_open;
    let entries = [
        (
            "PodReadyToStartContainers",
            view.address.is_some() && !ended,
            None,
        ),
        (
            "Initialized",
            initialized,
            (!initialized).then_some("ContainersNotInitialized"),
        ),
        ("ContainersReady", containers_ready, not_ready_reason),
        (
            "Ready",
            ready,
            not_ready_reason.or((!ready).then_some("ReadinessGatesNotReady")),
        ),
    ];
    entries
        .into_iter()
        .map(|(kind, holds, reason)| {
            let status = if holds { "True" } else { "False" };
            let kept = old
                .iter()
                .find(|c| c.type_ == kind && c.status == status)
                .and_then(|c| c.last_transition_time.clone());
            PodCondition {
                type_: kind.to_owned(),
                status: status.to_owned(),
                reason: reason.map(str::to_owned),
                last_transition_time: Some(kept.unwrap_or(Time(now))),
                ..PodCondition::default()
            }
        })
        .collect()
}

fn statuses(containers: &[Container], views: &[ContainerView]) -> Vec<ContainerStatus> {
    containers
        .iter()
        .zip(views)
        .map(|(container, view)| {
            let image = container.image.clone().unwrap_or_default();
            ContainerStatus {
                name: container.name.clone(),
                image_id: if view.has_run() {
                    image_id(&image)
                } else {
                    String::new()
                },
                container_id: view.has_run().then(|| format!("fake://{}", container.name)),
                image,
                ready: view.ready,
                started: Some(view.started && matches!(view.state, RunState::Running(_))),
                restart_count: view.restarts,
                state: Some(container_state(&view.state, view.message.clone())),
                last_state: view.last.as_ref().map(|last| container_state(last, None)),
                ..ContainerStatus::default()
            }
        })
        .collect()
}

fn container_state(state: &RunState, message: Option<String>) -> ContainerState {
    match state {
        RunState::Waiting(reason, message) => ContainerState {
            waiting: Some(ContainerStateWaiting {
                reason: Some((*reason).to_owned()),
                message: (!message.is_empty()).then(|| message.clone()),
            }),
            ..ContainerState::default()
        },
        RunState::Running(since) => ContainerState {
            running: Some(ContainerStateRunning {
                started_at: Some(Time(*since)),
            }),
            ..ContainerState::default()
        },
        RunState::Terminated {
            code,
            started,
            finished,
        } => ContainerState {
            terminated: Some(ContainerStateTerminated {
                exit_code: *code,
                message,
                reason: Some(if *code == 0 { "Completed" } else { "Error" }.to_owned()),
                started_at: Some(Time(*started)),
                finished_at: Some(Time(*finished)),
                ..ContainerStateTerminated::default()
            }),
            ..ContainerState::default()
        },
    }
}

/// Derives a fake image ID, because KubeVirt reads the digest of every container disk.
fn image_id(image: &str) -> String {
    if image.contains("@sha256:") {
        return image.to_owned();
    }
    let repository = image
        .rsplit_once(':')
        .map_or(image, |(repository, _)| repository);
    let digest = Sha256::digest(image.as_bytes());
    format!("{repository}@sha256:{}", to_hex(&digest))
}

#[cfg(test)]
mod tests {
    use super::{ContainerView, Phase, PodView, differs, status};
    use k8s_openapi::api::core::v1::{Container, Pod, PodCondition, PodReadinessGate, PodSpec};
    use k8s_openapi::jiff::Timestamp;
    use std::net::Ipv4Addr;

    const NOW: Timestamp = Timestamp::UNIX_EPOCH;

    fn pod() -> Pod {
        let spec = PodSpec {
            containers: vec![Container {
                name: "compute".into(),
                ..Container::default()
            }],
            readiness_gates: Some(vec![PodReadinessGate {
                condition_type: "gate".into(),
            }]),
            ..PodSpec::default()
        };
        Pod {
            spec: Some(spec),
            ..Pod::default()
        }
    }

    fn view(ready: bool) -> PodView {
        PodView {
            phase: Phase::Running,
            address: Some(Ipv4Addr::new(10, 244, 0, 10)),
            host_address: Ipv4Addr::new(10, 78, 0, 1),
            since: NOW,
            containers: vec![ContainerView {
                ready,
                ..ContainerView::running(NOW)
            }],
            init_containers: vec![],
        }
    }

    fn condition(pod: &Pod, view: &PodView, kind: &str) -> (String, Option<String>) {
        let status = status(pod, view, NOW);
        let found = status
            .conditions
            .unwrap()
            .into_iter()
            .find(|c| c.type_ == kind)
            .unwrap();
        (found.status, found.reason)
    }

    #[test]
    fn ready_requires_containers_and_gates() {
        let mut pod = pod();
        assert_eq!(
            condition(&pod, &view(false), "Ready").1.as_deref(),
            Some("ContainersNotReady")
        );
        assert_eq!(
            condition(&pod, &view(true), "Ready").1.as_deref(),
            Some("ReadinessGatesNotReady")
        );
        let gate = PodCondition {
            type_: "gate".into(),
            status: "True".into(),
            ..Default::default()
        };
        pod.status.get_or_insert_default().conditions = Some(vec![gate]);
        assert_eq!(condition(&pod, &view(true), "Ready"), ("True".into(), None));
    }

    #[test]
    fn unchanged_status_is_not_rewritten() {
        let mut pod = pod();
        let first = status(&pod, &view(true), NOW);
        assert!(differs(&pod, &first));
        pod.status = Some(first);
        let later = NOW + k8s_openapi::jiff::SignedDuration::from_secs(5);
        assert!(!differs(&pod, &status(&pod, &view(true), later)));
        assert!(differs(&pod, &status(&pod, &view(false), later)));
    }
}
