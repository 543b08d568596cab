//! Storage with snapshots: the snapshot controller, and csi-driver-host-path on one host.

use anyhow::Result;
use serde_json::{Value, json};

use super::Installer;
use super::images::csi_reference;
use super::upstream::HOST_PATH;

/// The StorageClass.
pub const CLASS: &str = "host-path";
/// The only host that can use it.
pub const HOST: &str = "host-1";
const DRIVER: &str = "hostpath.csi.k8s.io";
const KUBELET: &str = "/var/lib/kubelet";

impl Installer<'_> {
    /// Installs the CRDs and the driver, if there are upstream images. CDI looks for the CRDs when it starts.
    pub(crate) async fn snapshots(&self) -> Result<()> {
        let Some(crds) = &self.real.snapshot_crds else {
            return Ok(());
        };
        for plural in ["classes", "contents", "s"] {
            let file = crds.join(format!(
                "snapshot.storage.k8s.io_volumesnapshot{plural}.yaml"
            ));
            self.kubectl
                .apply_text(std::fs::read_to_string(file)?)
                .await?;
        }
        self.wait_for("Established", "crd --all").await?;
        let metadata = json!({"name": CLASS, "namespace": "kube-system"});
        let (named, labels) = (json!({"name": CLASS}), json!({"app": CLASS}));
        let objects = vec![
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}),
            json!({
                "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": named,
                "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "cluster-admin"},
                "subjects": [{"kind": "ServiceAccount", "name": CLASS, "namespace": "kube-system"}],
            }),
            json!({
                "apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": DRIVER},
                "spec": {"attachRequired": false, "podInfoOnMount": true, "fsGroupPolicy": "File"},
            }),
            json!({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": named, "provisioner": DRIVER}),
            json!({
                "apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshotClass",
                "metadata": {"name": CLASS, "annotations": {"snapshot.storage.kubernetes.io/is-default-class": "true"}},
                "driver": DRIVER, "deletionPolicy": "Delete",
            }),
            json!({
                "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": metadata,
                "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod()}},
            }),
        ];
        self.kubectl.apply(objects).await
    }

    /// Fails if the driver does not run, which a guest would show only as a Pending Pod.
    pub(crate) async fn wait_for_snapshots(&self) -> Result<()> {
        if self.real.snapshot_crds.is_none() {
            return Ok(());
        }
        self.wait_for("Ready", &format!("-n kube-system pod -l app={CLASS}"))
            .await
    }
}

fn pod() -> Value {
    let socket = format!("{KUBELET}/plugins/{CLASS}/csi.sock");
    let address = format!("--csi-address={socket}");
    let container = |name: &str, args: &[&str]| {
        json!({
            "name": name, "image": csi_reference(name), "args": args,
            "securityContext": {"privileged": true},
            "volumeMounts": [
                {"name": "kubelet", "mountPath": KUBELET, "mountPropagation": "Bidirectional"},
                {"name": "registration", "mountPath": "/registration"},
            ],
        })
    };
    let driver = [
        format!("--endpoint=unix://{socket}"),
        format!("--nodeid={HOST}"),
        format!("--statedir={KUBELET}/plugins/{CLASS}/data"),
    ];
    let registration = format!("--kubelet-registration-path={socket}");
    json!({
        "serviceAccountName": CLASS,
        "nodeSelector": {"kubernetes.io/hostname": HOST},
        "containers": [
            container(HOST_PATH, &driver.each_ref().map(String::as_str)),
            container("csi-node-driver-registrar", &[&address, &registration]),
            container("csi-provisioner", &[&address, "--timeout=2m"]),
            container("csi-snapshotter", &[&address]),
            container("snapshot-controller", &[]),
        ],
        "volumes": [
            {"name": "kubelet", "hostPath": {"path": KUBELET}},
            {"name": "registration", "hostPath": {"path": format!("{KUBELET}/plugins_registry")}},
        ],
    })
}
