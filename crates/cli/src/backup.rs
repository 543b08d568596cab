//! `kubectl guestcluster backup`: takes, lists and downloads backups.

pub mod download;
mod transfer_pod;
pub mod upload;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use clap::{Args, Subcommand};
use guestcluster_api::backup::{BackupPhase, GuestClusterBackup, GuestClusterBackupSpec};
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::error::is_absent;
use kube::api::PostParams;
use kube::{Api, ResourceExt};

use crate::columns::align;
use crate::connection::{Connection, explain, list};
use crate::output::Format;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many polls a backup may stay Pending: ten minutes.
const MAX_PENDING_POLLS: usize = 1200;

/// Take, list and download backups of guests.
#[derive(Args)]
pub struct Options {
    /// Namespace of the guest; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", global = true)]
    namespace: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Take a backup now, and wait for it. The guest needs spec.backup.
    Create(Create),
    /// List backups, oldest first.
    List {
        /// List only the backups of this guest.
        cluster: Option<String>,
        /// Output format.
        #[arg(short, long, value_name = "FORMAT", default_value = "text")]
        output: Format,
    },
    /// Save a backup's encrypted file, through a temporary Pod.
    Download {
        /// Name of the GuestClusterBackup.
        backup: String,
        /// File to create; default: BACKUP.tar.gz.age.
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Operator image for the Pod; default: the one that took the backup.
        #[arg(long)]
        image: Option<String>,
        /// The chart value helperPods, as JSON; default: that of the operator, if you may read its Deployment.
        #[arg(long, value_name = "JSON")]
        helper_pods: Option<guestcluster_planner::model::site::helper_pods::HelperPods>,
    },
}

#[derive(Args)]
struct Create {
    /// Name of the GuestCluster.
    cluster: String,
    /// Name of the backup; default: generated.
    #[arg(long)]
    name: Option<String>,
    /// Take the snapshot from this control-plane machine, even without quorum.
    #[arg(long)]
    machine: Option<String>,
    /// Return as soon as the backup is requested.
    #[arg(long)]
    no_wait: bool,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    let (client, default_namespace) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default_namespace);
    let backups = Api::<GuestClusterBackup>::namespaced(client.clone(), namespace);
    let missing =
        |kind: &str, name: &str| format!("{kind} {name} does not exist in namespace {namespace}");
    match &options.command {
        Command::Create(request) => {
            let guest = Api::<GuestCluster>::namespaced(client, namespace)
                .get_opt(&request.cluster)
                .await?;
            let guest = guest.with_context(|| missing("GuestCluster", &request.cluster))?;
            create(&backups, &ResolvedGuest::new(guest), request).await?;
        }
        Command::List { cluster, output } => {
            let mut all = list(backups, None).await.map_err(explain_list)?;
            all.retain(|backup| {
                cluster
                    .as_ref()
                    .is_none_or(|name| *name == backup.spec.cluster_name)
            });
            all.sort_by_key(ResourceExt::creation_timestamp);
            if all.is_empty() && *output == Format::Text {
                eprintln!("No backups found in namespace {namespace}");
            } else {
                output.print(&all, |all| table(all))?;
            }
        }
        Command::Download {
            backup: name,
            output,
            image,
            helper_pods,
        } => {
            let backup = backups
                .get_opt(name)
                .await?
                .with_context(|| missing("GuestClusterBackup", name))?;
            let path = output
                .clone()
                .unwrap_or_else(|| format!("{name}.tar.gz.age").into());
            download::to_file(
                &client,
                &backup,
                image.as_deref(),
                helper_pods.clone(),
                &path,
            )
            .await?;
            println!("Saved {} and verified its SHA-256", path.display());
        }
    }
    Ok(())
}

fn explain_list(error: kube::Error) -> anyhow::Error {
    if is_absent(&error) {
        return anyhow!(
            "the cluster has no GuestClusterBackup CRD: install or upgrade the operator's chart"
        );
    }
    explain::<GuestClusterBackup>(error)
}

async fn create(
    api: &Api<GuestClusterBackup>,
    guest: &ResolvedGuest,
    request: &Create,
) -> anyhow::Result<()> {
    let cluster = &request.cluster;
    ensure!(
        guest.running.backups().is_some(),
        "GuestCluster {cluster} has no backups: set spec.backup.enabled to true"
    );
    ensure!(
        !guest.running.paused,
        "GuestCluster {cluster} is paused: set spec.paused to false"
    );
    let mut backup = named_by_server(cluster, &format!("{cluster}-manual-"));
    backup.spec.machine.clone_from(&request.machine);
    backup.metadata.name.clone_from(&request.name);
    backup
        .metadata
        .generate_name
        .take_if(|_| request.name.is_some());
    let name = submit(api, &backup).await?;
    if !request.no_wait {
        wait_for_file(api, &name).await?;
        wait_for_volumes(api, &name).await?;
    }
    Ok(())
}

/// Returns a backup whose name starts with `prefix`.
pub fn named_by_server(cluster: &str, prefix: &str) -> GuestClusterBackup {
    let spec = GuestClusterBackupSpec {
        cluster_name: cluster.to_owned(),
        ..GuestClusterBackupSpec::default()
    };
    let mut backup = GuestClusterBackup::new("", spec);
    backup.metadata.generate_name = Some(prefix.to_owned());
    backup
}

/// Creates the backup, and returns its name.
pub async fn submit(
    api: &Api<GuestClusterBackup>,
    backup: &GuestClusterBackup,
) -> anyhow::Result<String> {
    let name = api.create(&PostParams::default(), backup).await?.name_any();
    println!("Created GuestClusterBackup {name}");
    Ok(name)
}

pub async fn wait_for_file(api: &Api<GuestClusterBackup>, name: &str) -> anyhow::Result<()> {
    let (mut shown, mut pending_polls) = (String::new(), 0..MAX_PENDING_POLLS);
    loop {
        let status = api.get(name).await?.status.unwrap_or_default();
        let message = status.message.unwrap_or_default();
        if let (Some(result), Some(location)) = (status.result, status.location) {
            // An operator of release 0.3.0 reuses the file of a reused name.
            ensure!(
                status.cluster_generation.is_some(),
                "no backup was taken, because {} has this name: choose another --name",
                location.file
            );
            println!(
                "Stored {} ({}, revision {})",
                location.file,
                mebibytes(result.size),
                result.revision
            );
            return Ok(());
        }
        ensure!(
            status.phase != BackupPhase::Failed,
            "backup {name} failed: {message}"
        );
        if status.phase == BackupPhase::Pending && pending_polls.next().is_none() {
            bail!(
                "backup {name} is still queued: check the operator and the guest's other backups"
            );
        }
        let progress = format!("{:?}. {message}", status.phase);
        if progress != shown {
            eprintln!("{}", progress.trim_end());
            shown = progress;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub async fn wait_for_volumes(api: &Api<GuestClusterBackup>, name: &str) -> anyhow::Result<()> {
    let mut shown = None;
    for _ in 0..MAX_PENDING_POLLS {
        let status = api.get(name).await?.status.unwrap_or_default();
        let Some(volumes) = status.volumes else {
            return Ok(());
        };
        if let Some(error) = volumes.error {
            bail!("backup {name} has etcd, but not all volumes: {error}");
        }
        if let Some(total) = volumes.total {
            if shown.replace(volumes.ready) != Some(volumes.ready) {
                println!("{} of {total} volume snapshots are ready", volumes.ready);
            }
            if volumes.ready >= total {
                return Ok(());
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!("the volume snapshots of {name} are not ready yet: see its status.volumes")
}

#[allow(clippy::cast_precision_loss, reason = "only displayed")]
fn mebibytes(bytes: i64) -> String {
    format!("{:.1}Mi", bytes as f64 / f64::from(1 << 20))
}

fn table(backups: &[GuestClusterBackup]) -> String {
    let header = "NAME CLUSTER TRIGGER PHASE STARTED VERSION SIZE REHEARSAL MESSAGE";
    let mut lines = vec![header.split(' ').map(str::to_owned).collect()];
    for backup in backups {
        let status = backup.status.clone().unwrap_or_default();
        let trigger = guestcluster_planner::features::backup::trigger(backup);
        let verdict = status
            .rehearsal
            .as_ref()
            .map(|last| if last.passed { "Passed" } else { "Failed" });
        let cells = [
            backup.metadata.name.clone(),
            Some(backup.spec.cluster_name.clone()),
            Some(trigger.unwrap_or("manual").to_owned()),
            Some(format!("{:?}", status.phase)),
            status.start_time.map(|time| time.0.to_string()),
            status.kubernetes_version,
            status.result.map(|result| mebibytes(result.size)),
            verdict.map(str::to_owned),
            status.message.or(status.rehearsal.map(|last| last.message)),
        ];
        lines.push(
            cells
                .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
                .to_vec(),
        );
    }
    align(&lines)
}
