//! The objects of a sequence's namespace.

use anyhow::Result;
use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use serde_json::{Value, json};

use super::Sequence;
use crate::backup::storage::KEY;
use crate::cluster::merge;
use crate::env::TestEnv;
use crate::kubectl::{allow_data_loss, apply, kubectl};

/// The classes' bound on a worker's CPUs.
pub const MAX_CPU: u64 = 2;
/// The classes' quota, and what the control plane uses of it.
pub const QUOTA_CPU: u64 = 5;
pub const CONTROL_PLANE_CPU: u64 = 2;
/// The name of the add-on and its source.
pub const ADDON: &str = "db";
const OTHER_ADDON: &str = "dns";
/// The PVC of the backups.
pub const BACKUPS: &str = "backups";
/// A PVC that is labelled for backups, but that no class or guest names.
pub const ELSEWHERE: &str = "elsewhere";
pub const VERSION: &str = "v1.36.3";
pub const NEXT_VERSION: &str = "v1.37.2";
/// The worker pool, and the autoscaler's limit for it, which fits the quota.
pub const POOL: &str = "w";
pub const MAX_WORKERS: usize = 3;

/// Returns `spec.image`. A fake machine runs the version in the tag. The digest selects the image
/// that the infrastructure has, so that the next minor's need not be built.
pub fn image(env: &TestEnv, version: &str) -> Value {
    let built = env
        .infra()
        .ok()
        .and_then(|infra| infra.options().image.as_ref());
    let digest = built.map_or_else(|| format!("sha256:{:064}", 0), |image| image.digest.clone());
    json!({ "registry": format!("registry.local/guest/node:{version}@{digest}") })
}

/// Returns the version that a guest asks for, or else the classes' default.
pub fn version(guest: &GuestCluster) -> &'static str {
    if guest.spec.version == NEXT_VERSION {
        NEXT_VERSION
    } else {
        VERSION
    }
}

/// Returns the settings that are the same with and without a class.
fn template(schedule: &str) -> Value {
    json!({
        "controlPlane": {
            "replicas": 1, "endpoint": { "type": "ClusterIP" },
            "machine": { "cpu": CONTROL_PLANE_CPU, "memory": "2Gi" },
        },
        "backup": {
            "destination": { "pvc": { "claimName": BACKUPS } }, "keySecret": "key",
            "schedule": schedule, "keep": 1,
        },
    })
}

pub fn workers(replicas: u32, cpu: u32) -> Value {
    json!([{ "name": POOL, "replicas": replicas, "machine": { "cpu": cpu, "memory": "2Gi" } }])
}

/// Returns `spec.addons`, without [`ADDON`] if it has no `prune`. The other add-on keeps the
/// operator syncing.
pub fn addons(prune: Option<bool>) -> Value {
    let mut manifests = vec![json!({ "name": OTHER_ADDON, "configMap": OTHER_ADDON })];
    manifests
        .extend(prune.map(|prune| json!({ "name": ADDON, "configMap": ADDON, "prune": prune })));
    json!({ "manifests": manifests })
}

/// Returns the `prune` of [`ADDON`], if the spec has that add-on.
pub fn prune(guest: &GuestCluster) -> Option<bool> {
    let mut addons = guest.spec.addons.manifests.iter();
    addons.find(|addon| addon.name == ADDON)?.prune
}

/// Returns the first spec, which has no class.
pub fn guest(env: &TestEnv, schedule: &str) -> Value {
    let mut spec = json!({
        "version": VERSION, "image": image(env, VERSION), "workers": workers(1, 1), "addons": addons(Some(true)),
        "deletion": { "protected": false },
    });
    merge(&mut spec, &template(schedule));
    spec
}

/// Builds an object of the operator's API group.
pub fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "guestcluster.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}

impl Sequence<'_> {
    pub(super) async fn set_up(&self) -> Result<()> {
        self.guest.use_fake_vms().await?;
        let storage = json!({ "labels": { labels::BACKUP_STORAGE: "true" } });
        let pvc = json!({ "metadata": storage, "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } },
        }});
        let source = |name: &str| {
            let object =
                json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name } });
            json!({ "metadata": { "labels": { labels::ADDON_SOURCE: "true" } }, "data": { "a.json": object.to_string() } })
        };
        let key = json!({ "metadata": storage, "stringData": { "identity": KEY } });
        let mut items = [
            ("Secret", "key", key),
            // Requests to the fake guests do not say which guest they are for, so the name does.
            ("ConfigMap", ADDON, source(self.guest.namespace)),
            ("ConfigMap", OTHER_ADDON, source(OTHER_ADDON)),
            ("PersistentVolumeClaim", BACKUPS, pvc.clone()),
            ("PersistentVolumeClaim", ELSEWHERE, pvc),
        ];
        for (kind, name, item) in &mut items {
            let metadata = json!({ "name": name, "namespace": self.guest.namespace });
            merge(
                item,
                &json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata }),
            );
        }
        let list =
            json!({ "apiVersion": "v1", "kind": "List", "items": items.map(|(.., item)| item) });
        apply(self.guest.env, &list).await
    }

    /// Returns the names of the two classes.
    pub(super) fn classes(&self) -> [String; 2] {
        ["a", "b"].map(|suffix| format!("{}-{suffix}", self.guest.namespace))
    }

    /// Creates a class or revises it, and rolls it out. Each revision replaces the workers.
    pub(super) async fn publish_class(&mut self, name: &str) -> Result<()> {
        let revision = self.next_number();
        let versions = [VERSION, NEXT_VERSION]
            .map(|version| json!({ "version": version, "image": image(self.guest.env, version) }));
        let class = json!({
            "revision": revision.to_string(), "defaultVersion": VERSION,
            "versions": versions,
            "template": template(self.plan.schedule),
            "workerTemplate": { "machine": { "cpu": 1, "memory": "2Gi", "rootDisk": { "size": format!("{}Gi", 20 + revision) } } },
            "allowedOverrides": [
                { "path": "workers[].machine.cpu", "max": MAX_CPU }, { "path": "addons.manifests" },
                { "path": "hibernated" }, { "path": "credentials" }, { "path": "workers[].autoscaling" },
            ],
            "quota": { "cpu": QUOTA_CPU },
        });
        let rollout = json!({
            "className": name, "revision": revision.to_string(), "includeUnhealthy": true,
            "canary": { "soakSeconds": 0 },
        });
        let items = [
            object("GuestClusterClass", name, &class),
            object("GuestClusterRollout", name, &rollout),
        ];
        apply(
            self.guest.env,
            &json!({ "apiVersion": "v1", "kind": "List", "items": items }),
        )
        .await
    }

    pub(super) async fn clean_up(&self) -> Result<()> {
        if self.find().await?.is_some() {
            self.patch(&json!({ "paused": false })).await?;
        }
        let ([a, b], namespace) = (self.classes(), self.guest.namespace);
        if kubectl(self.guest.env, &format!("get ns {namespace}"))
            .await
            .is_ok()
        {
            allow_data_loss(self.guest.env, &format!("ns {namespace}")).await?;
        }
        let line = format!(
            "delete --wait=false --ignore-not-found ns/{namespace} gcr/{a} gcr/{b} gcc/{a} gcc/{b}"
        );
        kubectl(self.guest.env, &line).await.map(drop)
    }
}
