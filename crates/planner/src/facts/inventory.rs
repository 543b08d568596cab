//! Maps each machine to its tenant, guest, VM, VMI, launcher Pod and host.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels;
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance};
use kube::{Resource, ResourceExt};

/// Objects with machine labels.
#[derive(Clone, Debug, Default)]
pub struct Objects<'a> {
    /// VMs.
    pub vms: Vec<&'a VirtualMachine>,
    /// VMIs.
    pub vmis: Vec<&'a VirtualMachineInstance>,
    /// Launcher Pods, including terminated ones.
    pub launchers: Vec<&'a LauncherPod>,
}

/// Run state of a machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// The VMI is missing or has terminated.
    #[default]
    Off,
    /// The VMI is not scheduled yet.
    Pending,
    /// Running.
    Running,
    /// Live-migrating to this host.
    MigratingTo(String),
}

/// One machine, from its tenant to its host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Link {
    /// Tenant of the guest.
    pub tenant: String,
    /// Namespace of all its objects.
    pub namespace: String,
    /// Name of the GuestCluster.
    pub cluster: String,
    /// Name of the machine and of its Node in the guest.
    pub machine: String,
    /// `control-plane` or `worker`.
    pub role: String,
    /// Pool.
    pub pool: String,
    /// VM name. `None` if the VM was deleted and its VMI still runs.
    pub vm: Option<String>,
    /// VMI phase.
    pub vmi: Option<String>,
    /// Active launcher Pod.
    pub pod: Option<String>,
    /// Current host.
    pub host: Option<String>,
    /// Run state.
    pub state: State,
}

/// Returns a link for each machine with a VM or VMI, sorted by namespace, guest and machine.
pub fn links(objects: &Objects<'_>) -> Vec<Link> {
    let (vms, vmis) = (by_machine(&objects.vms), by_machine(&objects.vmis));
    let mut launchers: BTreeMap<Key<'_>, Vec<&LauncherPod>> = BTreeMap::new();
    for pod in &objects.launchers {
        if let Some(key) = key(*pod).filter(|_| !is_terminated(pod)) {
            launchers.entry(key).or_default().push(pod);
        }
    }
    let keys: BTreeSet<_> = vms.keys().chain(vmis.keys()).copied().collect();
    let link = |key: Key<'_>| {
        let pods = launchers.get(&key).map_or(&[][..], Vec::as_slice);
        let (vm, vmi) = (vms.get(&key), vmis.get(&key));
        let labels = vm
            .map(|vm| vm.labels())
            .or_else(|| vmi.map(|vmi| vmi.labels()));
        let label_value = |label: &str| labels.and_then(|all| all.get(label)).cloned();
        let status = vmi.and_then(|vmi| vmi.status.as_ref());
        let phase = status.and_then(|status| status.phase.clone());
        let is_active = vmi.is_some() && !is_terminal_phase(phase.as_deref());
        let node_name = status.and_then(|status| status.node_name.clone());
        let host = node_name.filter(|host| is_active && !host.is_empty());
        let pod = launcher(pods, host.as_deref()).filter(|_| is_active);
        Link {
            tenant: label_value(labels::TENANT).unwrap_or_default(),
            namespace: key.0.to_owned(),
            cluster: key.1.to_owned(),
            machine: key.2.to_owned(),
            role: label_value(labels::ROLE).unwrap_or_default(),
            pool: label_value(labels::POOL).unwrap_or_default(),
            vm: vm.map(|vm| vm.name_any()),
            vmi: vmi.map(|_| phase.unwrap_or_else(|| "Pending".to_owned())),
            pod: pod.map(ResourceExt::name_any),
            state: state(pods, host.as_deref(), is_active),
            host,
        }
    };
    keys.into_iter().map(link).collect()
}

/// Namespace, guest and machine.
type Key<'a> = (&'a str, &'a str, &'a str);

fn key<K: Resource>(object: &K) -> Option<Key<'_>> {
    let label = |name: &str| object.labels().get(name).map(String::as_str);
    let namespace = object.meta().namespace.as_deref()?;
    Some((namespace, label(labels::CLUSTER)?, label(labels::MACHINE)?))
}

fn by_machine<'a, K: Resource>(objects: &[&'a K]) -> BTreeMap<Key<'a>, &'a K> {
    let keyed = objects
        .iter()
        .map(|object| key(*object).map(|key| (key, *object)));
    keyed.flatten().collect()
}

fn is_terminal_phase(phase: Option<&str>) -> bool {
    matches!(phase, Some("Succeeded" | "Failed"))
}

/// Returns whether a launcher Pod has terminated, and so released its disks.
pub fn is_terminated(pod: &LauncherPod) -> bool {
    is_terminal_phase(pod.status.phase.as_deref())
}

fn is_on_host(pod: &LauncherPod, host: Option<&str>) -> bool {
    host.is_some() && pod.spec.node_name.as_deref() == host
}

/// Returns a VMI's active launcher Pod. Live migration leaves several, so this prefers the Pod on
/// the VMI's host, then one that is not terminating, then the newest.
pub fn launcher<'a>(pods: &[&'a LauncherPod], host: Option<&str>) -> Option<&'a LauncherPod> {
    let rank = |pod: &&LauncherPod| {
        let meta = pod.meta();
        let created = meta.creation_timestamp.as_ref().map(|time| time.0);
        let is_live = meta.deletion_timestamp.is_none();
        (is_on_host(pod, host), is_live, created)
    };
    pods.iter().copied().max_by_key(rank)
}

fn state(pods: &[&LauncherPod], host: Option<&str>, is_active: bool) -> State {
    match (is_active, host) {
        (false, _) => State::Off,
        (true, None) => State::Pending,
        (true, Some(_)) => {
            let mut targets = pods.iter().filter(|pod| {
                let is_live = pod.meta().deletion_timestamp.is_none();
                is_live && !is_on_host(pod, host)
            });
            let target = targets.find_map(|pod| pod.spec.node_name.clone());
            target.map_or(State::Running, State::MigratingTo)
        }
    }
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;
    use serde_json::{Value, json};

    use super::*;

    fn object<K: DeserializeOwned>(name: &str, mut rest: Value) -> K {
        rest["metadata"] = json!({
            "name": name, "namespace": "tenant-a",
            "labels": {
                labels::TENANT: "acme", labels::CLUSTER: "prod", labels::MACHINE: "prod-cp-1",
                labels::ROLE: "control-plane", labels::POOL: "cp",
            },
        });
        serde_json::from_value(rest).unwrap()
    }

    fn vm() -> VirtualMachine {
        object("prod-cp-1", json!({ "spec": {} }))
    }

    fn vmi(phase: &str, host: Option<&str>) -> VirtualMachineInstance {
        let status = json!({ "phase": phase, "nodeName": host });
        object("prod-cp-1", json!({ "spec": {}, "status": status }))
    }

    fn pod(name: &str, host: Option<&str>, phase: &str) -> LauncherPod {
        let (spec, status) = (json!({ "nodeName": host }), json!({ "phase": phase }));
        object(name, json!({ "spec": spec, "status": status }))
    }

    fn link(vmi: Option<&VirtualMachineInstance>, launchers: &[LauncherPod]) -> Link {
        let vm = vm();
        let objects = Objects {
            vms: vec![&vm],
            vmis: vmi.into_iter().collect(),
            launchers: launchers.iter().collect(),
        };
        let mut links = links(&objects);
        assert_eq!(links.len(), 1);
        links.remove(0)
    }

    #[test]
    fn links_tenant_to_host() {
        let running = vmi("Running", Some("host-1"));
        let pods = [
            pod("old", Some("host-2"), "Succeeded"),
            pod("now", Some("host-1"), "Running"),
        ];
        let owned = |value: &str| value.to_owned();
        assert_eq!(
            link(Some(&running), &pods),
            Link {
                tenant: owned("acme"),
                namespace: owned("tenant-a"),
                cluster: owned("prod"),
                machine: owned("prod-cp-1"),
                role: owned("control-plane"),
                pool: owned("cp"),
                vm: Some(owned("prod-cp-1")),
                vmi: Some(owned("Running")),
                pod: Some(owned("now")),
                host: Some(owned("host-1")),
                state: State::Running,
            }
        );
    }

    #[test]
    fn migrating_machine_reports_source_pod() {
        let running = vmi("Running", Some("host-1"));
        let pods = [
            pod("target", Some("host-3"), "Running"),
            pod("source", Some("host-1"), "Running"),
        ];
        let observed = link(Some(&running), &pods);
        assert_eq!(observed.state, State::MigratingTo("host-3".to_owned()));
        assert_eq!(observed.pod.as_deref(), Some("source"));
    }

    #[test]
    fn unscheduled_vmi_is_waiting() {
        let observed = link(
            Some(&vmi("Scheduling", None)),
            &[pod("new", None, "Pending")],
        );
        assert_eq!((observed.state, observed.host), (State::Pending, None));
        assert_eq!(observed.pod.as_deref(), Some("new"));
    }

    #[test]
    fn missing_or_finished_vmi_is_off() {
        let finished = vmi("Succeeded", Some("host-1"));
        for vmi in [None, Some(&finished)] {
            let observed = link(vmi, &[]);
            assert_eq!(
                (observed.state, observed.host, observed.pod),
                (State::Off, None, None)
            );
        }
    }
}
