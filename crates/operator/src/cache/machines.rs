//! Reads a guest's machines, and the Services and Secrets through which they are reached.

use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::{labels, names};
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use guestcluster_planner::facts::inventory;
use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::store::NamespacedName;
use kube::{Resource, ResourceExt};

use super::convert;
use super::stores::{Stores, of_cluster};
use super::views::{SERVICE_NAME, SlimSlice};

/// Returns only the VMs, VMIs, Services, EndpointSlices and Secrets.
pub(crate) fn of_guest(stores: &Stores, key: &NamespacedName, uid: &str) -> Observed {
    let launchers = launchers(stores, key, uid);
    let vmi = |vmi: &VirtualMachineInstance| {
        let pods = launchers.get(&vmi.name_any());
        let mut converted = convert::to_vmi(vmi, pods.and_then(|pods| launcher_of(vmi, pods)));
        let target = pods.and_then(|pods| convert::target_address(vmi, pods));
        converted.pod_addresses = convert::pod_addresses(vmi, pods.map_or(&[], Vec::as_slice));
        // OVN-Kubernetes serves DHCP itself, so without a guest agent such a VMI reports no address.
        let current = converted
            .pod_addresses
            .as_ref()
            .and_then(|pods| pods.current.clone());
        converted.address = target.or(current).or(converted.address);
        converted
    };
    let mut observed = Observed {
        secrets: convert::by_name(&of_cluster(&stores.secrets, key, uid), convert::secret),
        services: convert::by_name(&of_cluster(&stores.services, key, uid), convert::service),
        vms: convert::by_name(&of_cluster(&stores.vms, key, uid), convert::vm),
        vmis: convert::by_name(&of_cluster(&stores.vmis, key, uid), vmi),
        ..Observed::default()
    };
    for slice in of_cluster(&stores.slices, key, uid) {
        add_slice(&mut observed, &key.name, &slice);
    }
    observed
}

/// Kubernetes copies a Service's labels to the slices that it creates, and gives their names a suffix.
fn add_slice(observed: &mut Observed, cluster: &str, slice: &SlimSlice) {
    let name = slice.name_any();
    match slice.labels().get(labels::MACHINE) {
        Some(machine) if *machine == name => {
            observed.slices.insert(name, convert::slice(slice));
        }
        Some(machine) => {
            let service = observed.services.get_mut(machine);
            if let Some(selected) = service.and_then(|service| service.selected.as_mut()) {
                selected.extend(convert::ready_addresses(slice));
            }
        }
        None if slice.labels().get(SERVICE_NAME) == Some(&names::endpoint_service(cluster)) => {
            observed.serving.extend(convert::ready_addresses(slice));
        }
        // Mirrors and the Service of a restore have the guest's labels too.
        None => {}
    }
}

fn launcher_of<'a>(
    vmi: &VirtualMachineInstance,
    pods: &'a [Arc<LauncherPod>],
) -> Option<&'a LauncherPod> {
    let status = vmi.status.as_ref();
    let host = status.and_then(|status| status.node_name.as_deref());
    let pods: Vec<_> = pods.iter().map(AsRef::as_ref).collect();
    inventory::launcher(&pods, host)
}

/// Returns launcher Pods by machine, oldest first.
pub(crate) fn launchers(
    stores: &Stores,
    key: &NamespacedName,
    uid: &str,
) -> BTreeMap<String, Vec<Arc<LauncherPod>>> {
    let mut launchers = of_cluster(&stores.launchers, key, uid);
    launchers.sort_by_key(|pod| pod.meta().creation_timestamp.as_ref().map(|time| time.0));
    let mut by_machine: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for pod in launchers {
        if let Some(machine) = convert::meta(pod.as_ref()).machine {
            by_machine.entry(machine).or_default().push(pod);
        }
    }
    by_machine
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn picks_active_launcher_during_migration() {
        let pod = |name: &str, host: &str| -> Arc<LauncherPod> {
            let pod = json!({ "metadata": { "name": name }, "spec": { "nodeName": host } });
            Arc::new(serde_json::from_value(pod).unwrap())
        };
        let pods = [
            pod("first", "host-1"),
            pod("again", "host-1"),
            pod("target", "host-2"),
        ];
        let chosen = |host: Option<&str>| {
            let status = json!({ "nodeName": host });
            let vmi = json!({ "metadata": {}, "spec": {}, "status": status });
            let vmi = serde_json::from_value(vmi).unwrap();
            launcher_of(&vmi, &pods).unwrap().name_any()
        };
        assert_eq!(chosen(Some("host-1")), "again");
        assert_eq!(chosen(Some("host-2")), "target");
        assert_eq!(
            chosen(None),
            "target",
            "an unscheduled VMI uses the newest Pod"
        );
    }

    #[test]
    fn only_the_endpoint_has_api_servers() {
        let mut observed = Observed::default();
        for (name, service, ip) in [
            ("any-name", "prod-api", "10.0.0.1"),
            (
                "prod-restore-1-snapshot-b4n8q",
                "prod-restore-1-snapshot",
                "10.0.0.2",
            ),
            ("prod-api-x7k2p", "other", "10.0.0.3"),
        ] {
            let metadata = json!({ "name": name, "labels": { SERVICE_NAME: service } });
            let slice = json!({ "metadata": metadata, "endpoints": [{ "addresses": [ip] }] });
            let mut slice: SlimSlice = serde_json::from_value(slice).unwrap();
            crate::cache::views::slim(&mut slice);
            add_slice(&mut observed, "prod", &slice);
        }
        assert_eq!(Vec::from_iter(observed.serving), ["10.0.0.1"]);
    }
}
