//! `kubectl guestcluster check`: reports what the infrastructure cluster lacks for guests.
//!
//! `snapshot` does all the reading. The checks are pure functions of its result.

mod components;
mod finding;
mod hosts;
mod live;
mod namespaces;
mod network;
mod snapshot;
mod storage;
#[cfg(test)]
mod tests;

use clap::Args;

use crate::connection::Connection;
use crate::guests::object_name;
use crate::output::Format;
use finding::{Finding, Outcome, Status};
pub use snapshot::OPERATOR;
use snapshot::{Read, Snapshot};

/// Check that the infrastructure cluster can run guests, and print a fix for each problem.
///
/// Read-only without --live, and works before the operator is installed.
/// FAIL: a guest with default settings will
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
    /// StorageClass of the guest's disks; default: the one that CDI picks.
    #[arg(long, value_name = "NAME", value_parser = object_name)]
    storage_class: Option<String>,
    /// The guest sets `machine.dedicatedCPU: false`, so it needs no CPU manager.
    #[arg(long)]
    shared_cpu: bool,
    /// The guest enables `spec.volumes`, so KubeVirt must be able to hotplug disks.
    #[arg(long)]
    volumes: bool,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    let (client, _) = connection.open().await?;
    let cluster = Snapshot::read(&client, options.guest.namespace.as_deref()).await?;
    let mut findings = evaluate(&cluster, &options.guest);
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
    let class = guest.storage_class.as_deref();
    let namespace = guest.namespace.as_deref();
    let checks: [(_, Read<Outcome>); _] = [
        ("kubernetes", components::kubernetes(cluster)),
        ("kubevirt", components::kubevirt(cluster)),
        ("cdi", components::cdi(cluster)),
        ("operator", components::operator(cluster)),
        ("hosts", hosts::schedulable(cluster)),
        ("cpu-manager", hosts::cpu_manager(cluster, guest.shared_cpu)),
        ("storage-class", storage::class(cluster, class)),
        ("storage-profile", storage::profile(cluster, class)),
        ("block-devices", storage::block_devices(cluster, class)),
        ("disk-expansion", storage::expansion(cluster, class)),
        ("volume-hotplug", storage::hotplug(cluster, guest.volumes)),
        ("cni", network::cni(cluster)),
        ("pod-cidrs", network::pod_cidrs(cluster)),
        ("load-balancer", network::load_balancer(cluster)),
        ("namespace", namespaces::label(cluster, namespace)),
        ("pod-security", namespaces::pod_security(cluster)),
        ("primary-network", namespaces::primary_network(cluster)),
    ];
    let findings = checks.map(|(check, outcome)| Finding {
        check,
        outcome: outcome.unwrap_or_else(Outcome::from),
    });
    findings.into()
}
