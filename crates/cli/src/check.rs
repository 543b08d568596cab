//! `kubectl guestcluster check`: reports what the infrastructure cluster lacks for guests.
//!
//! `snapshot` reads the cluster. Apart from `guest` and `live`, the checks are pure functions of its result.

mod authorization;
mod components;
mod finding;
mod guest;
mod hosts;
mod isolation;
mod live;
mod load_balancer;
mod namespaces;
mod network;
mod platform;
mod production;
mod snapshot;
mod storage;
mod taints;
#[cfg(test)]
mod tests;

use clap::Args;

use crate::connection::Connection;
use crate::guests::{self, object_name};
use crate::output::Format;
use crate::shape::Shape;
use finding::{Finding, Outcome, Status};
pub use snapshot::{OPERATOR, flag_values};
use snapshot::{Read, Snapshot};

/// Check the infrastructure cluster, or one guest, and print a fix for each problem.
///
/// Without NAME, checks that the site can run guests, also before the operator is installed. Describe
/// the guest with the flags of `create`. FAIL: that guest will not work. WARN: some guests will not
/// work, or a setup step remains. The report ends with the chart values and flags that the site needs.
///
/// With NAME, holds that guest against the production checklist. FAIL: one failure or mistake can end
/// the guest. WARN: an item is open.
///
/// UNKNOWN: the API does not show it, or you lack RBAC permission. Changes nothing without --live. The
/// exit code is 1 if any check fails.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_parser = object_name, conflicts_with_all = ["Shape", "LiveOptions", "volumes"])]
    name: Option<String>,
    #[command(flatten)]
    guest: PlannedGuest,

    #[command(flatten)]
    live: live::LiveOptions,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Format,
}

/// The settings of a future guest that change what it needs.
#[derive(Args, Default)]
struct PlannedGuest {
    /// Namespace of the guest; default: the context's with NAME, else every one labelled for guests.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    #[command(flatten)]
    shape: Shape,
    /// The guest needs PersistentVolumes, so fail unless KubeVirt can hotplug disks.
    #[arg(long)]
    volumes: bool,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    if let Some(name) = &options.name {
        let (client, default) = connection.open().await?;
        let namespace = options.guest.namespace.as_ref().unwrap_or(&default);
        let guest = guests::get(&client, namespace, name).await?;
        return report(options, &production::read(&client, &guest).await?, Ok(()));
    }
    let planned = guest::admit(&options.guest.shape)?;
    let (client, _) = connection.open().await?;
    let cluster = Snapshot::read(&client, options.guest.namespace.as_deref()).await?;
    let mut findings = evaluate(&cluster, &options.guest);
    // Its VMs settle the question.
    findings.retain(|finding| !(options.live.live && finding.check == "kubelet-directory"));
    findings.push(authorization::check(&client).await);
    Box::pin(guest::run(
        &client,
        &cluster,
        &options.guest.shape,
        planned,
        &mut findings,
    ))
    .await;
    let live = Box::pin(live::run(
        &client,
        &cluster,
        &options.guest,
        &options.live,
        &mut findings,
    ))
    .await;
    report(options, &findings, live)
}

fn report(options: &Options, findings: &[Finding], live: anyhow::Result<()>) -> anyhow::Result<()> {
    options
        .output
        .print(&findings, |all| finding::render(all))?;
    live?;
    let failed = findings.iter().filter(|f| f.outcome.status == Status::Fail);
    let failed: Vec<_> = failed.map(|finding| finding.check).collect();
    anyhow::ensure!(failed.is_empty(), "failed checks: {}", failed.join(", "));
    Ok(())
}

/// Returns the findings for a default guest in this namespace.
pub async fn findings(client: &kube::Client, namespace: &str) -> anyhow::Result<Vec<Finding>> {
    let cluster = Snapshot::read(client, Some(namespace)).await?;
    Ok(evaluate(
        &cluster,
        &PlannedGuest {
            namespace: Some(namespace.to_owned()),
            ..PlannedGuest::default()
        },
    ))
}

fn evaluate(cluster: &Snapshot, guest: &PlannedGuest) -> Vec<Finding> {
    let class = guest.shape.storage_class.as_deref();
    let namespace = guest.namespace.as_deref();
    let checks: [(_, Read<Outcome>); _] = [
        ("kubernetes", components::kubernetes(cluster)),
        ("kubevirt", components::kubevirt(cluster)),
        ("vm-updates", components::workload_updates(cluster)),
        ("migrations", components::migrations(cluster)),
        ("cdi", components::cdi(cluster)),
        ("operator", components::operator(cluster)),
        ("hosts", hosts::schedulable(cluster, &guest.shape)),
        ("kubelet-directory", hosts::kubelet_directory(cluster)),
        ("taints", taints::check(cluster, &guest.shape)),
        (
            "cpu-manager",
            hosts::cpu_manager(cluster, guest.shape.shared_cpu),
        ),
        ("storage-class", storage::class(cluster, class)),
        ("storage-profile", storage::profile(cluster, class)),
        ("block-devices", storage::block_devices(cluster, class)),
        ("disk-expansion", storage::expansion(cluster, class)),
        ("volume-hotplug", storage::hotplug(cluster, guest.volumes)),
        ("snapshot-class", storage::snapshot_class(cluster, class)),
        ("cni", network::cni(cluster)),
        ("pod-cidrs", network::pod_cidrs(cluster)),
        ("isolation", isolation::check(cluster)),
        ("load-balancer", load_balancer::check(cluster, &guest.shape)),
        ("namespace", namespaces::label(cluster, namespace)),
        ("pod-security", namespaces::pod_security(cluster)),
        ("primary-network", namespaces::primary_network(cluster)),
        ("api-access", namespaces::api_access(cluster)),
        ("fencing", platform::fencing(cluster)),
        ("platform", platform::check(cluster)),
    ];
    let findings = checks.map(|(check, outcome)| Finding {
        check,
        outcome: outcome.unwrap_or_else(Outcome::from),
    });
    findings.into()
}
