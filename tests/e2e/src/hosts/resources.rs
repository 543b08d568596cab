//! Compares the capacity model with real launcher Pod requests and guest Node allocatable.

mod shapes;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::labels::Role;
use guestcluster_bootstrap::{Reservation, Size};
use guestcluster_capacity::{
    InitContainer, Kubelet, PodShape, Quantity, Requests, Threshold, guest_memory, resource,
};
use guestcluster_planner::model::desired::{Desired, Settings};
use k8s_openapi::api::core::v1::{Container, Node, Pod};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity as K8sQuantity;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::json;
use shapes::{GPU, Shape};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::wait::until;

/// A namespace that is not labelled for guests.
const VM_NAMESPACE: &str = "sizes";
const GUEST_NAMESPACE: &str = "sizes-guests";
/// Timeout for virt-controller to create a Pod.
const POD_TIMEOUT: Duration = Duration::from_secs(60);

/// The requests and limits of virt-controller's launcher Pods match the model to the byte. A node
/// selector keeps the Pods from starting.
pub async fn launcher_pod_requests(env: &TestEnv) -> anyhow::Result<()> {
    // Devices must be permitted in the KubeVirt CR, which the suite does not edit on a real
    // cluster.
    let devices = env.infra().is_ok();
    let shapes = shapes::all(devices)?;
    if devices {
        permit_devices(env, &json!({ "pciHostDevices": [{
            "pciVendorSelector": "10DE:1EB8", "resourceName": GPU, "externalResourceProvider": true,
        }]}))
        .await?;
    }
    let compared = compare_launchers(env, &shapes).await;
    env.kubectl(&[
        "delete",
        "namespace",
        VM_NAMESPACE,
        "--wait=false",
        "--ignore-not-found",
    ])
    .await?;
    if devices {
        permit_devices(env, &json!(null)).await?;
    }
    compared
}

async fn permit_devices(env: &TestEnv, devices: &serde_json::Value) -> anyhow::Result<()> {
    let patch = json!({ "spec": { "configuration": { "permittedHostDevices": devices } } });
    let arguments = [
        "-n",
        "kubevirt",
        "patch",
        "kubevirt",
        "kubevirt",
        "--type=merge",
        "-p",
    ];
    let patch = patch.to_string();
    let arguments = [&arguments[..], &[&patch]].concat();
    env.kubectl(&arguments).await.map(drop)
}

async fn compare_launchers(env: &TestEnv, shapes: &[Shape]) -> anyhow::Result<()> {
    let namespace =
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": VM_NAMESPACE } });
    let apply = ["apply", "-f", "-"];
    env.kubectl_with(&apply, &namespace.to_string()).await?;
    for shape in shapes {
        // The webhooks see a newly permitted device after a short delay.
        until(
            &format!("{} is accepted", shape.name),
            POD_TIMEOUT,
            || async {
                let arguments = ["-n", VM_NAMESPACE, "apply", "-f", "-"];
                let document = shape.document.to_string();
                env.kubectl_with(&arguments, &document).await.map(Some)
            },
        )
        .await?;
    }
    let pods = Api::<Pod>::namespaced(env.client(), VM_NAMESPACE);
    let launchers = ListParams::default().labels("kubevirt.io=virt-launcher");
    let pods = until("every launcher Pod is created", POD_TIMEOUT, || async {
        let pods = pods.list(&launchers).await?.items;
        let pods = pods.into_iter().filter_map(|pod| {
            let machine = pod.annotations().get("kubevirt.io/domain")?.clone();
            Some((machine, pod))
        });
        let pods = pods.collect::<BTreeMap<_, _>>();
        let missing = shapes.iter().find(|shape| !pods.contains_key(&shape.name));
        anyhow::ensure!(missing.is_none(), "{:?} has none", missing.map(|s| &s.name));
        Ok(Some(pods))
    })
    .await?;
    let mut failures = Vec::new();
    for shape in shapes {
        let (requests, limits) = requests_and_limits(&pods[&shape.name])?;
        let mut expected_limits = shape.requests.clone();
        // There is no limit for `pods`, and KubeVirt sets none for ephemeral storage.
        for unlimited in [resource::PODS, resource::EPHEMERAL_STORAGE] {
            expected_limits
                .subtract(&Requests::new().with(unlimited, expected_limits.of(unlimited)));
        }
        let limits = shape
            .is_guaranteed
            .then_some(("has limits", limits, &expected_limits));
        for (what, observed, modelled) in
            limits
                .into_iter()
                .chain([("requests", requests, &shape.requests)])
        {
            if observed != nonzero(modelled) {
                failures.push(format!(
                    "{} {what} {observed:?}, expected {modelled:?}",
                    shape.name
                ));
            }
        }
    }
    anyhow::ensure!(failures.is_empty(), "{failures:#?}");
    println!("  {} launcher Pods match the model", shapes.len());
    Ok(())
}

fn nonzero(requests: &Requests) -> Requests {
    let amounts = requests.iter();
    amounts
        .filter(|(_, amount)| *amount > Quantity::default())
        .collect()
}

type Amounts = BTreeMap<String, K8sQuantity>;

fn read(amounts: Option<&Amounts>) -> anyhow::Result<Requests> {
    let amounts = amounts.into_iter().flatten();
    // The model ignores KubeVirt's own devices, because hosts offer 1000 of each.
    let modelled = amounts.filter(|(name, _)| !name.starts_with("devices.kubevirt.io/"));
    modelled
        .map(|(name, amount)| Ok((name, amount.0.parse()?)))
        .collect()
}

/// Sums a Pod's requests and limits as the scheduler does.
fn requests_and_limits(pod: &Pod) -> anyhow::Result<(Requests, Requests)> {
    let requests = summed(pod, |container| {
        container.resources.as_ref()?.requests.as_ref()
    })?;
    let limits = summed(pod, |container| {
        container.resources.as_ref()?.limits.as_ref()
    })?;
    let limits = limits.with(resource::PODS, Quantity::default());
    Ok((nonzero(&requests), nonzero(&limits)))
}

fn summed(pod: &Pod, part: fn(&Container) -> Option<&Amounts>) -> anyhow::Result<Requests> {
    let spec = pod.spec.as_ref().context("no spec")?;
    let init = spec.init_containers.iter().flatten().map(|container| {
        Ok(InitContainer {
            requests: read(part(container))?,
            is_sidecar: container.restart_policy.as_deref() == Some("Always"),
        })
    });
    let containers = spec.containers.iter();
    let shape = PodShape {
        containers: containers
            .map(|container| read(part(container)))
            .collect::<anyhow::Result<_>>()?,
        init: init.collect::<anyhow::Result<_>>()?,
        pod_level: Requests::new(),
        overhead: read(spec.overhead.as_ref())?,
    };
    Ok(shape.requests())
}

/// Each guest Node's allocatable is its capacity minus reservations, and its capacity fits the
/// machine's size. Covers both topologies.
pub async fn node_allocatable(env: &TestEnv) -> anyhow::Result<()> {
    let dedicated = Cluster::new(env, GUEST_NAMESPACE, "dedicated");
    let converged = Cluster::new(env, GUEST_NAMESPACE, "converged");
    let one = json!({ "controlPlane": { "replicas": 1 } });
    dedicated.apply(1, &one).await?;
    let lab = json!({
        "topology": "Converged", "profile": "Lab", "workers": [],
        "controlPlane": { "replicas": 1 },
    });
    converged.apply(0, &lab).await?;
    dedicated.wait_until_healthy(1, 1).await?;
    converged.wait_until_healthy(1, 0).await?;
    let mut failures = Vec::new();
    for (cluster, is_converged) in [(&dedicated, false), (&converged, true)] {
        failures.extend(check_nodes(cluster, is_converged).await?);
    }
    let delete = [
        "-n",
        GUEST_NAMESPACE,
        "delete",
        "guestcluster",
        "--all",
        "--timeout=180s",
    ];
    env.kubectl(&delete).await?;
    anyhow::ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

async fn check_nodes(cluster: &Cluster<'_>, is_converged: bool) -> anyhow::Result<Vec<String>> {
    let desired = Desired::parse(&cluster.get().await?, &Settings::default())?;
    let mut failures = Vec::new();
    for (name, node) in cluster.nodes().await? {
        let owns_node = |pool: &&guestcluster_planner::model::desired::Pool| {
            name.starts_with(&format!("{}-{}-", cluster.name, pool.name))
        };
        let pool = desired.pools.iter().find(owns_node);
        let pool = pool.with_context(|| format!("{name} belongs to no pool"))?;
        let machine = &pool.machine;
        let cpus = u32::try_from(machine.cpu)?;
        let memory: Quantity = machine.memory.parse()?;
        let kubelet = if is_converged || pool.role == Role::Worker {
            let memory = u64::try_from(memory.ceil())?;
            kubelet_with(Reservation::of(Size { cpus, memory }))
        } else {
            Kubelet::default()
        };
        failures.extend(check_node(&name, &node, &kubelet, cpus, memory)?);
    }
    Ok(failures)
}

/// The kubelet reservations of a worker or a converged machine.
fn kubelet_with(reservation: Reservation) -> Kubelet {
    let mebibytes = |number: u64| Quantity::units(number << 20);
    Kubelet {
        kube_reserved: Requests::new()
            .with(
                "cpu",
                Quantity::from_milli(reservation.system.millicpu.into()),
            )
            .with("memory", mebibytes(reservation.system.mebibytes)),
        memory_available: Some(Threshold::Amount(mebibytes(reservation.eviction))),
        ..Kubelet::default()
    }
}

fn check_node(
    name: &str,
    node: &Node,
    kubelet: &Kubelet,
    cpus: u32,
    memory: Quantity,
) -> anyhow::Result<Vec<String>> {
    let status = node.status.as_ref().context("no status")?;
    let amounts = |amounts: Option<&Amounts>| -> anyhow::Result<BTreeMap<String, Quantity>> {
        let amounts = amounts.into_iter().flatten();
        amounts
            .map(|(name, amount)| Ok((name.clone(), amount.0.parse()?)))
            .collect()
    };
    let capacity = amounts(status.capacity.as_ref())?;
    let allocatable = amounts(status.allocatable.as_ref())?;
    let modelled = kubelet.allocatable(&capacity);
    println!("  {name} has allocatable {allocatable:?}");
    let mut failures = Vec::new();
    if allocatable != modelled {
        failures.push(format!(
            "{name} has allocatable {allocatable:?}, expected {modelled:?}"
        ));
    }
    let found = |resource: &str| capacity.get(resource).copied().unwrap_or_default();
    if found("cpu") != Quantity::units(cpus.into()) {
        failures.push(format!(
            "{name} has {:?} CPUs, expected {cpus}",
            found("cpu")
        ));
    }
    let bounds = guest_memory(memory);
    if !bounds.contains(&found("memory")) {
        failures.push(format!(
            "{name} has memory {:?}, expected {bounds:?}",
            found("memory")
        ));
    }
    Ok(failures)
}
