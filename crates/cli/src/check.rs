//! `kubectl guestcluster check`: reports what the infrastructure cluster lacks for guests.
//!
//! `snapshot` reads the cluster. Apart from `guest` and `live`, the checks are pure functions of its result.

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
mod snapshot;
mod storage;
mod taints;
#[cfg(test)]
mod tests;

use clap::Args;

use crate::connection::Connection;
use crate::guests::object_name;
use crate::output::Format;
use crate::shape::Shape;
use finding::{Finding, Outcome, Status};
pub use snapshot::{OPERATOR, flag_values};
use snapshot::{Read, Snapshot};

/// Check that the infrastructure cluster can run guests, and print a fix for each problem.
///
/// Changes nothing without --live, and works before the operator is installed. Describe the guest
/// with the flags of `create`. The report ends with the chart values and flags that the site needs.
/// FAIL: that guest will
/// not work. WARN: some guests will not work, or a setup step remains. UNKNOWN: the API does not
/// show it, or you lack RBAC permission. The exit code is 1 if any check fails.
#[derive(Args)]
pub struct Options {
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
    /// Namespace of the guest; default: every namespace labelled for guests.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    #[command(flatten)]
    shape: Shape,
    /// The guest enables `spec.volumes`, so KubeVirt must be able to hotplug disks.
    #[arg(long)]
    volumes: bool,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    let planned = guest::admit(&options.guest.shape)?;
    let (client, _) = connection.open().await?;
    let cluster = Snapshot::read(&client, options.guest.namespace.as_deref()).await?;
    let mut findings = evaluate(&cluster, &options.guest);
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
        (
            "snapshot-class",
            storage::snapshot_class(cluster, class, guest.volumes),
        ),
        ("cni", network::cni(cluster)),
        ("pod-cidrs", network::pod_cidrs(cluster)),
        ("isolation", isolation::check(cluster)),
        ("load-balancer", load_balancer::check(cluster, &guest.shape)),
        ("namespace", namespaces::label(cluster, namespace)),
        ("pod-security", namespaces::pod_security(cluster)),
        ("primary-network", namespaces::primary_network(cluster)),
        ("api-access", namespaces::api_access(cluster)),
        ("platform", platform::check(cluster)),
    ];
    let findings = checks.map(|(check, outcome)| Finding {
        check,
        outcome: outcome.unwrap_or_else(Outcome::from),
    });
    findings.into()
}
