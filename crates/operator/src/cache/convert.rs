//! Converts API objects to the planner's observed types.

mod data_volume;
mod meta;
mod migration;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use guestcluster_api::labels;
use guestcluster_external_apis::core::{LauncherPod, SlimService};
use guestcluster_external_apis::kubevirt::{
    InstanceInterface, VirtualMachine, VirtualMachineInstance, VmCondition,
};
use guestcluster_placement::Toleration;
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::keys::Keys;
use guestcluster_planner::model::observed::{
    Launcher, NetworkPolicy, Pause, Secret, Service, Slice, Vm, Vmi,
};
use guestcluster_planner::model::site::alteration::Guarantees;
use guestcluster_planner::model::turn::Turn;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{Resource, ResourceExt};

pub(crate) use data_volume::disk;
pub(crate) use meta::{controller_uid, meta, nic_record};
pub(crate) use migration::{migration, migration_policy, pod_addresses, target_address};

use crate::cache::views::{OUTDATED_LAUNCHER, SlimSlice};

pub(crate) fn secret<K: Resource>(object: &K) -> Secret {
    let annotations = object.annotations();
    let restore = annotations
        .get(labels::RESTORE_STATUS)
        .map(|text| serde_json::from_str(text));
    Secret {
        meta: meta(object),
        address: annotations.get(labels::SERVICE_IP).cloned(),
        version: annotations.get(labels::API_SERVER_VERSION).cloned(),
        from_pool: annotations.get(labels::FROM_POOL).cloned(),
        networks: nic_record(object).unwrap_or_default(),
        created_at: annotations
            .get(labels::CREATED_AT)
            .and_then(|time| time.parse().ok()),
        token_id: annotations.get(labels::TOKEN_ID).cloned(),
        turn: annotations
            .get(labels::JOIN_TURN)
            .and_then(|text| Turn::parse(text)),
        scrubbed: annotations
            .get(labels::SCRUBBED)
            .is_some_and(|value| value == "true"),
        renew_at: annotations
            .get(labels::RENEW_AT)
            .and_then(|time| time.parse().ok()),
        server: annotations.get(labels::SERVER).cloned(),
        has_damaged_restore: matches!(restore, Some(Err(_))),
        restore: restore.and_then(Result::ok),
        immutable_spec: annotations.get(labels::IMMUTABLE_SPEC).cloned(),
        history_uid: annotations.get(labels::HISTORY_UID).cloned(),
        restore_id: annotations
            .get(labels::RESTORE)
            .and_then(|id| id.parse().ok()),
        signed_kubelet: annotations.contains_key(labels::SIGNED_KUBELET),
        stands_in_for: annotations.get(labels::STANDS_IN_FOR).cloned(),
        failure_domain: annotations.get(labels::FAILURE_DOMAIN).cloned(),
        files_digest: annotations.get(labels::FILES_DIGEST).cloned(),
        boot_address: annotations.get(labels::BOOT_ADDRESS).cloned(),
        admin_group: annotations.get(labels::ADMIN_GROUP).cloned(),
        revocations: annotations.get(labels::REVOCATIONS).cloned(),
        record: annotations.get(labels::RECORD).cloned(),
        keys: Keys::parse(object.labels().get(labels::KEYS).map(String::as_str)),
    }
}

pub(crate) fn service(object: &SlimService) -> Service {
    let ingress = object.status.load_balancer.ingress.iter();
    let node_port = object.spec.ports.first().and_then(|port| port.node_port);
    Service {
        meta: meta(object),
        cluster_ip: cluster_ip(object).map(str::to_owned),
        node_port: node_port.and_then(|port| u16::try_from(port).ok()),
        mirrored_ports: mirrored_ports(object),
        source_ranges: object.spec.load_balancer_source_ranges.clone(),
        exposed_ports: object.exposed_ports(),
        load_balancer: ingress
            .flat_map(|ingress| [&ingress.ip, &ingress.hostname])
            .flatten()
            .cloned()
            .collect(),
        manifest_digest: object.annotations().get(RENDER).cloned(),
        selected: (object.spec.selector.as_ref())
            .filter(|_| object.labels().contains_key(labels::MACHINE))
            .map(|_| Vec::new()),
    }
}

fn mirrored_ports(object: &SlimService) -> Option<Vec<(String, u16)>> {
    let ports = object
        .spec
        .ports
        .iter()
        .filter_map(|port| match port.target_port.as_ref()? {
            IntOrString::Int(target) => {
                Some((port.protocol.clone()?, u16::try_from(*target).ok()?))
            }
            IntOrString::String(_) => None,
        });
    object
        .labels()
        .contains_key(labels::MIRROR)
        .then(|| ports.collect())
}

/// Returns the ClusterIP, unless the Service is headless.
pub(crate) fn cluster_ip(object: &SlimService) -> Option<&str> {
    let address = object.spec.cluster_ip.as_deref()?;
    (!address.is_empty() && address != "None").then_some(address)
}

pub(crate) fn slice(object: &SlimSlice) -> Slice {
    let endpoints = object.endpoints.iter().flatten();
    let addresses = endpoints
        .flat_map(|endpoint| endpoint.addresses.iter().cloned())
        .collect();
    Slice {
        meta: meta(object),
        addresses,
    }
}

/// Returns the message of the condition with this type and status.
fn message(conditions: &[VmCondition], type_: &str, status: &str) -> Option<String> {
    let mut all = conditions.iter();
    let found = all.find(|c| c.type_ == type_ && c.status == status)?;
    found.message.clone()
}

pub(crate) fn vm(object: &VirtualMachine) -> Vm {
    let status = object.status.as_ref();
    Vm {
        meta: meta(object),
        template_hash: object.labels().get(labels::TEMPLATE_HASH).cloned(),
        run_strategy: object.spec.run_strategy.clone(),
        printable_status: status.and_then(|status| status.printable_status.clone()),
        ready: status.is_some_and(|status| status.ready),
        failure: status.and_then(|status| message(&status.conditions, "Failure", "True")),
        delete_first: object.annotations().contains_key(labels::DELETE_MACHINE),
        halted_by_restore: object.labels().contains_key(labels::HALTED_BY_RESTORE),
        hibernated_at: (object.annotations().get(labels::HIBERNATED_AT))
            .and_then(|time| time.parse().ok()),
        generation: object.metadata.generation.unwrap_or_default(),
        failed_starts: status
            .and_then(|status| status.start_failure)
            .map_or(0, |failure| failure.consecutive_fail_count),
        unmanaged: object
            .annotations()
            .get(labels::UNMANAGED)
            .is_some_and(|value| value == "true"),
    }
}

/// Converts a VMI. Scheduling failures appear on its launcher Pod first.
pub(crate) fn to_vmi(object: &VirtualMachineInstance, launcher: Option<&LauncherPod>) -> Vmi {
    let status = object.status.clone().unwrap_or_default();
    let unscheduled = message(&status.conditions, "PodScheduled", "False");
    let mut phases = status.phase_transition_timestamps.iter();
    let scheduled = phases.find(|reached| reached.phase == "Scheduled");
    let scheduled = scheduled.and_then(|reached| reached.phase_transition_timestamp.clone());
    let placed = scheduled.or_else(|| object.creation_timestamp());
    Vmi {
        meta: meta(object),
        scheduled_at: placed
            .filter(|_| status.node_name.is_some())
            .map(|time| time.0),
        address: pod_network_address(&status.interfaces),
        unschedulable: if status.node_name.is_some() {
            None
        } else {
            unscheduled.or_else(|| launcher.and_then(unschedulable))
        },
        priority_class: object.spec.priority_class_name.clone(),
        failure: message(&status.conditions, "Synchronized", "False"),
        warning: None,
        has_outdated_launcher: object.labels().contains_key(OUTDATED_LAUNCHER),
        tolerations: object.spec.tolerations.iter().map(toleration).collect(),
        guarantees: Guarantees::of(&object.spec),
        pod_addresses: None,
        migratable: migration::migratable(&status.conditions),
        pause: (status.conditions.iter())
            .find(|c| c.type_ == "Paused" && c.status == "True")
            .and_then(|condition| Pause::from_reason(condition.reason.as_deref()?)),
        evicted_since: migration::evicted_since(&status.conditions),
        phase: status.phase.unwrap_or_default(),
        host: status.node_name,
        hotplugged: status.hotplugged,
        evicted_from: status.evacuation_node_name.filter(|host| !host.is_empty()),
        launcher: launcher.map(self::launcher),
    }
}

fn toleration(spec: &k8s_openapi::api::core::v1::Toleration) -> Toleration {
    Toleration {
        key: spec.key.clone().filter(|key| !key.is_empty()),
        exists: spec.operator.as_deref() == Some("Exists"),
        value: spec.value.clone().unwrap_or_default(),
        effect: spec.effect.clone().filter(|effect| !effect.is_empty()),
    }
}

/// A guest agent also reports IPv6 addresses, and unnamed interfaces inside the guest such as `cni0`.
fn pod_network_address(interfaces: &[InstanceInterface]) -> Option<String> {
    // The network of an adopted VM may have another name.
    let named = interfaces
        .iter()
        .filter(|i| i.name.as_ref().is_some_and(|name| !name.is_empty()));
    let interface = named.min_by_key(|i| i.name.as_deref() != Some("default"))?;
    let mut addresses = interface.ip_address.iter().chain(&interface.ip_addresses);
    addresses
        .find(|address| {
            address
                .parse()
                .is_ok_and(|ip: Ipv4Addr| !ip.is_link_local())
        })
        .cloned()
}

fn launcher(pod: &LauncherPod) -> Launcher {
    let serving = pod.labels().get(labels::ENDPOINT);
    let removed_at = pod.annotations().get(labels::LEFT_ENDPOINT);
    Launcher {
        name: pod.name_any(),
        meta: meta(pod),
        serving: serving.is_some_and(|value| value == labels::ENDPOINT_SERVING),
        out_since: removed_at.and_then(|time| time.parse().ok()),
        backend_labels: pod
            .labels()
            .keys()
            .filter(|key| key.starts_with(labels::BACKEND))
            .cloned()
            .collect(),
        backend_removed: pod
            .annotations()
            .get(labels::BACKEND_REMOVED)
            .and_then(|time| time.parse().ok()),
        migration_ruled_out: pod.annotations().contains_key(labels::MIGRATION_RULED_OUT),
    }
}

pub(crate) fn ready_addresses(object: &SlimSlice) -> impl Iterator<Item = String> + '_ {
    let endpoints = object.endpoints.iter().flatten();
    endpoints
        .filter(|endpoint| endpoint.conditions.ready != Some(false))
        .flat_map(|endpoint| endpoint.addresses.iter().cloned())
}

fn unschedulable(launcher: &LauncherPod) -> Option<String> {
    let conditions = launcher.status.conditions.iter();
    let unscheduled = |c: &&guestcluster_external_apis::core::PodCondition| {
        c.type_ == "PodScheduled" && c.status == "False"
    };
    conditions
        .filter(unscheduled)
        .find_map(|condition| condition.message.clone())
}

pub(crate) fn by_name<K, T>(
    objects: &[std::sync::Arc<K>],
    convert: impl Fn(&K) -> T,
) -> BTreeMap<String, T>
where
    K: Resource,
{
    objects
        .iter()
        .map(|object| (object.name_any(), convert(object)))
        .collect()
}

pub(crate) fn network_policy<K: Resource>(object: &K) -> NetworkPolicy {
    NetworkPolicy {
        meta: meta(object),
        manifest_digest: object.annotations().get(RENDER).cloned(),
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn object<K: DeserializeOwned>(value: Value) -> K {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn reads_load_balancer_addresses() {
        let observed = service(&object(json!({
            "metadata": { "name": "a-api", "annotations": { "guestcluster.dev/render": "d" } },
            "spec": { "clusterIP": "10.98.0.7", "ports": [{ "port": 6443, "nodePort": 30001 }] },
            "status": { "loadBalancer": { "ingress": [
                { "ip": "10.79.0.1" }, { "hostname": "api.example.com" },
            ]}},
        })));
        assert_eq!(observed.cluster_ip.as_deref(), Some("10.98.0.7"));
        assert_eq!(observed.node_port, Some(30_001));
        assert_eq!(observed.load_balancer, ["10.79.0.1", "api.example.com"]);
        assert_eq!(observed.manifest_digest.as_deref(), Some("d"));
    }

    #[test]
    fn picks_pod_network_ipv4_address() {
        let address = |addresses: &[&str]| {
            let interfaces = json!([
                { "ipAddress": "10.200.0.1" },
                { "name": "default", "ipAddress": addresses[0], "ipAddresses": addresses },
            ]);
            let vmi = json!({ "metadata": {}, "spec": {}, "status": { "interfaces": interfaces } });
            to_vmi(&object(vmi), None).address
        };
        assert_eq!(address(&["fe80::1", "10.77.0.9"]).unwrap(), "10.77.0.9");
        assert_eq!(address(&["fe80::1"]), None);
    }

    #[test]
    fn headless_service_has_no_address() {
        let observed = service(&object(
            json!({ "metadata": {}, "spec": { "clusterIP": "None" } }),
        ));
        assert_eq!(observed.cluster_ip, None);
    }

    #[test]
    fn empty_slice_has_no_addresses() {
        for endpoints in [json!(null), json!([])] {
            let observed = slice(&object(json!({ "metadata": {}, "endpoints": endpoints })));
            assert_eq!(observed.addresses, [""; 0]);
        }
    }

    #[test]
    fn reads_unschedulable_reason() {
        let unscheduled =
            json!({ "type": "PodScheduled", "status": "False", "message": "0/4 nodes" });
        let waiting = json!({ "metadata": {}, "spec": {}, "status": { "phase": "Scheduling" } });
        let launcher: LauncherPod =
            object(json!({ "metadata": {}, "status": { "conditions": [unscheduled] } }));
        let observed = to_vmi(&object(waiting), Some(&launcher));
        assert_eq!(observed.unschedulable.as_deref(), Some("0/4 nodes"));
        let running = json!({ "metadata": {}, "spec": {}, "status": {
            "phase": "Running", "nodeName": "host-1",
            "interfaces": [{ "name": "default", "ipAddress": "10.77.0.9" }],
        }});
        let observed = to_vmi(&object(running), Some(&launcher));
        assert_eq!(
            (observed.unschedulable, observed.address.as_deref()),
            (None, Some("10.77.0.9"))
        );
        assert_eq!(observed.host.as_deref(), Some("host-1"));
    }

    #[test]
    fn cache_keeps_delete_machine_annotation() {
        let metadata = json!({ "annotations": { labels::DELETE_MACHINE: "" } });
        let mut marked: VirtualMachine = object(json!({ "metadata": metadata, "spec": {} }));
        crate::cache::views::slim(&mut marked);
        assert!(vm(&marked).delete_first);
    }

    #[test]
    fn reads_rejected_launcher_pod() {
        let condition =
            json!({ "type": "Synchronized", "status": "False", "message": "exceeded quota" });
        let vmi = json!({ "metadata": {}, "spec": {}, "status": { "conditions": [condition] } });
        assert_eq!(
            to_vmi(&object(vmi), None).failure.unwrap(),
            "exceeded quota"
        );
    }

    #[test]
    fn reads_vm_failure() {
        let observed = vm(&object(json!({
            "metadata": { "labels": { "guestcluster.dev/template-hash": "h" } },
            "spec": { "runStrategy": "Always" },
            "status": { "ready": false, "conditions": [
                { "type": "Failure", "status": "True", "message": "admission webhook denied" },
            ]},
        })));
        assert_eq!(
            observed.failure.as_deref(),
            Some("admission webhook denied")
        );
        assert_eq!(observed.template_hash.as_deref(), Some("h"));
        assert_eq!(observed.run_strategy.as_deref(), Some("Always"));
    }

    #[test]
    fn reads_user_data_annotations() {
        let observed = secret(&object::<k8s_openapi::api::core::v1::Secret>(json!({
            "metadata": {
                "name": "a-cp-1-user-data", "uid": "u", "resourceVersion": "7",
                "labels": { labels::MACHINE: "a-cp-1", labels::POOL: "cp" },
                "annotations": { labels::TOKEN_ID: "abcdef", labels::SCRUBBED: "true" },
            },
        })));
        assert_eq!(
            (observed.token_id.as_deref(), observed.scrubbed),
            (Some("abcdef"), true)
        );
        assert_eq!(observed.meta.machine.as_deref(), Some("a-cp-1"));
        assert_eq!(observed.meta.resource_version, "7");
    }
}
