//! Adoption and undo from start to finish, including interruption after every write.

use std::collections::BTreeMap;

use guestcluster_cluster_api::adopt::observed::{Kind, Object, Observed};
use guestcluster_cluster_api::adopt::plan::Goal;
use guestcluster_cluster_api::adopt::{Change, Next, Phase, Write, adopt, current_phase, next};
use guestcluster_planner::model::observed::Probe;
use serde_json::{Value, json};

use crate::adopt::fixture::{all, first, healthy_cluster};
use crate::adopt::server::Server;

/// More writes than any goal needs.
pub const MAX_WRITES: usize = 1000;

pub fn server_after(goals: &[Goal]) -> Server {
    let mut server = Server::new(healthy_cluster());
    for goal in goals {
        server.run(*goal, MAX_WRITES).unwrap();
    }
    server
}

/// Returns all objects, with empty fields pruned.
pub fn snapshot(observed: &Observed) -> BTreeMap<Object, Value> {
    let objects = observed
        .objects
        .values()
        .flat_map(|all| all.known().unwrap());
    let objects = objects.map(|item| (item["kind"].as_str().unwrap(), item.clone()));
    let secrets = observed.secrets.known().unwrap().iter();
    let secrets = secrets.map(|item| ("Secret", serde_json::to_value(item).unwrap()));
    let mut all = BTreeMap::new();
    for (kind, mut document) in objects.chain(secrets) {
        let mut kinds = Kind::ALL.into_iter().chain([Kind::Secret]);
        let kind = kinds.find(|item| item.as_str() == kind).unwrap();
        prune(&mut document);
        let name = document["metadata"]["name"].as_str().unwrap().to_owned();
        all.insert(Object::new(kind, name), document);
    }
    let namespace = json!(observed.namespace_labels.known());
    all.insert(Object::new(Kind::Namespace, "itself"), namespace);
    all
}

fn prune(value: &mut Value) {
    if let Value::Object(fields) = value {
        fields.values_mut().for_each(prune);
        fields.retain(|_, value| !value.is_null() && *value != json!({}) && *value != json!([]));
    }
}

/// Also ignores UIDs and every status except CAPK's.
fn snapshot_ignoring_recreation(observed: &Observed) -> BTreeMap<Object, Value> {
    let mut all = snapshot(observed);
    for (object, document) in &mut all {
        let meta = &mut document["metadata"];
        if let Some(meta) = meta.as_object_mut() {
            meta.retain(|field, _| !["uid", "generation"].contains(&field.as_str()));
        }
        for owner in meta["ownerReferences"].as_array_mut().into_iter().flatten() {
            owner["uid"] = json!("any");
        }
        let is_cluster_api = object.kind.group_version().0.ends_with("cluster.x-k8s.io");
        if is_cluster_api && !object.kind.as_str().starts_with("Kubevirt") {
            document["status"] = Value::Null;
        }
        prune(document);
    }
    all
}

pub fn assert_same(now: &BTreeMap<Object, Value>, original: &BTreeMap<Object, Value>, when: &str) {
    for object in now.keys().chain(original.keys()) {
        assert_eq!(now.get(object), original.get(object), "{when}: {object}");
    }
}

#[test]
fn shadow_only_labels_and_pauses() {
    let server = server_after(&[Goal::Shadow]);
    assert_eq!(current_phase(&server.observed), Phase::Shadow);
    assert_eq!(next(&server.observed, Goal::Shadow), Ok(None));
    let (now, original) = (snapshot(&server.observed), snapshot(&healthy_cluster()));
    for (object, before) in &original {
        let mut before = before["spec"].clone();
        if object.kind == Kind::Cluster {
            before["paused"] = json!(true);
        }
        assert_eq!(now[object]["spec"], before, "{object}");
    }
    for (kind, name) in [
        (Kind::VirtualMachine, "prod-cp-abc"),
        (Kind::VirtualMachineInstance, "prod-w-def"),
        (Kind::Pod, "virt-launcher-prod-cp-abc"),
        (Kind::Secret, "prod-w-y1-userdata"),
    ] {
        let labels = &now[&Object::new(kind, name)]["metadata"]["labels"];
        assert_eq!(
            labels["guestcluster.dev/adopted"], "true",
            "{kind:?} {name}"
        );
        assert_eq!(
            labels["guestcluster.dev/cluster-uid"], "made-2",
            "{kind:?} {name}"
        );
    }
    let guest_cluster = &now[&Object::new(Kind::GuestCluster, "prod")];
    assert_eq!(guest_cluster["spec"]["paused"], true);
    let adopted_label = &guest_cluster["metadata"]["labels"]["guestcluster.dev/adopted"];
    assert_eq!(
        adopted_label, "true",
        "status is reported despite the pause"
    );
    assert!(
        adopt(&server.observed).verdict.is_accepted(),
        "preflight still passes"
    );
}

#[test]
fn undo_reverts_shadow() {
    let mut server = server_after(&[Goal::Shadow]);
    server.run(Goal::Undo, MAX_WRITES).unwrap();
    assert_same(
        &snapshot(&server.observed),
        &snapshot(&healthy_cluster()),
        "undone",
    );
    assert_eq!(current_phase(&server.observed), Phase::Untouched);
    assert_eq!(next(&server.observed, Goal::Undo), Ok(None));
}

#[test]
fn takeover_deletes_only_cluster_api_objects() {
    let server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    assert_eq!(current_phase(&server.observed), Phase::Over);
    let (now, original) = (snapshot(&server.observed), snapshot(&healthy_cluster()));
    for (object, before) in &original {
        let is_cluster_api = object.kind.group_version().0.ends_with("cluster.x-k8s.io");
        assert_eq!(now.contains_key(object), !is_cluster_api, "{object}");
        if matches!(
            object.kind,
            Kind::VirtualMachine | Kind::VirtualMachineInstance
        ) {
            let (now, before) = (&now[object], before);
            assert_eq!(now["spec"], before["spec"], "{object}");
            assert_eq!(
                now["metadata"]["uid"], before["metadata"]["uid"],
                "{object}"
            );
        }
    }
    let guest_cluster = &now[&Object::new(Kind::GuestCluster, "prod")];
    assert_eq!(guest_cluster["spec"]["paused"], false);
    let adopted_label = &guest_cluster["metadata"]["labels"]["guestcluster.dev/adopted"];
    assert_eq!(
        adopted_label,
        &Value::Null,
        "a later pause stops all writes"
    );
    let service = &now[&Object::new(Kind::Service, "prod-lb")]["spec"];
    assert_eq!(service["selector"]["guestcluster.dev/endpoint"], "serving");
    assert_eq!(service["clusterIP"], "10.96.0.9");
    let document = &now[&Object::new(Kind::Secret, "prod-x1-userdata")];
    assert_eq!(
        document["metadata"]["annotations"]["guestcluster.dev/scrubbed"],
        "true"
    );
}

#[test]
fn undo_reverts_takeover() {
    let mut server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    server.run(Goal::Undo, MAX_WRITES).unwrap();
    let original = snapshot_ignoring_recreation(&healthy_cluster());
    assert_same(
        &snapshot_ignoring_recreation(&server.observed),
        &original,
        "undone",
    );
}

/// Returns the state after each write of a command that is interrupted and rerun every time.
fn interrupted_states(before: &Server, goal: Goal) -> Vec<Server> {
    let mut all = vec![before.clone()];
    loop {
        let mut server = all.last().unwrap().clone();
        server.run(goal, 1).unwrap();
        if server.writes == all.last().unwrap().writes {
            return all;
        }
        all.push(server);
    }
}

#[test]
fn resumes_after_interruption() {
    let sequences: [&[Goal]; 4] = [
        &[Goal::Shadow],
        &[Goal::Shadow, Goal::TakeOver],
        &[Goal::Shadow, Goal::Undo],
        &[Goal::Shadow, Goal::TakeOver, Goal::Undo],
    ];
    for goals in sequences {
        let (last, before) = goals.split_last().unwrap();
        let uninterrupted = snapshot_ignoring_recreation(&server_after(goals).observed);
        let all = interrupted_states(&server_after(before), *last);
        assert!(all.len() > 15, "{goals:?}");
        let end = snapshot_ignoring_recreation(&all.last().unwrap().observed);
        assert_same(&end, &uninterrupted, &format!("{goals:?}"));
    }
}

/// Returns whether the endpoint Service selects a Pod.
fn is_reachable(observed: &Observed) -> bool {
    let selector = &observed.endpoint_service().unwrap()["spec"]["selector"];
    let wants = selector.as_object().unwrap();
    let mut pods = observed.all(Kind::Pod).iter();
    pods.any(|pod| {
        wants
            .iter()
            .all(|(key, value)| pod["metadata"]["labels"][key] == *value)
    })
}

#[test]
fn endpoint_stays_reachable() {
    for goals in [
        &[Goal::Shadow, Goal::TakeOver][..],
        &[Goal::Shadow, Goal::TakeOver, Goal::Undo],
    ] {
        let (last, before) = goals.split_last().unwrap();
        for server in interrupted_states(&server_after(before), *last) {
            assert!(
                is_reachable(&server.observed),
                "{last:?} after {} writes",
                server.writes
            );
        }
    }
}

#[test]
fn interrupted_undo_is_not_reported_finished() {
    for server in interrupted_states(&server_after(&[Goal::Shadow, Goal::TakeOver]), Goal::Undo) {
        let is_finished = next(&server.observed, Goal::Undo) == Ok(None);
        let looks_finished = current_phase(&server.observed) == Phase::Untouched;
        assert_eq!(
            looks_finished, is_finished,
            "after {} writes",
            server.writes
        );
    }
}

/// Garbage collection would delete the bootstrap Secrets, whose data is not in the backup.
#[test]
fn undo_restores_cluster_deleted_in_shadow() {
    let mut server = server_after(&[Goal::Shadow]);
    let meta = &mut first(&mut server.observed, Kind::Cluster)["metadata"];
    meta["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    meta["finalizers"] = json!(["cluster.cluster.x-k8s.io"]);
    server.run(Goal::Undo, MAX_WRITES).unwrap();
    let original = snapshot_ignoring_recreation(&healthy_cluster());
    assert_same(
        &snapshot_ignoring_recreation(&server.observed),
        &original,
        "undone",
    );
}

#[test]
fn undo_works_after_any_interruption() {
    let original = snapshot_ignoring_recreation(&healthy_cluster());
    for goals in [&[Goal::Shadow][..], &[Goal::Shadow, Goal::TakeOver]] {
        let (last, before) = goals.split_last().unwrap();
        for mut server in interrupted_states(&server_after(before), *last) {
            let when = format!("{last:?} after {} writes", server.writes);
            server.run(Goal::Undo, MAX_WRITES).unwrap();
            assert_same(
                &snapshot_ignoring_recreation(&server.observed),
                &original,
                &when,
            );
        }
    }
}

#[test]
fn reruns_preflight_after_pausing() {
    let mut server = Server::new(healthy_cluster());
    // One step: the pause.
    let pause = next(&server.observed, Goal::Shadow).unwrap().unwrap();
    server.run(Goal::Shadow, pause.changes.len()).unwrap();
    assert_eq!(current_phase(&server.observed), Phase::Paused);
    first(&mut server.observed, Kind::VirtualMachineInstance)["status"]["phase"] = json!("Failed");
    let error = server.run(Goal::Shadow, MAX_WRITES).unwrap_err();
    assert!(error.contains("is \"Failed\", not Running"), "{error}");
    assert_eq!(current_phase(&server.observed), Phase::Paused);
}

#[test]
fn rejects_goals_out_of_order() {
    let error = next(&healthy_cluster(), Goal::TakeOver).unwrap_err();
    assert!(error.contains("run --shadow first"), "{error}");
    assert_eq!(next(&healthy_cluster(), Goal::Undo), Ok(None));
    let server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    let error = next(&server.observed, Goal::Shadow).unwrap_err();
    assert!(
        error.contains("continue with --take-over, or revert with --undo"),
        "{error}"
    );
}

/// Later spec changes must roll the machine.
#[test]
fn keeps_initial_template_hash() {
    let mut server = server_after(&[Goal::Shadow]);
    first(&mut server.observed, Kind::GuestCluster)["spec"]["version"] = json!("v1.36.4");
    assert_eq!(next(&server.observed, Goal::Shadow), Ok(None));
}

/// The first adoption labels the namespace; the second guest still needs the label.
#[test]
fn undo_keeps_resources_shared_with_other_guests() {
    let mut server = server_after(&[Goal::Shadow, Goal::TakeOver]);
    let other = json!({ "kind": "GuestCluster", "metadata": { "name": "dev" }, "spec": {} });
    all(&mut server.observed, Kind::GuestCluster).push(other);
    server.run(Goal::Undo, MAX_WRITES).unwrap();
    let labels = server.observed.namespace_labels.known().unwrap();
    assert!(labels.contains_key("guestcluster.dev/guests"));
    assert_eq!(server.observed.all(Kind::DataVolume).len(), 1);
}

/// The second adoption finds the label already set.
#[test]
fn last_undo_removes_namespace_label() {
    let label = |key: &str| (key.to_owned(), "true".to_owned());
    let (guests, adopted) = ("guestcluster.dev/guests", "guestcluster.dev/adopted");
    for (original, left) in [
        (vec![label(guests), label(adopted)], 0),
        // Set by a user.
        (vec![label(guests)], 1),
    ] {
        let mut observed = healthy_cluster();
        observed.namespace_labels = Probe::Known(original.into_iter().collect());
        let mut server = Server::new(observed);
        for goal in [Goal::Shadow, Goal::Undo] {
            server.run(goal, MAX_WRITES).unwrap();
        }
        assert_eq!(
            server.observed.namespace_labels.known().unwrap().len(),
            left
        );
    }
}

/// Only the garbage collector may remove it, or the dependents would be deleted.
#[test]
fn keeps_orphan_finalizer() {
    let object = Object::new(Kind::Machine, "prod-x1");
    let finalizers = vec!["machine.cluster.x-k8s.io".to_owned()];
    let remove = Change::Remove { object, finalizers };
    let deleting = |finalizers: Value| {
        let meta = json!({ "deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": finalizers });
        remove.next(Some(&json!({ "metadata": meta })))
    };
    let Ok(Next::Write(Write::Patch { body, .. })) =
        deleting(json!(["machine.cluster.x-k8s.io", "orphan"]))
    else {
        panic!("expected a finalizer patch");
    };
    assert_eq!(body["metadata"]["finalizers"], json!(["orphan"]));
    assert!(matches!(deleting(json!(["orphan"])), Ok(Next::Wait(_))));
    assert_eq!(remove.next(None), Ok(Next::Done));
}
