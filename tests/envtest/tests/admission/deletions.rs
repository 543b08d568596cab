//! Deletions and take-backs that lose data are refused by default.

use guestcluster_api::labels;
use serde_json::{Value, json};

use crate::admission::cluster::{
    Cluster, GUESTS, Response, User, assert_response, eventually, guest,
};
use crate::admission::least_privilege::OPERATOR;
use crate::admission::volumes::schemaless_crd;

const ALLOW: &str = "guestcluster.dev/allow-data-loss";
pub const NAMESPACE: &str = "/api/v1/namespaces/tenant-a";
const SECRETS: &str = "/api/v1/namespaces/tenant-a/secrets";
const CLAIMS: &str = "/api/v1/namespaces/tenant-a/persistentvolumeclaims";
const DISKS: &str = "/apis/cdi.kubevirt.io/v1beta1/namespaces/tenant-a/datavolumes";
const SNAPSHOTS: &str = "/apis/snapshot.storage.k8s.io/v1/namespaces/tenant-a/volumesnapshots";
const VMS: &str = "/apis/kubevirt.io/v1/namespaces/default/virtualmachines";
const CRDS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

fn secret(labels: &Value, key: &str) -> Value {
    json!({ "metadata": { "labels": labels }, "stringData": { key: "x" } })
}

fn claim(labels: &Value) -> Value {
    let resources = json!({ "requests": { "storage": "1Gi" } });
    json!({ "metadata": { "labels": labels }, "spec": { "accessModes": ["ReadWriteOnce"], "resources": resources } })
}

fn disk(purpose: &str) -> Value {
    json!({ "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume", "metadata": { "labels": { labels::DISK: purpose } } })
}

/// Returns what each deletion loses, with the object's collection and content.
fn objects() -> Vec<(&'static str, &'static str, Value)> {
    let backups = json!({ labels::BACKUP_STORAGE: "true" });
    let snapshot = json!({ "apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshot", "metadata": { "labels": { labels::DISK: labels::DISK_BACKUP } } });
    let member = json!({ "labels": { labels::MACHINE: "o", labels::ROLE: "control-plane" } });
    let vm = |metadata: Value| json!({ "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine", "metadata": metadata });
    let authority = json!({ labels::SECRET: labels::secret_purpose::AUTHORITY });
    let of_game_day = json!({ labels::BACKUP_STORAGE: "true", labels::GAMEDAY: "g" });
    let unmanaged = json!({ "annotations": { labels::UNMANAGED: "true" } });
    let adopted = json!({ "labels": { labels::ADOPTED: "true" } });
    let with_disk = |name: &str| {
        let mut vm = vm(json!({ "labels": { labels::MACHINE: "o" } }));
        vm["spec"]["template"]["spec"]["volumes"] = json!([{ "dataVolume": { "name": name } }]);
        vm
    };
    vec![
        // Each object is named after its position.
        ("of its machine", VMS, with_disk("o0-data-x")),
        ("ok", VMS, with_disk("o1-root")),
        ("its key encrypts", SECRETS, secret(&backups, "identity")),
        ("ok", SECRETS, secret(&backups, "secretKey")),
        ("ok", SECRETS, secret(&of_game_day, "identity")),
        ("ok", SECRETS, secret(&Value::Null, "identity")),
        ("restores need", SECRETS, secret(&authority, "tls.key")),
        ("the backups on it", CLAIMS, claim(&backups)),
        (
            "of a guest",
            CLAIMS,
            claim(&json!({ labels::DISK: "etcd" })),
        ),
        ("ok", CLAIMS, claim(&Value::Null)),
        ("of a guest", DISKS, disk("data")),
        ("of a guest", DISKS, disk(labels::DISK_VOLUME)),
        ("ok", DISKS, disk(labels::DISK_GOLDEN)),
        ("of its machine", VMS, vm(unmanaged)),
        ("of its machine", VMS, vm(adopted)),
        ("of its machine", VMS, vm(member)),
        ("ok", VMS, vm(json!({}))),
        (
            "of a guest",
            CLAIMS,
            claim(&json!({ labels::RETAINED: "true" })),
        ),
        ("of a guest", SNAPSHOTS, snapshot),
    ]
}

/// Installs the chart with its defaults, and the CRDs of the kinds that it guards.
pub async fn start() -> Cluster {
    let cluster = Cluster::start(&[]).await;
    for (group, version, kind) in [
        ("cdi.kubevirt.io", "v1beta1", "DataVolume"),
        ("kubevirt.io", "v1", "VirtualMachine"),
        ("snapshot.storage.k8s.io", "v1", "VolumeSnapshot"),
        ("cluster.x-k8s.io", "v1beta2", "Cluster"),
    ] {
        cluster.apply(&schemaless_crd(group, version, kind));
    }
    cluster.install_chart("admission.enabled=true").await;
    // An error in the CEL then cannot pass for an admission.
    let policies = cluster.kubectl("get validatingadmissionpolicy -o name");
    cluster.kubectl(&format!(
        r#"patch {} -p {{"spec":{{"failurePolicy":"Fail"}}}}"#,
        policies.trim().replace('\n', " ")
    ));
    cluster
}

pub async fn dry_delete(user: &User, path: &str) -> Response {
    let options = json!({ "dryRun": ["All"] });
    user.send("DELETE", path, &options).await
}

/// Also checks that the command in a refusal lifts it.
async fn check_deletion(cluster: &Cluster, path: &str, expected: &str) {
    let admin = &cluster.admin();
    eventually(expected, async || dry_delete(admin, path).await).await;
    if let Err(refusal) = dry_delete(admin, path).await {
        cluster.follow(&refusal);
    }
    assert_response(dry_delete(admin, path).await, "ok", &json!(path));
}

/// Returns the warnings of a request that must succeed, as an error for [`eventually`] to match.
async fn warnings(admin: &User, method: &str, path: &str, body: &Value) -> Result<Value, String> {
    Err(admin.warned(method, path, body).await.1.concat())
}

#[tokio::test]
#[ignore = "needs tools"]
async fn deleting_the_only_copy_is_refused() {
    let cluster = &start().await;
    let admin = &cluster.admin();
    take_back_needs_every_pool(admin).await;
    rotation_keeps_the_old_key(admin).await;
    cluster_api_gets_no_ca(admin).await;
    let crd = format!("{CRDS}/guestclusters.guestcluster.dev");
    check_deletion(cluster, &crd, "every guest").await;
    check_deletion(
        cluster,
        &format!("{CRDS}/datavolumes.cdi.kubevirt.io"),
        "ok",
    )
    .await;
    for (number, (expected, collection, mut object)) in objects().into_iter().enumerate() {
        object["metadata"]["name"] = json!(format!("o{number}"));
        admin.send("POST", collection, &object).await.unwrap();
        let path = format!("{collection}/o{number}");
        if [SECRETS, DISKS].contains(&collection) {
            assert_response(
                dry_delete(&cluster.user(OPERATOR), &path).await,
                "ok",
                &object,
            );
        }
        check_deletion(cluster, &path, expected).await;
    }
}

fn with(mut object: Value, key: &str, value: Value) -> Value {
    object["metadata"][key] = value;
    object
}

/// Returns why each object keeps its namespace, with its collection.
fn contents() -> Vec<(&'static str, &'static str, Value)> {
    let backups = json!({ labels::BACKUP_STORAGE: "true" });
    let ca = secret(
        &json!({ labels::SECRET: labels::secret_purpose::AUTHORITY }),
        "tls.key",
    );
    let volume = |annotations| with(disk(labels::DISK_VOLUME), "annotations", annotations);
    let owner = json!([{ "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster", "name": "g", "uid": "u" }]);
    vec![
        ("ok", GUESTS, guest("", &json!({}))),
        ("ok", SECRETS, with(ca.clone(), "ownerReferences", owner)),
        ("ok", SECRETS, secret(&backups, "secretKey")),
        ("ok", CLAIMS, claim(&json!({ labels::DISK: "etcd" }))),
        (
            "ok",
            DISKS,
            volume(json!({ labels::RECLAIM_POLICY: "Delete" })),
        ),
        (
            "to be retained",
            GUESTS,
            guest("", &json!({ "deletion": { "disks": "Retain" } })),
        ),
        ("an orphaned guest", SECRETS, ca),
        ("a backup key", SECRETS, secret(&backups, "identity")),
        ("holds backups", CLAIMS, claim(&backups)),
        (
            "a retained disk",
            CLAIMS,
            claim(&json!({ labels::RETAINED: "true" })),
        ),
        (
            "a retained volume",
            DISKS,
            volume(json!({ labels::RETAINED: "true" })),
        ),
        (
            "a retained volume",
            DISKS,
            volume(json!({ labels::RECLAIM_POLICY: "Retain" })),
        ),
    ]
}

#[tokio::test]
#[ignore = "needs tools"]
async fn a_namespace_stays_only_for_what_is_meant_to_last() {
    let cluster = &start().await;
    let admin = &cluster.admin();
    let allow = json!({ "metadata": { "annotations": { ALLOW: "true" } } });
    for (number, (expected, collection, object)) in contents().into_iter().enumerate() {
        let object = with(object, "name", json!(format!("o{number}")));
        admin.send("POST", collection, &object).await.unwrap();
        eventually(expected, async || dry_delete(admin, NAMESPACE).await).await;
        if expected != "ok" {
            let path = format!("{collection}/o{number}");
            admin.send("PATCH", &path, &allow).await.unwrap();
            eventually("ok", async || dry_delete(admin, NAMESPACE).await).await;
        }
    }
    // A full uninstall and a new install.
    cluster.kubectl("delete validatingadmissionpolicy,validatingadmissionpolicybinding --all");
    let crd = format!("{CRDS}/guestclusters.guestcluster.dev");
    eventually("ok", async || dry_delete(admin, &crd).await).await;
    cluster.install_chart("admission.enabled=true").await;
    eventually("every guest", async || dry_delete(admin, &crd).await).await;
    let backups = json!({ labels::BACKUP_STORAGE: "true" });
    let last = with(secret(&backups, "identity"), "name", json!("last"));
    admin.send("POST", SECRETS, &last).await.unwrap();
    check_deletion(cluster, NAMESPACE, "Secret last").await;
}

async fn cluster_api_gets_no_ca(admin: &User) {
    let labels =
        json!({ labels::SECRET: labels::secret_purpose::AUTHORITY, labels::CLUSTER: "old" });
    let ca = json!({ "metadata": { "name": "old-ca", "labels": labels } });
    admin.send("POST", SECRETS, &ca).await.unwrap();
    let clusters = "/apis/cluster.x-k8s.io/v1beta2/namespaces/tenant-a/clusters";
    let paused = |by: &str| json!({ "cluster.x-k8s.io/paused": by });
    for (expected, name, annotations) in [
        ("take over the CAs", "old", json!({})),
        ("take over the CAs", "old", paused("true")),
        ("ok", "old", paused("kubectl-guestcluster-adopt")),
        ("ok", "other", json!({})),
    ] {
        let metadata = json!({ "name": name, "annotations": annotations });
        let object = json!({ "apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster", "metadata": metadata });
        eventually(expected, async || admin.dry_run(clusters, &object).await).await;
    }
}

async fn rotation_keeps_the_old_key(admin: &User) {
    let [old, new] = ["A", "B"].map(|c| format!("AGE-SECRET-KEY-1{}\n", c.repeat(58)));
    let metadata = json!({ "name": "key", "labels": { labels::BACKUP_STORAGE: "true" } });
    let secret = json!({ "metadata": metadata, "stringData": { "identity": old } });
    admin.send("POST", SECRETS, &secret).await.unwrap();
    let (path, keys) = (
        format!("{SECRETS}/key?dryRun=All"),
        |text: &str| json!({ "stringData": { "identity": text } }),
    );
    let mut allowed = keys(&new);
    allowed["metadata"] = json!({ "annotations": { ALLOW: "true" } });
    for (patch, expected) in [
        (keys(&new), "may remove a key"),
        (json!({ "data": null }), "may remove a key"),
        (keys(&(new.clone() + &old)), "ok"),
        (json!({ "stringData": { "other": "x" } }), "ok"),
        (allowed, "ok"),
    ] {
        eventually(expected, async || admin.send("PATCH", &path, &patch).await).await;
    }
}

async fn take_back_needs_every_pool(admin: &User) {
    let labels = json!({
        labels::SECRET: labels::secret_purpose::USER_DATA, labels::CLUSTER: "old",
        labels::ROLE: "worker", labels::POOL: "db",
    });
    let secret = json!({ "metadata": { "name": "old-db-1-userdata", "labels": labels } });
    admin.send("POST", SECRETS, &secret).await.unwrap();
    let with_pool = |name, pool| {
        guest(
            name,
            &json!({ "workers": [{ "name": pool, "replicas": 0 }] }),
        )
    };
    let lacking = with_pool("old", "web");
    eventually("has pool db", async || {
        admin.dry_run(GUESTS, &lacking).await
    })
    .await;
    let mut allowed = lacking.clone();
    allowed["metadata"]["annotations"] = json!({ ALLOW: "true" });
    for (object, expected) in [
        (guest("old", &json!({})), "has pool db"),
        (with_pool("old", "db"), "ok"),
        (with_pool("other", "web"), "ok"),
        (allowed, "ok"),
    ] {
        assert_response(admin.dry_run(GUESTS, &object).await, expected, &object);
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn class_edits_warn() {
    let cluster = start().await;
    let (admin, classes) = (
        &cluster.admin(),
        "/apis/guestcluster.dev/v1alpha1/guestclusterclasses",
    );
    let disks = json!({ "machine": { "dataDisks": [{ "name": "x" }] } });
    let (revision, refresh) = (
        json!({ "revision": "2" }),
        json!({ "imageRefresh": { "maxAgeDays": 30 } }),
    );
    let keep = |count: u32| json!({ "revision": format!("{count}"), "template": { "backup": { "keep": count } } });
    let sizes = json!({ "sizes": [{ "name": "a", "machine": disks["machine"] }] });
    let rows = [
        ("data disks", json!({ "workerTemplate": disks }), &revision),
        (
            "data disks",
            json!({ "template": { "controlPlane": disks } }),
            &revision,
        ),
        ("data disks", sizes.clone(), &refresh),
        ("", sizes, &json!({ "quota": { "guests": 1 } })),
        ("", json!({}), &revision),
        ("older scheduled backups", keep(20), &keep(19)),
        ("", keep(20), &keep(21)),
    ];
    for (number, (expected, before, edit)) in rows.into_iter().enumerate() {
        let spec = json!({ "revision": "1", "defaultVersion": "v1.36.3", "versions": [{ "version": "v1.36.3" }] });
        let mut class = json!({
            "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestClusterClass",
            "metadata": { "name": format!("c{number}") }, "spec": spec,
        });
        json_patch::merge(&mut class["spec"], &before);
        eventually("ok", async || admin.send("POST", classes, &class).await).await;
        let (path, status) = (
            format!("{classes}/c{number}"),
            json!({ "status": { "guests": 1 } }),
        );
        let response = admin
            .send("PATCH", &format!("{path}/status"), &status)
            .await;
        let mut class = response.unwrap();
        json_patch::merge(&mut class["spec"], edit);
        let path = path + "?dryRun=All";
        eventually(expected, async || {
            warnings(admin, "PUT", &path, &class).await
        })
        .await;
        let found = admin.put(&path, &class).await.1;
        assert_eq!(found.is_empty(), expected.is_empty(), "{edit}: {found:?}");
    }
}
