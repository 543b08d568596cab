//! Add-ons whose Pods the guest refuses to create.

#![cfg(test)]

use std::cell::RefCell;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use guestcluster_planner::features::addons::guest_objects::GuestObjects;
use guestcluster_planner::features::addons::inventory::{Inventory, ObjectId};
use guestcluster_planner::features::addons::manifest::{Usage, parse};
use guestcluster_planner::features::addons::sync::sync;
use guestcluster_planner::model::addons::{Addon, Request, Source};
use kube::core::Status;
use rstest::rstest;
use serde_json::{Value, json};

const REFUSAL: &str =
    "violates PodSecurity \"baseline:latest\": host namespaces (hostNetwork=true)";

/// One workload, its Events and the inventory.
struct Guest(Value, Value, RefCell<Inventory>);

impl GuestObjects for &Guest {
    type Error = Status;

    fn rejection(error: &Status) -> Option<&Status> {
        Some(error)
    }
    fn explain(error: &Status) -> String {
        error.message.clone()
    }
    async fn locate(
        &mut self,
        id: &ObjectId,
        _: &str,
    ) -> Result<Option<(ObjectId, String)>, Status> {
        Ok(Some((id.clone(), String::new())))
    }
    async fn relocate(&mut self, _: &ObjectId, _: &str) -> Result<Option<String>, Status> {
        Ok(None)
    }
    async fn get(&self, path: &str) -> Result<Option<Value>, Status> {
        Ok(Some(
            if path.is_empty() { &self.0 } else { &self.1 }.clone(),
        ))
    }
    async fn get_metadata(&self, path: &str) -> Result<Option<Value>, Status> {
        self.get(path).await
    }
    async fn apply(&self, _: &str, _: &str) -> Result<Value, Status> {
        Ok(self.0.clone())
    }
    async fn delete(&self, _: &str, _: &Value) -> Result<(), Status> {
        Ok(())
    }
    async fn read_inventory(&self) -> Result<Inventory, Status> {
        Ok(self.2.borrow().clone())
    }
    async fn write_inventory(&self, inventory: &Inventory) -> Result<(), Status> {
        self.2.replace(inventory.clone());
        Ok(())
    }
}

/// Returns the message of the second sync.
fn message(source: fn(String, String) -> Source, kind: &str, status: Value) -> String {
    let api = if kind == "Job" { "batch/v1" } else { "apps/v1" };
    let mut live = json!({ "apiVersion": api, "kind": kind, "metadata": { "namespace": "n", "name": "a", "uid": "u" }, "spec": { "replicas": 1 } });
    let addon = Addon {
        name: "a".to_owned(),
        source: source("n".to_owned(), "s".to_owned()),
        prune: None,
    };
    let (files, request) = (
        [("f".to_owned(), live.to_string().into())].into(),
        Request::default(),
    );
    let loaded = [(
        &addon,
        parse(&addon, &files, &request.variables, &mut Usage::default()),
    )];
    live["status"] = status;
    let events = [(1, "old"), (3, REFUSAL), (2, "old")].map(|(day, cause)| json!({
        "lastTimestamp": format!("2026-12-0{day}T00:00:00Z"),
        "message": format!("(combined from similar events): Error creating: pods \"a-{day}\" is forbidden: {cause}"),
    }));
    let guest = Guest(live, json!({ "items": events }), RefCell::default());
    let run =
        || pin!(sync(&guest, &loaded, &request)).poll(&mut Context::from_waker(Waker::noop()));
    let [_, Poll::Ready(Ok(report))] = [run(), run()] else {
        panic!("the sync has failed");
    };
    report[0].message.clone()
}

#[rstest]
#[case("DaemonSet", json!({ "desiredNumberScheduled": 1 }), true)]
#[case("StatefulSet", json!({}), true)]
#[case("Job", json!({}), true)]
#[case("Deployment", json!({ "conditions": [{ "type": "ReplicaFailure", "reason": "FailedCreate", "message": REFUSAL }] }), true)]
#[case::created_since("DaemonSet", json!({ "desiredNumberScheduled": 1, "currentNumberScheduled": 1, "updatedNumberScheduled": 1 }), false)]
#[case::created_since("StatefulSet", json!({ "replicas": 1 }), false)]
#[case::created_since("Job", json!({ "active": 1 }), false)]
#[case::created_since("Deployment", json!({}), false)]
fn refusal_is_quoted_unless_it_may_be_secret(
    #[case] kind: &str,
    #[case] status: Value,
    #[case] is_refused: bool,
) {
    let open = message(Source::ConfigMap, kind, status.clone());
    assert!(open.starts_with(&format!("{kind} n/a has")), "{open}");
    assert_eq!(
        open.ends_with(&format!("cannot create a Pod: «{REFUSAL}»")),
        is_refused,
        "{open}"
    );
    let secret = message(Source::Secret, kind, status);
    assert_eq!(
        secret.ends_with("FailedCreate Events"),
        is_refused,
        "{secret}"
    );
}
