//! `kubectl guestcluster adopt`: converts a running Cluster API cluster to a GuestCluster.

pub mod execute;
mod read;
mod text;

use anyhow::{anyhow, bail};
use clap::{Args, ValueEnum};
use guestcluster_cluster_api::adopt::observed::{Kind, Observed};
use guestcluster_cluster_api::adopt::plan::Goal;
use guestcluster_cluster_api::adopt::{Adoption, adopt, current_phase};
use kube::Client;
use serde_json::{Value, json};

use crate::connection::Connection;
use execute::Executor;

/// Convert a running Cluster API (CAPK) cluster to a GuestCluster without restarting VMs
///
/// Without flags this is a dry run. It prints the machines, blockers, warnings and steps, or the
/// state of an adoption in progress, and fails if there are blockers. To adopt:
///
/// 1. --shadow pauses the Cluster and creates a paused GuestCluster, which shows what the operator
///    observes. There is no time limit.
/// 2. --take-over deletes the Cluster API objects and hands the machines to the operator.
///
/// --undo returns the cluster to Cluster API. After --take-over, it works until a machine is
/// replaced or added. If a command is interrupted, run it again to resume.
///
/// The only Secret values used are the guest's kubeconfig, the user-data to scrub and the backup
/// for --undo. Of other Secrets, only names, owners and keys are used.
#[derive(Args)]
#[command(verbatim_doc_comment)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent command-line flags"
)]
pub struct Options {
    /// Name of the Cluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// Namespace of the Cluster; default: the context's namespace.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Pause the Cluster and create a paused GuestCluster that observes its machines.
    #[arg(long, group = "goal")]
    shadow: bool,
    /// Delete the Cluster API objects and let the operator manage the machines.
    #[arg(long, group = "goal")]
    take_over: bool,
    /// Return the cluster to Cluster API.
    #[arg(long, group = "goal")]
    undo: bool,
    /// Skip the confirmation for --take-over, and for --shadow in a shared namespace.
    #[arg(short, long, requires = "goal", conflicts_with = "undo")]
    yes: bool,
    /// Output format of the dry run.
    #[arg(
        short,
        long,
        value_name = "FORMAT",
        default_value = "text",
        conflicts_with = "goal"
    )]
    output: Output,
    /// Print only the resulting (paused) GuestCluster. Unsupported settings go to stderr.
    #[arg(long, conflicts_with_all = ["output", "goal"])]
    guest_cluster: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
    Yaml,
}

impl Options {
    const fn goal(&self) -> Option<Goal> {
        match (self.shadow, self.take_over, self.undo) {
            (true, ..) => Some(Goal::Shadow),
            (_, true, _) => Some(Goal::TakeOver),
            (.., true) => Some(Goal::Undo),
            _ => None,
        }
    }
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    let (client, default_namespace) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default_namespace);
    if let Some(goal) = options.goal() {
        let executor = Executor {
            client: &client,
            namespace,
            name: &options.name,
            confirm: if options.yes {
                |_| Ok(())
            } else {
                execute::prompt
            },
        };
        return executor.run(goal).await;
    }
    let observed = read::observe(&client, namespace, &options.name).await?;
    if observed.cluster().is_none() && observed.backup().is_none() {
        bail!("{}", not_found_message(&client, &observed).await);
    }
    let Some(adoption) = evaluate(&observed) else {
        if options.guest_cluster {
            bail!(
                "--guest-cluster is no longer available for this adoption: omit it to see the current state"
            );
        }
        print!("{}", render(&observed, None, options.output)?);
        return Ok(());
    };
    if options.guest_cluster {
        let cluster = adoption.guest_cluster.as_ref();
        let cluster = cluster.ok_or_else(|| anyhow!("{}", adoption.verdict.refusals()))?;
        print!("{}", guestcluster_yaml::to_string(cluster)?);
        for setting in &adoption.unread {
            eprintln!("# not converted: {setting}");
        }
    } else {
        print!("{}", render(&observed, Some(&adoption), options.output)?);
    }
    if !adoption.verdict.is_accepted() {
        bail!(
            "Cluster {} cannot be adopted: {}",
            options.name,
            adoption.verdict.refusals()
        );
    }
    Ok(())
}

/// Evaluates the Cluster, unless the adoption is past that stage.
fn evaluate(observed: &Observed) -> Option<Adoption> {
    current_phase(observed)
        .allows_preflight()
        .then(|| adopt(observed))
}

async fn not_found_message(client: &Client, observed: &Observed) -> String {
    let (name, namespace) = (&observed.name, &observed.namespace);
    let known = observed
        .objects
        .get(&Kind::Cluster)
        .and_then(|read| read.known());
    if known.is_none() {
        return format!(
            "listing Clusters in namespace {namespace} is forbidden: request RBAC permission, or \
             select another namespace with -n"
        );
    }
    if read::serves(client, Kind::Cluster).await {
        return format!(
            "Cluster {name} not found in namespace {namespace}: check -n and --context"
        );
    }
    "the cluster does not serve cluster.x-k8s.io/v1beta2: Cluster API v1.11 or later is required"
        .to_owned()
}

/// Renders the dry run, or only the current state if `adoption` is `None`.
fn render(
    observed: &Observed,
    adoption: Option<&Adoption>,
    output: Output,
) -> anyhow::Result<String> {
    Ok(match output {
        Output::Text => match adoption {
            Some(adoption) => text::report(observed, adoption),
            None => format!("{}\n", text::state(observed)),
        },
        Output::Json => format!("{:#}\n", document(observed, adoption)),
        Output::Yaml => guestcluster_yaml::to_string(&document(observed, adoption))?,
    })
}

fn document(observed: &Observed, adoption: Option<&Adoption>) -> Value {
    let mut document = json!({
        "namespace": observed.namespace,
        "cluster": observed.name,
        "standing": current_phase(observed),
    });
    if let Some(adoption) = adoption {
        let unread = adoption.unread.iter().map(ToString::to_string);
        document["accepted"] = json!(adoption.verdict.is_accepted());
        document["reasons"] = json!(adoption.verdict.reasons);
        document["warnings"] = json!(adoption.verdict.warnings);
        document["machines"] = json!(adoption.inventory);
        document["guestCluster"] = json!(adoption.guest_cluster);
        document["unread"] = json!(unread.collect::<Vec<_>>());
        document["plan"] = json!(adoption.plan);
    }
    document
}

#[cfg(test)]
mod tests;
