//! Reads the progress of a restore from status.

use anyhow::{bail, ensure};
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::model::resolved::ResolvedGuest;

use super::{last_id, status};

/// Returns the line to show, and whether the restore has ended.
pub(super) fn progress(
    cluster: &ResolvedGuest,
    id: u32,
    is_cancelling: bool,
) -> anyhow::Result<(String, bool)> {
    ensure!(
        last_id(cluster) == Some(id),
        "spec.restore was removed or replaced by someone else"
    );
    let restore = status(cluster).filter(|restore| restore.request.id == id);
    match restore.map(|restore| (restore.phase, restore.message.as_deref())) {
        Some((RestorePhase::Completed, _)) if is_cancelling => {
            bail!("restore {id} had already completed")
        }
        Some((RestorePhase::Completed, _)) => return Ok((format!("Restore {id} completed"), true)),
        Some((RestorePhase::Cancelled | RestorePhase::Failed, _)) if is_cancelling => {
            return Ok((format!("Restore {id} was cancelled"), true));
        }
        Some((RestorePhase::Cancelled, _)) => bail!("restore {id} was cancelled"),
        Some((RestorePhase::Failed, error)) => bail!(
            "restore {id} failed, and the guest keeps its machines and data: {}",
            error.unwrap_or_default()
        ),
        _ => {}
    }
    let conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    let mut current = conditions.filter(|c| {
        let is_progress = c.type_ == ConditionType::Reconciling.as_str()
            || c.type_ == ConditionType::Stalled.as_str();
        is_progress && c.status == "True" && c.observed_generation == cluster.metadata.generation
    });
    Ok((
        current
            .next()
            .map_or("Waiting for the operator".to_owned(), |c| c.message.clone()),
        false,
    ))
}
