//! Random scheduling scenarios: a few hosts with Pods, and a machine to place.

use std::collections::BTreeMap;

use guestcluster_capacity::{Allocation, Host, Launcher, Quantity, Requests, Taint};
use guestcluster_placement::{Requirements, Toleration};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::scheduler::pods::{self, ExistingPod, GPU, HUGE_PAGES, launcher_shape};

/// A machine and its candidate hosts.
#[derive(Clone, Debug)]
pub struct Scenario {
    pub machine: PendingMachine,
    pub candidates: Vec<Candidate>,
}

/// The machine to place.
#[derive(Clone, Debug)]
pub struct PendingMachine {
    pub launcher: Launcher,
    pub requirements: Requirements,
    /// Has anti-affinity to its guest's other machines.
    pub anti_affine: bool,
}

/// A host with its Pods.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub host: Host,
    pub pods: Vec<ExistingPod>,
}

impl Candidate {
    /// Lists the running machines of the same guest on this host.
    pub fn peers(&self) -> impl Iterator<Item = Allocation> + '_ {
        let peers = self.pods.iter().enumerate();
        let peers = peers.filter(|(_, pod)| pod.is_peer && !pod.failed);
        peers.map(|(index, pod)| Allocation {
            machine: format!("peer-{index}"),
            host: self.host.name.clone(),
            requests: pod.shape.requests(),
        })
    }
}

/// Generates scenarios deterministically from `seed`.
pub fn random(seed: u64, count: usize) -> Vec<Scenario> {
    let mut rng = StdRng::seed_from_u64(seed);
    let scenarios = (0..count).map(|index| scenario(&mut rng, index));
    scenarios.collect()
}

fn scenario(rng: &mut StdRng, index: usize) -> Scenario {
    let machine = machine(rng);
    let candidates = (0..rng.random_range(3..=8)).map(|host| {
        let name = format!("w{index:02}-h{host}");
        candidate(rng, name, &machine)
    });
    let candidates = candidates.collect();
    Scenario {
        machine,
        candidates,
    }
}

fn machine(rng: &mut StdRng) -> PendingMachine {
    let cpus = rng.random_range(1..=8);
    let hugepages = [None, None, Some("2Mi"), Some("1Gi")][rng.random_range(0..4)];
    // Whole pages of either size.
    let memory = Quantity::units(rng.random_range(1..=16) << 30);
    let mut launcher = Launcher {
        isolate_emulator_thread: rng.random_bool(0.2),
        console_log: rng.random_bool(0.7),
        hugepages: hugepages.map(str::to_owned),
        ..Launcher::new(cpus, memory)
    };
    if rng.random_bool(0.3) {
        let count = Quantity::units(rng.random_range(1..=2));
        launcher.devices = Requests::new().with(GPU, count);
    }
    let isolated = u64::from(launcher.isolate_emulator_thread);
    let mut node_selector = BTreeMap::new();
    for (probability, key, value) in [(0.25, "zone", "a"), (0.15, "disk", "nvme")] {
        if rng.random_bool(probability) {
            node_selector.insert(key.to_owned(), value.to_owned());
        }
    }
    let requirements = Requirements {
        node_selector,
        tolerations: sample(rng, 0.12, tolerations()),
        cpu: Quantity::units(cpus + isolated),
        memory,
        ..Requirements::default()
    };
    PendingMachine {
        launcher,
        requirements,
        anti_affine: rng.random_bool(0.6),
    }
}

fn sample<T>(rng: &mut StdRng, probability: f64, all: Vec<T>) -> Vec<T> {
    all.into_iter()
        .filter(|_| rng.random_bool(probability))
        .collect()
}

fn tolerations() -> Vec<Toleration> {
    let toleration = |key: Option<&str>, value: Option<&str>, effect: Option<&str>| Toleration {
        key: key.map(str::to_owned),
        exists: value.is_none(),
        value: value.unwrap_or_default().to_owned(),
        effect: effect.map(str::to_owned),
    };
    let node = |condition: &str| format!("node.kubernetes.io/{condition}");
    vec![
        toleration(None, None, None),
        toleration(None, None, Some("NoExecute")),
        toleration(Some("gpu"), None, None),
        toleration(Some("gpu"), None, Some("NoExecute")),
        toleration(Some("gpu"), Some("yes"), None),
        toleration(Some("gpu"), Some("yes"), Some("NoSchedule")),
        toleration(Some("edge"), None, Some("NoSchedule")),
        toleration(Some("edge"), Some(""), None),
        toleration(Some(&node("unschedulable")), None, Some("NoSchedule")),
        toleration(Some(&node("memory-pressure")), None, None),
        toleration(Some(&node("not-ready")), None, Some("NoExecute")),
    ]
}

fn taint(key: &str, value: &str, effect: &str) -> Taint {
    Taint {
        key: key.to_owned(),
        value: value.to_owned(),
        effect: effect.to_owned(),
    }
}

fn taints() -> Vec<Taint> {
    vec![
        taint("gpu", "yes", "NoSchedule"),
        taint("gpu", "no", "NoExecute"),
        taint("gpu", "yes", "PreferNoSchedule"),
        taint("edge", "", "NoSchedule"),
        taint("node.kubernetes.io/memory-pressure", "", "NoSchedule"),
        // These linger briefly after a host becomes Ready again.
        taint("node.kubernetes.io/not-ready", "", "NoExecute"),
        taint("node.kubernetes.io/unreachable", "", "NoExecute"),
    ]
}

fn candidate(rng: &mut StdRng, name: String, machine: &PendingMachine) -> Candidate {
    let pods = rng.random_range(0..4);
    let mut pods = (0..pods).map(|_| pods::random(rng)).collect::<Vec<_>>();
    if rng.random_bool(0.2) {
        pods.push(ExistingPod {
            shape: launcher_shape(&machine.launcher),
            failed: rng.random_bool(0.3),
            is_peer: true,
        });
    }
    let mut host = Host {
        labels: labels(rng, &name),
        name,
        taints: sample(rng, 0.05, taints()),
        ready: !rng.random_bool(0.06),
        ready_since: None,
        unschedulable: rng.random_bool(0.08),
        allocatable: allocatable(rng, machine, &pods),
    };
    // Taints that the node lifecycle controller adds eventually.
    if host.unschedulable && rng.random_bool(0.7) {
        host.taints
            .push(taint("node.kubernetes.io/unschedulable", "", "NoSchedule"));
    }
    if !host.ready {
        host.taints
            .retain(|taint| !taint.key.ends_with("unreachable"));
        for effect in ["NoSchedule", "NoExecute"] {
            host.taints
                .push(taint("node.kubernetes.io/unreachable", "", effect));
        }
    }
    Candidate { host, pods }
}

fn labels(rng: &mut StdRng, name: &str) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    let mut label = |key: &str, value: &str| labels.insert(key.to_owned(), value.to_owned());
    // The hostname label can differ from the Node name.
    let domain = if rng.random_bool(0.3) { ".example" } else { "" };
    label("kubernetes.io/hostname", &format!("{name}{domain}"));
    let schedulable = rng.random_bool(0.95);
    label("kubevirt.io/schedulable", &schedulable.to_string());
    if rng.random_bool(0.96) {
        label("kubevirt.io/cpumanager", "true");
    }
    match rng.random_range(0..8) {
        0 => {}
        1 => drop(label("zone", "b")),
        _ => drop(label("zone", "a")),
    }
    if rng.random_bool(0.7) {
        label("disk", "nvme");
    }
    labels
}

/// Generates allocatable resources: usually ample, often exact, sometimes one unit short.
fn allocatable(
    rng: &mut StdRng,
    machine: &PendingMachine,
    pods: &[ExistingPod],
) -> BTreeMap<String, Quantity> {
    let mut used = Requests::new();
    for pod in pods.iter().filter(|pod| !pod.failed) {
        used.add(&pod.shape.requests());
    }
    let mut all = used.clone();
    all.add(&machine.launcher.requests());
    let amounts = all.iter().filter_map(|(resource, amount)| {
        let used = used.of(resource).ceil();
        let unit = if resource == "cpu" { 1 } else { 1000 };
        let enough = (amount.milli() + unit - 1) / unit;
        let more = match resource {
            "pods" => 100,
            "cpu" => 4000,
            GPU => 3,
            _ => 4 << 30,
        };
        let is_rare = resource == GPU || resource == HUGE_PAGES;
        let units = match rng.random_range(0..100) {
            0..6 => enough - 1,
            6..20 if is_rare => enough - 1,
            6..34 => enough,
            // Allocatable dropped below the current requests.
            34..37 => used / 2 * 1000 / unit,
            // The resource is not advertised.
            37..39 => return None,
            _ => enough + rng.random_range(0..more),
        };
        let amount = Quantity::from_milli(units.max(0) * unit);
        Some((resource.to_owned(), amount))
    });
    amounts.collect()
}
