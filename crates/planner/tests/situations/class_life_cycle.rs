//! Classes during pauses, restores and take-backs.

#![cfg(test)]

use std::sync::Arc;

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::conditions::Reason;
use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::class::{refuse_restore, reject};
use guestcluster_planner::report::class::guest_status;
use guestcluster_simulator::build::start;
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::classes::{Site, assert_contains, class, guest, running};
use super::settled;

/// Returns a guest that got its machines before its namespace had classes.
fn classless() -> GuestCluster {
    let mut guest = Site::new(&json!({})).create_equal("g");
    guest.status = Some(settled(guest.clone()).status());
    guest
}

/// Applies a merge patch to the tenant's spec, as the API server would.
fn patch(guest: &mut GuestCluster, spec: &Value) {
    let mut stored = json!(guest);
    json_patch::merge(&mut stored["spec"], spec);
    *guest = from_value(stored).unwrap();
    *guest.metadata.generation.as_mut().unwrap() += 1;
}

#[test]
fn guest_that_is_paused_when_classes_arrive_cannot_grow() {
    let (site, mut guest) = (Site::new(&json!({})), classless());
    patch(&mut guest, &json!({ "paused": true }));
    assert_eq!(site.admit(&mut guest), "");
    let larger = json!({ "controlPlane": { "machine": { "cpu": 16 } } });
    patch(&mut guest, &larger);
    site.admit(&mut guest);
    patch(&mut guest, &json!({ "paused": false }));
    assert_contains(&site.admit(&mut guest), "classRef.name is required");
    assert_eq!(running(&guest).control_plane.machine.cpu, 2);
}

/// `adopt` creates a paused guest without a class.
#[test]
fn paused_guest_without_an_accepted_spec_is_admitted_again() {
    let (mut site, mut guest) = (Site::new(&json!({})), classless());
    (guest.status, guest.spec.paused) = (None, true);
    assert_contains(&site.admit(&mut guest), "classRef.name is required");
    site.namespace.annotations = None;
    assert_eq!(site.admit(&mut guest), "");
    assert!(guest.effective_spec().is_some());
}

/// The conditions of a paused guest are written once, so they must not show a passing state.
#[test]
fn pause_drops_a_pending_rejection_and_keeps_the_spec() {
    let site = Site::new(&json!({}));
    let mut guest = site.create("g");
    let smaller = json!({ "workers": [{ "name": "w", "replicas": 0 }] });
    patch(&mut guest, &smaller);
    let pending = reject(
        &guest.clone().into(),
        Reason::Pending,
        "classes are not listed yet",
    );
    guest.status = Some(guest_status(&guest.clone().into(), Some(pending), start()));
    patch(&mut guest, &json!({ "paused": true }));
    assert_eq!(site.admit(&mut guest), "");
    assert_eq!(running(&guest).workers[0].replicas, 1);
    patch(&mut guest, &json!({ "paused": false }));
    assert_eq!(site.admit(&mut guest), "");
    assert_eq!(running(&guest).workers[0].replicas, 0);
}

#[test]
fn version_stays_until_a_restore_ends() {
    let mut site = Site::new(&json!({ "defaultVersion": "v1.35.1" }));
    let mut guest = site.create("g");
    let restore = |phase| RestoreStatus {
        version: "v1.35.1".to_owned(),
        phase,
        ..RestoreStatus::default()
    };
    guest.status.as_mut().unwrap().restore = Some(restore(RestorePhase::Restoring));
    (site.class, site.update) = (Some(class(&json!({ "revision": "2" }))), true);
    assert_contains(&site.admit(&mut guest), "until the restore ends");
    assert_eq!(running(&guest).version, "v1.35.1");
    guest.status.as_mut().unwrap().restore = Some(restore(RestorePhase::Completed));
    assert_eq!(site.admit(&mut guest), "");
    assert_eq!(running(&guest).version, "v1.36.3");
}

/// Returns a guest whose namespace was just tied to a class that would add a setting.
fn tied() -> (Site, GuestCluster) {
    let site = Site::new(&json!({ "template": { "node": { "ntpServers": ["ntp.example"] } } }));
    let mut guest = classless();
    assert_eq!(site.admit(&mut guest), "");
    (site, guest)
}

fn assert_runs_without_the_class(guest: &GuestCluster) {
    assert_eq!(json!(running(guest).node), json!(classless().spec.node));
}

#[test]
fn patch_that_names_the_first_class_can_be_reverted() {
    let (site, mut guest) = tied();
    let revert = json!({ "spec": { "classRef": null } }).to_string();
    let restore = json!({ "id": 1, "revertPatch": revert });
    let edit = json!({ "classRef": { "name": "standard" }, "restore": restore });
    patch(&mut guest, &edit);
    assert_eq!(site.admit(&mut guest), "");
    let revert = json!({ "classRef": null, "restore": { "revertPatch": null } });
    patch(&mut guest, &revert);
    assert_eq!(site.admit(&mut guest), "");
    assert_runs_without_the_class(&guest);
}

#[test]
fn earlier_spec_stays_in_force_when_a_class_is_named_beside_a_held_patch() {
    let (site, mut guest) = tied();
    let revert = json!({ "spec": { "controlPlane": { "replicas": 1 } } }).to_string();
    let restore = json!({ "id": 1, "revertPatch": revert });
    let edit = json!({ "controlPlane": { "replicas": 3 }, "restore": restore });
    patch(&mut guest, &edit);
    site.admit(&mut guest);
    patch(&mut guest, &json!({ "classRef": { "name": "standard" } }));
    assert_eq!(site.admit(&mut guest), "");
    assert_runs_without_the_class(&guest);
}

/// The guest was created before its namespace got the tenant label `acme`.
#[rstest]
#[case(json!({}))]
#[case(json!({ "tenant": "tenant-a" }))]
fn guest_that_is_taken_back_keeps_its_tenant(#[case] spec: Value) {
    let mut site = Site::new(&json!({ "tenantQuotas": [{ "tenant": "acme", "cpu": 4 }] }));
    site.namespace.labels = from_value(json!({ "guestcluster.dev/tenant": "acme" })).unwrap();
    site.tenant = Some("tenant-a");
    let mut guest = guest("g", &spec);
    assert_eq!(site.admit(&mut guest), "");
    assert_eq!(running(&guest).tenant.as_deref(), Some("tenant-a"));
    let larger = json!({ "pool": { "replicas": 2 } });
    assert_contains(&site.edit(&mut guest, &larger), "Tenant acme would exceed");
}

/// Returns the class's backup location after a merge patch. `s3` patches the bucket.
fn location(patch: &Value) -> Value {
    let mut location = json!({
        "s3": { "endpoint": "https://s3.example.com", "bucket": "class", "credentialsSecret": "s3" },
        "keySecret": "key",
    });
    json_patch::merge(&mut location, patch);
    let mut take = |key: &str| location.as_object_mut().unwrap().remove(key);
    json!({ "destination": { "s3": take("s3"), "pvc": take("pvc") }, "keySecret": take("keySecret") })
}

fn restoring(site: &Site, patch: &Value) -> GuestCluster {
    let mut location = location(patch);
    location["file"] = json!("f");
    let mut guest = guest(
        "g",
        &json!({ "restore": { "id": 1, "location": location } }),
    );
    assert_eq!(site.admit(&mut guest), "");
    guest
}

#[rstest]
#[case(json!({}), true)]
#[case(json!({ "s3": { "endpoint": "https://s3.example.com/", "prefix": "old" } }), true)]
#[case(json!({ "s3": { "bucket": "allowed" } }), true)]
#[case(json!({ "s3": null, "pvc": { "claimName": "used" } }), true)]
#[case(json!({ "s3": { "endpoint": "https://tenant.example.com" } }), false)]
#[case(json!({ "s3": { "bucket": "other" } }), false)]
#[case(json!({ "s3": { "credentialsSecret": "other" } }), false)]
#[case(json!({ "keySecret": "other" }), false)]
#[case(json!({ "s3": null, "pvc": { "claimName": "other" } }), false)]
#[case(json!({ "s3": null, "pvc": { "claimName": "used" }, "keySecret": "other" }), false)]
#[case(json!({ "s3": null, "pvc": { "claimName": "g.upload-0123abcd" } }), true)]
#[case(json!({ "s3": null, "pvc": { "claimName": "other.upload-0123abcd" } }), false)]
fn restore_reads_only_allowed_or_used_locations(#[case] patch: Value, #[case] is_allowed: bool) {
    let site = Site::new(&json!({
        "template": { "backup": location(&json!({})) },
        "allowedOverrides": [{ "path": "backup.destination.s3.bucket", "values": ["allowed"] }],
    }));
    let mut used = location(&json!({ "s3": null, "pvc": { "claimName": "used" } }));
    used["file"] = json!("earlier");
    let mut backup =
        GuestClusterBackup::new("b", from_value(json!({ "clusterName": "g" })).unwrap());
    backup.status = from_value(json!({ "location": used })).unwrap();
    let refusal = refuse_restore(&restoring(&site, &patch).into(), || {
        Some(vec![Arc::new(backup)])
    });
    assert_eq!(refusal.is_none(), is_allowed);
}

#[test]
fn refused_restore_creates_nothing() {
    let mut guest = restoring(&Site::new(&json!({})), &json!({}));
    guest.status = refuse_restore(&guest.clone().into(), || Some(Vec::new()));
    assert_eq!(refuse_restore(&guest.clone().into(), || None), None);
    let mut world = super::world(guest);
    super::until(&mut world, |world| {
        let conditions = world.status().conditions;
        conditions
            .iter()
            .any(|c| c.reason == "RestoreFailed" && c.message.contains("is not allowed"))
    });
    assert_eq!(world.running(), [""; 0]);
}
