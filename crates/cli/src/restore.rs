//! `kubectl guestcluster restore`: requests a restore and follows its progress.

pub mod access;
mod choice;
mod precaution;
mod progress;
mod recreate;
mod revert;
mod source;
#[cfg(test)]
mod tests;

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use guestcluster_api::operations::Activity;
use guestcluster_api::restore::{RestorePhase, RestoreRequest, RestoreStatus};
use guestcluster_api::spec::GuestClusterSpec;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::adopt::execute::prompt;
use crate::backup::upload;
use crate::connection::Connection;
use crate::plan::cost;
use guestcluster_planner::model::resolved::ResolvedGuest;
use progress::progress;
use source::Source;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_POLL_FAILURES: u32 = 20;

/// Restore a guest from a backup or a surviving etcd member.
///
/// The default is the newest backup that no rehearsal found damaged, unless several guests had this
/// name. A guest that still answers is backed up first. If the GuestCluster no longer exists, it is
/// recreated from the backup, with its CAs. Interrupting the command does not stop the restore.
#[derive(Args)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent command-line flags"
)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_name = "NAME")]
    name: String,
    /// Its namespace; default: the context's namespace.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Restore this GuestClusterBackup.
    #[arg(long, value_name = "NAME", group = "mode")]
    backup: Option<String>,
    /// After quorum loss: take the data from this surviving control-plane machine.
    #[arg(long, value_name = "MACHINE", group = "mode")]
    from_member: Option<String>,
    /// Restore this downloaded file. If it does not exist here, or with --s3-endpoint: this file in
    /// the guest's backup destination, or in the bucket.
    #[arg(long, value_name = "PATH", group = "mode")]
    file: Option<String>,
    #[command(flatten)]
    bucket: source::Bucket,
    /// Also change the GuestCluster with this JSON merge patch, unless the restore fails.
    #[arg(long, value_name = "JSON", value_parser = parse_patch, conflicts_with_all = ["cancel", "follow"])]
    patch: Option<Value>,
    /// Also replace the data of the guest's volumes with the backup's snapshots.
    #[arg(long, conflicts_with_all = ["from_member", "cancel", "follow"])]
    volumes: bool,
    /// Discard the guest's current state without backing it up first.
    #[arg(long, conflicts_with_all = ["cancel", "follow"])]
    skip_backup: bool,
    /// Abandon the restore in progress, and return to the old machines.
    #[arg(long, group = "mode")]
    cancel: bool,
    /// Only show the progress of the current restore.
    #[arg(long, group = "mode")]
    follow: bool,
    /// Print what would be lost and what would be written, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation.
    #[arg(short, long)]
    yes: bool,
}

fn parse_patch(text: &str) -> anyhow::Result<Value> {
    let patch: Value = serde_json::from_str(text)?;
    let has_only_spec =
        patch.as_object().is_some_and(|fields| fields.len() == 1) && patch["spec"].is_object();
    ensure!(has_only_spec, r#"expected {{"spec": {{...}}}}"#);
    Ok(patch)
}

struct Command<'a> {
    options: &'a Options,
    client: Client,
    namespace: String,
}

pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    let (client, default) = connection.open().await?;
    let command = Command {
        options,
        client,
        namespace: options.namespace.clone().unwrap_or(default),
    };
    Box::pin(command.run()).await
}

impl Command<'_> {
    fn clusters(&self) -> Api<ResolvedGuest> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    async fn run(&self) -> anyhow::Result<()> {
        let options = self.options;
        let cluster = crate::guests::find(&self.client, &self.namespace, &options.name)
            .await
            .context("cannot read the GuestCluster")?;
        // Only a patch that the user has made or seen is sent with the user's permissions.
        let mut approved = None;
        let id = match cluster {
            Some(cluster) if options.follow => {
                last_id(&cluster).context("no restore was requested")?
            }
            Some(cluster) if options.cancel => {
                approved = revert::stored(&cluster);
                self.cancel(&cluster).await?
            }
            Some(cluster) => {
                approved = revert::patch(&cluster, options.patch.as_ref());
                self.request(&cluster).await?
            }
            None if options.follow || options.cancel || options.from_member.is_some() => {
                bail!(
                    "GuestCluster {}/{} does not exist",
                    self.namespace,
                    options.name
                )
            }
            None => Box::pin(self.recreate()).await?,
        };
        if options.dry_run {
            return Ok(());
        }
        let result = self.follow(id, approved.as_ref()).await;
        self.remove_upload().await;
        result
    }

    /// The PVC gets the class of the control plane's disks, since a site may have no default.
    async fn upload(&self, source: &Source, spec: &GuestClusterSpec) -> anyhow::Result<()> {
        let Some(file) = &source.local else {
            return Ok(());
        };
        let class = &spec.control_plane.machine.root_disk.storage_class_name;
        file.upload(&self.client, &self.namespace, class.as_deref())
            .await
    }

    async fn remove_upload(&self) {
        let cluster = self.clusters().get(&self.options.name).await.ok();
        let last = cluster
            .as_ref()
            .filter(|own| waiting(own).is_none())
            .and_then(status);
        let claim = last
            .filter(|last| last.phase.is_finished())
            .and_then(|last| last.request.location.as_ref()?.destination.pvc.as_ref());
        if let Some(claim) =
            claim.filter(|own| names::is_upload_claim(&self.options.name, &own.claim_name))
        {
            upload::remove(&self.client, &self.namespace, &claim.claim_name).await;
        }
    }

    async fn request(&self, cluster: &ResolvedGuest) -> anyhow::Result<u32> {
        crate::guests::ensure_runs(cluster, Activity::Restore)?;
        let last = status(cluster);
        let running = last.filter(|last| !last.phase.is_finished());
        // Replacing this request would turn its edit into an ordinary one.
        let with_edit = waiting(cluster).filter(|request| request.revert_patch.is_some());
        if let Some(request) = running.map(|last| &last.request).or(with_edit) {
            bail!(
                "restore {} is in progress: use --follow or --cancel",
                request.id
            );
        }
        ensure!(
            !revert::is_due(cluster),
            "the edit of the last restore is still in the spec: revert it with --cancel, or keep it by removing spec.restore"
        );
        let source = self.source(Some(cluster)).await?;
        let request = RestoreRequest {
            id: last_id(cluster).unwrap_or_default() + 1,
            cluster_uid: cluster.uid(),
            last_ordinal: last.map_or(0, |last| last.request.last_ordinal),
            revert_patch: revert::patch(cluster, self.options.patch.as_ref())
                .map(|patch| patch.to_string()),
            ..source.request.clone()
        };
        let backs_up = self.needs_backup(cluster)?;
        let precaution = match (backs_up, self.options.dry_run) {
            (true, false) => "The current state is backed up first.",
            (true, true) => "Take a backup before you apply this request yourself.",
            (false, _) if request.machine.is_some() => "",
            (false, _) => "The current state is not backed up.",
        };
        let warning = format!("{}\n{precaution}", consequences(cluster, &source));
        let prepare = async {
            if backs_up {
                self.back_up().await?;
            }
            self.upload(&source, &cluster.running).await
        };
        self.submit(cluster, &request, warning.trim_end(), Box::pin(prepare))
            .await
    }

    async fn cancel(&self, cluster: &ResolvedGuest) -> anyhow::Result<u32> {
        let revert = revert::stored(cluster);
        let notice = revert.as_ref().map_or_else(String::new, |patch| {
            let access = access::of_revert(cluster, patch);
            format!("\nThe GuestCluster is then patched with its spec.restore.revertPatch: {patch}{access}")
        });
        if let (Some(id), Some(patch), true) = (last_id(cluster), &revert, revert::is_due(cluster))
        {
            self.confirm_patch(cluster, &format!("Restore {id} has ended.{notice}"), patch)
                .await?;
            return Ok(id);
        }
        let (request, warning) =
            cancellable(cluster).context("there is no restore that can be cancelled")?;
        self.submit(
            cluster,
            &RestoreRequest {
                cancel: true,
                revert_patch: revert.map(|patch| patch.to_string()),
                ..request.clone()
            },
            &format!("{warning}{notice}"),
            async { Ok(()) },
        )
        .await
    }

    async fn submit(
        &self,
        cluster: &ResolvedGuest,
        request: &RestoreRequest,
        warning: &str,
        prepare: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<u32> {
        let mut patch = self.options.patch.clone().unwrap_or_default();
        patch["metadata"]["uid"] = json!(cluster.uid());
        patch["spec"]["restore"] = replacing(&json!(cluster.running.restore), json!(request));
        if self.confirm_patch(cluster, warning, &patch).await? {
            prepare.await?;
            let params = PatchParams::default().validation_strict();
            self.clusters()
                .patch(&self.options.name, &params, &Patch::Merge(patch))
                .await?;
        }
        Ok(request.id)
    }

    async fn confirm_patch(
        &self,
        cluster: &ResolvedGuest,
        warning: &str,
        patch: &Value,
    ) -> anyhow::Result<bool> {
        cost::show_patch(&self.client, cluster, patch, self.options.dry_run).await?;
        self.confirm(warning, patch)
    }

    /// Returns whether to write `change`.
    fn confirm(&self, warning: &str, change: &Value) -> anyhow::Result<bool> {
        if self.options.dry_run {
            eprintln!("{warning}");
            println!("{change:#}");
        } else if self.options.yes {
            println!("{warning}");
        } else {
            prompt(warning)?;
        }
        Ok(!self.options.dry_run)
    }

    async fn follow(&self, id: u32, revert: Option<&Value>) -> anyhow::Result<()> {
        let (mut shown, mut failures) = (String::new(), 0);
        loop {
            match self.clusters().get(&self.options.name).await {
                Ok(cluster) => {
                    if let Some(patch) =
                        revert.filter(|_| last_id(&cluster) == Some(id) && revert::is_due(&cluster))
                    {
                        self.revert(&cluster, patch.clone()).await?;
                    }
                    let (line, is_done) = progress(&cluster, id, self.options.cancel)?;
                    if line != shown {
                        println!("{line}");
                    }
                    if is_done {
                        return Ok(());
                    }
                    (shown, failures) = (line, 0);
                }
                Err(_) if failures < MAX_POLL_FAILURES => failures += 1,
                Err(error) => return Err(error).context("cannot read the progress: try --follow"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn status(cluster: &ResolvedGuest) -> Option<&RestoreStatus> {
    cluster.status.as_ref()?.restore.as_ref()
}

/// Returns the request that the operator has not accepted yet.
fn waiting(cluster: &ResolvedGuest) -> Option<&RestoreRequest> {
    let request = cluster.running.restore.as_ref();
    request.filter(|request| request.is_due(status(cluster)))
}

/// Returns the request that `--cancel` ends, and says what that destroys.
fn cancellable(cluster: &ResolvedGuest) -> Option<(&RestoreRequest, &'static str)> {
    let (request, may_have_begun) = match status(cluster) {
        Some(restore) if restore.phase.is_cancellable() => {
            (&restore.request, restore.phase != RestorePhase::Verifying)
        }
        last => {
            let request = waiting(cluster)?;
            // Until a guest is taken back, its status lacks a restore in progress.
            (
                request,
                last.is_none() && request.cluster_uid != cluster.uid(),
            )
        }
    };
    let warning = match (may_have_begun, &request.machine) {
        (false, _) => "The guest has not been changed yet.",
        (true, None) => "Everything written to the restored guest will be lost.",
        (true, Some(_)) => {
            "Everything written to the restored guest will be lost. The snapshot is kept."
        }
    };
    Some((request, warning))
}

fn last_id(cluster: &ResolvedGuest) -> Option<u32> {
    let accepted = status(cluster).map(|restore| &restore.request);
    cluster
        .running
        .restore
        .iter()
        .chain(accepted)
        .map(|request| request.id)
        .max()
}

/// Returns the merge patch that turns `old` into `new`.
fn replacing(old: &Value, mut new: Value) -> Value {
    if let (Some(old), true) = (old.as_object(), new.is_object()) {
        for (key, value) in old {
            new[key] = replacing(value, new[key].take());
        }
    }
    new
}

/// Says what a restore in place destroys.
fn consequences(cluster: &ResolvedGuest, source: &Source) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    let machines: Vec<&str> = status
        .control_plane
        .machines
        .iter()
        .map(|m| m.name.as_str())
        .collect();
    let has_survivor = status
        .conditions
        .iter()
        .any(|c| c.reason == Reason::QuorumLost.as_str());
    let alternative = if has_survivor && source.request.machine.is_none() {
        "\nAn etcd member is still running, probably with newer data: consider --from-member."
    } else {
        ""
    };
    format!(
        "{}\nThe API is down until the first new machine is up. Once the guest is ready, these are \
         deleted with their disks:\n  the control-plane machines {}\n  workers that are newer than \
         the restored data{alternative}",
        source.summary,
        machines.join(", ")
    )
}
