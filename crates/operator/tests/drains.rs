//! What the operator predicts of a drain and leaves behind, on a real API server.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use guestcluster_envtest::{Server, tools};
use guestcluster_operator::guest::api::{Connection, GuestApi, NodeFilter};
use guestcluster_planner::model::observed::{Guest as State, GuestPod};
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::kubeconfig;
use kube::Client;
use serde_json::{Value, json};

const NODES: &str = "/api/v1/nodes";
const PODS: &str = "/api/v1/namespaces/default/pods";
const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmission";
const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

/// It has the Nodes `cp` and `worker`, and an application without a budget on the worker.
struct Guest {
    client: Client,
    calls: Writer,
    _server: Server,
}

impl Guest {
    async fn start() -> Self {
        let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
        let text = std::fs::read_to_string(server.kubeconfig()).unwrap();
        let mut config = kubeconfig::config(&text).unwrap();
        // As in the operator, a refused eviction is not retried.
        config.default_retry = false;
        let guest = Self {
            client: Client::try_from(config).unwrap(),
            calls: Writer::new("test", Duration::from_secs(60)),
            _server: server,
        };
        let account = json!({ "metadata": { "name": "default" } });
        guest
            .send(
                "POST",
                "/api/v1/namespaces/default/serviceaccounts",
                account,
            )
            .await;
        guest
            .add_node(
                "cp",
                json!([{ "key": CONTROL_PLANE, "effect": "NoSchedule" }]),
            )
            .await;
        guest.add_node("worker", Value::Null).await;
        guest.add_pod("other-1", true, json!({})).await;
        guest
    }

    fn api(&self) -> GuestApi<'_> {
        GuestApi {
            connection: Connection::Client(self.client.clone()),
            calls: &self.calls,
        }
    }

    async fn send(&self, method: &str, path: &str, body: Value) -> Value {
        let format = if method == "PATCH" {
            "merge-patch+json"
        } else {
            "json"
        };
        let request = http::Request::builder().method(method).uri(path);
        let request = request.header("content-type", format!("application/{format}"));
        let request = request.body(body.to_string().into_bytes()).unwrap();
        self.client.request(request).await.unwrap()
    }

    async fn add_node(&self, name: &str, taints: Value) {
        let status = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
        self.send(
            "POST",
            NODES,
            json!({ "metadata": { "name": name }, "status": status }),
        )
        .await;
        self.edit_node(name, json!({ "taints": taints })).await;
    }

    async fn edit_node(&self, name: &str, spec: Value) -> Value {
        self.send("PATCH", &format!("{NODES}/{name}"), json!({ "spec": spec }))
            .await
    }

    /// Binds it as a scheduler does. Its label `app` is its name without the number.
    async fn add_pod(&self, name: &str, has_controller: bool, mut spec: Value) {
        let owner = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "o", "uid": "o", "controller": has_controller });
        let metadata = json!({ "name": name, "labels": { "app": name.split('-').next() }, "ownerReferences": [owner] });
        spec["containers"] = json!([{ "name": "c", "image": "none" }]);
        self.send("POST", PODS, json!({ "metadata": metadata, "spec": spec }))
            .await;
        let binding = json!({ "metadata": { "name": name }, "target": { "name": "worker" } });
        self.send("POST", &format!("{PODS}/{name}/binding"), binding)
            .await;
        self.set_ready(name, "True").await;
    }

    async fn set_ready(&self, pod: &str, ready: &str) {
        let status =
            json!({ "phase": "Running", "conditions": [{ "type": "Ready", "status": ready }] });
        self.send(
            "PATCH",
            &format!("{PODS}/{pod}/status"),
            json!({ "status": status }),
        )
        .await;
    }

    async fn add_budget(&self, name: &str, app: &str) {
        let spec = json!({ "minAvailable": 1, "selector": { "matchLabels": { "app": app } } });
        self.send(
            "POST",
            BUDGETS,
            json!({ "metadata": { "name": name }, "spec": spec }),
        )
        .await;
    }

    /// Writes the status of the budget `web`, as kube-controller-manager would.
    async fn set_healthy(&self, pods: i32) {
        let status = json!({ "observedGeneration": 1, "currentHealthy": pods, "desiredHealthy": 1, "disruptionsAllowed": (pods - 1).max(0) });
        self.send(
            "PATCH",
            &format!("{BUDGETS}/web/status"),
            json!({ "status": status }),
        )
        .await;
    }

    async fn probe(&self) -> State {
        let filter = NodeFilter {
            names: ["cp", "worker"].map(str::to_owned).into(),
            ..NodeFilter::default()
        };
        let probe = self.api().probe(&[].into(), &filter).await;
        probe.known().cloned().unwrap()
    }

    async fn blocker(&self) -> String {
        self.probe().await.nodes["worker"]
            .drain_blocker
            .clone()
            .unwrap_or_default()
    }

    async fn set_drain(&self, is_on: bool) {
        let uid = &self.probe().await.nodes["worker"].uid;
        self.api()
            .set_drain("worker", uid, is_on.then(now))
            .await
            .unwrap();
    }

    async fn pods(&self) -> Vec<GuestPod> {
        self.probe().await.pods.remove("worker").unwrap()
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn drain_is_held_back_only_if_it_would_strand_pods() {
    let guest = Guest::start().await;
    assert_eq!(guest.blocker().await, "");
    guest.add_budget("web", "web").await;
    guest.add_pod("web-1", true, json!({})).await;
    guest.add_pod("web-2", true, json!({})).await;
    // Each eviction alone is allowed, but the first Pod would not start again.
    guest.set_healthy(2).await;
    assert!(
        guest
            .blocker()
            .await
            .contains("budget web in namespace default")
    );
    guest.set_drain(true).await;
    assert_eq!(guest.blocker().await, "", "a running drain is not undone");
    guest.set_drain(false).await;
    let preview = async |has_successor| {
        guest
            .api()
            .preview_drain("worker", has_successor)
            .await
            .unwrap()
    };
    assert!(preview(false).await.blocker.is_some());
    assert_eq!(preview(true).await.blocker, None);

    // A Node that is no machine counts, unless it takes no Pods.
    guest.set_healthy(1).await;
    guest.add_node("own", Value::Null).await;
    assert_eq!(guest.blocker().await, "");
    let preview = preview(false).await;
    assert!(preview.blocker.is_some() && !preview.strands_pods);
    guest
        .edit_node("own", json!({ "unschedulable": true }))
        .await;
    assert_ne!(guest.blocker().await, "");

    let tolerant = json!({ "tolerations": [{ "key": CONTROL_PLANE, "operator": "Exists" }] });
    guest
        .send("DELETE", &format!("{PODS}/web-2"), json!({}))
        .await;
    guest.add_pod("web-3", true, tolerant).await;
    guest.set_healthy(2).await;
    assert_eq!(guest.blocker().await, "");
    guest.add_budget("second", "web").await;
    assert!(guest.blocker().await.contains("more than one"));
}

#[tokio::test]
#[ignore = "needs tools"]
async fn prediction_agrees_with_the_eviction_api() {
    let guest = Guest::start().await;
    guest.add_budget("web", "web").await;
    guest.add_pod("web-1", true, json!({})).await;
    let pod = GuestPod {
        namespace: "default".to_owned(),
        name: "web-1".to_owned(),
        goes_last: true,
        ..GuestPod::default()
    };
    let uid = guest
        .send("GET", &format!("{PODS}/web-1"), Value::Null)
        .await["metadata"]["uid"]
        .take();
    let pods = [GuestPod {
        uid: uid.as_str().unwrap().to_owned(),
        ..pod
    }];
    for (ready, healthy, is_refused) in [
        ("True", 1, true),
        ("True", 2, false),
        ("False", 0, true),
        ("False", 1, false),
    ] {
        guest.set_ready("web-1", ready).await;
        guest.set_healthy(healthy).await;
        let tried = guest.api().next_evictions(&pods).await.unwrap();
        let verdicts = [
            tried[0].refused.is_some(),
            !guest.blocker().await.is_empty(),
        ];
        assert_eq!(verdicts, [is_refused; 2], "{ready} {healthy}");
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn pod_that_a_policy_keeps_is_evicted_before_the_others() {
    let guest = Guest::start().await;
    guest.add_pod("web-1", true, json!({})).await;
    guest.set_drain(true).await;
    let (api, pods) = (guest.api(), guest.pods().await);
    assert_eq!(api.next_evictions(&pods).await.unwrap().len(), 2);
    let rule = json!({ "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods/eviction"], "operations": ["CREATE"] });
    let spec = json!({ "matchConstraints": { "resourceRules": [rule] }, "validations": [{ "expression": "request.name != 'web-1'" }] });
    guest
        .send(
            "POST",
            &format!("{ADMISSION}policies"),
            json!({ "metadata": { "name": "keep" }, "spec": spec }),
        )
        .await;
    let spec = json!({ "policyName": "keep", "validationActions": ["Deny"] });
    guest
        .send(
            "POST",
            &format!("{ADMISSION}policybindings"),
            json!({ "metadata": { "name": "keep" }, "spec": spec }),
        )
        .await;
    let mut attempts = 0..600;
    while api.next_evictions(&pods).await.unwrap().len() == 2 {
        assert!(attempts.next().is_some(), "the policy has no effect");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(api.next_evictions(&pods).await.unwrap()[0].name, "web-1");
    let blocker = api
        .preview_drain("worker", false)
        .await
        .unwrap()
        .blocker
        .unwrap();
    assert!(
        blocker.contains("default/web-1") && blocker.contains("'keep'"),
        "{blocker}"
    );
    assert_eq!(guest.pods().await, pods, "a dry run evicts nothing");
}

#[tokio::test]
#[ignore = "needs tools"]
async fn drain_keeps_the_owners_cordon_and_tells_standalone_pods() {
    let guest = Guest::start().await;
    for cordon in [json!(true), Value::Null] {
        let before = guest
            .edit_node("worker", json!({ "unschedulable": cordon }))
            .await;
        // A stale plan repeats an action.
        for is_on in [true, true, false, false] {
            guest.set_drain(is_on).await;
        }
        let after = guest.edit_node("worker", json!({})).await;
        assert_eq!(after["spec"], before["spec"]);
        assert_eq!(after["metadata"]["annotations"], Value::Null);
    }
    guest.add_budget("web", "web").await;
    guest.add_pod("web-1", false, json!({})).await;
    guest.add_pod("debug-1", false, json!({})).await;
    guest.set_drain(true).await;
    let pods = guest.pods().await;
    let pods: Vec<_> = pods
        .iter()
        .map(|pod| (&*pod.name, pod.standalone))
        .collect();
    assert_eq!(
        pods,
        [("debug-1", true), ("other-1", false), ("web-1", false)]
    );
}

#[tokio::test]
#[ignore = "needs tools"]
async fn only_a_standalone_pod_gets_the_usual_time_on_an_unreachable_node() {
    let guest = Guest::start().await;
    let cases = [
        ("debug-1", false, 60, 300),
        ("hasty-1", false, 5, 5),
        ("web-1", true, 60, 60),
    ];
    for (name, has_controller, seconds, _) in cases {
        let toleration = json!({
            "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute",
            "tolerationSeconds": seconds,
        });
        let spec = json!({ "tolerations": [toleration] });
        guest.add_pod(name, has_controller, spec).await;
    }
    guest.api().keep_standalone_pods("worker").await.unwrap();
    for (name, _, _, expected) in cases {
        let path = format!("{PODS}/{name}");
        let pod = guest.send("PATCH", &path, json!({})).await;
        assert_eq!(pod["spec"]["tolerations"][0]["tolerationSeconds"], expected);
    }
}
