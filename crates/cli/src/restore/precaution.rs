//! Backs up the state that a restore is about to discard.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::conditions::ConditionType;
use guestcluster_planner::model::resolved::ResolvedGuest;
use kube::Api;

use super::Command;
use crate::backup;

fn prefix(guest: &str) -> String {
    format!("{guest}-before-restore-")
}

/// Returns whether a restore took this backup. It holds what the user wanted to get rid of, so it is
/// never the default.
pub(super) fn is_one(guest: &str, backup: &str) -> bool {
    backup.starts_with(&prefix(guest))
}

impl Command<'_> {
    /// Returns whether the guest is backed up first.
    pub(super) fn needs_backup(&self, cluster: &ResolvedGuest) -> Result<bool> {
        let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        let available = ConditionType::ControlPlaneAvailable.as_str();
        let answers = conditions.any(|c| c.type_ == available && c.status != "False");
        // A restore from a member keeps the current state.
        let is_needed = answers && !self.options.skip_backup && self.options.from_member.is_none();
        ensure!(
            !is_needed || cluster.running.backups().is_some() || self.options.dry_run,
            "the guest still answers, but has no spec.backup to save its current state in: set \
             that, or discard the state with --skip-backup"
        );
        Ok(is_needed)
    }

    pub(super) async fn back_up(&self) -> Result<()> {
        let api = Api::namespaced(self.client.clone(), &self.namespace);
        let guest = &self.options.name;
        let take = async {
            let name =
                backup::submit(&api, &backup::named_by_server(guest, &prefix(guest))).await?;
            backup::wait_for_file(&api, &name).await?;
            if self.options.volumes {
                backup::wait_for_volumes(&api, &name).await?;
            }
            anyhow::Ok(())
        };
        take.await.context(
            "the restore was not started, because the current state could not be backed up \
             (--skip-backup discards it)",
        )
    }
}
