//! The rules of the class and rollout CRDs, and the examples that use them.

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::class::preview;
use serde_json::{Value, from_value, json};

use crate::admission::cluster::{
    Cluster, GUESTS, assert_response, cases, eventually, guest, read_yaml,
};

const CLASS: &str = "/apis/guestcluster.dev/v1alpha1/guestclusterclasses/standard";
const ROLLOUTS: &str = "/apis/guestcluster.dev/v1alpha1/guestclusterrollouts";

const EDITS: &str = "
ok | quota: {cpu: 1}
ok | imageRefresh: {maxAgeDays: 30, after: '2027-03-01T08:00:00Z'}
needs after or maxAgeDays | imageRefresh: {}
maxAgeDays | imageRefresh: {maxAgeDays: 0}
ok | endOfSupport: [{version: v1.34, date: '2027-10-27'}]
of type date | endOfSupport: [{version: v1.34, date: '2027-02-30'}]
new value | template: {controlPlane: {machine: {cpu: 3}}}
new value | template: {node: {ntpServers: [a]}}
new value | workerTemplate: null
new value | sizes: [{name: small}, {name: large}]
ok | revision: b, template: {backup: {keep: 3}}
one of versions | revision: b, defaultVersion: v1.31.0
must be unique | revision: b, sizes: [{name: a}, {name: a}]
memory must be | revision: b, workerTemplate: {machine: {memory: 8GB}}
unknown field | revision: b, template: {paused: true}";

const SPECS: &str = "
is required | version: null
ok | image: null
ok | version: v1.38.0
needs a patch | version: v1.36
needs a class | pool: {size: small}
annotate the namespace | classRef: {name: standard}";

#[tokio::test]
#[ignore = "needs tools"]
async fn validates_classes_and_their_guests() {
    let cluster = Cluster::start(&[]).await;
    cluster.kubectl("create -f config/crd");
    let admin = cluster.admin();
    for (path, example) in [
        (GUESTS, guest("g", &json!({}))),
        (ROLLOUTS, read_yaml("examples/classes/rollout.yaml")),
    ] {
        eventually("ok", async || admin.send("POST", path, &example).await).await;
    }
    cluster.kubectl("apply -f examples/classes/class.yaml");
    for (path, table) in [(CLASS, EDITS), (&format!("{GUESTS}/g"), SPECS)] {
        let path = format!("{path}?dryRun=All&fieldValidation=Strict");
        for (expected, spec) in cases(table) {
            assert_response(
                admin.send("PATCH", &path, &json!({ "spec": spec })).await,
                expected,
                &spec,
            );
        }
    }

    // The defaults that the API server adds are no overrides.
    let class = from_value(admin.send("GET", CLASS, &Value::Null).await.unwrap()).unwrap();
    let path = GUESTS.replace("tenant-a", "acme-prod");
    let stored = admin
        .dry_run(&path, &read_yaml("examples/classes/guest.yaml"))
        .await
        .unwrap();
    let effective = preview(&from_value(stored).unwrap(), Some(&class), None).unwrap();
    assert_eq!(effective.running.workers[0].machine.cpu, 2);
    admin
        .dry_run(
            &path,
            &json!(GuestCluster {
                spec: (*effective.running).clone(),
                status: None,
                ..effective.to_stored()
            }),
        )
        .await
        .unwrap();
}

/// No operator runs here, so nothing records the guest's spec.
#[tokio::test]
#[ignore = "needs tools"]
async fn tenant_cannot_outrun_or_imitate_the_operator() {
    let cluster = Cluster::start(&[]).await;
    cluster.kubectl(
        "create rolebinding tenant -n tenant-a --clusterrole=guestcluster-tenant --user=tenant",
    );
    cluster.install_chart("admission.tenants=Enforce").await;
    let (admin, tenant) = (cluster.admin(), cluster.user("tenant"));
    let plain = guest("g", &json!({}));
    eventually("ok", async || tenant.send("POST", GUESTS, &plain).await).await;
    let set_status = async |status: Value| {
        let (path, patch) = (format!("{GUESTS}/g/status"), json!({ "status": status }));
        assert_response(
            tenant.send("PATCH", &path, &patch).await,
            "forbidden",
            &patch,
        );
        admin.send("PATCH", &path, &patch).await.unwrap();
    };
    let expect = async |table: &str| {
        let path = format!("{GUESTS}/g?dryRun=All");
        for (expected, spec) in cases(table) {
            let patch = json!({ "spec": spec });
            eventually(expected, async || tenant.send("PATCH", &path, &patch).await).await;
        }
    };
    let pool = json!({ "replicas": 1, "ready": 1, "lastOrdinal": 1 });
    set_status(json!({ "controlPlane": pool })).await;
    expect("ok | pool: {replicas: 9}").await;
    cluster.kubectl("annotate namespace tenant-a guestcluster.dev/classes=standard");
    expect(
        "
requires a class | controlPlane: {machine: {cpu: 16}}
requires a class | pool: {replicas: 9}
ok | paused: true, deletion: {protected: true}",
    )
    .await;
    set_status(json!({ "class": { "effectiveSpec": "{}" } })).await;
    expect("ok | pool: {replicas: 9}").await;

    // A restore may read from any `status.location` of the guest's backups.
    let location =
        json!({ "destination": { "pvc": { "claimName": "p" } }, "keySecret": "k", "file": "f" });
    let forged = json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestClusterBackup",
        "metadata": { "name": "b" }, "spec": { "clusterName": "g" }, "status": { "location": location },
    });
    let backups = GUESTS.replace("guestclusters", "guestclusterbackups");
    eventually("ok", async || tenant.dry_run(&backups, &forged).await).await;
    let stored = tenant.send("POST", &backups, &forged).await.unwrap();
    let default = json!({ "observedGeneration": 0, "phase": "Pending" });
    assert_eq!(stored["status"], default);
    for path in ["b", "b/status"] {
        let response = tenant
            .send("PATCH", &format!("{backups}/{path}"), &forged)
            .await;
        assert_response(response, "forbidden", &forged);
    }
}
