//! Adds secondary NICs to a VirtualMachine.

use guestcluster_api::labels;
use guestcluster_bootstrap::{interface_name, network_data_entry};
use serde_json::{Value, json};

use crate::model::action::Object;
use crate::model::desired::Desired;
use crate::model::digest::digest;
use crate::model::networks::NicRecord;

/// The network-data is part of the VM, so it outlasts the scrubbing of user-data. The VM repeats the
/// record, which keeps its addresses claimed if the Secret is deleted.
pub(crate) fn add_nics(vm: &mut Object, desired: &Desired, record: &NicRecord) {
    if record.nics.is_empty() {
        return;
    }
    vm.body["metadata"]["annotations"][labels::NETWORKS] = json!(record.annotation());
    let spec = &mut vm.body["spec"]["template"]["spec"];
    for nic in &record.nics {
        let name = interface_name(&nic.network.name);
        let mac = mac_address(&format!("{}/{}/{name}", desired.identity.uid, vm.name));
        if let Value::Array(networks) = &mut spec["networks"] {
            networks
                .push(json!({ "name": name, "multus": { "networkName": nic.network.attachment } }));
        }
        if let Value::Array(interfaces) = &mut spec["domain"]["devices"]["interfaces"] {
            interfaces
                .push(json!({ "name": name, "bridge": {}, "model": "virtio", "macAddress": mac }));
        }
        for volume in spec["volumes"].as_array_mut().into_iter().flatten() {
            if let Some(Value::String(data)) = volume.pointer_mut("/cloudInitNoCloud/networkData") {
                data.push_str(&network_data_entry(
                    &nic.network,
                    &mac,
                    nic.address.as_deref(),
                ));
            }
        }
    }
}

/// Derives a locally administered unicast address. The letter in its first byte keeps YAML 1.1 parsers
/// from reading it as a number.
fn mac_address(seed: &str) -> String {
    let hash = digest(seed, 10);
    let bytes = [0, 2, 4, 6, 8].map(|at| &hash[at..at + 2]);
    format!("0e:{}", bytes.join(":"))
}
