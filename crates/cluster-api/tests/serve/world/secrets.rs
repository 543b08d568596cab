//! User-data Secrets. Machines that name the same bootstrap Secret see the same one.

use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::{Machine, Observed, UserData};
use kube::ResourceExt;

pub fn apply(observed: &mut Observed, action: &Action) {
    let machine = observed
        .machines
        .get_mut(action.machine().unwrap())
        .unwrap();
    let name = secret_name(machine);
    let written = UserData {
        name: name.clone().unwrap_or_default(),
        machine: Some(machine.name().to_owned()),
        ..UserData::default()
    };
    let secret = match action {
        Action::WriteUserData { .. } => Some(written),
        Action::ScrubUserData {
            joined, address, ..
        } => Some(UserData {
            is_scrubbed: true,
            joined: Some(joined.clone()),
            address: *address,
            ..written
        }),
        Action::RecordJoin {
            joined, address, ..
        } => {
            let annotations = machine.object.annotations_mut();
            annotations.insert(capi::JOINED.to_owned(), joined.clone());
            annotations.extend(address.map(|ip| (capi::KNOWN_ADDRESS.to_owned(), ip.to_string())));
            return;
        }
        _ => None,
    };
    for machine in observed.machines.values_mut() {
        if secret_name(machine) == name {
            machine.user_data.clone_from(&secret);
        }
    }
}

fn secret_name(machine: &Machine) -> Option<String> {
    let bootstrap = &machine.owner.as_ref()?.spec.bootstrap;
    bootstrap
        .data_secret_name
        .as_deref()
        .map(capi::user_data_secret)
}
