//! Syncs against a real API server, which is both the infrastructure and the guest.

mod api_services;
mod owners;
mod slow_guest;

use std::sync::atomic::{AtomicUsize, Ordering};

use guestcluster_api::labels::ADDON_SOURCE;
use guestcluster_envtest::{Server, tools};
use guestcluster_planner::features::addons::guest_objects::GuestObjects;
use guestcluster_planner::model::addons::{Addon, Request, Source};
use guestcluster_runtime::apply::Writer;
use serde_json::{Value, json};

use super::*;
use crate::guest::client_cache::ClientKey;
use crate::handoff::addons::{AddonSyncs, ERRORS_UNTIL_REPORTED};
use crate::infra_api::InfraApi;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SECRET: &str = "/api/v1/namespaces/app/secrets/key";
const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/app/deployments/web";

/// Dependents come first, and several fields are ones that the server rewrites.
const APP: &str = "
{apiVersion: example.com/v1, kind: Mouse, metadata: {name: m, namespace: app}}
---
{apiVersion: v1, kind: Secret, metadata: {name: key, namespace: app}, stringData: {a: b}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: app, annotations: null}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}, creationTimestamp: null}
    spec:
      hostNetwork: false
      containers: [{name: web, image: web, env: [], resources: {limits: {cpu: 0.5}}}]
---
{apiVersion: v1, kind: Namespace, metadata: {name: app, namespace: ignored}}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: mice.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Mouse, plural: mice}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
";

fn map(name: &str) -> String {
    format!("---\n{{apiVersion: v1, kind: ConfigMap, metadata: {{name: {name}}}}}\n")
}

/// A client, the guest's epoch, and the add-ons that wait for an upgrade.
struct Fixture(kube::Client, &'static str, &'static [&'static str]);

impl Fixture {
    /// Writes as a user.
    async fn send(&self, method: &str, path: &str, body: Value) {
        let format = if method == "PATCH" {
            "merge-patch+json"
        } else {
            "json"
        };
        let request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("Content-Type", format!("application/{format}"));
        self.0
            .request_text(request.body(body.to_string().into()).unwrap())
            .await
            .unwrap();
    }

    async fn get(&self, path: &str) -> Option<Value> {
        ObjectClient::new(self.0.clone(), &|| false)
            .get(path)
            .await
            .unwrap()
    }

    async fn has(&self, name: &str) -> bool {
        self.get(&format!("{MAPS}/{name}")).await.is_some()
    }

    async fn addon(&self, name: &str, text: &str) -> Addon {
        let source = format!("source-{}", rand::random::<u64>());
        let metadata = json!({ "name": source, "labels": { ADDON_SOURCE: "true" } });
        self.send(
            "POST",
            MAPS,
            json!({ "metadata": metadata, "data": { "a.yaml": text } }),
        )
        .await;
        Addon {
            name: name.to_owned(),
            source: Source::ConfigMap("default".to_owned(), source),
            prune: None,
        }
    }

    /// Returns the messages and the number of attempted writes. Those beyond `limit` fail.
    async fn sync_with(&self, addons: &[&Addon], limit: usize) -> (String, usize) {
        let request = Request {
            addons: addons.iter().copied().cloned().collect(),
            epoch: self.1.to_owned(),
            held: self.2.iter().map(|name| (*name).to_owned()).collect(),
            flannel: vec![["ConfigMap", "default", "flannel"].map(str::to_owned)],
            ..Request::default()
        };
        let (client, writer) = (&self.0, &Writer::new("test", SYNC_TIMEOUT));
        let loaded = sources::load(InfraApi { client, writer }, &request)
            .await
            .unwrap();
        let writes = AtomicUsize::new(0);
        let may_write = || writes.fetch_add(1, Ordering::Relaxed) < limit;
        let report = Box::pin(sync::sync(
            ObjectClient::new(self.0.clone(), &may_write),
            &loaded,
            &request,
        ))
        .await
        .unwrap();
        (
            report.into_iter().map(|addon| addon.message).collect(),
            writes.into_inner(),
        )
    }

    /// Syncs until the messages contain `expected`, or until there are none if it is empty.
    async fn sync(&self, addons: &[&Addon], expected: &str) -> String {
        let mut messages = String::new();
        for _ in 0..100 {
            messages = Box::pin(self.sync_with(addons, usize::MAX)).await.0;
            if messages.contains(expected) && messages.is_empty() == expected.is_empty() {
                return messages;
            }
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        panic!("expected {expected:?}, found {messages:?}");
    }
}

#[test]
fn reports_only_a_lasting_error_and_only_once() {
    let (syncs, key) = (AddonSyncs::default(), NamespacedName::new("n", "a"));
    let addon = Addon {
        name: "a".to_owned(),
        source: Source::BuiltIn(map("a")),
        prune: None,
    };
    let target = ClientKey {
        cluster: key.clone(),
        ca: guestcluster_planner::model::action::CaKind::Kubernetes,
        secret_version: String::new(),
        url: String::new(),
        server_name: None,
    };
    syncs.request(
        &key,
        Some((
            Request {
                addons: vec![addon],
                ..Request::default()
            },
            target,
        )),
    );
    for attempt in 1..10 {
        let error = Err(Error::Gone(format!("error {attempt}")));
        let request = syncs.get(&key).unwrap().request;
        let changed = syncs.if_current(&key, &request, |guest| guest.record(&error));
        assert_eq!(changed, Some(attempt == ERRORS_UNTIL_REPORTED));
    }
    assert_eq!(syncs.report(&key).unwrap()[0].message, "error 5");
}

#[tokio::test]
#[ignore = "needs tools"]
async fn syncs_addons() {
    let server = Server::start(&tools(), &std::env::temp_dir()).await;
    let guest = Fixture(server.admin(), "", &["held"]);
    applies_reverts_drift_and_prunes(&guest).await;
    unusable_source_prunes_nothing(&guest).await;
    keeps_foreign_and_protected_objects(&guest).await;
    interrupted_sync_leaks_nothing(&guest).await;
    rejected_object_holds_up_no_other(&guest).await;
    recreates_built_in_storage_class(&guest).await;
    held_addon_is_neither_applied_nor_pruned(&guest).await;
    held_addon_holds_up_no_other(&guest).await;
    flannel_is_left_to_the_operator(&guest).await;
    restored_inventory_prunes_nothing(&guest).await;
    Box::pin(api_services::waits_for_its_server_and_yields(&guest)).await;
}

async fn flannel_is_left_to_the_operator(guest: &Fixture) {
    let addon = guest.addon("cni", &(map("flannel") + &map("other"))).await;
    guest
        .sync(&[&addon], "belongs to the operator's flannel")
        .await;
    assert!(guest.has("other").await && !guest.has("flannel").await);
}

/// The same edit renames the add-on, so its objects belong to none that is listed.
async fn held_addon_is_neither_applied_nor_pruned(guest: &Fixture) {
    guest
        .sync(&[&guest.addon("before", &map("v1")).await], "")
        .await;
    let held = guest.addon("held", &map("v2")).await;
    guest.sync(&[&held], "waiting for the upgrade").await;
    assert!(guest.has("v1").await && !guest.has("v2").await);
}

async fn held_addon_holds_up_no_other(guest: &Fixture) {
    let mut held = guest.addon("held", &map("v1")).await;
    let other = guest.addon("other", &(map("gone") + &map("moved"))).await;
    Fixture(guest.0.clone(), "", &[])
        .sync(&[&held, &other], "")
        .await;
    held = guest.addon("held", &(map("v2") + &map("moved"))).await;
    guest.sync(&[&held], "waiting for the upgrade").await;
    assert!(guest.has("v1").await && guest.has("moved").await);
    assert!(!guest.has("v2").await && !guest.has("gone").await);
}

/// The inventory is as a backup has it. What was removed since may have been released.
async fn restored_inventory_prunes_nothing(guest: &Fixture) {
    let (db, web) = (
        guest.addon("db", &map("db")).await,
        guest.addon("web", &(map("web") + &map("old"))).await,
    );
    guest.sync(&[&db, &web], "").await;
    let restored = Fixture(guest.0.clone(), "1", &["held"]);
    let web = Addon {
        prune: Some(true),
        ..guest.addon("web", &map("web")).await
    };
    restored.sync(&[&web], "").await;
    assert!(guest.has("db").await && guest.has("old").await);
    assert_eq!(
        restored.sync_with(&[&web], 0).await.1,
        0,
        "an idle sync wrote"
    );
    restored.sync(&[], "").await;
    assert!(guest.has("db").await && !guest.has("web").await);
}

async fn applies_reverts_drift_and_prunes(guest: &Fixture) {
    let (app, waiting) = (
        guest.addon("app", APP).await,
        "Deployment app/web has 0 of 2 Pods",
    );
    let mouse = "/apis/example.com/v1/namespaces/app/mice/m";
    guest.sync(&[&app], waiting).await;
    assert!(guest.get(mouse).await.is_some());
    guest
        .send(
            "PATCH",
            DEPLOYMENT,
            json!({ "metadata": { "annotations": { "added": "x" } } }),
        )
        .await;
    guest.sync(&[&app], waiting).await;
    assert_eq!(guest.sync_with(&[&app], 0).await.1, 0, "an idle sync wrote");

    guest
        .send(
            "PATCH",
            &format!("{DEPLOYMENT}/scale"),
            json!({ "spec": { "replicas": 5 } }),
        )
        .await;
    guest
        .send("PATCH", SECRET, json!({ "data": { "a": null } }))
        .await;
    guest.send("DELETE", mouse, json!({})).await;
    guest.sync(&[&app], waiting).await;
    assert_eq!(guest.get(SECRET).await.unwrap()["data"]["a"], "Yg==");
    assert_eq!(
        guest.get(DEPLOYMENT).await.unwrap()["metadata"]["annotations"]["added"],
        "x"
    );
    assert!(guest.get(mouse).await.is_some());

    let finalizers = |list: Value| json!({ "metadata": { "finalizers": list } });
    guest
        .send("PATCH", mouse, finalizers(json!(["example.com/f"])))
        .await;
    guest.sync(&[], "finalizers of Mouse app/m").await;
    assert!(guest.get(DEPLOYMENT).await.is_some());
    guest.send("PATCH", mouse, finalizers(Value::Null)).await;
    guest.sync(&[], "").await;
    for path in [mouse, SECRET, DEPLOYMENT] {
        assert_eq!(guest.get(path).await, None);
    }
    for path in [
        "/api/v1/namespaces/app",
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/mice.example.com",
    ] {
        assert!(guest.get(path).await.unwrap()["metadata"]["deletionTimestamp"].is_null());
    }
}

async fn unusable_source_prunes_nothing(guest: &Fixture) {
    let old = guest.addon("old", &(map("a") + &map("b"))).await;
    guest.sync(&[&old], "").await;
    let before = guest.get(&format!("{MAPS}/a")).await.unwrap();
    for (name, source) in [("old", "missing"), ("old", "a"), ("new", "missing")] {
        let source = Source::ConfigMap("default".to_owned(), source.to_owned());
        guest
            .sync(
                &[&Addon {
                    name: name.to_owned(),
                    source,
                    prune: None,
                }],
                "does not exist or lacks the label",
            )
            .await;
    }
    guest
        .sync(&[&guest.addon("old", "").await], "no objects")
        .await;
    assert!(guest.has("b").await);

    let new = guest.addon("new", &map("a")).await;
    guest
        .sync(&[&old, &new], "already defined in add-on old")
        .await;
    guest.sync(&[&new], "").await;
    let moved = guest.get(&format!("{MAPS}/a")).await.unwrap();
    assert_eq!(moved["metadata"]["uid"], before["metadata"]["uid"]);
    assert!(!guest.has("b").await);
}

async fn keeps_foreign_and_protected_objects(guest: &Fixture) {
    guest
        .send("POST", MAPS, json!({ "metadata": { "name": "older" } }))
        .await;
    let plain = guest
        .addon("plain", &(map("older") + &map("claimed")))
        .await;
    let kept = Addon {
        prune: Some(false),
        ..guest.addon("kept", &map("kept")).await
    };
    let agent = "---\n{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: cni}, spec: {selector: {matchLabels: {a: b}}, \
        template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}], \
        volumes: [{name: a, hostPath: {path: /etc/cni/net.d}}]}}}}";
    let cni = guest.addon("cni", &(map("cni") + agent)).await;
    guest.sync(&[&plain, &kept, &cni], "is rolling out").await;
    guest
        .send(
            "PATCH",
            &format!("{MAPS}/claimed"),
            json!({ "metadata": { "labels": null } }),
        )
        .await;
    guest.sync(&[], "").await;
    for name in ["older", "claimed", "kept", "cni"] {
        assert!(guest.has(name).await, "{name} was pruned");
    }
}

async fn interrupted_sync_leaks_nothing(guest: &Fixture) {
    let addon = guest.addon("app", &(map("c") + &map("d"))).await;
    for writes in 0..4 {
        guest.sync_with(&[&addon], writes).await;
        assert_eq!(guest.has("c").await, writes > 1);
        guest.sync(&[], "").await;
        assert!(!guest.has("c").await && !guest.has("d").await);
    }
}

async fn rejected_object_holds_up_no_other(guest: &Fixture) {
    guest
        .sync(&[&guest.addon("app", &map("e")).await], "")
        .await;
    let invalid = "{apiVersion: v1, kind: Secret, metadata: {name: s, labels: {a: hunter 2}}}\n";
    let addon = guest.addon("app", &format!("{invalid}{}", map("f"))).await;
    let message = guest
        .sync(
            &[&addon],
            "cannot apply Secret default/s: 422 Invalid metadata.labels",
        )
        .await;
    assert!(!message.contains("hunter"), "{message}");
    assert!(guest.has("e").await && guest.has("f").await);
}

async fn recreates_built_in_storage_class(guest: &Fixture) {
    let class = |provisioner| {
        format!(
            "{{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {{name: s}}, provisioner: {provisioner}}}"
        )
    };
    guest
        .sync(&[&guest.addon("csi", &class("a")).await], "")
        .await;
    let changed = guest.addon("csi", &class("b")).await;
    guest.sync(&[&changed], "cannot apply StorageClass s").await;
    guest
        .sync(
            &[&Addon {
                source: Source::BuiltIn(class("b")),
                ..changed
            }],
            "",
        )
        .await;
    assert_eq!(
        guest
            .get("/apis/storage.k8s.io/v1/storageclasses/s")
            .await
            .unwrap()["provisioner"],
        "b"
    );
}
