//! Tests plan execution against a mock API server.

mod attachments;
mod lived_in;
mod ownership;
mod rejected_status;
mod slow_guest;
mod slow_infra;

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::action::{Kind, Object, Plan, VersionedRef};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::volumes::attachments::Mismatch;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::events::Events;
use guestcluster_runtime::lease::Leadership;
use guestcluster_runtime::metrics::ReconcileMetrics;
use guestcluster_runtime::queue::Requeue;
use guestcluster_runtime::store::NamespacedName;
use http::{Method, Request, Response, StatusCode};
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::client::Body;
use rstest::rstest;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::*;
use crate::cache::stores::Stores;
use crate::controllers::guest_cluster::orphans::delete_policy;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::ClusterStates;
use crate::guest::client_cache::ClientCache;
use crate::n_plus_one::Analyzer;
use crate::secrets::SecretReader;
use crate::secrets::key_pool::KeyPool;
use crate::writes::leader::{API_TIMEOUT, Leader};

type Requests = Arc<Mutex<Vec<(Method, String)>>>;

/// Returns a mock client and its request log.
fn client(
    respond: impl Fn(&Method) -> (StatusCode, Value) + Clone + Send + 'static,
) -> (Client, Requests) {
    let requests = Requests::default();
    let recorded = Arc::clone(&requests);
    let service = tower::service_fn(move |request: Request<Body>| {
        recorded
            .lock()
            .unwrap()
            .push((request.method().clone(), request.uri().path().to_owned()));
        let (status, body) = respond(request.method());
        async move {
            let body = Body::from(serde_json::to_vec(&body).unwrap());
            Ok::<_, Infallible>(Response::builder().status(status).body(body).unwrap())
        }
    });
    (Client::new(service, "default"), requests)
}

fn methods(requests: &Requests) -> Vec<Method> {
    let requests = requests.lock().unwrap();
    requests.iter().map(|(method, _)| method.clone()).collect()
}

fn context(client: &Client, leader: Leader) -> Controller {
    let writer = Writer::new("test", Duration::from_secs(1));
    let secrets = SecretReader::new(client.clone(), writer.clone());
    let stores = Stores::default();
    Controller {
        expectations: stores.expectations(),
        stores,
        states: ClusterStates::default(),
        settings: Settings::default(),
        status_writer: writer.clone(),
        guest_calls: writer.clone(),
        writer,
        clients: ClientCache::new(secrets.clone()),
        secrets,
        keys: KeyPool::new().0,
        leader,
        events: Events::new(client.clone(), "test", "test"),
        analyzer: Analyzer::default(),
        metrics: ReconcileMetrics::default(),
        client: client.clone(),
    }
}

fn cluster() -> GuestCluster {
    serde_json::from_value(json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "namespace": "n", "name": "a", "uid": "ours" },
        "spec": { "version": "v1.36.3", "image": { "pvc": { "name": "image" } } },
    }))
    .unwrap()
}

fn service(owner: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {
            "namespace": "n", "name": "a-cp-1", "uid": "s", "resourceVersion": "1",
            "labels": { labels::MACHINE: "a-cp-1" },
            "ownerReferences": [{
                "apiVersion": "v1", "kind": "Keeper", "name": "k", "uid": owner,
                "controller": true,
            }],
        },
    })
}

fn create() -> Action {
    let (kind, name) = (Kind::Service, "a-cp-1".to_owned());
    Action::Create(Object {
        kind,
        name,
        body: service("ours"),
    })
}

fn delete() -> Action {
    let (uid, resource_version) = ("s".to_owned(), "1".to_owned());
    let object = VersionedRef {
        kind: Kind::Service,
        name: "a-cp-1".to_owned(),
        uid,
        resource_version,
    };
    Action::Delete {
        object,
        why: "test".to_owned(),
    }
}

fn failure(code: StatusCode, reason: &str) -> (StatusCode, Value) {
    let status = json!({
        "kind": "Status", "apiVersion": "v1", "status": "Failure", "message": "no",
        "reason": reason, "code": code.as_u16(),
    });
    (code, status)
}

/// Returns the successful actions, the state, and whether there was a name conflict.
async fn execute(
    context: &Controller,
    actions: Vec<Action>,
) -> (Vec<&'static str>, ClusterState, Result<bool, Error>) {
    let (cluster, key) = (ResolvedGuest::new(cluster()), NamespacedName::new("n", "a"));
    let desired = Desired::of(&cluster, &Settings::default()).unwrap();
    let scope = Scope {
        key: &key,
        cluster: &cluster,
        desired: &desired,
    };
    let (observed, status) = (Observed::default(), GuestClusterStatus::default());
    let plan = Plan {
        actions,
        ..Plan::default()
    };
    let run = Reconcile {
        scope: &scope,
        observed: &observed,
        plan: &plan,
        status: &status,
        now: Timestamp::UNIX_EPOCH,
    };
    let mut state = ClusterState::default();
    let done = context.execute(&run, &mut state).await;
    let kinds = done.actions.iter().map(|action| action.kind()).collect();
    (kinds, state, done.outcome.map(|()| done.name_conflict))
}

/// Responds as if the object exists with this owner.
fn existing(owner: &'static str) -> impl Fn(&Method) -> (StatusCode, Value) + Clone + Send {
    move |method| match *method {
        Method::POST => failure(StatusCode::CONFLICT, "AlreadyExists"),
        _ => (StatusCode::OK, service(owner)),
    }
}

#[tokio::test]
async fn create_is_idempotent() {
    let (client, requests) = client(existing("ours"));
    let (done, state, outcome) = execute(&context(&client, Leader::Alone), vec![create()]).await;
    assert_eq!((done, outcome.unwrap()), (vec!["Create"], false));
    assert!(state.name_conflicts.is_empty());
    assert_eq!(methods(&requests), [Method::POST, Method::GET]);
}

#[tokio::test]
async fn records_name_conflict() {
    let (client, requests) = client(existing("theirs"));
    let actions = vec![create(), delete()];
    let (done, mut state, outcome) = execute(&context(&client, Leader::Alone), actions).await;
    assert_eq!((done, outcome.unwrap()), (vec![], true));
    let taken = state.name_conflicts(monotonic());
    assert_eq!(taken, [("a-cp-1".to_owned(), "Keeper k".to_owned())].into());
    assert!(!methods(&requests).contains(&Method::DELETE));
}

#[tokio::test]
async fn apply_skips_foreign_object() {
    let (client, requests) = client(existing("theirs"));
    let Action::Create(object) = create() else {
        panic!("not a create")
    };
    let actions = vec![Action::Apply(object)];
    let (done, _, outcome) = execute(&context(&client, Leader::Alone), actions).await;
    assert_eq!((done, outcome.unwrap()), (vec![], true));
    assert_eq!(methods(&requests), [Method::GET]);
}

#[rstest]
#[case::prerequisite([delete(), Action::RemoveFinalizer], 1)]
#[case::deletion([delete(), create()], 2)]
#[case::service_create([create(), delete()], 2)]
#[tokio::test]
async fn rejection_holds_up_only_dependents(#[case] actions: [Action; 2], #[case] tried: usize) {
    let (client, requests) = client(|_| failure(StatusCode::FORBIDDEN, "Forbidden"));
    let (done, _, outcome) = execute(&context(&client, Leader::Alone), actions.into()).await;
    assert!(done.is_empty() && outcome.is_err());
    assert_eq!(requests.lock().unwrap().len(), tried);
}

fn drain(since: Option<Timestamp>) -> Action {
    let (node, uid) = ("a-general-1".to_owned(), "n".to_owned());
    Action::SetDrain { node, uid, since }
}

fn delete_node() -> Action {
    let (node, uid) = ("a-general-1".to_owned(), "n".to_owned());
    Action::DeleteNode { node, uid }
}

/// A guest webhook may deny these actions until later ones create a machine.
#[rstest]
#[case::node_deletion(delete_node(), &["Create"])]
#[case::uncordon(drain(None), &["Create"])]
#[case::cordon(drain(Some(Timestamp::UNIX_EPOCH)), &["Create"])]
#[case::addons(Action::UpgradeAddons { version: "v1.36.3".to_owned() }, &["Create"])]
#[tokio::test]
async fn continues_after_independent_failure(#[case] failing: Action, #[case] done: &[&str]) {
    let (client, _) = client(existing("ours"));
    let actions = vec![failing, create()];
    let (executed, _, outcome) = execute(&context(&client, Leader::Alone), actions).await;
    assert_eq!(executed, done);
    assert!(outcome.is_err(), "the error must be returned for a retry");
}

#[rstest]
#[case::on_standby(Leadership::Standby { leader: None, is_overdue: true })]
#[case::lease_expiring(Leadership::Leading { until: monotonic() + API_TIMEOUT / 2 })]
#[tokio::test]
async fn writes_require_lease(#[case] leadership: Leadership) {
    let (client, requests) = client(existing("ours"));
    let (_sender, receiver) = watch::channel(leadership);
    let context = context(&client, Leader::Elected(receiver));
    let (done, _, outcome) = execute(&context, vec![create()]).await;
    assert!(done.is_empty() && matches!(outcome, Err(Error::NotLeading)));
    assert!(requests.lock().unwrap().is_empty());
}

#[tokio::test]
async fn delete_ignores_not_found() {
    let (client, requests) = client(|_| failure(StatusCode::NOT_FOUND, "NotFound"));
    let (done, _, outcome) = execute(&context(&client, Leader::Alone), vec![delete()]).await;
    assert_eq!((done, outcome.unwrap()), (vec!["Delete"], false));
    let path = "/api/v1/namespaces/n/services/a-cp-1".to_owned();
    assert_eq!(*requests.lock().unwrap(), [(Method::DELETE, path)]);
}

const POLICY: &str = "/apis/migrations.kubevirt.io/v1alpha1/migrationpolicies/n.a";

fn policy(labels: &Value) -> Value {
    json!({
        "apiVersion": "migrations.kubevirt.io/v1alpha1", "kind": "MigrationPolicy",
        "metadata": { "name": "n.a", "uid": "p", "resourceVersion": "1", "labels": labels },
        "spec": {},
    })
}

fn owned_by(uid: &str) -> Value {
    json!({ labels::NAMESPACE: "n", labels::CLUSTER: "a", labels::CLUSTER_UID: uid })
}

/// Cluster-scoped objects have no owner reference, so labels identify the owner.
#[rstest]
#[case::unowned(json!({}), &[Method::GET])]
#[case::previous_cluster(owned_by("former"), &[Method::GET])]
#[case::ours(owned_by("ours"), &[Method::GET, Method::PATCH])]
#[tokio::test]
async fn skips_foreign_migration_policy(#[case] owner_labels: Value, #[case] calls: &[Method]) {
    let live_object = policy(&owner_labels);
    let (client, requests) = client(move |_| (StatusCode::OK, live_object.clone()));
    let apply = Action::Apply(Object {
        kind: Kind::MigrationPolicy,
        name: "n.a".to_owned(),
        body: policy(&owned_by("ours")),
    });
    let (_, _, outcome) = execute(&context(&client, Leader::Alone), vec![apply]).await;
    assert_eq!(outcome.unwrap(), calls.len() == 1, "name conflict");
    let expected: Vec<_> = calls
        .iter()
        .map(|m| (m.clone(), POLICY.to_owned()))
        .collect();
    assert_eq!(*requests.lock().unwrap(), expected);
}

/// Disks have no owner reference, so that they are never garbage-collected.
#[rstest]
#[case::unowned(json!({}), true)]
#[case::previous_cluster(owned_by("former"), true)]
#[case::ours(owned_by("ours"), false)]
#[case::golden_image(json!({ labels::DISK: labels::DISK_GOLDEN }), false)]
#[tokio::test]
async fn rejects_foreign_disk(#[case] owner_labels: Value, #[case] taken: bool) {
    let disk = |labels: &Value| {
        json!({
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
            "metadata": { "namespace": "n", "name": "a-cp-1-root", "uid": "d", "labels": labels },
            "spec": {},
        })
    };
    let live_object = disk(&owner_labels);
    let (client, _) = client(move |method| match *method {
        Method::POST => failure(StatusCode::CONFLICT, "AlreadyExists"),
        _ => (StatusCode::OK, live_object.clone()),
    });
    let create = Action::Create(Object {
        kind: Kind::DataVolume,
        name: "a-cp-1-root".to_owned(),
        body: disk(&owned_by("ours")),
    });
    let (_, _, outcome) = execute(&context(&client, Leader::Alone), vec![create]).await;
    assert_eq!(outcome.unwrap(), taken);
}

/// The stores may be stale, so the API server decides whether the owner exists.
#[rstest]
#[case::owner_exists("former", false)]
#[case::name_reused("now", true)]
#[tokio::test]
async fn deletes_orphan_only_if_owner_is_gone(
    #[case] live: &'static str,
    #[case] is_deleted: bool,
) {
    let (client, requests) = client(move |method| {
        let mut now = serde_json::to_value(cluster()).unwrap();
        now["metadata"]["uid"] = json!(live);
        let gone = json!({ "kind": "Status", "apiVersion": "v1", "status": "Success" });
        (
            StatusCode::OK,
            if *method == Method::GET { now } else { gone },
        )
    });
    let orphan = serde_json::from_value(policy(&owned_by("former"))).unwrap();
    let key = NamespacedName::new("n", "a");
    let context = context(&client, Leader::Alone);
    let deleted = delete_policy(context.infra(), &context.leader, &key, &orphan, "former")
        .await
        .unwrap();
    assert_eq!(deleted, is_deleted);
    let deletes = (Method::DELETE, POLICY.to_owned());
    assert_eq!(requests.lock().unwrap().contains(&deletes), is_deleted);
}

#[tokio::test]
async fn rejected_write_is_remembered_and_backs_off() {
    let (client, requests) = client(|method| match *method {
        Method::POST => failure(StatusCode::UNPROCESSABLE_ENTITY, "Invalid"),
        _ => failure(StatusCode::NOT_FOUND, "NotFound"),
    });
    let desired = Desired::parse(&cluster(), &Settings::default()).unwrap();
    let image = Action::Create(guestcluster_planner::manifests::golden(&desired));
    let actions = vec![image.clone(), image, delete()];
    let (_, mut state, outcome) = execute(&context(&client, Leader::Alone), actions).await;
    assert!(outcome.is_err());
    assert_eq!(
        state.failed_writes.rejections(monotonic())["Create DataVolume image"],
        "cannot create DataVolume image: no: Invalid"
    );
    assert_eq!(methods(&requests), [Method::POST, Method::DELETE]);
}

#[tokio::test]
async fn running_guest_with_invalid_spec_is_requeued() {
    let mut cluster = cluster();
    cluster.spec.control_plane.machine.memory = "plenty".to_owned();
    cluster.status.get_or_insert_default().initialised = true;
    let stored = json!(cluster);
    let (client, _) = client(move |_| (StatusCode::OK, stored.clone()));
    let (context, key) = (
        context(&client, Leader::Alone),
        NamespacedName::new("n", "a"),
    );
    let mut state = ClusterState::default();
    let requeue =
        Box::pin(context.plan_and_execute(&key, &ResolvedGuest::new(cluster), &mut state)).await;
    assert!(matches!(requeue, Ok(Requeue::After(_))), "{requeue:?}");
}
