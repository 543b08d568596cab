//! HostMaintenance: draining, cancelling, and blocking on capacity.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_api::host_maintenance::{
    HostMaintenance, HostMaintenanceStatus, MaintenancePhase, MaintenanceState,
};
use guestcluster_external_apis::core::HostNode;
use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::hosts;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::guest::kill_operators;
use crate::prober::Prober;
use crate::wait::until;

const NAMESPACE: &str = "maintenance";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(240);
const STATUS_TIMEOUT: Duration = Duration::from_secs(60);

fn control_plane_only() -> Value {
    json!({ "controlPlane": { "replicas": 3 }, "workers": [] })
}

/// Drains the etcd leader's host and kills the operator midway. No request is lost, members keep
/// their IDs, and ending the maintenance uncordons the host. With `--full`, a second guest shares
/// the host.
pub async fn maintenance_drains_host(env: &TestEnv) -> anyhow::Result<()> {
    // Two simultaneous moves overload two cores, and some writes then take ten seconds.
    let names = ["red", "blue"].into_iter();
    let guests: Vec<_> = names
        .take(if env.full { 2 } else { 1 })
        .map(|name| Cluster::new(env, NAMESPACE, name))
        .collect();
    for guest in &guests {
        guest.apply(0, &control_plane_only()).await?;
    }
    for guest in &guests {
        guest.wait_until_healthy(3, 0).await?;
    }
    let host = shared_host(&guests).await?;
    let on_host = machines_on(env, &host).await?;
    let leader = guests[0].etcd_leader().await?;
    let member = guests[0].member_id(&leader).await?;
    let mut probers = Vec::new();
    for guest in &guests {
        probers.push(Prober::start(guest.guest_config().await?));
    }
    let started = Instant::now();
    start_maintenance(env, "firmware", &host).await?;
    wait_for_status(env, "firmware", "an eviction has started", |status| {
        let mut machines = status.machines.iter();
        machines.any(|m| m.state != MaintenanceState::Waiting)
    })
    .await?;
    kill_operators(env).await?;
    let status = wait_until_drained(env, "firmware").await?;
    println!(
        "  drained {host} in {:.0} s",
        started.elapsed().as_secs_f32()
    );
    let all = format!("{0}/{0} moved", on_host.len());
    anyhow::ensure!(status.summary.as_ref() == Some(&all), "{status:?}");
    let left = machines_on(env, &host).await?;
    anyhow::ensure!(left.is_empty(), "{host} still runs {left:?}");
    for guest in &guests {
        guest.wait_until_healthy(3, 0).await?;
    }
    for prober in probers {
        prober.stop().await?.ensure_none_lost()?;
    }
    anyhow::ensure!(
        guests[0].member_id(&leader).await? == member,
        "the member ID of {leader} changed"
    );
    anyhow::ensure!(is_cordoned(env, &host).await?, "{host} is not cordoned");
    end_maintenance(env, "firmware").await?;
    anyhow::ensure!(!is_cordoned(env, &host).await?, "{host} is cordoned");
    Ok(())
}

/// A cancelled maintenance leaves the guest healthy. Without a feasible host, a maintenance blocks
/// and reports why, then continues once a host is free.
pub async fn maintenance_cancelled_or_blocked(env: &TestEnv) -> anyhow::Result<()> {
    let guest = Cluster::new(env, NAMESPACE, "red");
    guest.apply(0, &control_plane_only()).await?;
    guest.wait_until_healthy(3, 0).await?;
    let machine = guest.control_plane().await?.pop().context("no machine")?;
    let host = guest.host_of(&machine).await?;
    start_maintenance(env, "mistake", &host).await?;
    wait_for_status(env, "mistake", "the phase is Draining", |status| {
        status.phase == Some(MaintenancePhase::Draining)
    })
    .await?;
    end_maintenance(env, "mistake").await?;
    guest.wait_until_healthy(3, 0).await?;
    anyhow::ensure!(!is_cordoned(env, &host).await?, "{host} is cordoned");

    let host = guest.host_of(&machine).await?;
    let others: Vec<String> = hosts(env)
        .await?
        .into_iter()
        .filter(|h| *h != host)
        .collect();
    for other in &others {
        env.kubectl(&["cordon", other]).await?;
    }
    let outcome = check_blocked(env, &guest, &machine, &host).await;
    for other in &others {
        env.kubectl(&["uncordon", other]).await?;
    }
    outcome?;
    wait_until_drained(env, "nowhere").await?;
    end_maintenance(env, "nowhere").await?;
    guest.wait_until_healthy(3, 0).await?;
    let arguments = [
        "-n",
        NAMESPACE,
        "delete",
        "guestcluster",
        "--all",
        "--timeout=180s",
    ];
    env.kubectl(&arguments).await.map(drop)
}

/// A blocked maintenance names the machine and leaves the host untouched.
async fn check_blocked(
    env: &TestEnv,
    guest: &Cluster<'_>,
    machine: &str,
    host: &str,
) -> anyhow::Result<()> {
    start_maintenance(env, "nowhere", host).await?;
    wait_for_status(
        env,
        "nowhere",
        "Ready names the blocked machine",
        |status| {
            let mut conditions = status.conditions.iter();
            let named = conditions.any(|c| c.type_ == "Ready" && c.message.contains(machine));
            status.phase == Some(MaintenancePhase::Blocked) && named
        },
    )
    .await?;
    anyhow::ensure!(
        guest.host_of(machine).await? == host,
        "{machine} was evicted from {host} without a feasible host"
    );
    let cordoned = is_cordoned(env, host).await?;
    anyhow::ensure!(!cordoned, "{host} is cordoned");
    Ok(())
}

/// Creates a HostMaintenance.
pub(crate) async fn start_maintenance(env: &TestEnv, name: &str, host: &str) -> anyhow::Result<()> {
    let document: Value = json!({
        "apiVersion": "guestcluster.dev/v1alpha1",
        "kind": "HostMaintenance",
        "metadata": { "name": name },
        "spec": { "nodeName": host, "reason": "a test" },
    });
    let apply = ["apply", "-f", "-"];
    env.kubectl_with(&apply, &document.to_string())
        .await
        .map(drop)
}

/// Deletes a HostMaintenance.
pub(crate) async fn end_maintenance(env: &TestEnv, name: &str) -> anyhow::Result<()> {
    let arguments = ["delete", "hm", name, "--timeout=60s"];
    env.kubectl(&arguments).await.map(drop)
}

async fn wait_for_status(
    env: &TestEnv,
    name: &str,
    what: &str,
    predicate: impl Fn(&HostMaintenanceStatus) -> bool,
) -> anyhow::Result<HostMaintenanceStatus> {
    poll_status(env, name, what, STATUS_TIMEOUT, predicate).await
}

/// Waits for the phase Done.
pub(crate) async fn wait_until_drained(
    env: &TestEnv,
    name: &str,
) -> anyhow::Result<HostMaintenanceStatus> {
    poll_status(env, name, "the host is drained", DRAIN_TIMEOUT, |status| {
        status.phase == Some(MaintenancePhase::Done)
    })
    .await
}

async fn poll_status(
    env: &TestEnv,
    name: &str,
    what: &str,
    timeout: Duration,
    predicate: impl Fn(&HostMaintenanceStatus) -> bool,
) -> anyhow::Result<HostMaintenanceStatus> {
    let api = Api::<HostMaintenance>::all(env.client());
    let (api, predicate) = (&api, &predicate);
    until(what, timeout, || async move {
        let status = api.get(name).await?.status.unwrap_or_default();
        anyhow::ensure!(predicate(&status), "{status:?}");
        Ok(Some(status))
    })
    .await
}

/// Returns the host of the first guest's etcd leader, after moving a member of each other guest
/// there.
async fn shared_host(guests: &[Cluster<'_>]) -> anyhow::Result<String> {
    let (first, others) = guests.split_first().context("no guest")?;
    let leader = first.etcd_leader().await?;
    let host = first.host_of(&leader).await?;
    for guest in others {
        if !guest.control_plane_hosts().await?.contains(&host) {
            let machine = guest.control_plane().await?.pop().context("no machine")?;
            let from = guest.host_of(&machine).await?;
            move_machine(guest, &machine, &from, &host).await?;
        }
    }
    Ok(host)
}

/// Moves a machine to a host by cordoning all others.
async fn move_machine(
    guest: &Cluster<'_>,
    machine: &str,
    from: &str,
    to: &str,
) -> anyhow::Result<()> {
    let env = guest.env;
    let all = hosts(env).await?;
    let others: Vec<&String> = all.iter().filter(|host| *host != to).collect();
    for host in &others {
        env.kubectl(&["cordon", host]).await?;
    }
    let arguments = ["-n", guest.namespace, "delete", "vmi", machine];
    let moved = async {
        env.kubectl(&arguments).await?;
        until(
            &format!("{machine} left {from}"),
            STATUS_TIMEOUT,
            || async {
                let host = guest.host_of(machine).await?;
                Ok((host == to).then_some(()))
            },
        )
        .await
    }
    .await;
    for host in &others {
        env.kubectl(&["uncordon", host]).await?;
    }
    moved?;
    guest.wait_until_healthy(3, 0).await
}

async fn is_cordoned(env: &TestEnv, host: &str) -> anyhow::Result<bool> {
    let api = Api::<HostNode>::all(env.client());
    Ok(api.get(host).await?.spec.unschedulable)
}

/// Lists the VMIs on a host, across all guests.
pub(super) async fn machines_on(env: &TestEnv, host: &str) -> anyhow::Result<BTreeSet<String>> {
    let api = Api::<VirtualMachineInstance>::all(env.client());
    let all = api.list(&ListParams::default()).await?.items.into_iter();
    let on_host = all.filter(|vmi| {
        let status = vmi.status.as_ref();
        status.and_then(|status| status.node_name.as_deref()) == Some(host)
    });
    Ok(on_host.map(|vmi| vmi.name_any()).collect())
}
