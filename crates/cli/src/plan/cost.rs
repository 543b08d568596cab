//! Says what a write to a GuestCluster costs. Every command that makes one calls this before it asks.
//!
//! It only prints, to stderr. Whether to ask is up to the command, so that scripts keep running.

use anyhow::{Result, anyhow};
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::preview::{Change, Loss, losses};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use kube::Client;
use serde_json::Value;

use super::dry_run::{self, Proposal};
use crate::connection::server_error;
use crate::output::{section, warn};

/// Shows the cost of a merge patch. Fails if the API server would refuse it, unless the command only
/// prints the patch, which needs no permission to write.
pub async fn show_patch(
    client: &Client,
    live: &ResolvedGuest,
    patch: &Value,
    only_prints: bool,
) -> Result<()> {
    let key = NamespacedName::of(live);
    match dry_run::merge(client, &key, patch)
        .await
        .map_err(server_error)
    {
        Ok(proposal) => warn(&text(client, Some(live), &proposal).await),
        Err(error) if only_prints => warn(&format!(
            "note: the API server would refuse this: {error:#}\n"
        )),
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Formats the API server's warnings, and the machines and disks that go.
pub async fn text(client: &Client, live: Option<&ResolvedGuest>, proposal: &Proposal) -> String {
    let mut lines: Vec<_> = proposal
        .warnings
        .iter()
        .map(|text| format!("Warning: {text}\n"))
        .collect();
    if let Some(live) = live {
        lines.push(
            match Box::pin(predict(client, live, &proposal.cluster)).await {
                Ok(losses) => {
                    let losses: Vec<_> = losses.iter().map(describe).collect();
                    let text = section("These machines are deleted with all their disks", &losses);
                    text.trim_start().to_owned()
                }
                Err(error) => format!("note: cannot tell which disks this deletes: {error:#}\n"),
            },
        );
    }
    lines.concat()
}

/// Like `plan` for a tenant, this reads no hosts and no VMs.
async fn predict(
    client: &Client,
    live: &ResolvedGuest,
    proposed: &GuestCluster,
) -> Result<Vec<Loss>> {
    let (desired, cluster) = super::parse(client, proposed)
        .await?
        .map_err(|error| anyhow!(error))?;
    let current = Desired::parse_partial(live, &Settings::default()).0;
    let stored = super::parse(client, &live.to_stored()).await?;
    let change = Change {
        current: Some(&current),
        desired: &desired,
        status: &cluster.status.clone().unwrap_or_default(),
        observed: None,
    };
    let stored = stored.as_ref().map_or(&current, |(stored, _)| stored);
    Ok(losses(&change, stored, now()))
}

fn describe(loss: &Loss) -> String {
    let machine = format!("{} ({})", loss.machine, loss.reason);
    match &*loss.data_disks {
        [] => machine,
        [disk] => format!("{machine}, with the data disk {disk}"),
        disks => format!("{machine}, with the data disks {}", disks.join(", ")),
    }
}
