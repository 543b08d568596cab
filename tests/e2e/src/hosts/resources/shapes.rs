//! A variety of VMIs, rendered by the operator's code, with their expected requests.

use anyhow::Context as _;
use guestcluster_capacity::{Launcher, Quantity, Requests};
use guestcluster_planner::manifests;
use serde_json::{Value, json};

use crate::hosts::admission::desired;

/// A device that hosts could offer.
pub const GPU: &str = "example.com/TU104GL";

/// A machine that never starts.
pub struct Shape {
    /// The name of the case and of the VMI.
    pub name: String,
    /// The VirtualMachineInstance.
    pub document: Value,
    /// The launcher Pod's expected requests.
    pub requests: Requests,
    /// Whether the limits must equal the requests.
    pub is_guaranteed: bool,
}

/// Returns all cases, including those with host devices if `devices` is set.
pub fn all(devices: bool) -> anyhow::Result<Vec<Shape>> {
    let mut shapes = sizes()?;
    shapes.extend(options()?);
    shapes.extend(shared_cpus()?);
    shapes.extend(model_only()?);
    if devices {
        shapes.extend(with_devices()?);
    }
    Ok(shapes)
}

/// Sizes that exercise the overhead of page tables and vCPUs.
fn sizes() -> anyhow::Result<Vec<Shape>> {
    [
        ("least", 1, "1Gi"),
        ("small", 2, "4Gi"),
        ("decimal", 2, "2500M"),
        ("uneven", 3, "10000001Ki"),
        ("default", 4, "8Gi"),
        ("large", 16, "64Gi"),
        ("largest", 255, "4Ti"),
    ]
    .map(|(name, cpu, memory)| worker(name, &json!({ "cpu": cpu, "memory": memory }), &json!({})))
    .into_iter()
    .collect()
}

/// The other machine options that may affect the Pod.
fn options() -> anyhow::Result<Vec<Shape>> {
    let size = |overrides: &Value| {
        let mut machine = json!({ "cpu": 4, "memory": "8Gi" });
        json_patch::merge(&mut machine, overrides);
        machine
    };
    let masquerade = json!({ "network": { "machine": { "binding": "Masquerade" } } });
    Ok(vec![
        worker(
            "isolated",
            &size(&json!({ "isolateEmulatorThread": true })),
            &json!({}),
        )?,
        worker(
            "pages-2mi",
            &size(&json!({ "hugepages": "2Mi" })),
            &json!({}),
        )?,
        worker(
            "pages-1gi",
            &size(&json!({ "hugepages": "1Gi" })),
            &json!({}),
        )?,
        worker(
            "numa",
            &size(&json!({ "hugepages": "2Mi", "numa": "Passthrough" })),
            &json!({}),
        )?,
        worker("masquerade", &size(&json!({})), &masquerade)?,
        from_pool(
            "control-plane",
            "cp",
            &json!({ "controlPlane": { "machine": size(&json!({})) } }),
        )?,
    ])
}

fn shared_cpus() -> anyhow::Result<Vec<Shape>> {
    [
        ("shared", json!({})),
        (
            "efi",
            json!({ "firmware": "EFI", "networkMultiqueue": true }),
        ),
        ("overcommit-1", json!({ "cpuOvercommit": 1 })),
        ("overcommit-3", json!({ "cpuOvercommit": 3 })),
        (
            "overcommit-pages",
            json!({ "cpuOvercommit": 1.5, "hugepages": "2Mi" }),
        ),
    ]
    .into_iter()
    .map(|(name, mut machine)| {
        machine["dedicatedCPU"] = json!(false);
        worker(name, &machine, &json!({}))
    })
    .collect()
}

fn worker(name: &str, machine: &Value, spec: &Value) -> anyhow::Result<Shape> {
    let mut merged = json!({
        "workers": [{ "name": "general", "replicas": 1, "machine": machine }],
    });
    json_patch::merge(&mut merged, spec);
    from_pool(name, "general", &merged)
}

fn from_pool(name: &str, pool: &str, spec: &Value) -> anyhow::Result<Shape> {
    let desired = desired(spec)?;
    let pool = desired.pool(pool).context("no such pool")?;
    let machine = manifests::virtual_machine(&desired, pool, name, None).body;
    Ok(Shape {
        name: name.to_owned(),
        document: pending_vmi(name, &machine["spec"]["template"]["spec"]),
        requests: pool.requests(),
        is_guaranteed: pool.overcommitted_cpu().is_none(),
    })
}

/// Builds an unschedulable VMI that needs no PVC.
fn pending_vmi(name: &str, spec: &Value) -> Value {
    let mut spec = spec.clone();
    let nowhere = json!({
        "nodeSelector": { "example.com/nowhere": "true" },
        "domain": { "devices": { "disks": [{ "name": "init", "disk": { "bus": "virtio" } }] } },
        "volumes": [{ "name": "init", "cloudInitNoCloud": { "userData": "#cloud-config\n" } }],
    });
    json_patch::merge(&mut spec, &nowhere);
    json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance",
        "metadata": { "name": name }, "spec": spec,
    })
}

/// Options that the model supports but the operator never sets.
fn model_only() -> anyhow::Result<Vec<Shape>> {
    let no_console = json!({ "domain": { "devices": { "logSerialConsole": false } } });
    let threads = json!({ "domain": { "cpu": { "cores": 2, "threads": 2 } } });
    let console = |console_log| Launcher {
        console_log,
        ..plain()
    };
    Ok(vec![
        patched("no-console-log", &no_console, &console(false))?,
        patched("threads", &threads, &console(true))?,
    ])
}

fn with_devices() -> anyhow::Result<Vec<Shape>> {
    let gpu = |number: u64| {
        let gpus =
            (0..number).map(|index| json!({ "name": format!("gpu{index}"), "deviceName": GPU }));
        let gpus = gpus.collect::<Vec<_>>();
        let launcher = Launcher {
            devices: Requests::new().with(GPU, Quantity::units(number)),
            ..plain()
        };
        let patch = json!({ "domain": { "devices": { "gpus": gpus } } });
        patched(&format!("gpus-{number}"), &patch, &launcher)
    };
    Ok(vec![gpu(1)?, gpu(2)?])
}

fn plain() -> Launcher {
    Launcher::new(4, Quantity::units(8 << 30))
}

fn patched(name: &str, patch: &Value, launcher: &Launcher) -> anyhow::Result<Shape> {
    let mut shape = worker(name, &json!({ "cpu": 4, "memory": "8Gi" }), &json!({}))?;
    json_patch::merge(&mut shape.document["spec"], patch);
    shape.requests = launcher.requests();
    Ok(shape)
}
