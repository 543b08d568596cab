//! Machine pools and their scheduling requirements.

use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::labels::Role;
use guestcluster_api::limits::{MAX_KEY, MAX_LABEL_VALUE, MAX_PLACEMENT_TERMS};
use guestcluster_api::names;
use guestcluster_api::spec::{
    Device, GuestClusterSpec, Image, Machine, NodeConfig, Placement, Taint, WorkerPool,
};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_bootstrap::{Size, node_label, node_taint};
use guestcluster_capacity::{Launcher, Quantity, Requests, resource};
use guestcluster_placement::{Requirements, Toleration};
use k8s_openapi::jiff::SignedDuration;

use crate::model::autoscaling;

/// The control plane or a worker pool.
#[derive(Clone, Debug, PartialEq)]
pub struct Pool {
    /// Name; `cp` for the control plane.
    pub name: String,
    /// Role of its machines.
    pub role: Role,
    /// Desired number of machines.
    pub replicas: u32,
    /// `replicas` is the number in the spec, and not one that autoscaling chose.
    pub has_own_size: bool,
    /// The range within which the autoscaler may resize it.
    pub autoscaling: Option<autoscaling::Range>,
    /// Size and disks.
    pub machine: Machine,
    /// Its own node image.
    pub image: Option<Image>,
    /// Operating system and kubelet settings.
    pub node: NodeSettings,
    /// Host devices passed through to each machine.
    pub devices: Vec<Device>,
    /// Node selector and tolerations.
    pub placement: Placement,
    /// Labels of its Nodes.
    pub node_labels: BTreeMap<String, String>,
    /// Taints of its Nodes.
    pub node_taints: Vec<Taint>,
    /// Limit on the tenant's machines per host.
    pub max_per_host: Option<usize>,
    /// Scheduling requirements, derived from the fields above.
    pub requirements: Requirements,
    /// Extra machines allowed during a rollout. The control plane has its own rules.
    pub max_surge: u32,
    /// Machines that may be missing from `replicas` during a rollout.
    pub max_unavailable: u32,
    /// Its planned replacements wait.
    pub is_paused: bool,
    /// Drain timeout. `None` waits for PodDisruptionBudgets indefinitely.
    pub drain_timeout: Option<SignedDuration>,
    /// KubeVirt's `additionalGuestMemoryOverheadRatio`.
    pub overhead_ratio: Option<Quantity>,
}

/// `spec.node` and a pool's own settings. They are merged on demand, because `spec.node` can be
/// too large to copy for every pool.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeSettings {
    common: Arc<NodeConfig>,
    own: NodeConfig,
}

impl NodeSettings {
    /// Returns the settings that apply to the pool's machines.
    pub fn merged(&self) -> NodeConfig {
        self.common.merged(&self.own)
    }
}

impl Pool {
    /// Returns the resource requests of a machine's launcher Pod.
    pub fn requests(&self) -> Requests {
        let machine = &self.machine;
        let launcher = Launcher {
            overcommitted_cpu: self.overcommitted_cpu(),
            overhead_ratio: self.overhead_ratio,
            isolate_emulator_thread: machine.isolate_emulator_thread,
            hugepages: machine.hugepages.clone(),
            devices: device_counts(&self.devices).collect(),
            ..Launcher::new(
                u64::try_from(machine.cpu).unwrap_or_default(),
                self.memory(),
            )
        };
        launcher.requests()
    }

    /// Returns a machine's CPU request if it is less than its vCPUs.
    pub fn overcommitted_cpu(&self) -> Option<Quantity> {
        overcommitted_cpu(&self.machine)
    }

    /// Returns a machine's memory, whether or not hugepages back it.
    pub fn memory(&self) -> Quantity {
        self.machine.memory.parse().unwrap_or_default()
    }

    /// Returns a machine's vCPUs and memory.
    pub fn size(&self) -> Size {
        Size {
            cpus: u32::try_from(self.machine.cpu).unwrap_or_default(),
            memory: u64::try_from(self.memory().ceil()).unwrap_or_default(),
        }
    }

    /// Returns whether machines use host devices, which rules out live migration.
    pub const fn has_devices(&self) -> bool {
        !self.devices.is_empty()
    }
}

/// Builds all pools, control plane first.
pub(super) fn pools(
    spec: &GuestClusterSpec,
    status: Option<&GuestClusterStatus>,
    errors: &mut Vec<String>,
) -> Vec<Pool> {
    let control_plane = &spec.control_plane;
    let common = Arc::new(spec.node.clone());
    let node = |own: &NodeConfig| NodeSettings {
        common: Arc::clone(&common),
        own: own.clone(),
    };
    let mut pools = vec![Pool {
        name: names::CONTROL_PLANE_POOL.to_owned(),
        role: Role::ControlPlane,
        replicas: control_plane.replicas.unsigned_abs(),
        requirements: requirements(
            "spec.controlPlane",
            &control_plane.machine,
            &[],
            &control_plane.placement,
            errors,
        ),
        machine: control_plane.machine.clone(),
        image: None,
        has_own_size: true,
        autoscaling: None,
        node: node(&control_plane.node),
        devices: Vec::new(),
        placement: control_plane.placement.clone(),
        node_labels: BTreeMap::new(),
        node_taints: Vec::new(),
        max_per_host: None,
        max_surge: 1,
        overhead_ratio: None,
        max_unavailable: 0,
        is_paused: false,
        drain_timeout: drain_timeout(control_plane.drain_timeout_seconds),
    }];
    let workers = spec.workers.iter();
    pools.extend(
        workers.map(|worker| worker_pool(spec, worker, node(&worker.node), status, errors)),
    );
    pools
}

fn worker_pool(
    spec: &GuestClusterSpec,
    worker: &WorkerPool,
    node: NodeSettings,
    status: Option<&GuestClusterStatus>,
    errors: &mut Vec<String>,
) -> Pool {
    let path = format!("spec.workers[{}]", worker.name);
    let inherited = status.and_then(|status| autoscaling::inherited(spec, status, worker));
    let replicas = inherited.unwrap_or_else(|| autoscaling::replicas(worker, status));
    let (max_surge, max_unavailable) = rollout(&path, worker, replicas, errors);
    check_labels_and_taints(&path, worker, errors);
    Pool {
        name: worker.name.clone(),
        overhead_ratio: None,
        role: Role::Worker,
        replicas,
        has_own_size: replicas == autoscaling::replicas(worker, None),
        autoscaling: autoscaling::Range::of(worker),
        requirements: requirements(
            &path,
            &worker.machine,
            &worker.devices,
            &worker.placement,
            errors,
        ),
        machine: worker.machine.clone(),
        image: worker.image.clone(),
        node,
        devices: worker.devices.clone(),
        placement: worker.placement.clone(),
        node_labels: worker.labels.clone(),
        node_taints: worker.taints.clone(),
        max_per_host: worker
            .max_per_host
            .and_then(|cap| usize::try_from(cap).ok()),
        max_surge,
        max_unavailable,
        is_paused: worker.rollout.paused,
        drain_timeout: drain_timeout(worker.drain_timeout_seconds),
    }
}

/// One invalid label or taint would block all later writes to the guest.
fn check_labels_and_taints(path: &str, worker: &WorkerPool, errors: &mut Vec<String>) {
    let labels = worker
        .labels
        .iter()
        .map(|(key, value)| node_label(key, value));
    let labels = labels.map(|checked| ("labels", checked));
    let taints = worker.taints.iter();
    let taints = taints.map(|t| node_taint(&t.key, t.value.as_deref().unwrap_or_default()));
    let taints = taints.map(|checked| ("taints", checked));
    let invalid = labels.chain(taints).filter_map(|(field, checked)| {
        let error = checked.err()?;
        Some(format!("{path}.{field}: {error}"))
    });
    errors.extend(invalid);
}

fn rollout(path: &str, worker: &WorkerPool, replicas: u32, errors: &mut Vec<String>) -> (u32, u32) {
    worker.rollout.resolve(replicas).unwrap_or_else(|| {
        errors.push(format!(
            "{path}.rollout: maxSurge or maxUnavailable must be at least 1"
        ));
        (0, 0)
    })
}

fn overcommitted_cpu(machine: &Machine) -> Option<Quantity> {
    let ratio = machine
        .cpu_overcommit
        .filter(|ratio| !machine.dedicated_cpu && *ratio > 1.0)?;
    #[allow(clippy::cast_possible_truncation, reason = "at most 256,000")]
    let milli = (f64::from(machine.cpu) * 1000.0 / ratio) as i128;
    Some(Quantity::from_milli(milli))
}

fn drain_timeout(seconds: i32) -> Option<SignedDuration> {
    (seconds > 0).then(|| SignedDuration::from_secs(seconds.into()))
}

fn device_counts(devices: &[Device]) -> impl Iterator<Item = (&str, Quantity)> {
    devices.iter().map(|device| {
        let count = u64::try_from(device.count).unwrap_or_default();
        (&*device.device_name, Quantity::units(count))
    })
}

fn requirements(
    path: &str,
    machine: &Machine,
    devices: &[Device],
    placement: &Placement,
    errors: &mut Vec<String>,
) -> Requirements {
    let memory = machine.memory.parse().unwrap_or_else(|error| {
        errors.push(format!("{path}.machine.memory: {error}"));
        Quantity::default()
    });
    let cpus = machine.cpu + i32::from(machine.isolate_emulator_thread);
    let devices = device_counts(devices).map(|(name, count)| (name.to_owned(), count));
    let mut extended: BTreeMap<String, Quantity> = devices.collect();
    let memory = match &machine.hugepages {
        None => memory,
        Some(size) => {
            extended.insert(format!("{}{size}", resource::HUGEPAGES), memory);
            Quantity::default()
        }
    };
    let mut base = placement_requirements(placement);
    // KubeVirt schedules a named model only on hosts that it has labelled with that model.
    if let Some(model) = machine
        .cpu_model
        .as_ref()
        .filter(|model| !model.starts_with("host-"))
    {
        base.node_selector.insert(
            format!("cpu-model.node.kubevirt.io/{model}"),
            "true".to_owned(),
        );
    }
    let whole = Quantity::units(u64::try_from(cpus).unwrap_or_default());
    Requirements {
        shared_cpu: !machine.dedicated_cpu,
        cpu: overcommitted_cpu(machine).unwrap_or(whole),
        memory,
        extended,
        ..base
    }
}

/// Converts a placement to scheduling requirements, without resources.
///
/// CAPK templates and stored specs have no size limits, so oversized input is cut. A string that is cut
/// stays too long to match any host.
pub fn placement_requirements(placement: &Placement) -> Requirements {
    let limit = 2 * MAX_PLACEMENT_TERMS;
    let selector = placement.node_selector.iter().take(limit);
    Requirements {
        node_selector: selector
            .map(|(key, value)| (cut(key, MAX_KEY), cut(value, MAX_LABEL_VALUE)))
            .collect(),
        tolerations: placement
            .tolerations
            .iter()
            .take(limit)
            .map(toleration)
            .collect(),
        ..Requirements::default()
    }
}

fn cut(text: &str, max_valid: usize) -> String {
    text.chars().take(max_valid + 1).collect()
}

fn toleration(spec: &guestcluster_api::spec::Toleration) -> Toleration {
    let field = |text: Option<&str>| {
        text.filter(|text| !text.is_empty())
            .map(|text| cut(text, MAX_KEY))
    };
    Toleration {
        key: field(spec.key.as_deref()),
        exists: spec.operator.as_deref() == Some("Exists"),
        value: field(spec.value.as_deref()).unwrap_or_default(),
        effect: field(spec.effect.as_deref()),
    }
}
