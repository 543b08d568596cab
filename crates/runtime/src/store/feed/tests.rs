//! Tests of how watch events update the store and notify the listener.

use k8s_openapi::api::core::v1::ConfigMap;
use serde_json::{Value, json};

use super::*;

const CLUSTER: &str = "example.dev/cluster";

type Step = Event<Guarded<ConfigMap>>;

/// Builds a ConfigMap as the API server would send it.
pub(crate) fn config_map(name: &str, cluster: &str, version: u64) -> Value {
    json!({
        "metadata": {
            "namespace": "n", "name": name, "uid": format!("uid-of-{name}"),
            "resourceVersion": version.to_string(), "labels": {CLUSTER: cluster},
            "managedFields": [{"manager": "somebody"}],
            "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "{}"},
        },
        "data": {"key": "value"},
    })
}

fn object(value: Value) -> Guarded<ConfigMap> {
    serde_json::from_value(value).unwrap()
}

fn broken(name: &str, cluster: &str) -> Value {
    let mut value = config_map(name, cluster, 1);
    value["data"] = json!(7);
    value
}

/// A store and its writer.
pub(crate) struct Fixture {
    pub(crate) store: Store<ConfigMap>,
    writer: StoreWriter<ConfigMap>,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let (store, writer) =
            StoreWriter::new(Some(CLUSTER), |map: &mut ConfigMap| map.data = None);
        Self { store, writer }
    }

    /// Handles an event and returns the notifications.
    fn send(&self, step: Step) -> Vec<String> {
        let mut notified = Vec::new();
        self.writer.handle(step, &mut |map: &ConfigMap| {
            notified.push(format!("{} of {}", map.name_any(), map.labels()[CLUSTER]));
        });
        notified
    }

    pub(crate) fn apply(&self, value: Value) -> Vec<String> {
        self.send(Event::Apply(object(value)))
    }

    pub(crate) fn delete(&self, value: Value) -> Vec<String> {
        self.send(Event::Delete(object(value)))
    }

    /// Starts a relist without finishing it.
    pub(crate) fn begin_list(&self, value: Value) {
        self.send(Event::Init);
        self.send(Event::InitApply(object(value)));
    }

    pub(crate) fn end_list(&self) {
        self.send(Event::InitDone);
    }

    fn list(&self, values: Vec<Value>) -> Vec<String> {
        let mut notified = self.send(Event::Init);
        for value in values {
            notified.extend(self.send(Event::InitApply(object(value))));
        }
        notified.extend(self.send(Event::InitDone));
        notified
    }

    fn names(&self, cluster: &str) -> Vec<String> {
        self.store
            .labelled(cluster)
            .iter()
            .map(|map| map.name_any())
            .collect()
    }
}

#[test]
fn initial_list_syncs_store() {
    let fixture = Fixture::new();
    assert!(!fixture.store.is_ready());
    let notified = fixture.list(vec![config_map("a", "x", 1), config_map("b", "y", 2)]);
    assert_eq!(notified, ["a of x", "b of y"]);
    assert!(fixture.store.is_ready());
    assert_eq!(
        (fixture.names("x"), fixture.names("y")),
        (vec!["a".to_owned()], vec!["b".to_owned()])
    );
}

#[test]
fn relist_reports_missed_deletes() {
    let fixture = Fixture::new();
    fixture.list(vec![config_map("a", "x", 1), config_map("b", "x", 2)]);
    let notified = fixture.list(vec![config_map("b", "x", 2)]);
    assert_eq!(notified, ["b of x", "a of x"]);
    assert_eq!(fixture.names("x"), ["b"]);
}

#[test]
fn interrupted_list_removes_nothing() {
    let fixture = Fixture::new();
    fixture.list(vec![config_map("a", "x", 1), config_map("b", "x", 2)]);
    fixture.begin_list(config_map("b", "x", 2));
    assert_eq!(fixture.names("x"), ["a", "b"]);
    assert_eq!(
        fixture.list(vec![config_map("a", "x", 1)]),
        ["a of x", "b of x"]
    );
}

#[test]
fn delete_notifies_and_unindexes() {
    let fixture = Fixture::new();
    fixture.apply(config_map("a", "x", 1));
    assert_eq!(fixture.delete(config_map("a", "x", 5)), ["a of x"]);
    assert!(fixture.names("x").is_empty() && fixture.store.is_empty());
}

#[test]
fn label_change_notifies_both_owners() {
    let fixture = Fixture::new();
    fixture.apply(config_map("a", "x", 1));
    assert_eq!(fixture.apply(config_map("a", "y", 2)), ["a of x", "a of y"]);
    assert_eq!(fixture.names("x"), [""; 0]);
    assert_eq!(fixture.names("y"), ["a"]);
}

#[test]
fn tracks_unreadable_objects() {
    let fixture = Fixture::new();
    fixture.apply(config_map("a", "x", 1));
    assert_eq!(
        fixture.apply(broken("a", "x")),
        ["a of x"],
        "the owner must be notified"
    );
    let unreadable = fixture.store.unreadable("x");
    assert_eq!(unreadable.len(), 1);
    let name = NamespacedName::of(&unreadable[0].0);
    assert_eq!(name, NamespacedName::new("n", "a"));
    assert_eq!((fixture.names("x").len(), fixture.store.len()), (0, 0));

    fixture.apply(config_map("a", "x", 3));
    assert!(fixture.store.unreadable("x").is_empty());
    assert_eq!(fixture.names("x"), ["a"]);
    assert_eq!(fixture.store.len(), 1);
}

#[test]
fn packed_store_behaves_like_a_plain_one() {
    let mut rich = config_map("a", "one", 1);
    rich["metadata"]["annotations"] = json!({ "note": "\"\u{0}\n\u{1f980}" });
    rich["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:05Z");
    rich["immutable"] = json!(true);
    let run = |codec| {
        let fixture = Fixture::new();
        fixture.store.write().codec = codec;
        let listed = fixture.list(vec![rich.clone(), config_map("b", "one", 2)]);
        let all = fixture.store.all();
        let count = |key, value| fixture.store.with_label("n", key, value).len();
        assert_eq!((count(CLUSTER, None), count(CLUSTER, Some("one"))), (2, 2));
        assert_eq!((count(CLUSTER, Some("on")), count("note", None)), (0, 0));
        let annotated = |key| fixture.store.fold_annotated(key, 0, |count, _| count + 1);
        assert_eq!((annotated("note"), annotated(CLUSTER)), (1, 0));
        let notified = [
            listed,
            fixture.apply(config_map("a", "two", 3)),
            fixture.names("one"),
            fixture.apply(broken("b", "one")),
            fixture.list(Vec::new()),
            fixture.names("two"),
        ];
        (all, notified)
    };
    assert_eq!(run(Some(Codec::json())), run(None));
}

#[test]
fn strips_unused_fields() {
    let fixture = Fixture::new();
    fixture.apply(config_map("a", "x", 1));
    let kept = fixture.store.get(&NamespacedName::new("n", "a")).unwrap();
    assert_eq!(kept.metadata.managed_fields, None);
    assert_eq!(kept.metadata.annotations, None);
    assert_eq!(kept.data, None);
}

#[tokio::test]
async fn wait_ends_when_feed_is_dropped() {
    let Fixture { store, writer } = Fixture::new();
    drop(writer);
    assert!(!store.wait_until_ready().await);
}

#[test]
fn lists_one_namespace() {
    let fixture = Fixture::new();
    for (namespace, name) in [("m", "a"), ("n", "c"), ("n", "b"), ("n-2", "a")] {
        let mut map = config_map(name, "one", 1);
        map["metadata"]["namespace"] = json!(namespace);
        fixture.apply(map);
    }
    fixture.apply(broken("a", "one"));
    let found = fixture.store.in_namespace("n");
    assert_eq!(
        found.iter().map(|map| map.name_any()).collect::<Vec<_>>(),
        ["b", "c"]
    );
}

#[test]
fn index_follows_a_field() {
    let fixture = Fixture::new();
    fixture.store.write().index_key = Some(|map| map.metadata.resource_version.as_deref());
    fixture.apply(config_map("a", "x", 1));
    fixture.apply(config_map("a", "x", 2));
    assert_eq!(
        ["x", "1", "2"].map(|key| fixture.names(key).len()),
        [0, 0, 1]
    );
}
