//! Settings that only an administrator may choose.

use guestcluster_api::labels;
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
ok | image: {pvc: {name: ubuntu-2404-root}}
annotation external-dns | controlPlane: {endpoint: {annotations: {external-dns.alpha.kubernetes.io/hostname: bank.example.com}}}
annotation metallb.io/allow | controlPlane: {endpoint: {annotations: {metallb.io/allow-shared-ip: other}}}
annotation lb-example | controlPlane: {endpoint: {annotations: {lb-example.com/a: b}}}
ok | controlPlane: {endpoint: {annotations: {lb.example.com/a: b, team: a}}}
annotation teams | controlPlane: {endpoint: {annotations: {teams: a}}}
ok | controlPlane: {endpoint: {annotations: {metallb.io/loadBalancerIPs: 192.0.2.1}}}
ok | controlPlane: {endpoint: {annotations: {kube-vip.io/loadbalancerIPs: '192.0.2.11, 192.0.2.100'}}}
annotation metallb.io/load | controlPlane: {endpoint: {annotations: {metallb.io/loadBalancerIPs: 192.0.2.12}}}
annotation lbipam | controlPlane: {endpoint: {annotations: {lbipam.cilium.io/ips: '192.0.2.1,192.0.2.101'}}}
annotation kube-vip | controlPlane: {endpoint: {annotations: {kube-vip.io/loadbalancerIPs: 198.51.100.1}}}
annotation kube-vip | controlPlane: {endpoint: {annotations: {kube-vip.io/loadbalancerIPs: '2001:db8::1'}}}
address or DNS name | pool: {machine: {annotations: {external-dns.alpha.kubernetes.io/hostname: bank.example.com}}}
address or DNS name | controlPlane: {machine: {annotations: {ovn.kubernetes.io/ip_address: 192.0.2.1}}}
ok | pool: {machine: {annotations: {example.com/team: a}}}";

#[tokio::test]
#[ignore = "needs tools"]
async fn only_administrators_outrank_other_tenants() {
    let cluster = Cluster::start(&[]).await;
    for command in [
        "create priorityclass high --value=1000000000",
        "annotate namespace tenant-a guestcluster.dev/load-balancer-addresses=oops,192.0.2.1,192.0.2.8/30,192.0.2.20-192.0.2.100,198.51.100.9/24",
        "create priorityclass low --value=1000",
        "create rolebinding tenant -n tenant-a --clusterrole=guestcluster-tenant --user=tenant --user=ops",
        "create clusterrolebinding ops --clusterrole=guestcluster-privileged --user=ops",
        "create role own -n tenant-a --verb=get --resource=secrets --resource-name=own",
        "create rolebinding own -n tenant-a --role=own --user=tenant",
    ] {
        cluster.kubectl(command);
    }
    cluster
        .install_chart(
            "capkProvider.enabled=true,loadBalancers.allowedAnnotations={lb.example.com/*,team}",
        )
        .await;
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

#[tokio::test]
#[ignore = "needs tools"]
async fn guests_cannot_reach_the_metrics() {
    let cluster = Cluster::start(&[]).await;
    cluster.install_chart("networkPolicy.enabled=true").await;
    let policy =
        cluster.kubectl("-n guestcluster-system get networkpolicy guestcluster-operator -o json");
    let policy: serde_json::Value = serde_json::from_str(&policy).unwrap();
    let except = |key: &str, value: &str| json!({ "matchExpressions": [{ "key": key, "operator": "NotIn", "values": [value] }] });
    let peer = json!({
        "namespaceSelector": except(labels::GUESTS_NAMESPACE, "true"),
        "podSelector": except(labels::KUBEVIRT_APP, labels::KUBEVIRT_LAUNCHER),
    });
    let ports = json!([{ "port": "http", "protocol": "TCP" }]);
    assert_eq!(
        policy["spec"]["ingress"],
        json!([{ "from": [peer], "ports": ports }])
    );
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
