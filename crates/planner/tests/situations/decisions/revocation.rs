//! What a revocation waits for, and when it closes the endpoint.

use guestcluster_api::labels::ENDPOINT_CLOSED;
use guestcluster_api::names;
use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::world::Step;
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::{Snapshot, workers};
use crate::situations::spec::{assert_has, condition, merge};
use crate::situations::until;

fn revoked() -> Snapshot {
    let mut world = workers().world;
    world.step(Step::Revoke);
    Snapshot::settled(world)
}

fn unreachable() -> Snapshot {
    let mut guest = workers();
    guest.observed.guest = Probe::Unreachable("timeout".to_owned());
    guest
}

#[test]
fn revocation_names_its_first_unfinished_step() {
    let state = |guest: &Snapshot| condition(&guest.status(), "CredentialsUpToDate");
    let mut guest = revoked();
    assert_has(&state(&guest), "True");
    let secrets = &mut guest.observed.secrets;
    secrets.get_mut("g-kubeconfig").unwrap().admin_group = None;
    assert_has(&state(&guest), "the kubeconfig to be renewed");
    let damaged = &mut guest.observed.damaged_secrets;
    damaged.insert("g-ca".to_owned(), "no key".to_owned());
    assert_has(&state(&guest), "a valid CA Secret");
    guest.guest().admin_group = None;
    assert_has(&state(&guest), "the new ClusterRoleBinding");
}

#[rstest]
#[case::never_had_groups(json!(null), false)]
#[case::nothing_withdrawn(json!({ "bindings": [] }), false)]
#[case::withdrawn(json!({ "bindings": ["admin/dev"] }), true)]
#[case::unknown(json!({}), true)]
fn outage_closes_the_endpoint_if_a_withdrawn_group_may_be_bound(
    #[case] access: Value,
    #[case] closes: bool,
) {
    let mut guest = unreachable();
    guest.edit_status(|status| status.access = from_value(access).unwrap());
    assert!(!guest.kinds().contains(&"SetEndpoint"));
    guest.vm("g-cp-1").ready = false;
    assert_eq!(guest.kinds().contains(&"SetEndpoint"), closes);
}

/// The probe may be of the control plane from before a restore.
#[test]
fn bindings_are_rewritten_before_the_endpoint_opens() {
    let mut guest = workers();
    let service = guest
        .observed
        .services
        .get_mut(&names::endpoint_service("g"));
    let digest = service.unwrap().manifest_digest.as_mut().unwrap();
    digest.insert_str(0, ENDPOINT_CLOSED);
    assert_eq!(guest.kinds(), ["BindAdmins", "UnbindGroups", "SetEndpoint"]);
}

#[rstest]
#[case(workers(), false)]
#[case(revoked(), true)]
fn restore_closes_the_endpoint_only_after_a_revocation(
    #[case] guest: Snapshot,
    #[case] closes: bool,
) {
    let mut world = guest.world;
    world.take_backup();
    world.request_restore(None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Restoring)
    });
    let service = &world.observe().services[&names::endpoint_service("g")];
    let digest = service.manifest_digest.as_ref().unwrap();
    assert_eq!(digest.starts_with(ENDPOINT_CLOSED), closes);
}

#[rstest]
#[case(json!({ "security": { "groupBindings": [{ "clusterRole": "view", "group": "dev" }] } }))]
#[case(json!({ "controlPlane": { "oidc": { "issuerURL": "https://sso.example", "clientID": "g" } } }))]
fn access_is_tracked_before_a_binding_is_seen(#[case] patch: Value) {
    let mut guest = unreachable();
    assert!(guest.status().access.is_none());
    guest.world.edit(|cluster| merge(cluster, &patch));
    assert!(guest.status().access.is_some());
}

/// Earlier releases recorded group bindings only as an add-on.
#[rstest]
#[case("builtin.group-bindings", true)]
#[case("other", false)]
fn access_is_tracked_after_an_upgrade(#[case] name: &str, #[case] is_tracked: bool) {
    let mut guest = unreachable();
    let addons = json!([{ "name": name, "phase": "Ready", "message": "" }]);
    guest.edit_status(|status| status.addons = from_value(addons).unwrap());
    assert_eq!(guest.status().access.is_some(), is_tracked);
}
