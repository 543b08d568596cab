//! Pruning keeps the owners of data. No garbage collector runs, so the tests look at the owners.

use super::*;

const CLAIMS: &str = "/api/v1/namespaces/default/persistentvolumeclaims";
const SETS: &str = "/apis/apps/v1/namespaces/default/statefulsets";
const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
const SET: &str = "---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}
  selector: {matchLabels: {a: b}}
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: a}]}}
";

const AROUND: &str = "---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: db}, spec: {podSelector: {}}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: db, namespace: default}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: people}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: Group, name: people, apiGroup: rbac.authorization.k8s.io}]
";

fn role(name: &str) -> String {
    let kind = "apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole";
    format!("---\n{{{kind}, metadata: {{name: {name}}}}}\n")
}

impl Fixture {
    /// Creates an object that the one at the path `owner` owns.
    async fn create_owned(&self, collection: &str, name: &str, owner: &str) {
        let live = self.get(owner).await.unwrap();
        let reference = json!({
            "apiVersion": live["apiVersion"], "kind": live["kind"],
            "name": live["metadata"]["name"], "uid": live["metadata"]["uid"],
        });
        let mut object = json!({ "metadata": { "name": name, "ownerReferences": [reference] } });
        let spec = match collection.rsplit('/').next().unwrap() {
            "persistentvolumeclaims" => json!({
                "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
            }),
            "pods" => json!({ "containers": [{ "name": "a", "image": "a" }] }),
            _ => Value::Null,
        };
        object["spec"] = spec;
        self.send("POST", collection, object).await;
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn pruning_keeps_the_owners_of_data() {
    let server = Server::start(&tools(), &std::env::temp_dir()).await;
    let guest = Fixture(server.admin(), "", &["held"]);
    keeps_a_stateful_set_and_what_it_needs(&guest).await;
    follows_chains_across_pages(&guest).await;
    keeps_the_owner_of_a_namespace(&guest).await;
    ignores_ephemeral_volumes_and_built_in_addons(&guest).await;
    let text = std::fs::read_to_string(server.kubeconfig()).unwrap();
    let mut config = guestcluster_runtime::kubeconfig::config(&text).unwrap();
    // As in the operator, a 503 is not retried.
    config.default_retry = false;
    let guest = Fixture(config.try_into().unwrap(), "", &["held"]);
    unreadable_owner_holds_only_its_namespace(&guest).await;
}

async fn keeps_a_stateful_set_and_what_it_needs(guest: &Fixture) {
    let (db, set) = (
        guest.addon("db", &(map("password") + SET + AROUND)).await,
        format!("{SETS}/db"),
    );
    guest.sync(&[&db], "has 0 of 1 Pods").await;
    guest.create_owned(CLAIMS, "data-db-0", &set).await;
    let (message, writes) = guest.sync_with(&[], usize::MAX).await;
    assert!(guest.get(&set).await.is_some() && guest.has("password").await);
    let expected = "StatefulSet default/db is not pruned, because that would delete \
        «PersistentVolumeClaim default/data-db-0»";
    assert!(message.starts_with(expected), "{message}");
    assert_eq!(writes, 2, "one deletion, and the inventory");
    let rbac = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
    let policy = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies/db";
    assert!(guest.get(policy).await.is_some());
    assert!(guest.get(&format!("{rbac}/operator")).await.is_some());
    assert_eq!(guest.get(&format!("{rbac}/people")).await, None);
    assert_eq!(guest.sync_with(&[], usize::MAX).await.1, 0);

    guest.send("DELETE", &set, json!({})).await;
    guest.sync(&[], "").await;
    assert!(!guest.has("password").await);
}

async fn follows_chains_across_pages(guest: &Fixture) {
    let app = guest.addon("app", &(map("top") + &map("other"))).await;
    guest.sync(&[&app], "").await;
    for number in 0..101 {
        let name = format!("a{number}");
        let namespace = "/api/v1/namespaces/default";
        guest.create_owned(CLAIMS, &name, namespace).await;
    }
    let (top, middle) = (format!("{MAPS}/top"), format!("{MAPS}/middle"));
    guest.create_owned(MAPS, "middle", &top).await;
    guest.create_owned(CLAIMS, "last", &middle).await;
    guest.sync(&[], "default/last").await;
    assert!(guest.has("top").await && guest.has("other").await);

    let kept = Addon {
        prune: Some(false),
        ..guest.addon("kept", &map("top")).await
    };
    guest.sync(&[&kept], "").await;
    guest.sync(&[], "").await;
    assert!(guest.has("top").await && !guest.has("other").await);
}

async fn keeps_the_owner_of_a_namespace(guest: &Fixture) {
    let (app, path) = (
        guest.addon("app", &role("tenant")).await,
        format!("{ROLES}/tenant"),
    );
    guest.sync(&[&app], "").await;
    guest.create_owned("/api/v1/namespaces", "t", &path).await;
    guest.sync(&[], "would delete «Namespace t»").await;
    guest
        .send("DELETE", "/api/v1/namespaces/t", json!({}))
        .await;
    guest.sync(&[], "").await;
    assert_eq!(guest.get(&path).await, None);
}

async fn ignores_ephemeral_volumes_and_built_in_addons(guest: &Fixture) {
    let app = guest.addon("app", &map("web")).await;
    let own = guest.addon("builtin.own", &map("own")).await;
    guest.sync(&[&app, &own], "").await;
    let (pods, accounts) = (
        "/api/v1/namespaces/default/pods",
        "/api/v1/namespaces/default/serviceaccounts",
    );
    let web = format!("{MAPS}/web");
    guest.create_owned(accounts, "default", &web).await;
    guest.create_owned(pods, "web", &web).await;
    let pod = format!("{pods}/web");
    guest.create_owned(CLAIMS, "web-scratch", &pod).await;
    let path = format!("{MAPS}/own");
    guest.create_owned(CLAIMS, "anchor", &path).await;
    guest.sync(&[], "").await;
    assert!(!guest.has("web").await && !guest.has("own").await);
}

async fn unreadable_owner_holds_only_its_namespace(guest: &Fixture) {
    let far = "{apiVersion: v1, kind: ConfigMap, metadata: {name: far, namespace: kube-public}}";
    let (near, far) = (
        guest.addon("near", &map("near")).await,
        guest.addon("far", far).await,
    );
    guest.sync(&[&near, &far], "").await;
    let spec = json!({
        "group": "down.example.com", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1,
        "service": { "namespace": "default", "name": "missing" },
    });
    let service = json!({ "metadata": { "name": "v1.down.example.com" }, "spec": spec });
    let services = "/apis/apiregistration.k8s.io/v1/apiservices";
    guest.send("POST", services, service).await;
    let owner =
        json!({ "apiVersion": "down.example.com/v1", "kind": "Db", "name": "db", "uid": "db" });
    let claim = json!({
        "metadata": { "name": "unknown", "ownerReferences": [owner] },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    guest.send("POST", CLAIMS, claim).await;
    // The aggregator takes a moment to claim the group.
    let mut attempts = 0..600;
    let is_down =
        |error: kube::Error| matches!(error, kube::Error::Api(status) if status.code == 503);
    while !(guest
        .0
        .list_api_group_resources("down.example.com/v1")
        .await)
        .is_err_and(is_down)
    {
        assert!(attempts.next().is_some(), "the APIService has no effect");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    guest
        .sync(&[], "ConfigMap default/near is not pruned")
        .await;
    assert!(guest.has("near").await);
    let far = "/api/v1/namespaces/kube-public/configmaps/far";
    assert_eq!(guest.get(far).await, None);
}
