//! The lifecycle operations under test.

use std::time::Duration;

use guestcluster_external_apis::kubevirt::VirtualMachine;
use kube::Api;
use kube::api::DeleteParams;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::kubectl::allow_data_loss;
use crate::wait::until;

/// Timeout of one operation, including faults. A restore restarts the operator over 30 times.
pub const TIMEOUT: Duration = Duration::from_secs(300);

/// A change that a user makes to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Creates one control-plane machine and one worker.
    Create,
    /// Scales the control plane to three.
    ScaleUp,
    /// Deletes the VM of a control-plane machine.
    Remediate,
    /// Resizes the worker, which replaces it.
    RollWorker,
    /// Resizes the control-plane machines, which replaces them.
    RollControlPlane,
    /// Scales the control plane to one.
    ScaleDown,
    /// Stops two of three etcd members, and restores from the third.
    Restore,
    /// Deletes the cluster.
    Delete,
}

impl Operation {
    /// Every operation.
    pub const ALL: [Self; 8] = [
        Self::Create,
        Self::ScaleUp,
        Self::Remediate,
        Self::RollWorker,
        Self::RollControlPlane,
        Self::ScaleDown,
        Self::Restore,
        Self::Delete,
    ];

    /// The default sequence. An operation must end in the same state in every sequence.
    pub const SHORT: &[Self] = &[
        Self::Create,
        Self::ScaleUp,
        Self::Remediate,
        Self::RollWorker,
        Self::ScaleDown,
        Self::Delete,
    ];

    /// Includes a control-plane rollout, which takes as long as all the rest.
    pub const LONG: &[Self] = &[
        Self::Create,
        Self::ScaleUp,
        Self::Remediate,
        Self::RollWorker,
        Self::RollControlPlane,
        Self::Delete,
    ];

    /// Includes a restore.
    pub const RESTORE: &[Self] = &[Self::Create, Self::ScaleUp, Self::Restore, Self::Delete];

    /// Omits the slow operations.
    pub const BRIEF: &[Self] = &[Self::Create, Self::ScaleUp, Self::Remediate, Self::Delete];

    /// Returns the row label.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Create => "create 1+1",
            Self::ScaleUp => "scale 1 to 3",
            Self::RollWorker => "roll worker",
            Self::Remediate => "remediate",
            Self::RollControlPlane => "roll 3 of 3",
            Self::ScaleDown => "scale 3 to 1",
            Self::Restore => "restore",
            Self::Delete => "delete",
        }
    }

    /// Returns the expected number of machines afterwards.
    const fn machines(self) -> usize {
        match self {
            Self::Create | Self::ScaleDown => 2,
            Self::ScaleUp
            | Self::RollWorker
            | Self::Remediate
            | Self::Restore
            | Self::RollControlPlane => 4,
            Self::Delete => 0,
        }
    }

    /// Starts the operation.
    pub async fn start(self, cluster: &Cluster<'_>) -> anyhow::Result<()> {
        let machine = |memory: &str| json!({ "cpu": 2, "memory": memory });
        let worker =
            |memory| json!([{ "name": "general", "replicas": 1, "machine": machine(memory) }]);
        let edit = |spec: Value| async move { cluster.edit(&spec).await };
        match self {
            Self::Create => {
                let spec = json!({
                    "version": "v1.36.3",
                    "image": { "registry": "registry.local/guest/node:v1.36.3" },
                    "controlPlane": { "replicas": 1, "machine": machine("2Gi") },
                    "workers": worker("2Gi"),
                    "deletion": { "protected": false },
                });
                let document = json!({
                    "apiVersion": "guestcluster.dev/v1alpha1",
                    "kind": "GuestCluster",
                    "metadata": { "name": cluster.name, "namespace": cluster.namespace },
                    "spec": spec,
                });
                let apply = ["apply", "-f", "-"];
                cluster
                    .env
                    .kubectl_with(&apply, &document.to_string())
                    .await
                    .map(drop)
            }
            Self::ScaleUp => edit(json!({ "controlPlane": { "replicas": 3 } })).await,
            Self::RollWorker => edit(json!({ "workers": worker("3Gi") })).await,
            Self::RollControlPlane => {
                edit(json!({ "controlPlane": { "machine": machine("3Gi") } })).await
            }
            Self::ScaleDown => edit(json!({ "controlPlane": { "replicas": 1 } })).await,
            Self::Restore => {
                let (machine, _) = crate::backup::restore::lose_quorum(cluster).await?;
                let uid = cluster.get().await?.metadata.uid;
                edit(json!({ "restore": { "id": 1, "clusterUID": uid, "machine": machine } })).await
            }
            Self::Remediate => delete_vm(cluster).await,
            Self::Delete => {
                let api = Api::<guestcluster_api::spec::GuestCluster>::namespaced(
                    cluster.env.client(),
                    cluster.namespace,
                );
                api.delete(cluster.name, &DeleteParams::default()).await?;
                Ok(())
            }
        }
    }

    /// Waits until the operation has completed.
    pub async fn wait(self, cluster: &Cluster<'_>) -> anyhow::Result<()> {
        until(self.name(), TIMEOUT, || async {
            if self == Self::Delete {
                let api = Api::<guestcluster_api::spec::GuestCluster>::namespaced(
                    cluster.env.client(),
                    cluster.namespace,
                );
                let found = api.get_opt(cluster.name).await?;
                anyhow::ensure!(found.is_none(), "the GuestCluster still exists");
                return Ok(Some(()));
            }
            cluster.ensure_settled().await?;
            // The status is briefly stale after a VM is deleted.
            let vms = cluster.vms().await?;
            let ready = |vm: &VirtualMachine| vm.status.as_ref().is_some_and(|s| s.ready);
            let all = vms.len() == self.machines() && vms.values().all(ready);
            anyhow::ensure!(all, "machines are {:?}", vms.keys());
            Ok(Some(()))
        })
        .await
    }
}

/// Deletes the VM of the last control-plane machine and waits until it is gone.
async fn delete_vm(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let machines = cluster.control_plane().await?;
    let victim = machines.last().cloned().unwrap_or_default();
    let vms = cluster.vms().await?;
    let before = vms.get(&victim).and_then(kube::ResourceExt::uid);
    allow_data_loss(
        cluster.env,
        &format!("-n {} vm {victim}", cluster.namespace),
    )
    .await?;
    let vm = [
        "-n",
        cluster.namespace,
        "delete",
        "vm",
        &victim,
        "--wait=false",
    ];
    cluster.env.kubectl(&vm).await?;
    until("the VM is deleted", TIMEOUT, || async {
        let now = cluster.vms().await?;
        let uid = now.get(&victim).and_then(kube::ResourceExt::uid);
        Ok((uid != before).then_some(()))
    })
    .await
}
