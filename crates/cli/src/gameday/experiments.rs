//! The experiments. Each returns once its fault has demonstrably taken effect.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use guestcluster_api::backup::BackupPolicy;
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::host_maintenance::HostMaintenance;
use guestcluster_api::labels;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use guestcluster_planner::facts::machines::recorded;
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use kube::api::DeleteParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::faults::{self, Fault};
use super::guest::{Guest, condition, ensure_settled, guest_error};
use super::{Options, contention, long_connections, recreate, tenant, upgrade};
use crate::connection::{Connection, list};

/// In the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Experiment {
    LargePackets,
    LongConnections,
    Tenant,
    Contention,
    // Before the others move machines off the chosen host.
    Drain,
    // Stands for all the faults of --faults.
    Faults,
    #[value(skip)]
    Fault(&'static Fault),
    KillMember,
    RestartAll,
    ReplaceControlPlane,
    Restore,
    Upgrade,
    #[value(skip)]
    UndoUpgrade,
    Recreate,
}

impl Experiment {
    pub const fn name(self) -> &'static str {
        match self {
            Self::LargePackets => "large-packets",
            Self::Drain => "drain",
            Self::KillMember => "kill-member",
            Self::RestartAll => "restart-all",
            Self::ReplaceControlPlane => "replace-control-plane",
            Self::Restore => "restore",
            Self::LongConnections => "long-connections",
            Self::Tenant => "tenant",
            Self::Contention => "contention",
            Self::Faults => "faults",
            Self::Fault(fault) => fault.name.as_str(),
            Self::Upgrade => "upgrade",
            Self::UndoUpgrade => "undo-upgrade",
            Self::Recreate => "recreate",
        }
    }

    /// Returns why the experiment would prove nothing on this guest.
    pub fn skip_reason(self, status: &GuestClusterStatus) -> Option<&'static str> {
        let hosts: BTreeSet<_> = recorded(status).map(|machine| &machine.host).collect();
        let of_class = status.class.as_ref().and_then(|class| class.spec());
        match self {
            Self::LargePackets
                if of_class
                    .as_ref()
                    .is_some_and(|spec| !spec.network.mtu.verify) =>
            {
                Some("needs a class with network.mtu.verify")
            }
            Self::Restore | Self::Upgrade | Self::UndoUpgrade | Self::Recreate
                if of_class
                    .as_ref()
                    .is_some_and(|spec| spec.backups().is_none_or(BackupPolicy::is_built_in)) =>
            {
                Some("needs a class with a backup destination")
            }
            Self::KillMember if status.control_plane.replicas < 3 => {
                Some("needs three control-plane machines")
            }
            Self::LargePackets if hosts.len() < 2 => Some("needs machines on two hosts"),
            _ => None,
        }
    }

    /// Returns whether the guest's API should stay available.
    pub const fn keeps_api(self, status: &GuestClusterStatus) -> bool {
        match self {
            Self::RestartAll | Self::Restore | Self::UndoUpgrade | Self::Recreate => false,
            Self::Fault(fault) => !fault.expect_outage,
            Self::Contention => true,
            _ => status.control_plane.replicas > 1,
        }
    }

    /// Returns what was done.
    pub async fn run(
        self,
        guest: &Guest,
        before: &GuestClusterStatus,
        connection: &Connection,
        options: &Options,
    ) -> Result<String> {
        match self {
            Self::LargePackets => large_packets(guest).await,
            Self::Drain => drain(guest, before, options.drain.as_deref().unwrap_or_default()).await,
            Self::KillMember => kill_member(guest, before).await,
            Self::RestartAll => restart_all(guest).await,
            Self::ReplaceControlPlane => replace_control_plane(guest, before).await,
            Self::Restore => super::restore::run(guest).await,
            Self::LongConnections => long_connections::run(guest, options.hold).await,
            Self::Tenant => tenant::run(guest, before, connection, options).await,
            Self::Contention => contention::run(guest, before, options).await,
            Self::Faults => bail!("it needs --faults"),
            Self::Fault(fault) => faults::run(guest, before, connection, fault, options.hold).await,
            Self::Upgrade => upgrade::run(guest, options).await,
            Self::UndoUpgrade => upgrade::undo(guest, connection).await,
            Self::Recreate => recreate::run(guest, connection).await,
        }
    }
}

/// The operator sends the packets, because the guest has `network.mtu.verify`.
async fn large_packets(guest: &Guest) -> Result<String> {
    let verified = guest.until(async || {
        let found = condition(&guest.status().await?, ConditionType::MtuVerified)?.clone();
        ensure!(found.status != "Unknown", found.message);
        Ok(found)
    });
    let verified = verified.await?;
    ensure!(verified.status == "True", verified.message);
    Ok(verified.message)
}

async fn drain(guest: &Guest, before: &GuestClusterStatus, host: &str) -> Result<String> {
    let api = Api::<HostMaintenance>::all(guest.client.clone());
    guest
        .apply(
            &api,
            &guest.name,
            json!({ "spec": { "nodeName": host, "reason": "game day" } }),
        )
        .await?;
    let after = guest
        .until(async || {
            let conditions = api
                .get(&guest.name)
                .await?
                .status
                .unwrap_or_default()
                .conditions;
            let ready = conditions
                .into_iter()
                .find(|condition| condition.type_ == "Ready")
                .context("waiting for the operator")?;
            ensure!(ready.status == "True", ready.message);
            let status = guest.status().await?;
            ensure_settled(&status).map(|()| status)
        })
        .await?;
    Ok(describe_drain(before, &after, host))
}

/// A live migration keeps the VMI.
pub(super) fn describe_drain(
    before: &GuestClusterStatus,
    after: &GuestClusterStatus,
    host: &str,
) -> String {
    let (mut migrated, mut restarted, mut replaced) = (0, 0, 0);
    for old in recorded(before).filter(|machine| machine.host.as_deref() == Some(host)) {
        match recorded(after).find(|new| new.name == old.name) {
            Some(new) if new.instance == old.instance => migrated += 1,
            Some(_) => restarted += 1,
            None => replaced += 1,
        }
    }
    format!(
        "Drained {host}, which ran {} of the guest's machines: {migrated} live-migrated, \
         {restarted} restarted, {replaced} replaced",
        migrated + restarted + replaced
    )
}

/// The oldest member is usually etcd's leader.
async fn kill_member(guest: &Guest, before: &GuestClusterStatus) -> Result<String> {
    let machine = &before
        .control_plane
        .machines
        .first()
        .context("the guest has no control plane")?
        .name;
    let boot = boot_ids(guest)
        .await?
        .remove_entry(machine)
        .context("the member's Node is not Ready")?;
    let selector = format!(
        "{}={},{}={machine}",
        labels::CLUSTER,
        guest.name,
        labels::MACHINE
    );
    // With 0, the VM could start elsewhere while it still writes to its disk.
    let params = DeleteParams::default().grace_period(1);
    for pod in list(guest.api::<Pod>(), Some(&selector)).await? {
        guest.api::<Pod>().delete(&pod.name_any(), &params).await?;
    }
    wait_for_reboots(guest, &[boot].into()).await?;
    Ok(format!("Killed {machine}, which rejoined"))
}

async fn restart_all(guest: &Guest) -> Result<String> {
    let mut boots = boot_ids(guest).await?;
    let selector = format!("{}={}", labels::CLUSTER, guest.name);
    let vmis = guest.api::<VirtualMachineInstance>();
    let machines: Vec<_> = list(vmis.clone(), Some(&selector))
        .await?
        .iter()
        .map(ResourceExt::name_any)
        .collect();
    boots.retain(|node, _| machines.contains(node));
    ensure!(
        boots.len() == machines.len(),
        "not every machine has a Ready Node"
    );
    for machine in &machines {
        vmis.delete(machine, &DeleteParams::default()).await?;
    }
    wait_for_reboots(guest, &boots).await?;
    Ok("Restarted every machine at once".to_owned())
}

/// Returns an edit that replaces the control plane. A new SAN leaves the workers alone, but only
/// `rolloutAfter` is allowed by every class.
async fn rollout_edit(guest: &Guest) -> Result<Value> {
    let spec = guest.get().await?.spec;
    if spec.class_ref.is_none() {
        let mut sans = spec.control_plane.endpoint.cert_sans;
        sans.push(format!("{}.invalid", guest.name));
        return Ok(json!({ "controlPlane": { "endpoint": { "certSANs": sans } } }));
    }
    // The local clock may differ from the cluster's.
    let selector = format!("{}={}", labels::CLUSTER, guest.name);
    let vmis = list(guest.api::<VirtualMachineInstance>(), Some(&selector)).await?;
    let newest = vmis
        .iter()
        .filter_map(ResourceExt::creation_timestamp)
        .max();
    let newest = newest.context("the guest has no running machine")?.0;
    Ok(json!({ "rolloutAfter": Time(newest + SignedDuration::from_secs(1)) }))
}

async fn replace_control_plane(guest: &Guest, before: &GuestClusterStatus) -> Result<String> {
    guest.edit(rollout_edit(guest).await?).await?;
    let old: Vec<_> = before
        .control_plane
        .machines
        .iter()
        .map(|machine| &*machine.name)
        .collect();
    guest
        .until(async || {
            let status = guest.status().await?;
            ensure_settled(&status)?;
            ensure!(
                recorded(&status).all(|machine| !old.contains(&&*machine.name)),
                "waiting for the rollout"
            );
            Ok("Replaced every control-plane machine".to_owned())
        })
        .await
}

/// Returns the boot ID of each Ready Node.
async fn boot_ids(guest: &Guest) -> Result<BTreeMap<String, String>> {
    let nodes = guest.until(async || {
        list(Api::<Node>::all(guest.connect().await?), None)
            .await
            .map_err(guest_error)
    });
    let boot_id = |node: Node| {
        let status = node.status?;
        status
            .conditions?
            .iter()
            .find(|c| c.type_ == "Ready" && c.status == "True")?;
        Some((node.metadata.name?, status.node_info?.boot_id))
    };
    Ok(nodes.await?.into_iter().filter_map(boot_id).collect())
}

/// A dead Node stays Ready for a while, so only a new boot ID shows that it is back.
async fn wait_for_reboots(guest: &Guest, before: &BTreeMap<String, String>) -> Result<()> {
    let replaced = guest.until(async || {
        let (current, status) = (boot_ids(guest).await?, guest.status().await?);
        for (node, old) in before {
            if recorded(&status).all(|machine| machine.name != *node) {
                return Ok(Some(node.clone()));
            }
            ensure!(
                current.get(node).is_some_and(|id| id != old),
                "Node {node} is not back yet"
            );
        }
        Ok(None)
    });
    if let Some(machine) = replaced.await? {
        bail!("{machine} did not come back, and was replaced");
    }
    Ok(())
}
