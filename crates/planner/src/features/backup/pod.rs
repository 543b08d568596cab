//! Renders the Pods that read and write backups.
//!
//! They run in the guest's namespace without API credentials, so the operator neither holds a
//! snapshot nor connects to an address that a tenant chose.

use guestcluster_api::backup::{BackupLocation, BackupResult, GuestClusterBackup, mounts};
use guestcluster_api::labels;
use kube::{Resource, ResourceExt};
use serde_json::{Value, json};

use super::task::Task;
use crate::manifests::backup_pod::{
    MAIN, base, container, etcd_image, mount, mount_destination, secret,
};

/// The port on which a Pod serves or receives a file for the plugin.
pub const TRANSFER_PORT: u16 = 8080;
const SCRATCH_CLIENT_URL: &str = "http://127.0.0.1:2379";
const SCRATCH_PEER_URL: &str = "http://127.0.0.1:2380";

/// Returns the flag that passes a location to a subcommand.
pub(crate) fn location_arg(location: &BackupLocation) -> String {
    format!("--location={}", json!(location))
}

/// Renders a Pod that stores a file from the plugin.
pub fn upload(
    namespace: &str,
    image: &str,
    location: &BackupLocation,
    (sha256, size): (&str, u64),
) -> Value {
    let args = [
        "backup-upload".to_owned(),
        location_arg(location),
        format!("--sha256={sha256}"),
        format!("--size={size}"),
    ];
    let mut pod = base(namespace, "", image, &args, None);
    mount_destination(&mut pod, &location.destination);
    pod["metadata"]["generateName"] = json!("backup-upload-");
    pod
}

/// Renders the Pods of one backup.
#[derive(Clone, Copy, Debug)]
pub struct Pods<'a> {
    /// The backup, which owns the Pods.
    pub backup: &'a GuestClusterBackup,
    /// Its file.
    pub location: &'a BackupLocation,
    /// The operator's image.
    pub image: &'a str,
}

impl Pods<'_> {
    /// Takes the backup. The Secret with the Pod's name holds its input.
    pub fn save(&self, args: &[String]) -> Value {
        let mut pod = self.task(Task::Save, "backup-save", args);
        mount(
            &mut pod,
            "input",
            mounts::INPUT,
            secret(&Task::Save.pod_name(self.backup)),
        );
        pod
    }

    /// Deletes the file.
    pub fn prune(&self) -> Value {
        self.task(Task::Prune, "backup-delete", &[])
    }

    /// Serves the encrypted file once. The controller ignores this Pod.
    pub fn download(&self, result: &BackupResult) -> Value {
        let mut pod = self.owned(
            "",
            "backup-download",
            &[format!("--sha256={}", result.sha256)],
        );
        pod["metadata"]["generateName"] = json!(format!(
            "{}-backup-download-",
            self.backup.spec.cluster_name
        ));
        pod
    }

    /// Fetches the snapshot, restores it with the etcd minor that wrote it, and reads it. Only
    /// the first step has the key and the destination.
    pub fn rehearse(&self, result: &BackupResult, etcd_repository: &str) -> Value {
        let mut pod = self.task(
            Task::Rehearse,
            "backup-fetch",
            &[format!("--sha256={}", result.sha256)],
        );
        mount(
            &mut pod,
            "scratch",
            mounts::SCRATCH,
            json!({ "emptyDir": {} }),
        );
        let scratch = json!([{ "name": "scratch", "mountPath": mounts::SCRATCH }]);
        let mut fetch = pod["spec"]["containers"][0].take();
        fetch["name"] = json!("fetch");
        // The snapshot, its restored copy and etcd's write-ahead log.
        let disk = result
            .snapshot_size
            .saturating_mul(2)
            .saturating_add(256 << 20);
        fetch["resources"]["requests"]["ephemeral-storage"] = json!(disk.to_string());
        let etcd = |name: &str, binary: &str, args: String| {
            let args = format!(
                "{args} --data-dir={}/data --initial-cluster=default={SCRATCH_PEER_URL} \
                 --initial-advertise-peer-urls={SCRATCH_PEER_URL}",
                mounts::SCRATCH
            );
            let args: Vec<_> = args.split(' ').map(str::to_owned).collect();
            let mut etcd = container(
                name,
                &etcd_image(etcd_repository, &result.etcd_version),
                &args,
            );
            etcd["command"] = json!([format!("/usr/local/bin/{binary}")]);
            etcd["volumeMounts"] = scratch.clone();
            etcd["resources"]["limits"]["memory"] = json!("2Gi");
            etcd
        };
        // etcdutl took over restores in 3.6, and older images may lack it.
        let tool = if result.etcd_version.starts_with("3.5.") {
            "etcdctl"
        } else {
            "etcdutl"
        };
        let restore = etcd(
            "restore",
            tool,
            format!("snapshot restore {}/snapshot.db", mounts::SCRATCH),
        );
        let listen = format!(
            "--listen-client-urls={SCRATCH_CLIENT_URL} --advertise-client-urls={SCRATCH_CLIENT_URL} \
             --listen-peer-urls={SCRATCH_PEER_URL}"
        );
        let server = etcd("etcd", "etcd", listen);
        let mut verify = container(
            MAIN,
            self.image,
            &["backup-verify", SCRATCH_CLIENT_URL].map(str::to_owned),
        );
        verify["volumeMounts"] = scratch;
        pod["spec"]["initContainers"] = json!([fetch, restore]);
        pod["spec"]["containers"] = json!([verify, server]);
        pod
    }

    fn task(&self, task: Task, subcommand: &str, args: &[String]) -> Value {
        let mut pod = self.owned(&task.pod_name(self.backup), subcommand, args);
        pod["metadata"]["labels"][labels::BACKUP_TASK] = json!(task.as_str());
        if task != Task::Prune {
            mount(
                &mut pod,
                "key",
                mounts::KEY,
                secret(&self.location.key_secret),
            );
        }
        pod
    }

    fn owned(&self, name: &str, subcommand: &str, args: &[String]) -> Value {
        let args = [&[subcommand.to_owned(), location_arg(self.location)], args].concat();
        let mut pod = base(
            &self.backup.namespace().unwrap_or_default(),
            name,
            self.image,
            &args,
            None,
        );
        mount_destination(&mut pod, &self.location.destination);
        pod["metadata"]["labels"] = json!({ labels::BACKUP_OF: self.backup.spec.cluster_name });
        pod["metadata"]["ownerReferences"] = json!([self.backup.owner_ref(&())]);
        pod["metadata"]["ownerReferences"][0]["controller"] = json!(true);
        pod
    }
}
