//! What release e36c536 stored. Never regenerate these fixtures from newer code.
//!
//! - `paths.json` lists the spec fields of that release's GuestCluster CRD.
//! - `objects` and `class.json` were written to set them all, and given the defaults of its CRDs.
//! - `hashes.json` holds what [`digests`] returned when compiled against it.
//! - `guests` holds one guest at four times, from its planner on its simulator: autoscaled from zero
//!   and revoked twice, then hibernated, in a rotation, or no longer autoscaled. Objects are the sum
//!   of the planned writes, cut down to what the planner reads.
//! - `snapshots.json` holds a backup and its VolumeSnapshots from its planner.
//!
//! Annotations and labels that its executor writes were added in the executor's format.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::autoscaler;
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::facts::backup;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::features::backup::volumes::Summary;
use guestcluster_planner::features::backup::{Input, volumes};
use guestcluster_planner::fleet::class;
use guestcluster_planner::manifests;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::digest;
use rstest::rstest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, from_value, json};

use super::hashes;
use super::stored_guest::{self, StoredGuest};

/// Fields of shared types that the CRD rejects in this position.
const REJECTED: [&str; 2] = [
    "spec.controlPlane.machine.cpuOvercommit",
    "spec.workers[].machine.etcdDisk",
];

fn fixture<T: DeserializeOwned>(name: &str) -> T {
    super::fixture(&format!("e36c536/{name}"))
}

pub(super) fn digests(mut cluster: GuestCluster) -> Value {
    if cluster.spec.class_ref.is_some() {
        let class: GuestClusterClass = fixture("class");
        cluster.spec = class::merge(&cluster.spec, &class.spec).unwrap().spec;
    }
    let desired = &Desired::parse(&cluster, &Settings::default()).unwrap();
    let mut objects = vec![manifests::endpoint_service(desired)];
    for pool in &desired.pools {
        let machine = &format!("{}-{}-1", desired.identity.name, pool.name);
        objects.push(manifests::golden_for(desired, pool));
        objects.push(manifests::virtual_machine(desired, pool, machine, None));
        objects.extend(manifests::machine_disks(desired, pool, machine));
        objects.extend(
            (pool.name == "cp").then(|| manifests::address_service(desired, pool, machine)),
        );
    }
    let mut all = hashes(&cluster);
    for mut object in objects {
        object.body.sort_all_objects();
        all["rendered"][format!("{} {}", object.kind.name(), object.name)] =
            digest::digest(&object.body.to_string(), 16).into();
    }
    all
}

/// Returns the JSON pointer and the schema path of a value and of everything in it.
pub(super) fn fields(value: &Value, pointer: &str, path: &str) -> Vec<(String, String)> {
    let mut all = vec![(pointer.to_owned(), path.to_owned())];
    for (key, child) in value.as_object().into_iter().flatten() {
        let pointer = format!("{pointer}/{}", key.replace('/', "~1"));
        all.extend(fields(child, &pointer, &format!("{path}.{key}")));
    }
    for (index, item) in value.as_array().into_iter().flatten().enumerate() {
        all.extend(fields(
            item,
            &format!("{pointer}/{index}"),
            &format!("{path}[]"),
        ));
    }
    all
}

pub(super) fn assert_parses_whole<T: DeserializeOwned + Serialize>(stored: &Value) {
    let written = json!(from_value::<T>(stored.clone()).unwrap());
    for (pointer, _) in fields(stored, "", "") {
        match written.pointer(&pointer) {
            Some(Value::Object(_) | Value::Array(_)) => {}
            Some(value) => assert_eq!(Some(value), stored.pointer(&pointer), "{pointer}"),
            // Defaults are not written back. Only a field that is still read rejects a wrong type.
            None => {
                let mut wrong = stored.clone();
                *wrong.pointer_mut(&pointer).unwrap() = json!(-0.5);
                assert!(from_value::<T>(wrong).is_err(), "{pointer} is ignored");
            }
        }
    }
}

#[test]
fn the_specs_set_every_field() {
    let mut unset: BTreeSet<String> = fixture("paths");
    unset.retain(|path| !REJECTED.iter().any(|rejected| path.starts_with(rejected)));
    for name in fixture::<Map<_, _>>("hashes").keys() {
        let stored: Value = fixture(&format!("objects/{name}"));
        for (_, path) in fields(&stored["spec"], "", "spec") {
            unset.remove(&path);
        }
    }
    assert_eq!(unset, BTreeSet::new());
}

#[test]
fn the_specs_parse_whole_and_render_the_same_objects() {
    assert_parses_whole::<GuestClusterClass>(&fixture("class"));
    for (name, released) in fixture::<Map<_, _>>("hashes") {
        let stored = fixture(&format!("objects/{name}"));
        assert_parses_whole::<GuestCluster>(&stored);
        assert_eq!(digests(from_value(stored).unwrap()), released, "{name}");
    }
}

#[rstest]
fn an_upgrade_leaves_the_guest_alone(
    #[values("running", "hibernated", "rotating", "no-longer-autoscaled")] name: &str,
) {
    let stored: Value = fixture(&format!("guests/{name}"));
    assert_parses_whole::<GuestCluster>(&stored["cluster"]);
    for object in stored["objects"].as_array().unwrap() {
        match object["kind"].as_str().unwrap() {
            "MachineSet" => assert_parses_whole::<autoscaler::MachineSet>(object),
            "Machine" => assert_parses_whole::<autoscaler::Machine>(object),
            _ => {}
        }
    }
    let guest = StoredGuest::load("e36c536", name);
    let (actions, status) = guest.reconcile();
    assert_eq!(actions, []);
    let [before, after] = [guest.cluster.status.unwrap(), status].map(|status| {
        let machines: Vec<_> = recorded(&status)
            .map(|m| (&m.name, &m.phase, &m.leaving))
            .collect();
        let size = status.workers[0].autoscaling.as_ref().unwrap().replicas;
        let group = status
            .credentials
            .as_ref()
            .unwrap()
            .admin_group
            .as_ref()
            .unwrap();
        json!([machines, size, group, status.resume_by])
    });
    assert_eq!(after, before);
}

/// Otherwise a plan that ends early would pass for one that leaves the guest alone.
#[rstest]
fn a_changed_hash_would_roll_the_guest(
    #[values("running", "rotating", "no-longer-autoscaled")] name: &str,
) {
    let mut guest = StoredGuest::load("e36c536", name);
    for vm in guest.observed.vms.values_mut() {
        vm.template_hash = Some("other".to_owned());
    }
    let (actions, _) = guest.reconcile();
    let adds_machine = |action: &Action| matches!(action, Action::RecordOrdinals(_));
    assert!(actions.iter().any(adds_machine), "{actions:?}");
}

#[test]
fn the_hibernated_guest_resumes() {
    let mut guest = StoredGuest::load("e36c536", "hibernated");
    guest.cluster.spec.hibernated = false;
    let (actions, _) = guest.reconcile();
    let started = actions.iter().filter_map(|action| match action {
        Action::SetHibernated(vm, None) => Some(&vm.name),
        _ => None,
    });
    assert_eq!(started.collect::<Vec<_>>(), ["prod-cp-1"]);
    assert!(!actions.iter().any(Action::disruptive), "{actions:?}");
}

#[test]
fn a_backup_still_has_its_volume_snapshots() {
    let (stored, mut guest) = (
        fixture::<Value>("snapshots"),
        StoredGuest::load("e36c536", "running"),
    );
    assert_parses_whole::<GuestClusterBackup>(&stored["backup"]);
    for snapshot in stored["snapshots"].as_array().unwrap() {
        stored_guest::add(&mut guest.observed, snapshot);
    }
    let snapshots = guest.observed.csi.snapshots.unwrap();
    let file = stored["backup"]["status"]["location"]["file"]
        .as_str()
        .unwrap();
    assert_eq!(backup::of_file(&snapshots, file).len(), 2);
    let input = Input {
        cluster: Some(&guest.cluster.clone().into()),
        backups: &[&from_value(stored["backup"].clone()).unwrap()],
        volumes: Summary::default(),
        pods: &[],
        image: None,
        now: guest.now,
    };
    let step = volumes::next_step(&input, &BTreeMap::new(), Some(&snapshots));
    assert!(step.is_none(), "{step:?}");
}
