//! What `deletion.protected` defaults to, and what it refuses.

use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, GUESTS, User, assert_response, eventually, guest};
use crate::admission::deletions::{NAMESPACE, dry_delete, start};
use crate::admission::least_privilege::OPERATOR;

const REFUSAL: &str = "is protected from deletion";

/// `expected | spec | status`
const DEFAULTS: &str = "
is protected from deletion | |
is protected from deletion | deletion: {disks: Delete} |
ok | deletion: {protected: false} |
ok | profile: Lab |
is protected from deletion | profile: Lab, deletion: {protected: true} |
is protected from deletion | classRef: {name: c} |
ok | classRef: {name: c} | class: {protected: false}
is protected from deletion | classRef: {name: c}, profile: Lab | class: {protected: true}
ok | classRef: {name: c}, deletion: {protected: false} | class: {protected: true}
is protected from deletion | classRef: {name: c}, deletion: {protected: true} | class: {protected: false}";

/// `expected | spec | status | edit`. A pool is written as `NAME=REPLICAS`.
const POOLS: &str = "
omits pool b of | workers: [a=1, b=1] | | workers: [a=1]
omits pool a, b of | workers: [a=1, b=1] | | workers: null
omits pool a of | workers: [a=1] | | workers: [], profile: Lab
omits pool a of | workers: [a=1], profile: Lab | | workers: [], deletion: {protected: true}
omits pool a of | workers: [a=1], classRef: {name: c} | class: {protected: true} | workers: []
ok | workers: [a=1], classRef: {name: c} | class: {protected: false} | workers: []
ok | workers: [a=1], profile: Lab | | workers: []
ok | workers: [a=1], deletion: {protected: false} | | workers: []
ok | workers: [a=1] | | workers: [], deletion: {protected: false}
ok | workers: [a=1] | | workers: [a=0]
ok | workers: [a=1, b=0] | workers: [a=1, b=0] | workers: [a=1]
omits pool b of | workers: [a=1, b=0] | workers: [a=1, b=2] | workers: [a=1]
omits pool a of | workers: [b=0] | RENAMING | workers: []
omits pool a of | workers: [b=2] | RENAMING | workers: [c=1]
ok | workers: [b=2] | RENAMING | workers: [c=2]
ok | workers: [b=2] | RENAMING | workers: [a=2]
ok | workers: [b=2] | RENAMING | workers: [b=3]
ok | workers: [a=3] | workers: [a=4] | workers: [b=3]
ok | workers: [a=3, b=1] | | workers: [c=1, d=3]
omits pool a of | workers: [a=3] | | workers: [gpu=1]
omits pool a of | workers: [a=1, b=1] | | workers: [b=5]
omits pool a, b of | workers: [a=1, b=1] | | workers: [c=2]
omits pool a of | workers: [a=0] | workers: [{name: a, replicas: 4, autoscaling: {replicas: 4, minReplicas: 0}}] | workers: [b=1]
ok | workers: [a=0] | workers: [{name: a, replicas: 4, autoscaling: {replicas: 4, minReplicas: 0}}] | workers: [{name: b, replicas: 0, autoscaling: {maxReplicas: 4}}]
omits pool a of | workers: [a=1] | | workers: [], restore: {id: 1, machine: m}
ok | workers: [a=1, b=1], REVERTIBLE | | workers: [a=1], restore: null
omits pool a of | workers: [a=1, b=1], REVERTIBLE | | workers: [b=1]
omits pool b of | workers: [a=1, b=1], REVERTIBLE | restore: {phase: Completed, version: v1.36.3, request: {id: 1, machine: m}} | workers: [a=1]";

const RENAMING: &str = "workers: [a=2], revision: {waiting: ['workers[b]', 'workers[a]']}";
const REVERTIBLE: &str =
    r#"restore: {id: 1, machine: m, revertPatch: '{"spec":{"workers":[{"name":"a"}]}}'}"#;

fn parse(cell: &str) -> Value {
    let text = cell
        .replace("REVERTIBLE", REVERTIBLE)
        .replace("RENAMING", RENAMING);
    let mut value: Value = serde_saphyr::from_str(&format!("{{{text}}}")).unwrap();
    let pools = value.get_mut("workers").and_then(Value::as_array_mut);
    for pool in pools.into_iter().flatten() {
        if let Some((name, replicas)) = pool.as_str().and_then(|text| text.split_once('=')) {
            *pool = json!({ "name": name, "replicas": replicas.parse::<u32>().unwrap() });
        }
    }
    value
}

fn rows(table: &str) -> impl Iterator<Item = (String, Vec<&str>)> {
    let rows = table.lines().skip(1).enumerate();
    rows.map(|(n, row)| (format!("g{n}"), row.split('|').map(str::trim).collect()))
}

/// Creates a guest that says nothing about its deletion, except in `spec`.
async fn store(admin: &User, name: &str, spec: &str, status: &str) -> Value {
    let mut object = guest(name, &json!({ "deletion": null }));
    json_patch::merge(&mut object["spec"], &parse(spec));
    admin.send("POST", GUESTS, &object).await.unwrap();
    let (path, status) = (format!("{GUESTS}/{name}/status"), parse(status));
    let stored = admin
        .send("PATCH", &path, &json!({ "status": status }))
        .await;
    stored.unwrap()
}

#[tokio::test]
#[ignore = "needs tools"]
async fn production_guests_are_protected_by_default() {
    let cluster = start().await;
    let admin = &cluster.admin();
    for (name, cells) in rows(DEFAULTS) {
        let stored = store(admin, &name, cells[1], cells[2]).await;
        let (path, is_protected) = (format!("{GUESTS}/{name}"), cells[0] == REFUSAL);
        for path in [&path, NAMESPACE] {
            eventually(cells[0], async || dry_delete(admin, path).await).await;
        }
        let parsed: GuestCluster = serde_json::from_value(stored).unwrap();
        assert_eq!(parsed.is_protected(), is_protected, "{cells:?}");
        check_worker(&cluster, &name, is_protected).await;
        if let Err(refusal) = dry_delete(admin, &path).await {
            cluster.follow(&refusal);
        }
        admin.send("DELETE", &path, &json!({})).await.unwrap();
    }

    let before = store(admin, "prod", "", "").await;
    let invalid = json!({ "deletion": null, "controlPlane": { "replicas": 2 } });
    let invalid = guest("prod", &invalid).to_string();
    let forced = cluster.try_run("kubectl", "-n tenant-a apply --force -f -", &invalid);
    assert!(forced.unwrap_err().contains(REFUSAL));
    let path = format!("{GUESTS}/prod");
    let after = admin.send("GET", &path, &json!({})).await.unwrap();
    assert_eq!(after["metadata"]["uid"], before["metadata"]["uid"]);
}

async fn check_worker(cluster: &Cluster, name: &str, is_protected: bool) {
    let labels = json!({ labels::CLUSTER: name, labels::MACHINE: name, labels::ROLE: "worker", labels::TENANT: "a" });
    let template = json!({ "metadata": { "labels": labels }, "spec": { "domain": {} } });
    let vm = json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
        "metadata": { "name": name, "labels": labels }, "spec": { "template": template },
    });
    let (admin, vms) = (
        &cluster.admin(),
        "/apis/kubevirt.io/v1/namespaces/tenant-a/virtualmachines",
    );
    admin.send("POST", vms, &vm).await.unwrap();
    let path = format!("{vms}/{name}");
    let expected = if is_protected { "is protected" } else { "ok" };
    eventually(expected, async || dry_delete(admin, &path).await).await;
    assert_response(dry_delete(&cluster.user(OPERATOR), &path).await, "ok", &vm);
}

#[tokio::test]
#[ignore = "needs tools"]
async fn a_protected_guest_keeps_its_pools() {
    let cluster = start().await;
    let admin = &cluster.admin();
    for (name, cells) in rows(POOLS) {
        store(admin, &name, cells[1], cells[2]).await;
        let (path, patch) = (format!("{name}?dryRun=All"), parse(cells[3]));
        if name == "g0" {
            eventually(cells[0], async || admin.edit(&path, &patch).await).await;
        }
        assert_response(admin.edit(&path, &patch).await, cells[0], &json!(cells));
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn guards_outlast_the_release_unless_they_are_turned_off() {
    let cluster = Cluster::start(&[]).await;
    let (admin, path) = (&cluster.admin(), format!("{GUESTS}/prod"));
    let helm = |command: &str| {
        let arguments = format!("-n guestcluster-system {command}");
        cluster.try_run("helm", &arguments, "")
    };
    let set = |values: &str| {
        helm(&format!(
            "upgrade --install guestcluster-operator charts/guestcluster-operator --set={values}"
        ))
    };
    let crd =
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/guestclusters.guestcluster.dev";
    let expect = async |of_guest: &str, of_crd: &str| {
        eventually(of_guest, async || dry_delete(admin, &path).await).await;
        eventually(of_crd, async || dry_delete(admin, crd).await).await;
    };
    // The default of 0.3.0, as `--reuse-values` passes it.
    set("admission.deletions=Audit").unwrap();
    cluster.kubectl("wait --for=condition=Established crd --all");
    store(admin, "prod", "", "").await;
    expect(REFUSAL, "every guest").await;

    let error = set("admission.tenants=Audit").unwrap_err();
    assert!(
        error.contains("tenants") && error.contains("Enforce"),
        "{error}"
    );
    helm("uninstall guestcluster-operator").unwrap();
    let kept =
        cluster.kubectl("get validatingadmissionpolicy,validatingadmissionpolicybinding -o name");
    for policy in ["deletion", "only-copy", "namespace-disks", "csi"] {
        let name = format!("/guestcluster-operator-{policy}\n");
        assert_eq!(kept.matches(&name).count(), 2, "{kept}");
    }
    expect(REFUSAL, "every guest").await;

    set("admission.enabled=true").unwrap();
    set("admission.deletions=Off").unwrap();
    expect(REFUSAL, "ok").await;
    set("admission.enabled=false").unwrap();
    expect("ok", "ok").await;
}
