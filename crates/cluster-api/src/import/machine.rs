//! Reads size, disks, devices and placement from a KubevirtMachineTemplate.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_api::spec::{
    Binding, Device, DeviceKind, Firmware, Machine, MachineNetwork, Numa, Placement,
};
use serde_json::Value;

use super::disks;
use super::validity::is_valid;
use super::value::{VM, vmi_spec};
use super::value::{list, number, parsed, quantity, text};
use crate::serve::virtual_machine::{GUARANTEED, RESOURCE_POLICY};

/// KubeVirt's default `cpuAllocationRatio`, which applies to VMs without a CPU request.
const DEFAULT_OVERCOMMIT: f64 = 10.0;
/// The CRD's limits.
const MAX_OVERCOMMIT: f64 = 32.0;
const MAX_METADATA: usize = 32;

/// Reads the tenant label.
pub(super) fn tenant(template: &Value) -> Option<String> {
    let labels = template.pointer(&format!("{VM}/metadata/labels"))?;
    labels[labels::TENANT].as_str().map(str::to_owned)
}

/// Reads size and disks.
pub(super) fn machine(template: &Value, role: Role) -> Machine {
    let defaults = Machine::default();
    let vmi = vmi_spec(template);
    let cpu = |key: &str| number(vmi, &format!("/domain/cpu/{key}")).unwrap_or(1);
    let memory = text(vmi, "/domain/memory/guest")
        .or_else(|| text(vmi, "/domain/resources/requests/memory"));
    let passthrough = vmi.pointer("/domain/cpu/numa/guestMappingPassthrough");
    let domain = &vmi["domain"];
    let annotations = template.pointer(&format!("{VM}/metadata/annotations"));
    let is_guaranteed = annotations.is_some_and(|all| all[RESOURCE_POLICY] == GUARANTEED);
    let mut machine = Machine {
        cpu: cpu("cores")
            .saturating_mul(cpu("sockets"))
            .saturating_mul(cpu("threads")),
        dedicated_cpu: is_guaranteed || domain["cpu"]["dedicatedCpuPlacement"] == true,
        cpu_model: text(domain, "/cpu/model").filter(|model| !model.is_empty()),
        firmware: if domain["firmware"]["bootloader"]["efi"].is_object() {
            Firmware::Efi
        } else {
            Firmware::Bios
        },
        network_multiqueue: domain["devices"]["networkInterfaceMultiqueue"] == true,
        memory: memory.unwrap_or(defaults.memory),
        hugepages: text(domain, "/memory/hugepages/pageSize"),
        numa: passthrough.map(|_| Numa::Passthrough),
        isolate_emulator_thread: domain["cpu"]["isolateEmulatorThread"] == true,
        priority_class_name: text(vmi, "/priorityClassName"),
        labels: metadata(template, "labels"),
        annotations: metadata(template, "annotations"),
        ..defaults
    };
    if role == Role::Worker && !machine.dedicated_cpu {
        machine.cpu_overcommit = overcommit(machine.cpu, &domain["resources"]);
    }
    disks::read(template, role, &mut machine);
    machine
}

fn overcommit(vcpus: i32, resources: &Value) -> Option<f64> {
    let request =
        quantity(&resources["requests"]["cpu"]).or_else(|| quantity(&resources["limits"]["cpu"]));
    let Some(request) = request else {
        return Some(DEFAULT_OVERCOMMIT);
    };
    let milli = f64::from(i32::try_from(request.milli()).ok()?);
    // Two decimals, rounded down so that machines never request less than before.
    let ratio = (f64::from(vcpus) * 100_000.0 / milli).floor() / 100.0;
    (ratio > 1.0).then_some(ratio.min(MAX_OVERCOMMIT))
}

/// The labels or annotations of VM and VMI, without reserved keys.
fn metadata(template: &Value, field: &str) -> BTreeMap<String, String> {
    let read_from = |object: &str| {
        parsed::<BTreeMap<String, String>>(template, &format!("{VM}{object}/metadata/{field}"))
    };
    let mut all = read_from("");
    all.extend(read_from("/spec/template"));
    all.retain(|key, _| {
        is_valid(|plane| plane.machine.labels = [(key.clone(), String::new())].into())
    });
    all.into_iter().take(MAX_METADATA).collect()
}

pub(super) fn placement(vmi: &Value) -> Placement {
    Placement {
        node_selector: parsed(vmi, "/nodeSelector"),
        tolerations: parsed(vmi, "/tolerations"),
        spread: None,
    }
}

pub(super) fn network(vmi: &Value) -> MachineNetwork {
    let interface = list(vmi, "/domain/devices/interfaces").first();
    let is_masqueraded = interface.is_some_and(|interface| interface.get("masquerade").is_some());
    MachineNetwork {
        pod_traffic_network: None,
        binding: if is_masqueraded {
            Binding::Masquerade
        } else {
            Binding::Bridge
        },
    }
}

/// Reads GPUs and host devices, counted by device name.
pub(super) fn devices(vmi: &Value) -> Vec<Device> {
    let mut devices: Vec<Device> = Vec::new();
    for (path, kind) in [
        ("/domain/devices/gpus", DeviceKind::Gpu),
        ("/domain/devices/hostDevices", DeviceKind::HostDevice),
    ] {
        for entry in list(vmi, path) {
            let Some(name) = text(entry, "/deviceName") else {
                continue;
            };
            let known = devices.iter_mut().find(|device| device.device_name == name);
            match known {
                Some(device) => device.count += 1,
                None => devices.push(Device {
                    device_name: name,
                    kind,
                    count: 1,
                }),
            }
        }
    }
    devices
}
