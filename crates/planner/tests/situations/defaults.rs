//! The defaults that a guest records.

#![cfg(test)]

use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::features::addons;
use guestcluster_planner::lifecycle::promotion::promote;
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{Observed, Predecessor, Probe};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::rollback::alter;
use super::{prod, settled, world};

fn guest(spec: &Value) -> GuestCluster {
    let mut guest = json!(prod().control_plane(1).build());
    let oidc = json!({ "issuerURL": "https://login.example.com", "clientID": "a", "groupsClaim": "groups" });
    guest["spec"]["controlPlane"]["oidc"] = oidc;
    json_patch::merge(&mut guest["spec"], spec);
    from_value(guest).unwrap()
}

fn running(world: &World) -> ResolvedGuest {
    world.cluster().unwrap().clone().into()
}

fn values(spec: &GuestClusterSpec) -> Value {
    let prefix = &spec.control_plane.oidc.as_ref().unwrap().groups_prefix;
    json!([
        spec.encrypts_at_rest(),
        prefix,
        spec.load_balancers.is_enabled(),
        spec.max_per_host_policy,
        [
            spec.addons.metrics_server == Some(true),
            spec.security.effective_kubelet_certificates().is_some(),
            spec.backups().is_some(),
            spec.volumes.iter().any(|own| own.enabled),
        ]
    ])
}

fn all_off() -> Value {
    json!({
        "controlPlane": { "encryptionAtRest": false, "oidc": { "groupsPrefix": "" } },
        "loadBalancers": { "enabled": false }, "maxPerHostPolicy": "Report",
        "security": { "kubeletCertificates": "SelfSigned" }, "backup": { "enabled": false },
        "volumes": { "enabled": false }, "addons": { "metricsServer": false },
    })
}

#[rstest]
#[case(json!({}), json!([true, "oidc:", true, "Enforce", [true, true, true, true]]))]
#[case(all_off(), json!([false, "", false, "Report", [false, false, false, false]]))]
#[case(
    json!({ "controlPlane": { "apiServer": { "extraArgs": { "encryption-provider-config": "/kms", "oidc-groups-prefix": "own:" } } } }),
    json!([false, null, true, "Enforce", [true, true, true, true]])
)]
fn a_new_guest_has_them_unless_it_declines(#[case] spec: Value, #[case] expected: Value) {
    let world = settled(guest(&spec));
    assert_eq!(values(&running(&world).running), expected);
    assert_eq!(world.cluster().unwrap().spec, guest(&spec).spec);
    assert_eq!(
        json!(world.observe().secrets.contains_key("prod-encryption")),
        expected[0]
    );
}

#[test]
fn writing_them_out_replaces_no_machine() {
    let mut world = settled(guest(&json!({})));
    let (machines, spec) = (world.running(), running(&world).running);
    assert_eq!(running(&world).defaults_in_force().len(), 9);
    world.edit(|guest| guest.spec = GuestClusterSpec::clone(&spec));
    settle(&mut world);
    assert_eq!(
        (world.running(), running(&world).defaults_in_force()),
        (machines, vec![])
    );
}

#[test]
fn they_return_after_an_older_crd_has_pruned_them() {
    let mut world = settled(guest(&json!({})));
    let (machines, recorded) = (world.running(), world.status().defaults);
    alter(&mut world, &json!({ "status": { "defaults": null } }));
    settle(&mut world);
    assert_eq!(
        (world.running(), world.status().defaults),
        (machines, recorded)
    );
}

#[test]
fn a_guest_with_a_key_encrypts_without_any_record() {
    let world = settled(guest(&json!({})));
    let mut stored = world.cluster().unwrap().clone();
    let status = GuestClusterStatus {
        defaults: Vec::new(),
        newer_settings: None,
        revision: None,
        ..world.status()
    };
    stored.status = Some(status.clone());
    let desired = Desired::parse(&stored, &Settings::default()).unwrap();
    let mut observed = world.observe();
    for secret in observed.secrets.values_mut() {
        secret.record = None;
    }
    stored.status = promote(&desired, &observed, &status, world.now());
    assert!(ResolvedGuest::new(stored).running.encrypts_at_rest());
}

/// Returns the defaults of a new GuestCluster that finds the CAs of a guest with this record.
fn taken_back(record: Option<String>, has_recorded: bool) -> Vec<String> {
    let (mut stored, new) = (guest(&json!({})), world(guest(&json!({}))));
    let step = |stored: &mut GuestCluster, observed: &Observed| {
        let desired = Desired::parse(stored, &Settings::default()).unwrap();
        let status = stored.status.clone().unwrap_or_default();
        stored.status = promote(&desired, observed, &status, new.now()).or(Some(status));
    };
    if has_recorded {
        step(&mut stored, &new.observe());
        assert!(!stored.defaults().is_empty());
    }
    let predecessor = Some(Predecessor {
        uid: "old".to_owned(),
        record,
        ..Predecessor::default()
    });
    step(
        &mut stored,
        &Observed {
            predecessor,
            ..new.observe()
        },
    );
    stored.defaults().entries()
}

/// The cache may show the CAs only after the GuestCluster.
#[rstest]
fn a_take_back_has_those_of_the_earlier_guest(#[values(false, true)] sees_cas_late: bool) {
    assert_eq!(taken_back(None, sees_cas_late), [""; 0]);
    let old = settled(guest(
        &json!({ "controlPlane": { "apiServer": { "extraArgs": { "encryption-provider-config": "/kms" } } } }),
    ));
    let lasting = old.observe().secrets["prod-ca"].record.clone();
    for record in [lasting, Some(record::for_recreation(&running(&old), false))] {
        assert_eq!(taken_back(record, sees_cas_late), old.status().defaults);
    }
    assert_eq!(old.status().defaults.len(), 8);
}

#[test]
fn a_paused_guest_records_none() {
    let mut world = world(guest(&json!({ "paused": true })));
    settle(&mut world);
    assert_eq!(world.status().defaults, [""; 0]);
}

#[test]
fn a_switch_that_is_off_is_no_edit_of_a_stored_guest() {
    let mut stored = guest(&all_off());
    stored.spec.control_plane.oidc = None;
    // Release 0.3.0 had no way to write these.
    stored.spec.addons.metrics_server = None;
    (
        stored.spec.security.kubelet_certificates,
        stored.spec.backup,
        stored.spec.volumes,
    ) = (None, None, None);
    let mut revision = guest(&json!({})).spec.without_operations();
    revision.control_plane.oidc = None;
    stored.status = from_value(
        json!({ "initialised": true, "revision": { "spec": json!(revision).to_string() } }),
    )
    .unwrap();
    let guest = ResolvedGuest::new(stored);
    assert_eq!(
        GuestClusterSpec::clone(&guest.running).without_operations(),
        revision
    );
    assert_eq!(guest.waiting(), [""; 0]);
}

#[test]
fn a_second_metrics_server_waits_for_a_node_of_its_own() {
    let world = settled(prod().control_plane(3).build());
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let replicas = |observed: &Observed| {
        let all = addons::built_in(&desired, observed).into_iter();
        let mut objects = all.flat_map(|addon| addon.objects);
        let found = objects.find(|object| {
            object["kind"] == "Deployment"
                && object["metadata"]["name"] == "guestcluster-metrics-server"
        });
        found.unwrap()["spec"]["replicas"].clone()
    };
    let mut observed = world.observe();
    assert_eq!(replicas(&observed), 2);
    assert_eq!(replicas(&Observed::default()), 2);
    let Probe::Known(guest) = &mut observed.guest else {
        panic!("the guest is unreachable");
    };
    guest
        .nodes
        .retain(|name, _| !name.contains("-cp-") || name.ends_with("-1"));
    assert_eq!(replicas(&observed), 1);
}

#[test]
fn one_field_of_backup_leaves_the_others() {
    let backup = |spec| json!(running(&settled(guest(&spec))).running.backup);
    let mut expected = backup(json!({}));
    expected["keep"] = json!(14);
    assert_eq!(backup(json!({ "backup": { "keep": 14 } })), expected);
}
