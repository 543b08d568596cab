//! Settings that only an administrator may choose.

use guestcluster_envtest::tools;
use serde_json::json;

use crate::admission::cluster::{
    Cluster, GUESTS, assert_response, cases, eventually, guest, read_yaml,
};

const SPECS: &str = "
PriorityClass system-node-critical | controlPlane: {machine: {priorityClassName: system-node-critical}}
get that Secret | image: {pvc: null, registry: 'example.com/node:v1', pullSecret: prod-ca}
ok | image: {pvc: null, registry: 'example.com/node:v1', pullSecret: own}
PriorityClass high | pool: {machine: {priorityClassName: high}}
ok | pool: {machine: {priorityClassName: low}}
ok | pool: {machine: {priorityClassName: null}}
PriorityClass guestcluster-control-plane | pool: {machine: {priorityClassName: guestcluster-control-plane}}
ok | controlPlane: {machine: {priorityClassName: guestcluster-control-plane}}
tolerate all taints | controlPlane: {placement: {tolerations: [{operator: Exists}]}}
tolerate all taints | pool: {placement: {tolerations: [{key: null, operator: Exists}]}}
tolerate all taints | pool: {placement: {tolerations: [{key: node.kubernetes.io/unschedulable}]}}
ok | pool: {placement: {tolerations: [{key: example.com/gpu, operator: Exists}]}}
ok | network: {isolation: {enabled: true}}
to network.isolation | network: {isolation: {allowFrom: [{namespaceName: a, ports: [{port: 22}]}]}}
to network.isolation | network: {isolation: {restrictEgress: true}}
above 1Gi | maintenance: {migration: {bandwidthPerMigration: 100Gi}}
below 24h | controlPlane: {certificateValidityPeriod: 2m}
disk as an image | image: {pvc: {name: other-cp-1-root}}
disk as an image | image: {pvc: {name: other-general-12-data-db, namespace: tenant-a}}
ok | image: {pvc: {name: ubuntu-2404-root}}";

#[tokio::test]
#[ignore = "needs tools"]
async fn only_administrators_outrank_other_tenants() {
    let cluster = Cluster::start(&[]).await;
    for command in [
        "create priorityclass high --value=1000000000",
        "create priorityclass low --value=1000",
        "create rolebinding tenant -n tenant-a --clusterrole=guestcluster-tenant --user=tenant --user=ops",
        "create clusterrolebinding ops --clusterrole=guestcluster-privileged --user=ops",
        "create role own -n tenant-a --verb=get --resource=secrets --resource-name=own",
        "create rolebinding own -n tenant-a --role=own --user=tenant",
    ] {
        cluster.kubectl(command);
    }
    cluster.install_chart("capkProvider.enabled=true").await;
    let (admin, tenant, specs) = (cluster.admin(), cluster.user("tenant"), cases(SPECS));
    admin
        .send("POST", GUESTS, &guest("plain", &json!({})))
        .await
        .unwrap();
    for (index, (expected, spec)) in specs.iter().enumerate() {
        let name = format!("guest-{index}");
        let object = guest(&name, spec);
        eventually(expected, async || tenant.dry_run(GUESTS, &object).await).await;
        assert_response(tenant.edit("plain?dryRun=All", spec).await, expected, spec);
        assert_response(admin.send("POST", GUESTS, &object).await, "ok", spec);
        assert_response(
            tenant.edit(&name, &json!({ "paused": true })).await,
            "ok",
            spec,
        );
    }
    cluster
        .user("ops")
        .edit("plain", &specs[0].1)
        .await
        .unwrap();

    // What an administrator granted cannot be moved to another pool or server.
    for (name, edits) in [
        (
            "guest-0",
            "PriorityClass | pool: {machine: {priorityClassName: system-node-critical}}",
        ),
        ("guest-1", "ok | image: {registry: 'example.com/node:v2'}"),
        (
            "guest-1",
            "get that Secret | image: {registry: 'example.org/node:v2'}",
        ),
    ] {
        for (expected, edit) in cases(edits) {
            assert_response(tenant.edit(name, &edit).await, expected, &edit);
        }
    }
    for name in ["production", "migratable", "gpu"] {
        let mut example = guest(name, &json!({}));
        example["spec"] = read_yaml(format!("examples/{name}.yaml"))["spec"].take();
        // Some clients send unset fields as null.
        for field in ["pvc", "http", "pullSecret"] {
            if let Some(image) = example["spec"].get_mut("image") {
                image[field] = json!(null);
            }
        }
        assert_response(tenant.dry_run(GUESTS, &example).await, "ok", &example);
    }
    check_capk(&cluster).await;
}

async fn check_capk(cluster: &Cluster) {
    let group = "infrastructure.cluster.x-k8s.io";
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": { "name": "capk" },
        "rules": [{ "apiGroups": [group], "resources": ["*"], "verbs": ["create"] }],
    });
    cluster.apply(&role.to_string());
    cluster.kubectl("create clusterrolebinding capk --clusterrole=capk --user=controller");
    cluster.kubectl("create rolebinding capk -n default --clusterrole=capk --user=tenant");
    for kind in ["KubevirtMachine", "KubevirtMachineTemplate"] {
        let plural = format!("{}s", kind.to_lowercase());
        let crd = tools().join(format!("../capk-crds/{group}_{plural}.yaml"));
        cluster.apply(&std::fs::read_to_string(crd).unwrap());
        let path = format!("/apis/{group}/v1alpha1/namespaces/default/{plural}");
        for (expected, mut vmi) in cases(
            "
ok | priorityClassName: low
PriorityClass high | priorityClassName: high
tolerate all taints | tolerations: [{operator: Exists}]",
        ) {
            vmi["domain"] = json!({ "devices": {} });
            let mut spec =
                json!({ "virtualMachineTemplate": { "spec": { "template": { "spec": vmi } } } });
            if kind.ends_with("Template") {
                spec = json!({ "template": { "spec": spec } });
            }
            let object = json!({ "apiVersion": format!("{group}/v1alpha1"), "kind": kind, "metadata": { "name": "a" }, "spec": spec });
            for (user, expected) in [("tenant", expected), ("controller", "ok")] {
                eventually(expected, async || {
                    cluster.user(user).dry_run(&path, &object).await
                })
                .await;
            }
        }
    }
}
