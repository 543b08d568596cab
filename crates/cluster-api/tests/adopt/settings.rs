//! Files, API server settings and shared images that new machines inherit.

use guestcluster_api::labels::{NODE_FILES, SHARED_IMAGES};
use guestcluster_cluster_api::adopt::adopt;
use guestcluster_cluster_api::adopt::observed::{Kind, Observed};
use guestcluster_cluster_api::adopt::preflight::Reason;
use guestcluster_cluster_api::capi::KEPT;
use guestcluster_cluster_api::export::{Options, export};
use guestcluster_planner::model::observed::Probe;
use serde_json::{Value, json};

use crate::adopt::edits::{version, vm};
use crate::adopt::fixture::{first, healthy_cluster};
use crate::adopt::{format_findings, reasons};

fn accepted(observed: &Observed) -> Value {
    let adoption = adopt(observed);
    assert_eq!(format_findings(&adoption.verdict.reasons), "");
    json!(adoption.guest_cluster.unwrap().spec)
}

fn config(observed: &mut Observed) -> &mut Value {
    &mut first(observed, Kind::KubeadmControlPlane)["spec"]["kubeadmConfigSpec"]
}

#[test]
fn v1_31_with_unpinned_cpus_is_adopted() {
    let mut observed = healthy_cluster();
    version(&mut observed, "v1.31.5");
    assert_eq!(
        accepted(&observed)["controlPlane"]["machine"]["dedicatedCPU"],
        false
    );
}

#[test]
fn an_inline_audit_policy_is_adopted() {
    let mut observed = healthy_cluster();
    *config(&mut observed) = json!({
        "files": [{ "path": "/etc/audit.yaml", "content": "kind: Policy\nrules:\n- level: Metadata" }],
        "clusterConfiguration": { "apiServer": { "extraArgs": [
            { "name": "audit-policy-file", "value": "/etc/audit.yaml" },
            { "name": "audit-log-path", "value": "/var/log/audit.log" },
        ]}},
    });
    assert_eq!(
        accepted(&observed)["controlPlane"]["audit"]["policy"],
        json!({ "rules": [{ "level": "Metadata" }] })
    );
    assert!(format!("{:?}", adopt(&observed).unread).contains("/var/log/audit.log"));
}

#[test]
fn a_data_source_needs_its_namespace_to_share_images() {
    let mut observed = healthy_cluster();
    let disk = &mut vm(&mut observed)["dataVolumeTemplates"][0]["spec"];
    disk["source"] = Value::Null;
    disk["sourceRef"] = json!({ "kind": "DataSource", "namespace": "images", "name": "node" });
    observed.image_namespace_labels = Probe::Unreachable("forbidden".to_owned());
    assert_eq!(
        reasons(&adopt(&observed).verdict.reasons),
        [Reason::ImageElsewhere].into()
    );
    observed.image_namespace_labels =
        Probe::Known([(SHARED_IMAGES.to_owned(), "true".to_owned())].into());
    assert_eq!(
        accepted(&observed)["image"]["dataSource"]["namespace"],
        "images"
    );
}

#[test]
fn an_exported_encrypted_guest_keeps_the_key_from_its_labelled_secret() {
    let mut observed = healthy_cluster();
    let mut guest = adopt(&observed).guest_cluster.unwrap();
    guest.spec.control_plane.encryption_at_rest = Some(true);
    let objects = export(&guest, &Options::default()).unwrap().objects;
    let kubeadm = objects
        .iter()
        .find(|item| item["kind"] == "KubeadmControlPlane");
    *config(&mut observed) = kubeadm.unwrap()["spec"]["kubeadmConfigSpec"].clone();
    first(&mut observed, Kind::Cluster)["metadata"]["annotations"][KEPT] =
        objects[0]["metadata"]["annotations"][KEPT].clone();
    assert_eq!(
        reasons(&adopt(&observed).verdict.reasons),
        [Reason::FileMissing].into()
    );

    let secret =
        json!({ "metadata": { "name": "prod-cp-files", "labels": { NODE_FILES: "true" } } });
    let mut secrets = observed.secrets.known().unwrap().clone();
    secrets.push(serde_json::from_value(secret).unwrap());
    observed.secrets = Probe::Known(secrets);
    let plane = &accepted(&observed)["controlPlane"];
    assert_eq!(plane["encryptionAtRest"], Value::Null);
    assert_eq!(
        plane["node"]["files"][0]["path"],
        plane["apiServer"]["extraArgs"]["encryption-provider-config"]
    );
}

#[test]
fn an_untainted_control_plane_with_workers_is_adopted() {
    let mut observed = healthy_cluster();
    let pools = accepted(&observed)["workers"].take();
    for phase in ["initConfiguration", "joinConfiguration"] {
        config(&mut observed)[phase]["nodeRegistration"]["taints"] = json!([]);
    }
    let spec = accepted(&observed);
    assert_eq!(spec["topology"], "Converged");
    assert!(pools[0].is_object());
    assert_eq!(spec["workers"], pools);
}
