//! `kubectl guestcluster describe`: shows a guest from its root cause down to its hosts.

mod report;
mod tree;

use anyhow::Result;
use clap::Args;
use guestcluster_operator::snapshot;
use guestcluster_planner::facts::machines::machines;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_runtime::clock::now;

use crate::connection::Connection;
use crate::guests::{self, if_permitted, object_name};
use crate::output::Format;
use report::Report;

/// Show what is wrong with a guest, and a tree of its pools, machines, VMs and hosts.
///
/// The most fundamental problem comes first. With a tenant's permissions, everything comes from
/// the guest's status. The exit code is 0 even if the guest is not Ready.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_parser = object_name)]
    name: String,
    /// Namespace of the GuestCluster; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Format,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let (client, default_namespace) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default_namespace);
    options.output.print(
        &read(&client, namespace, &options.name).await?,
        tree::render,
    )
}

/// Reads what the user may see of a guest.
pub async fn read(client: &kube::Client, namespace: &str, name: &str) -> Result<Report> {
    let cluster = guests::get(client, namespace, name).await?;
    // Status reports an invalid spec.
    let (desired, _) = Desired::parse_partial(&cluster, &Settings::default());
    let mut notes = Vec::new();
    let observed = snapshot::machines(client, &cluster, &desired).await;
    let observed = if_permitted(observed, "VMs, Pods and disks are not shown", &mut notes)?
        .unwrap_or_default();
    let hosts = if_permitted(
        snapshot::hosts(client).await,
        "the state of hosts is unknown",
        &mut notes,
    )?;
    let status = cluster.status.clone().unwrap_or_default();
    let views = machines(&desired, &observed, &status, now());
    Ok(Report {
        defaults: cluster.defaults_in_force(),
        ..Report::new(&desired, &status, &views, hosts.as_deref(), notes)
    })
}
