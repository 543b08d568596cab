//! Stores, expectations, leader election and events.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::lease::{
    Candidate, Elector, Leadership, NamedLease, Timing, until_leading,
};
use guestcluster_runtime::store::{NamespacedName, Watch};
use k8s_openapi::api::core::v1::{ObjectReference, Pod, Secret, ServiceAccount};
use k8s_openapi::api::events::v1::Event;
use kube::api::{Patch, PatchParams, PostParams};
use kube::core::PartialObjectMeta;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::{Env, writer};

const TIMEOUT: Duration = Duration::from_secs(120);

async fn eventually(description: &str, mut condition: impl FnMut() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(
        tokio::time::timeout(TIMEOUT, wait).await.is_ok(),
        "timed out: {description}"
    );
}

pub async fn store_satisfies_expectations(env: &Env) {
    for streaming in [false, true] {
        let watch = Watch::new(env.maps())
            .labels("example.dev/cluster")
            .indexed_by("example.dev/cluster")
            .streaming_lists(streaming);
        let (store, feed) = watch.split();
        let expectations = Expectations::new().with(&store);
        let (notified, owner) = (
            Arc::new(Mutex::new(Vec::new())),
            NamespacedName::new("n", "owner"),
        );
        env.create("before").await;

        let log = Arc::clone(&notified);
        let feed = tokio::spawn(feed.run(move |map| log.lock().unwrap().push(map.name_any())));
        assert!(store.wait_until_ready().await);
        assert_eq!(store.labelled("x").len(), 1);

        let created = env.create("after").await;
        expectations.wrote(&owner, &created, monotonic());
        eventually("caught up", || {
            expectations.pending(&owner, monotonic()).is_empty()
        })
        .await;
        assert!(store.get(&NamespacedName::of(&created)).is_some());

        for map in store.labelled("x") {
            env.maps()
                .delete(&map.name_any(), &kube::api::DeleteParams::default())
                .await
                .unwrap();
            expectations.removed(&owner, &*map, monotonic());
        }
        eventually("gone", || {
            expectations.pending(&owner, monotonic()).is_empty()
        })
        .await;
        assert_eq!(store.labelled("x"), []);
        eventually("all notifications arrive", || {
            notified.lock().unwrap().len() == 4
        })
        .await;
        feed.abort();
    }
}

pub async fn caches_only_secret_metadata(env: &Env) {
    let secrets: Api<Secret> = Api::namespaced(env.admin.clone(), &env.namespace);
    let manifest = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": {"namespace": env.namespace, "name": "s"},
        "stringData": {"key": "value"},
    });
    let created = writer().apply(&secrets, &manifest).await.unwrap();
    let metadata: Api<PartialObjectMeta<Secret>> =
        Api::namespaced(env.admin.clone(), &env.namespace);
    let (store, feed) = Watch::new(metadata).split();
    let expectations = Expectations::new().with(&store);
    let feed = tokio::spawn(feed.run(|_| {}));
    assert!(store.wait_until_ready().await);
    let cached = store.get(&NamespacedName::of(&created)).unwrap();
    assert_eq!(cached.types.as_ref().unwrap().kind, "PartialObjectMetadata");

    // The metadata store satisfies a write made with the full type.
    let owner = NamespacedName::new("n", "owner");
    let mut changed = manifest.clone();
    changed["stringData"]["key"] = json!("other");
    let changed = writer().apply(&secrets, &changed).await.unwrap();
    expectations.wrote(&owner, &changed, monotonic());
    eventually("caught up", || {
        expectations.pending(&owner, monotonic()).is_empty()
    })
    .await;
    let cached = store.get(&NamespacedName::of(&created)).unwrap();
    assert_eq!(
        cached.metadata.resource_version,
        changed.metadata.resource_version
    );
    feed.abort();
}

pub async fn field_selector_tracks_scheduled_pods(env: &Env) {
    // Pods need a ServiceAccount, and no controller manager runs here.
    let accounts: Api<ServiceAccount> = Api::namespaced(env.admin.clone(), &env.namespace);
    let account = serde_json::from_value(json!({"metadata": {"name": "default"}})).unwrap();
    accounts
        .create(&PostParams::default(), &account)
        .await
        .unwrap();
    let pods: Api<Pod> = Api::namespaced(env.admin.clone(), &env.namespace);
    for (name, host) in [
        ("runs", Some("host-1")),
        ("ends", Some("host-1")),
        ("waits", None),
    ] {
        let pod = serde_json::from_value(json!({
            "metadata": {"name": name},
            "spec": {
                "automountServiceAccountToken": false, "nodeName": host,
                "containers": [{"name": "c", "image": "none.example/none"}],
            },
        }));
        let created = pods.create(&PostParams::default(), &pod.unwrap()).await;
        created.unwrap();
    }
    let (store, feed) = Watch::new(pods.clone())
        .fields("spec.nodeName!=,status.phase!=Succeeded,status.phase!=Failed")
        .split();
    let feed = tokio::spawn(feed.run(|_| {}));
    assert!(store.wait_until_ready().await);
    let names = || {
        store
            .all()
            .iter()
            .map(|pod| pod.name_any())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        names(),
        ["ends", "runs"],
        "the unscheduled Pod must be excluded"
    );

    let succeeded = Patch::Merge(json!({"status": {"phase": "Succeeded"}}));
    pods.patch_status("ends", &PatchParams::default(), &succeeded)
        .await
        .unwrap();
    eventually("gone from the store", || names() == ["runs"]).await;
    let binding = json!({
        "apiVersion": "v1", "kind": "Binding", "metadata": {"name": "waits"},
        "target": {"kind": "Node", "name": "host-2"},
    });
    let bound: serde_json::Value = pods
        .create_subresource("binding", "waits", &PostParams::default(), &binding)
        .await
        .unwrap();
    assert_eq!(bound["status"], "Success");
    eventually("the bound Pod is cached", || names() == ["runs", "waits"]).await;
    feed.abort();
}

pub async fn elects_one_leader(env: &Env) {
    // The lease cannot expire during the test, so the second leads only if the first releases it.
    let timing = Timing {
        duration: TIMEOUT * 6,
        deadline: TIMEOUT * 4,
        retry: Duration::from_millis(500),
        request: TIMEOUT,
    };
    let elector = |identity: &str| {
        let api = Api::namespaced(env.admin.clone(), &env.namespace);
        let me = Candidate {
            identity: identity.to_owned(),
            timing,
        };
        Elector::new(NamedLease::new(api, "operator"), me).unwrap()
    };
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let (first, first_state) = elector("first");
    let first = tokio::spawn(first.run(async { drop(stopped.await) }));
    assert!(until_leading(&first_state).await);

    let (second, second_state) = elector("second");
    let second = tokio::spawn(second.run(std::future::pending()));
    let follows = Leadership::Standby {
        leader: Some("first".to_owned()),
        is_overdue: false,
    };
    eventually("the second sees the first", || {
        *second_state.borrow() == follows
    })
    .await;
    let before = first_state.borrow().clone();
    eventually("the first renews", || *first_state.borrow() != before).await;
    assert!(
        first_state
            .borrow()
            .allows(monotonic(), Duration::from_secs(1))
    );
    assert_eq!(*second_state.borrow(), follows);

    stop.send(()).unwrap();
    first.await.unwrap().unwrap();
    eventually("the second leads", || {
        second_state.borrow().allows(monotonic(), Duration::ZERO)
    })
    .await;
    second.abort();
}

pub async fn only_equal_events_are_merged(env: &Env) {
    let map = env.create("guest").await;
    let events = Events::new(env.admin.clone(), "example.dev/operator", "pod-1");
    let record = |machine: &str| EventRecord {
        severity: Severity::Normal,
        reason: "Created",
        action: "CreateMachine",
        text: format!("machine {machine} was created"),
        about: Some(ObjectReference {
            kind: Some("VirtualMachine".to_owned()),
            name: Some(machine.to_owned()),
            namespace: Some(env.namespace.clone()),
            ..ObjectReference::default()
        }),
    };
    for machine in ["a", "b", "a"] {
        events.publish(&map, record(machine)).await;
    }
    let text = "machine b was recreated".to_owned();
    events
        .publish(
            &map,
            EventRecord {
                text,
                ..record("b")
            },
        )
        .await;
    let api: Api<Event> = Api::namespaced(env.admin.clone(), &env.namespace);
    let mut published: Vec<_> = api
        .list(&kube::api::ListParams::default())
        .await
        .unwrap()
        .items;
    published.sort_by_key(|event| event.note.clone());
    let counts: Vec<_> = published
        .iter()
        .map(|event| {
            let count = event.series.as_ref().map_or(1, |series| series.count);
            (event.note.as_deref().unwrap(), count)
        })
        .collect();
    assert_eq!(
        counts,
        [
            ("machine a was created", 2),
            ("machine b was created", 1),
            ("machine b was recreated", 1)
        ]
    );
}
