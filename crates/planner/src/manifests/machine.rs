//! Renders a machine's VirtualMachine.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::{DeviceKind, Firmware, Machine, Profile};
use guestcluster_bootstrap::NETWORK_DATA;
use serde_json::{Map, Value, json};

use super::hash::template_hash;
use super::{launcher_selector, machine_labels, metadata, object, spread};
use crate::model::action::{Kind, Object};
use crate::model::desired::{Desired, Pool};
use crate::model::digest::digest;

/// Leaves ample time for guest Pods with the default grace period of 30 s.
const TERMINATION_GRACE_SECONDS: u32 = 120;

/// Returns a stable, unique firmware UUID, derived from the cluster UID and machine name. The guest
/// reports it as its system UUID, and cloud-init uses it as the instance ID.
pub fn firmware_uuid(desired: &Desired, machine: &str) -> String {
    let hash = digest(&format!("{}/{machine}", desired.identity.uid), 32);
    // UUID version 8 (RFC 9562) is for custom schemes.
    let parts = [&hash[..8], &hash[8..12], &format!("8{}", &hash[13..16])];
    format!("{}-a{}-{}", parts.join("-"), &hash[17..20], &hash[20..])
}

/// Renders a machine's VirtualMachine, which is never updated. A VM that is recreated on its old
/// disk keeps that disk's template hash, `existing_hash`.
pub fn virtual_machine(
    desired: &Desired,
    pool: &Pool,
    machine: &str,
    existing_hash: Option<&str>,
) -> Object {
    let mut labels = pool.machine.labels.clone();
    labels.extend(machine_labels(desired, pool, machine));
    if !pool.machine.dedicated_cpu {
        labels.insert(labels::CPU.to_owned(), labels::CPU_SHARED.to_owned());
    }
    if desired.is_masqueraded() {
        labels.insert(
            labels::STABLE_ADDRESS.to_owned(),
            labels::STABLE_ADDRESS_SERVICE.to_owned(),
        );
    }
    if pool.role == Role::ControlPlane && desired.profile == Profile::Lab {
        // Exempts the VM from the admission rule that requires control-plane anti-affinity.
        labels.insert(labels::PROFILE.to_owned(), labels::PROFILE_LAB.to_owned());
    }
    let mut vm_labels = labels.clone();
    let hash = existing_hash.map_or_else(|| template_hash(desired, pool), str::to_owned);
    vm_labels.insert(labels::TEMPLATE_HASH.to_owned(), hash);
    let mut template_labels = labels;
    if pool.role == Role::ControlPlane {
        template_labels.insert(
            labels::ENDPOINT.to_owned(),
            labels::ENDPOINT_SERVING.to_owned(),
        );
    }
    let mut metadata = metadata(desired, machine, &vm_labels);
    // KubeVirt would add this. Setting it here keeps it from being dropped from the map.
    let mut annotations = json!({ "kubevirt.io/pci-topology-version": "v3" });
    for (key, value) in &pool.machine.annotations {
        metadata["annotations"][key] = json!(value);
        annotations[key] = json!(value);
    }
    let spec = json!({
        "runStrategy": "Always",
        "template": {
            "metadata": { "labels": template_labels, "annotations": annotations },
            "spec": template_spec(desired, pool, machine),
        },
    });
    object(Kind::VirtualMachine, &metadata, &spec)
}

fn template_spec(desired: &Desired, pool: &Pool, machine: &str) -> Value {
    let mut spec = Map::new();
    let mut set = |key: &str, value: Value| spec.insert(key.to_owned(), value);
    set("evictionStrategy", json!("External"));
    set(
        "terminationGracePeriodSeconds",
        json!(TERMINATION_GRACE_SECONDS),
    );
    set(
        "topologySpreadConstraints",
        spread::constraints(desired, pool),
    );
    set("domain", domain(desired, pool, machine));
    set("networks", json!([{ "name": "default", "pod": {} }]));
    set("volumes", volumes(desired, &pool.machine, machine));
    if !pool.placement.node_selector.is_empty() {
        set("nodeSelector", json!(pool.placement.node_selector));
    }
    if !pool.placement.tolerations.is_empty() {
        set("tolerations", json!(pool.placement.tolerations));
    }
    if let Some(class) = &pool.machine.priority_class_name {
        set("priorityClassName", json!(class));
    }
    if pool.role == Role::ControlPlane {
        if desired.profile == Profile::Production {
            set("affinity", anti_affinity(desired));
        }
        set("readinessProbe", readiness_probe(desired));
    }
    Value::Object(spec)
}

/// Requires a separate host for each control-plane machine.
fn anti_affinity(desired: &Desired) -> Value {
    json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [{
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": { "matchLabels": launcher_selector(desired, Role::ControlPlane) },
    }]}})
}

/// Probes the machine's API server. The period is short because the Service keeps sending
/// connections to a dead backend until the probe fails.
///
/// An only API server may be slow, as no other can take its clients. It also gets to fail for 30 s in
/// a Lab guest. Elsewhere it may get peers later, which must take over quickly if it crashes.
fn readiness_probe(desired: &Desired) -> Value {
    let timeout = if desired.control_plane_size() == 1 {
        15
    } else {
        2
    };
    let failures = if desired.profile == Profile::Lab {
        15
    } else {
        2
    };
    json!({
        "httpGet": { "path": "/readyz", "port": 6443, "scheme": "HTTPS" },
        "periodSeconds": 2,
        "timeoutSeconds": timeout,
        "failureThreshold": failures,
        "successThreshold": 1,
    })
}

fn domain(desired: &Desired, pool: &Pool, name: &str) -> Value {
    let machine = &pool.machine;
    let mut cpu = json!({
        "sockets": 1,
        "cores": machine.cpu,
        "threads": 1,
    });
    if machine.dedicated_cpu {
        cpu["dedicatedCpuPlacement"] = json!(true);
    }
    if let Some(model) = &machine.cpu_model {
        cpu["model"] = json!(model);
    }
    if machine.isolate_emulator_thread {
        cpu["isolateEmulatorThread"] = json!(true);
    }
    if machine.numa.is_some() {
        cpu["numa"] = json!({ "guestMappingPassthrough": {} });
    }
    let mut memory = json!({ "guest": machine.memory });
    if let Some(size) = &machine.hugepages {
        memory["hugepages"] = json!({ "pageSize": size });
    }
    // Explicit requests keep KubeVirt's memoryOvercommit from putting a pinned VM's limit below its
    // size. KubeVirt v1.8 looks only at the CPU limit when it chooses how to migrate.
    let size = json!({ "cpu": machine.cpu.to_string(), "memory": machine.memory });
    let resources = match pool.overcommitted_cpu() {
        None => json!({ "requests": size, "limits": size }),
        // No memory limit: KubeVirt adds its safety margin only to Guaranteed Pods.
        Some(request) => json!({
            "requests": { "cpu": format!("{}m", request.milli()), "memory": machine.memory },
            "limits": { "cpu": size["cpu"] },
        }),
    };
    let uuid = firmware_uuid(desired, name);
    let mut firmware = json!({ "uuid": uuid, "serial": uuid });
    if machine.firmware == Firmware::Efi {
        firmware["bootloader"] = json!({ "efi": { "secureBoot": false } });
    }
    json!({
        "cpu": cpu,
        "memory": memory,
        "resources": resources,
        "firmware": firmware,
        "devices": devices(desired, pool),
    })
}

fn devices(desired: &Desired, pool: &Pool) -> Value {
    let mut devices = json!({
        "autoattachGraphicsDevice": false,
        // Bootstrap failures are read from this log, which a cluster-wide setting may turn off.
        "logSerialConsole": true,
        "rng": {},
        "disks": disks(&pool.machine),
        "interfaces": [interface(desired)],
    });
    if pool.machine.network_multiqueue {
        devices["networkInterfaceMultiqueue"] = json!(true);
    }
    let (gpus, host_devices) = (
        passthrough_devices(pool, DeviceKind::Gpu),
        passthrough_devices(pool, DeviceKind::HostDevice),
    );
    if !gpus.is_empty() {
        devices["gpus"] = Value::Array(gpus);
    }
    if !host_devices.is_empty() {
        devices["hostDevices"] = Value::Array(host_devices);
    }
    devices
}

/// Renders the devices of one kind. KubeVirt enables a vGPU's display by default, which would keep
/// a VM without a graphics device from starting.
fn passthrough_devices(pool: &Pool, kind: DeviceKind) -> Vec<Value> {
    let of_kind = pool.devices.iter().filter(|device| device.kind == kind);
    let units = of_kind.flat_map(|device| (0..device.count).map(|_| &device.device_name));
    let rendered = units.zip(1..).map(|(device, number)| match kind {
        DeviceKind::Gpu => json!({
            "name": format!("gpu-{number}"),
            "deviceName": device,
            "virtualGPUOptions": { "display": { "enabled": false } },
        }),
        DeviceKind::HostDevice => {
            json!({ "name": format!("device-{number}"), "deviceName": device })
        }
    });
    rendered.collect()
}

/// With masquerade, listing no ports forwards all of them.
fn interface(desired: &Desired) -> Value {
    let binding = if desired.is_masqueraded() {
        "masquerade"
    } else {
        "bridge"
    };
    json!({ "name": "default", binding: {}, "model": "virtio" })
}

fn disks(machine: &Machine) -> Value {
    let mut disks = vec![json!({ "name": "root", "bootOrder": 1, "disk": { "bus": "virtio" } })];
    if machine.etcd_disk.is_some() {
        disks.push(json!({ "name": "etcd", "serial": "etcd", "disk": { "bus": "virtio" } }));
    }
    for data in &machine.data_disks {
        let name = format!("data-{}", data.name);
        disks.push(json!({ "name": name, "serial": data.name, "disk": { "bus": "virtio" } }));
    }
    disks.push(json!({ "name": "cloud-init", "disk": { "bus": "virtio" } }));
    Value::Array(disks)
}

/// Renders cloud-init's network-data. `mtu` overrides that of DHCP.
pub fn network_data(mtu: Option<u16>) -> String {
    const DHCP: &str = "    dhcp4: true\n";
    match mtu {
        Some(mtu) => NETWORK_DATA.replace(
            DHCP,
            &format!("{DHCP}    dhcp4-overrides: {{use-mtu: false}}\n    mtu: {mtu}\n"),
        ),
        None => NETWORK_DATA.to_owned(),
    }
}

fn volumes(desired: &Desired, machine: &Machine, name: &str) -> Value {
    let mut volumes =
        vec![json!({ "name": "root", "dataVolume": { "name": names::root_disk(name) } })];
    if machine.etcd_disk.is_some() {
        volumes.push(json!({ "name": "etcd", "dataVolume": { "name": names::etcd_disk(name) } }));
    }
    for data in &machine.data_disks {
        let source = json!({ "name": names::data_disk(name, &data.name) });
        volumes.push(json!({ "name": format!("data-{}", data.name), "dataVolume": source }));
    }
    volumes.push(json!({
        "name": "cloud-init",
        "cloudInitNoCloud": {
            "secretRef": { "name": names::user_data_secret(name) },
            "networkData": network_data(desired.network.mtu.machine.or(desired.settings.infra_pod_mtu)),
        },
    }));
    Value::Array(volumes)
}
