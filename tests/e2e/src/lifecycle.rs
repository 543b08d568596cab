//! Group `lifecycle`: scaling, host drains, upgrades and remediation.

mod bad_flags;
mod certificates;
mod converged_pool;
pub(crate) mod drain;
mod endpoint;
mod faults;
pub(crate) mod host_loss;
mod kubelet_access;
pub(crate) mod operator;
mod pause;
mod rejected_status;
pub(crate) mod remediation;
mod scale;
mod topology;
mod turns;
mod upgrade;
pub(crate) mod workload;

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

/// Namespace and name of the group's shared cluster.
pub(crate) const LIFE: &str = "life";

/// Timeout for a spec change to complete. An upgrade replaces up to six machines in turn.
const CHANGE_TIMEOUT: Duration = Duration::from_mins(15);

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(scale::scale_up, prerequisite),
        scenario!(drain::drain_host, faults),
        scenario!(drain::drain_respects_pdb, faults),
        scenario!(faults::network_partition, faults),
        scenario!(faults::infra_api_outage, faults),
        scenario!(faults::remove_orphan_members, faults, long),
        scenario!(remediation::storage_error_replaces_nothing, faults),
        scenario!(remediation::remediate_frozen_member, faults, long),
        scenario!(remediation::remediate_full_disk, faults, long),
        scenario!(remediation::replace_deleted_vms),
        scenario!(rejected_status::repair_with_rejected_status, faults),
        scenario!(remediation::quorum_loss, faults),
        scenario!(faults::load_balancer_outage, faults, long),
        scenario!(pause::paused_cluster, faults),
        scenario!(pause::unmanaged_machine, faults, long),
        scenario!(host_loss::host_loss_during_upgrade, upgrades, faults, long),
        scenario!(host_loss::fenced_machine_restarts, faults, long),
        scenario!(bad_flags::exited_component_is_quoted, long),
        scenario!(scale::scale_down),
        scenario!(certificates::renew_certificates, long),
        scenario!(endpoint::change_endpoint, long),
        scenario!(topology::converged_and_lab, long),
        scenario!(converged_pool::converged_guest_grows, faults, long),
        scenario!(turns::standby_waits_for_the_operator, long),
        scenario!(upgrade::upgrade_minor, upgrades),
        scenario!(upgrade::template_rollout),
    ]
}

impl Cluster<'_> {
    /// Patches the guest's size, or creates the guest if it is missing.
    async fn create_or_resize(&self, size: &Value) -> anyhow::Result<()> {
        if self.get().await.is_ok() {
            self.edit(size).await
        } else {
            self.apply(1, size).await
        }
    }

    /// Merge-patches the spec.
    pub(crate) async fn edit(&self, spec: &Value) -> anyhow::Result<()> {
        let patch = json!({ "spec": spec }).to_string();
        let arguments = [
            "-n",
            self.namespace,
            "patch",
            // In the released CRDs, the singular names a category.
            "guestclusters",
            self.name,
            "--type=merge",
            "-p",
            &patch,
        ];
        self.env.kubectl(&arguments).await.map(drop)
    }

    /// Waits until the guest has settled at this size, and its Nodes and etcd members match its
    /// machines.
    pub(crate) async fn wait_until_healthy(
        &self,
        control_plane: usize,
        workers: usize,
    ) -> anyhow::Result<()> {
        let what = format!("{control_plane} + {workers} healthy machines");
        until(&what, CHANGE_TIMEOUT, || async {
            self.ensure_settled().await?;
            let machines: BTreeSet<String> = self.vms().await?.into_keys().collect();
            let members = self.control_plane().await?.len();
            anyhow::ensure!(
                members == control_plane && machines.len() == control_plane + workers,
                "the VMs are {machines:?}"
            );
            let nodes: BTreeSet<String> = self.nodes().await?.into_keys().collect();
            anyhow::ensure!(
                nodes == machines,
                "Nodes are {nodes:?}, machines {machines:?}"
            );
            self.ensure_etcd_healthy().await?;
            Ok(Some(()))
        })
        .await
    }
}
