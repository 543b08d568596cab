//! Which addresses a kubelet may ask for, and when its request is expected.

use guestcluster_api::names;
use guestcluster_api::spec::KubeletCertificates;
use guestcluster_planner::model::action::Requeue;
use guestcluster_planner::model::networks::Nic;
use guestcluster_simulator::build::cluster;
use k8s_openapi::jiff::SignedDuration;

use super::{Snapshot, world};

fn guest() -> Snapshot {
    let verified = Some(KubeletCertificates::Verified);
    let guest = cluster("g").with(|spec| spec.security.kubelet_certificates = verified);
    Snapshot::settled(world(guest.build()))
}

fn ask_for(guest: &mut Snapshot, address: &str) {
    let request = &mut guest.observed.security.requests.as_mut().unwrap()[0];
    request.approved = false;
    request.identity.as_mut().unwrap().names = vec![address.parse().unwrap()];
}

#[test]
fn secondary_nic_allows_only_its_own_address() {
    let mut guest = guest();
    let user_data = guest
        .observed
        .secrets
        .get_mut(&names::user_data_secret("g-cp-1"));
    user_data.unwrap().networks.nics.push(Nic {
        address: Some("192.0.2.10/24".to_owned()),
        ..Nic::default()
    });
    ask_for(&mut guest, "192.0.2.10");
    assert_eq!(guest.kinds(), ["ApproveCertificate"]);
    ask_for(&mut guest, "192.0.2.11");
    assert_eq!(guest.kinds(), ["DenyCertificate"]);
}

#[test]
fn polls_only_while_a_new_machine_has_no_valid_request() {
    let polls =
        |guest: &Snapshot| matches!(guest.plan().requeue, Requeue::At(_, "kubelet certificate"));
    let mut guest = guest();
    let now = Some(guest.world.now());
    guest.vm("g-cp-1").meta.created = now;
    guest.vmi("g-cp-1").meta.created = now;
    assert!(!polls(&guest));
    ask_for(&mut guest, "192.0.2.11");
    guest.observed.security.requests.as_mut().unwrap()[0].denial = Some("not its own".to_owned());
    assert!(polls(&guest));
    guest.world.skip(SignedDuration::from_mins(10));
    assert!(!polls(&guest));
}
