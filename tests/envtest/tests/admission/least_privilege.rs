//! The limits on the operator's writes, and the role and audit policy for access to VMs.

use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, ROOT, User, assert_response, cases, eventually};

pub const OPERATOR: &str = "system:serviceaccount:guestcluster-system:guestcluster-operator";

/// Rows are `expected METHOD path | body`, with paths under `/api/v1`.
const NATIVE: &str = "
denied POST namespaces/default/secrets | metadata: {name: a}
denied POST namespaces/default/secrets | metadata: {name: a, labels: {guestcluster.dev/cluster-uid: u}}
ok POST namespaces/tenant-a/secrets | metadata: {name: a}
ok POST namespaces/guestcluster-system/secrets | metadata: {name: a}
denied POST namespaces/tenant-a/secrets | metadata: {name: a, annotations: {kubernetes.io/service-account.name: a}}, type: kubernetes.io/service-account-token
denied PATCH namespaces/default/secrets/foreign | metadata: {labels: {guestcluster.dev/cluster-uid: u}}
denied DELETE namespaces/default/secrets/foreign | dryRun: [All]
ok DELETE namespaces/default/secrets/managed | dryRun: [All]
denied PATCH namespaces/default/services/foreign | metadata: {labels: {cluster.x-k8s.io/cluster-name: a}}
ok PATCH namespaces/tenant-a/persistentvolumeclaims/owned | metadata: {ownerReferences: null}
ok PATCH namespaces/tenant-a/configmaps/owned | metadata: {ownerReferences: null}
denied DELETE namespaces/tenant-a/persistentvolumeclaims/owned | dryRun: [All]
denied DELETE namespaces/tenant-a/configmaps/owned | dryRun: [All]
ok PATCH nodes/host | spec: {unschedulable: true}, metadata: {annotations: {guestcluster.dev/cordoned-by: a}}
ok PATCH nodes/cordoned | spec: {unschedulable: null}, metadata: {annotations: {guestcluster.dev/cordoned-by: null}}
denied PATCH nodes/host | metadata: {labels: {a: b}}
denied PATCH nodes/host | metadata: {annotations: {a: b}}
denied PATCH nodes/cordoned | spec: {taints: null}";

/// Allowed only in provider mode.
const PROVIDER: &str = "
ok POST namespaces/default/secrets | metadata: {name: a-userdata}
ok POST namespaces/default/services | metadata: {name: a-lb, labels: {cluster.x-k8s.io/cluster-name: a}}, spec: {ports: [{port: 6443}]}";

async fn check(operator: &User, table: &str) {
    for (request, body) in cases(table) {
        let words: Vec<_> = request.split(' ').collect();
        let expected = words[0].replace("denied", "the operator may");
        let path = format!("/api/v1/{}?dryRun=All", words[2]);
        eventually(&expected, async || {
            operator.send(words[1], &path, &body).await
        })
        .await;
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn confines_operator_writes() {
    let cluster = Cluster::start(&[]).await;
    cluster.install_chart("capkProvider.enabled=false").await;
    for (path, object) in cases(
        "
namespaces/default/secrets | metadata: {name: foreign}
namespaces/default/secrets | metadata: {name: managed, labels: {guestcluster.dev/cluster-uid: u}}
namespaces/default/services | metadata: {name: foreign}, spec: {ports: [{port: 80}]}
namespaces/tenant-a/configmaps | metadata: {name: owned, ownerReferences: [{apiVersion: v1, kind: Secret, name: a, uid: u}]}
namespaces/tenant-a/persistentvolumeclaims | metadata: {name: owned, ownerReferences: [{apiVersion: v1, kind: Secret, name: a, uid: u}]}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
nodes | metadata: {name: host}
nodes | metadata: {name: cordoned, annotations: {a: b, guestcluster.dev/cordoned-by: a}}, spec: {unschedulable: true, taints: [{key: a, effect: NoSchedule}]}",
    ) {
        cluster.admin().send("POST", &format!("/api/v1/{path}"), &object).await.unwrap();
    }
    let operator = cluster.user(OPERATOR);
    check(&operator, NATIVE).await;
    check(&operator, &PROVIDER.replace("\nok", "\ndenied")).await;
    cluster.install_chart("capkProvider.enabled=true").await;
    check(&operator, PROVIDER).await;
    check(&operator, NATIVE).await;
    cluster.kubectl("create serviceaccount default -n tenant-a");
    cluster.kubectl("create serviceaccount other -n tenant-a");
    check_pods(&operator).await;
    check_roles(&operator).await;
    check_network_policies(&cluster.admin(), &operator).await;
}

async fn check_pods(operator: &User) {
    let path = "/api/v1/namespaces/tenant-a/pods";
    let pod =
        guestcluster_planner::manifests::backup_pod::base("tenant-a", "a", "image", &[], None);
    for (expected, patch) in cases(
        "
ok | volumes: [{name: a, emptyDir: {}}, {name: b, secret: {secretName: b}}, {name: c, persistentVolumeClaim: {claimName: c}}]
only Pods | volumes: [{name: a, hostPath: {path: /a}}]
only Pods | automountServiceAccountToken: true
only Pods | serviceAccountName: other
only Pods | hostPID: true
only Pods | initContainers: [{name: b, image: b}]",
    ) {
        let mut pod = pod.clone();
        json_patch::merge(&mut pod["spec"], &patch);
        assert_response(operator.dry_run(path, &pod).await, expected, &patch);
    }
    operator.send("POST", path, &pod).await.unwrap();
    let edits = "
ok PATCH namespaces/tenant-a/pods/a | metadata: {labels: {a: b}}
denied PATCH namespaces/tenant-a/pods/a | spec: {activeDeadlineSeconds: 1}
ok DELETE namespaces/tenant-a/pods/a | dryRun: [All]";
    check(operator, edits).await;
}

async fn check_network_policies(admin: &User, operator: &User) {
    let path = "/apis/networking.k8s.io/v1/namespaces/tenant-a/networkpolicies";
    let denied = "only the NetworkPolicies";
    let labels = json!({ "guestcluster.dev/cluster-uid": "u" });
    for (selected, expected) in [(&labels, "ok"), (&json!({}), denied)] {
        let policy = json!({
            "metadata": { "name": "a", "labels": labels },
            "spec": { "podSelector": { "matchLabels": selected } },
        });
        assert_response(operator.dry_run(path, &policy).await, expected, &policy);
    }
    let foreign = json!({ "metadata": { "name": "deny" }, "spec": {} });
    admin.send("POST", path, &foreign).await.unwrap();
    let deletion = operator
        .send("DELETE", &format!("{path}/deny"), &json!({}))
        .await;
    assert_response(deletion, denied, &foreign);
}

async fn check_roles(operator: &User) {
    let path = "/apis/rbac.authorization.k8s.io/v1/namespaces/tenant-a/roles";
    for (method, suffix, secret, expected) in [
        ("POST", "", "prod-ca", "may grant only"),
        ("POST", "", "prod-kubeconfig", "ok"),
        ("PATCH", "/a", "prod-ca", "may grant only"),
        ("PATCH", "/a", "prod-kubeconfig", "ok"),
    ] {
        let rule = json!({ "apiGroups": [""], "resources": ["secrets"], "resourceNames": [secret], "verbs": ["get"] });
        let role = json!({ "metadata": { "name": "a" }, "rules": [rule] });
        assert_response(
            operator
                .send(method, &format!("{path}{suffix}"), &role)
                .await,
            expected,
            &role,
        );
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn vm_access_needs_its_role_and_is_audited() {
    let log = format!(
        "{}/audit-{}.log",
        env!("CARGO_TARGET_TMPDIR"),
        std::process::id()
    );
    let policy = format!("--audit-policy-file={ROOT}/config/audit/policy.yaml");
    let cluster = Cluster::start(&[policy, format!("--audit-log-path={log}")]).await;
    cluster.install_chart("rbac.adminRoles=true").await;
    cluster.kubectl(
        "create rolebinding a -n tenant-a --clusterrole=guestcluster-tenant --user=tenant",
    );
    cluster.kubectl(
        "create rolebinding b -n tenant-a --clusterrole=guestcluster-vm-access --user=support",
    );
    let sub = "subresources.kubevirt.io/v1";
    for (method, api, resource) in [
        ("GET", sub, "virtualmachineinstances/a/console"),
        ("GET", sub, "virtualmachineinstances/a/vnc"),
        ("GET", sub, "virtualmachineinstances/a/portforward/22/tcp"),
        ("GET", sub, "virtualmachines/a/portforward/22/tcp"),
        (
            "POST",
            "snapshot.kubevirt.io/v1beta1",
            "virtualmachinesnapshots",
        ),
        (
            "POST",
            "export.kubevirt.io/v1beta1",
            "virtualmachineexports",
        ),
    ] {
        let (path, body) = (
            format!("/apis/{api}/namespaces/tenant-a/{resource}"),
            json!({}),
        );
        // KubeVirt is not installed, so an authorized request ends in 404.
        eventually("404", async || {
            cluster.user("support").send(method, &path, &body).await
        })
        .await;
        assert_response(
            cluster.user("tenant").send(method, &path, &body).await,
            "forbidden",
            &json!(path),
        );
        wait_for_event(&log, &path).await;
    }
    std::fs::remove_file(log).unwrap();
}

#[tokio::test]
#[ignore = "needs tools"]
async fn viewer_reads_guests_and_no_secret() {
    let cluster = Cluster::start(&[]).await;
    cluster.install_chart("rbac.viewerRole=true").await;
    cluster.kubectl(
        "create rolebinding a -n tenant-a --clusterrole=guestcluster-viewer --user=viewer",
    );
    let aggregated = cluster
        .kubectl("get clusterroles -l rbac.authorization.k8s.io/aggregate-to-view=true -o name");
    assert!(aggregated.contains("/guestcluster-viewer"), "{aggregated}");
    let (ours, body) = (
        "/apis/guestcluster.dev/v1alpha1/namespaces/tenant-a",
        json!({}),
    );
    for (method, path, expected) in [
        ("GET", format!("{ours}/guestclusters"), "ok"),
        ("GET", format!("{ours}/guestclusterbackups"), "ok"),
        ("POST", format!("{ours}/guestclusterbackups"), "forbidden"),
        ("DELETE", format!("{ours}/guestclusters/a"), "forbidden"),
        (
            "GET",
            "/api/v1/namespaces/tenant-a/secrets".to_owned(),
            "forbidden",
        ),
    ] {
        eventually(expected, async || {
            cluster.user("viewer").send(method, &path, &body).await
        })
        .await;
    }
}

async fn wait_for_event(log: &str, path: &str) {
    eventually("ok", async || {
        let text = std::fs::read_to_string(log).unwrap();
        let mut events = text.lines().flat_map(serde_json::from_str::<Value>);
        events
            .find(|event| {
                event["requestURI"] == path && event["impersonatedUser"]["username"] == "support"
            })
            .ok_or(format!("{path} is not in the audit log"))
    })
    .await;
}
