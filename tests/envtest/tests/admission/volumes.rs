//! The CSI controller's manifests, and the policies that confine it.

use guestcluster_planner::manifests::csi::{controller, guest};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::Observed;
use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, GUESTS, User, assert_response, cases, eventually};
use crate::admission::least_privilege::OPERATOR;

const DRIVER: &str = "system:serviceaccount:tenant-a:prod-guest-csi";
const DATA_VOLUMES: &str = "/apis/cdi.kubevirt.io/v1beta1/namespaces/tenant-a/datavolumes";
const OWN: &str = "prod-pv-0123456789abcdef0123456789ab";
const SNAPSHOT: &str = "prod-snap-0123456789abcdef0123456789ab";
/// A volume of the guest `prod-pv`.
const FOREIGN: &str = "prod-pv-pv-0123456789abcdef0123456789ab";

#[tokio::test]
#[ignore = "needs tools"]
async fn confines_csi_controller() {
    let cluster = Cluster::start(&["--allow-privileged".to_owned()]).await;
    cluster.apply(&schemaless_crd("cdi.kubevirt.io", "v1beta1", "DataVolume"));
    cluster.apply(&schemaless_crd("kubevirt.io", "v1", "VirtualMachine"));
    cluster
        .install_chart("volumes.allowedStorageClasses={ceph}")
        .await;
    deploy(&cluster).await;
    check_operator(&cluster.user(OPERATOR)).await;
    check_creates(&cluster.user(DRIVER)).await;
    check_changes(&cluster).await;
    check_snapshots(&cluster).await;
    check_hotplug(&cluster.admin()).await;
    super::restore::check_halted_vm(&cluster.admin()).await;
}

pub fn schemaless_crd(group: &str, version: &str, kind: &str) -> String {
    let plural = kind.to_lowercase() + "s";
    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{group}"), "annotations": { "api-approved.kubernetes.io": "unapproved" } },
        "spec": {
            "group": group, "scope": "Namespaced", "names": { "kind": kind, "plural": plural },
            "versions": [{ "name": version, "served": true, "storage": true, "schema": schema, "subresources": { "status": {} } }],
        },
    })
    .to_string()
}

/// Returns a site that can provide volumes, with one machine.
fn site() -> Observed {
    let mut observed = Observed::default();
    observed.infra.default_storage_class = Some("standard".to_owned());
    observed.infra.storage_classes.insert("standard".to_owned());
    observed.vms.entry("prod-cp-1".to_owned()).or_default();
    observed
        .secrets
        .entry("prod-guest-csi".to_owned())
        .or_default();
    observed
}

/// Creates the driver's objects. The same API server stands in for the guest.
async fn deploy(cluster: &Cluster) {
    let (admin, operator) = (cluster.admin(), cluster.user(OPERATOR));
    let spec = json!({ "volumes": { "enabled": true, "snapshots": true, "storageClasses": [{ "name": "a", "allowVolumeExpansion": true }] } });
    let object = admin
        .send("POST", GUESTS, &super::cluster::guest("prod", &spec))
        .await
        .unwrap();
    let desired = Desired::parse(
        &serde_json::from_value(object).unwrap(),
        &Settings::default(),
    )
    .unwrap();
    let observed = site();
    let objects = guest::objects(&desired, &observed).unwrap().into_iter();
    let (crds, others): (Vec<_>, _) =
        objects.partition(|one| one["kind"] == "CustomResourceDefinition");
    for items in [crds, others] {
        cluster.apply(&json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string());
        cluster.kubectl("wait --for=condition=Established crd --all");
    }

    cluster.kubectl("label namespace tenant-a pod-security.kubernetes.io/enforce=restricted");
    let other = json!({ "metadata": { "name": "other" } });
    eventually("of a CSI controller", async || {
        operator
            .dry_run("/api/v1/namespaces/tenant-a/serviceaccounts", &other)
            .await
    })
    .await;
    for kind in controller::KINDS {
        let body = controller::object(&desired, &observed, kind).unwrap().body;
        let root = if kind.api_version() == "v1" {
            "api"
        } else {
            "apis"
        };
        let path = format!(
            "/{root}/{}/namespaces/tenant-a/{}s?fieldValidation=Strict",
            kind.api_version(),
            kind.name().to_lowercase()
        );
        let live = operator.send("POST", &path, &body).await.unwrap();
        assert!(
            !guestcluster_planner::features::drift::compare(&body, Some(&live)).has_drifted(),
            "{live}"
        );
        if let Some(spec) = body.pointer("/spec/template/spec") {
            let pod = json!({ "metadata": { "name": "a" }, "spec": spec });
            admin
                .dry_run("/api/v1/namespaces/tenant-a/pods", &pod)
                .await
                .unwrap();
        }
    }
}

async fn check_operator(operator: &User) {
    let denied = "
roles | rules: [{apiGroups: [''], resources: [secrets], verbs: [get]}]
roles | rules: [{apiGroups: [kubevirt.io], resources: [virtualmachines], verbs: [patch]}]
roles | rules: [{apiGroups: [subresources.kubevirt.io], resources: [virtualmachines/addvolume], verbs: [update]}]
rolebindings | subjects: [{kind: User, name: tenant}]
deployments | spec: {template: {spec: {serviceAccountName: other}}}
deployments | spec: {template: {spec: {hostPID: true}}}";
    for (resource, patch) in cases(denied) {
        let group = if resource == "deployments" {
            "apps"
        } else {
            "rbac.authorization.k8s.io"
        };
        let path = format!("/apis/{group}/v1/namespaces/tenant-a/{resource}/prod-guest-csi");
        assert_response(
            operator.send("PATCH", &path, &patch).await,
            "the operator may",
            &patch,
        );
    }
}

fn data_volume(name: &str) -> Value {
    json!({
        "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
        "metadata": { "name": name, "labels": { "guestcluster.dev/cluster": "prod", "guestcluster.dev/disk": "volume" } },
        "spec": { "source": { "blank": {} }, "storage": { "resources": { "requests": { "storage": "1Gi" } } } },
    })
}

async fn check_creates(driver: &User) {
    eventually("volumes of its own guest", async || {
        driver.dry_run(DATA_VOLUMES, &data_volume(FOREIGN)).await
    })
    .await;
    let table = "
ok | spec: {}
ok | spec: {storage: {storageClassName: ceph, accessModes: [ReadWriteMany]}}
ok | spec: {source: null, storage: {dataSourceRef: {apiGroup: null, kind: PersistentVolumeClaim, name: OWN}}}
only the StorageClasses | spec: {storage: {storageClassName: nvme}}
may label | metadata: {labels: {guestcluster.dev/cluster: other}}
may label | metadata: {labels: {guestcluster.dev/cluster-uid: u}}
only blank | spec: {source: {blank: null, pvc: {name: other-cp-1-etcd}}}
only blank | spec: {source: null, storage: {dataSourceRef: {name: other-cp-1-etcd}}}
only blank | spec: {storage: {volumeName: other}}
ok | spec: {source: {blank: null, snapshot: {name: SNAPSHOT, namespace: tenant-a}}}
only blank | spec: {source: {blank: null, snapshot: {name: SNAPSHOT, namespace: other}}}
only blank | spec: {source: {blank: null, snapshot: {name: prod-SNAPSHOT, namespace: tenant-a}}}";
    let table = table.replace("OWN", OWN).replace("SNAPSHOT", SNAPSHOT);
    for (expected, patch) in cases(&table) {
        let mut volume = data_volume(OWN);
        json_patch::merge(&mut volume, &patch);
        assert_response(
            driver.dry_run(DATA_VOLUMES, &volume).await,
            expected,
            &patch,
        );
    }
}

async fn check_changes(cluster: &Cluster) {
    let (admin, driver) = (cluster.admin(), cluster.user(DRIVER));
    let pvcs = "/api/v1/namespaces/tenant-a/persistentvolumeclaims";
    let size = |size: &str| json!({ "requests": { "storage": size } });
    for (name, expected) in [
        (OWN, "ok"),
        (FOREIGN, "its own guest"),
        ("prod-cp-1-etcd", "its own guest"),
    ] {
        admin
            .send("POST", DATA_VOLUMES, &data_volume(name))
            .await
            .unwrap();
        assert_response(
            driver
                .send("DELETE", &format!("{DATA_VOLUMES}/{name}"), &json!({}))
                .await,
            expected,
            &json!(name),
        );
        let spec = json!({ "accessModes": ["ReadWriteOnce"], "storageClassName": "a", "resources": size("1Gi") });
        admin
            .send(
                "POST",
                pvcs,
                &json!({ "metadata": { "name": name }, "spec": spec }),
            )
            .await
            .unwrap();
        let path = format!("{pvcs}/{name}");
        admin
            .send(
                "PATCH",
                &format!("{path}/status"),
                &json!({ "status": { "phase": "Bound" } }),
            )
            .await
            .unwrap();
        let grow = json!({ "spec": { "resources": size("2Gi") } });
        assert_response(driver.send("PATCH", &path, &grow).await, expected, &grow);
        let relabel = json!({ "metadata": { "labels": { "a": "b" } } });
        assert_response(
            driver.send("PATCH", &path, &relabel).await,
            "a CSI controller may",
            &relabel,
        );
    }
}

async fn check_snapshots(cluster: &Cluster) {
    let path = "/apis/snapshot.storage.k8s.io/v1/namespaces/tenant-a/volumesnapshots";
    let (admin, driver) = (cluster.admin(), cluster.user(DRIVER));
    let mut own = data_volume(SNAPSHOT);
    own["apiVersion"] = json!("snapshot.storage.k8s.io/v1");
    own["kind"] = json!("VolumeSnapshot");
    own["spec"] = json!({ "source": { "persistentVolumeClaimName": OWN } });
    let table = format!(
        "
ok | spec: {{}}
may write only | metadata: {{name: prod-{SNAPSHOT}}}
may label | metadata: {{labels: {{guestcluster.dev/backup-file: a}}}}
may snapshot only | spec: {{source: {{persistentVolumeClaimName: {FOREIGN}}}}}
may snapshot only | spec: {{source: {{persistentVolumeClaimName: prod-cp-1-etcd}}}}
may snapshot only | spec: {{source: {{persistentVolumeClaimName: null, volumeSnapshotContentName: a}}}}
may snapshot only | spec: {{volumeSnapshotClassName: other}}"
    );
    for (expected, patch) in cases(&table) {
        let mut snapshot = own.clone();
        json_patch::merge(&mut snapshot, &patch);
        assert_response(driver.dry_run(path, &snapshot).await, expected, &patch);
    }
    let of_backup = format!("backup-0123456789abcdef.{OWN}");
    for (name, expected) in [(SNAPSHOT, "ok"), (&of_backup, "may write only")] {
        own["metadata"]["name"] = json!(name);
        admin.send("POST", path, &own).await.unwrap();
        let deleted = driver
            .send("DELETE", &format!("{path}/{name}"), &json!({}))
            .await;
        assert_response(deleted, expected, &own);
    }
}

/// Makes the writes that virt-api makes for `addvolume`, under either feature gate.
async fn check_hotplug(admin: &User) {
    let vms = "/apis/kubevirt.io/v1/namespaces/default/virtualmachines";
    let labels = json!({ "guestcluster.dev/cluster": "prod", "guestcluster.dev/cluster-uid": "u" });
    let vm = json!({ "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine", "metadata": { "name": "a", "labels": labels }, "spec": {} });
    admin.send("POST", vms, &vm).await.unwrap();
    let denied = "cannot be hotplugged";
    for (name, expected) in [
        (FOREIGN, denied),
        ("other-cp-1-etcd", denied),
        (
            "old-1-01234567.prod-pv-0123456789abcdef0123456789ab",
            denied,
        ),
        (OWN, "ok"),
        ("scratch", "ok"),
    ] {
        let root = json!({ "dataVolume": { "name": "prod-cp-1-root" } });
        let volumes = json!([root, { "cloudInitNoCloud": {} }, { "dataVolume": { "name": name, "hotpluggable": true } }]);
        let source =
            json!({ "persistentVolumeClaim": { "claimName": name, "hotpluggable": true } });
        let patch = json!({
            "spec": { "template": { "spec": { "volumes": volumes } } },
            "status": { "volumeRequests": [{ "removeVolumeOptions": {} }, { "addVolumeOptions": { "volumeSource": source } }] },
        });
        for path in ["a", "a/status"] {
            assert_response(
                admin
                    .send("PATCH", &format!("{vms}/{path}?dryRun=All"), &patch)
                    .await,
                expected,
                &patch,
            );
        }
    }
}
