//! Objects stored by release c488068 must keep their meaning and their hashes: a changed hash would
//! replace running VMs when the operator is upgraded.
//!
//! `compat/objects` holds what kube-apiserver returned under that release's CRDs.
//! `compat/hashes.json` holds what [`hashes`] returned when compiled against that release. Never
//! regenerate either from newer code, nor `compat/backups`, which release 0ab9767 stored.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod e36c536;
mod release_6d4f2f69;
mod release_8df3e22;
mod release_8f77208;
mod stored_guest;

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::conditions::Reason;
use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::features::addons::inventory::{Entry, ObjectId};
use guestcluster_planner::features::backup;
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

fn fixture<T: DeserializeOwned>(name: &str) -> T {
    let text = std::fs::read_to_string(format!("compat/{name}.json")).unwrap();
    serde_json::from_str(&text).unwrap()
}

fn hashes(cluster: &GuestCluster) -> Value {
    let desired = Desired::parse(cluster, &Settings::default()).unwrap();
    let templates: Map<_, _> = (desired.pools.iter())
        .map(|pool| {
            (
                pool.name.clone(),
                manifests::template_hash(&desired, pool).into(),
            )
        })
        .collect();
    let endpoint = ("192.0.2.1".to_owned(), 6443);
    let sans = ["api.example.com".to_owned()];
    json!({
        "templates": templates,
        "kubeadmConfig": manifests::configuration_digest(&desired, &endpoint, &sans),
        "goldenImage": manifests::golden_name(&desired),
        "firmwareUUID": manifests::firmware_uuid(&desired, "cp-1"),
    })
}

#[test]
fn stored_guest_clusters_parse_and_keep_their_hashes() {
    for (name, released) in fixture::<Map<_, _>>("hashes") {
        let cluster = fixture(&format!("objects/{name}"));
        assert_eq!(hashes(&cluster), released, "{name}");
    }
}

#[test]
fn a_stored_host_maintenance_keeps_its_spec() {
    let stored: Value = fixture("objects/hostmaintenance");
    let parsed: HostMaintenance = fixture("objects/hostmaintenance");
    for (field, value) in stored["spec"].as_object().unwrap() {
        assert_eq!(&json!(parsed.spec)[field], value, "{field}");
    }
}

#[test]
fn stored_backups_keep_their_meaning() {
    let cluster: GuestCluster = fixture("backups/guestcluster");
    let backups: Vec<GuestClusterBackup> = fixture("backups/backups");
    let backups: Vec<_> = backups.iter().collect();
    let triggers: Vec<_> = backups.iter().map(|one| backup::trigger(one)).collect();
    assert_eq!(triggers, [Some("schedule"), None]);
    let state = backup::state(
        &cluster.clone().into(),
        &backups,
        Some(&backup::Storage::default()),
        "2026-12-26T17:31:00Z".parse().unwrap(),
    );
    assert_eq!(state.unwrap().reason, Reason::BackupVerified);
}

#[test]
fn a_stored_inventory_is_unchanged_and_still_prunes() {
    let entries: Vec<(ObjectId, Entry)> = fixture("backups/inventory");
    assert_eq!(json!(entries), fixture::<Value>("backups/inventory"));
    let (id, entry) = &entries[0];
    assert!(entry.is_prunable(id) && !entry.may_be_restored(""));
}
