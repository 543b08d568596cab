//! `kubectl guestcluster capacity`: follows CPU and memory from the hosts to the guests' Pods.

mod report;

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use guestcluster_operator::snapshot::Snapshot;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_runtime::store::NamespacedName;
use kube::{Api, Client};

use crate::connection::{Connection, list, server_error};
use crate::guests::{self, if_permitted, object_name};
use crate::manifests;
use crate::output::Format;
use guestcluster_planner::model::resolved::ResolvedGuest;
use report::{Guest, Report};

/// Show where the hosts' CPU and memory go, and how many more of a guest fit.
///
/// For each pool, it shows what a launcher Pod requests, KubeVirt's overhead, the VM, and a low
/// estimate of what the guest Node offers to Pods. With NAME or -f, it also counts how many more
/// such guests fit on the hosts, ignoring storage and quotas.
#[derive(Args)]
pub struct Options {
    /// Name of a GuestCluster; default: all in the namespace.
    #[arg(value_parser = object_name)]
    name: Option<String>,
    /// Use the GuestClusters in a YAML or JSON file, a directory or stdin (`-`). Repeatable.
    #[arg(short, long, value_name = "FILE", conflicts_with = "name")]
    filename: Vec<PathBuf>,
    /// Namespace of the guests; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// Show the guests of all namespaces.
    #[arg(short = 'A', long, conflicts_with_all = ["name", "filename", "namespace"])]
    all_namespaces: bool,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Format,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let (client, default_namespace) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default_namespace);
    let clusters = select(&client, namespace, options).await?;
    let mut report = Report::default();
    let consequence = "the hosts' capacity and how many more guests fit are unknown";
    let snapshot = if_permitted(
        Snapshot::read(&client).await,
        consequence,
        &mut report.notes,
    )?;
    report.hosts = snapshot.as_ref().map(report::hosts);
    let is_named = options.name.is_some() || !options.filename.is_empty();
    for cluster in &clusters {
        let desired = Desired::of(cluster, &Settings::default());
        match desired
            .with_context(|| format!("GuestCluster {} is invalid", NamespacedName::of(cluster)))
        {
            Ok(mut desired) => {
                let snapshot = snapshot.as_ref().filter(|_| is_named);
                if let Some(snapshot) = snapshot {
                    snapshot.select_architecture(&mut desired);
                }
                report.guests.push(Guest::new(&desired, snapshot));
            }
            Err(error) if is_named => return Err(error),
            Err(error) => report.notes.push(format!("{error:#}")),
        }
    }
    if clusters.is_empty() && !options.all_namespaces {
        report
            .notes
            .push(format!("No GuestClusters found in namespace {namespace}"));
    }
    options.output.print(&report, Report::text)
}

async fn select(client: &Client, namespace: &str, options: &Options) -> Result<Vec<ResolvedGuest>> {
    if let Some(name) = &options.name {
        return Ok(vec![guests::get(client, namespace, name).await?]);
    }
    if options.filename.is_empty() {
        let api = if options.all_namespaces {
            Api::all(client.clone())
        } else {
            Api::namespaced(client.clone(), namespace)
        };
        let clusters = list(api, None).await.map_err(server_error)?;
        return Ok(clusters.into_iter().map(ResolvedGuest::new).collect());
    }
    let mut clusters = Vec::new();
    for (key, manifest) in
        manifests::unvalidated(&options.filename, options.namespace.as_deref(), namespace)?
    {
        let cluster = guests::with_class(client, &manifests::admit(manifest)?).await?;
        clusters.push(
            cluster
                .map_err(anyhow::Error::msg)
                .with_context(|| format!("GuestCluster {key} is invalid"))?,
        );
    }
    Ok(clusters)
}
