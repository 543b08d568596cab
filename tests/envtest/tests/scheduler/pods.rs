//! Random Pods that already run on a host.

use guestcluster_capacity::{InitContainer, Launcher, PodShape, Quantity, Requests};
use rand::RngExt;
use rand::rngs::StdRng;

/// Name of the runtime class of Pods with an overhead.
pub const RUNTIME_CLASS: &str = "heavy";
pub const GPU: &str = "example.com/gpu";
pub const HUGE_PAGES: &str = "hugepages-2Mi";

/// Returns the Pod overhead of the RuntimeClass.
pub fn overhead() -> Requests {
    Requests::new()
        .with("cpu", Quantity::from_milli(250))
        .with("memory", Quantity::units(120 << 20))
}

/// A Pod that is already bound to a host.
#[derive(Clone, Debug)]
pub struct ExistingPod {
    pub shape: PodShape,
    /// A failed Pod holds no resources.
    pub failed: bool,
    /// A launcher Pod of the same guest as the machine.
    pub is_peer: bool,
}

/// Builds a launcher Pod as KubeVirt does: the compute container and the console log sidecar.
pub fn launcher_shape(launcher: &Launcher) -> PodShape {
    let machine = Launcher {
        console_log: false,
        ..launcher.clone()
    };
    let compute = machine.requests();
    let compute = compute.iter().filter(|(resource, _)| *resource != "pods");
    let log = InitContainer {
        requests: Requests::new()
            .with("cpu", Quantity::from_milli(15))
            .with("memory", Quantity::units(60_000_000)),
        is_sidecar: true,
    };
    PodShape {
        containers: vec![compute.collect()],
        init: launcher.console_log.then_some(log).into_iter().collect(),
        ..PodShape::default()
    }
}

/// Generates an unrelated Pod, using every feature that affects resource accounting.
pub fn random(rng: &mut StdRng) -> ExistingPod {
    let mut shape = PodShape::default();
    let extended = rng.random_bool(0.3);
    for _ in 0..rng.random_range(1..3) {
        shape.containers.push(container(rng, extended));
    }
    for _ in 0..rng.random_range(0..3) {
        shape.init.push(InitContainer {
            requests: container(rng, false),
            is_sidecar: rng.random_bool(0.4),
        });
    }
    if !extended && rng.random_bool(0.15) {
        shape.pod_level = pod_level(rng, &shape.requests());
    }
    if rng.random_bool(0.15) {
        shape.overhead = overhead();
    }
    ExistingPod {
        shape,
        failed: rng.random_bool(0.1),
        is_peer: false,
    }
}

fn container(rng: &mut StdRng, extended: bool) -> Requests {
    let mut requests = Requests::new();
    if extended || rng.random_bool(0.85) {
        requests = requests.with("cpu", Quantity::from_milli(rng.random_range(1..1500)));
    }
    if rng.random_bool(0.85) {
        requests = requests.with("memory", memory(rng));
    }
    if rng.random_bool(0.3) {
        let bytes = rng.random_range(1..2_000_000_000);
        requests = requests.with("ephemeral-storage", Quantity::units(bytes));
    }
    if extended && rng.random_bool(0.6) {
        requests = requests.with(GPU, Quantity::units(1));
    }
    if extended && rng.random_bool(0.6) {
        requests = requests.with(HUGE_PAGES, Quantity::units(rng.random_range(1..200) << 21));
    }
    requests
}

/// The API server accepts fractional bytes.
fn memory(rng: &mut StdRng) -> Quantity {
    if rng.random_bool(0.3) {
        return Quantity::from_milli(rng.random_range(1..2_000_000_000_000));
    }
    Quantity::units(rng.random_range(1..2 << 30))
}

/// Generates Pod-level requests that exceed the containers' total.
fn pod_level(rng: &mut StdRng, containers: &Requests) -> Requests {
    let mut pod_level = Requests::new();
    if rng.random_bool(0.7) {
        let more = Quantity::from_milli(rng.random_range(0..700));
        pod_level = pod_level.with("cpu", containers.of("cpu") + more);
    }
    if rng.random_bool(0.7) {
        let more = Quantity::units(rng.random_range(0..1 << 30));
        pod_level = pod_level.with("memory", containers.of("memory") + more);
    }
    pod_level
}
