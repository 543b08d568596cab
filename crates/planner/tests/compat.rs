//! Objects stored by release c488068 must keep their meaning and their hashes: a changed hash would
//! replace running VMs when the operator is upgraded.
//!
//! `compat/objects` holds what kube-apiserver returned under that release's CRDs.
//! `compat/hashes.json` holds what [`hashes`] returned when compiled against that release. Never
//! regenerate either from newer code.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use guestcluster_api::{GuestCluster, HostMaintenance};
use guestcluster_planner::desired::Settings;
use guestcluster_planner::{Desired, render};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

fn fixture<T: DeserializeOwned>(name: &str) -> T {
    let text = std::fs::read_to_string(format!("tests/compat/{name}.json")).unwrap();
    serde_json::from_str(&text).unwrap()
}

fn hashes(cluster: &GuestCluster) -> Value {
    let desired = Desired::parse(cluster, &Settings::default()).unwrap();
    let templates: Map<_, _> = (desired.pools.iter())
        .map(|pool| {
            (
                pool.name.clone(),
                render::template_hash(&desired, pool).into(),
            )
        })
        .collect();
    let endpoint = ("192.0.2.1".to_owned(), 6443);
    let sans = ["api.example.com".to_owned()];
    json!({
        "templates": templates,
        "kubeadmConfig": render::configuration_digest(&desired, &endpoint, &sans),
        "goldenImage": render::golden_name(&desired),
        "firmwareUUID": render::firmware_uuid(&desired, "cp-1"),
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
