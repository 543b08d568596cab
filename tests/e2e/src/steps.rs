//! Groups `securing` and `jump`: edits that take a running guest through several revisions.

pub(crate) mod jump;
pub(crate) mod securing;

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::cluster::Cluster;
use crate::wait::until;

/// For the rollout of all machines in a step.
const STEP_TIMEOUT: Duration = Duration::from_mins(20);

async fn wait_for_last_step(cluster: &Cluster<'_>) -> Result<()> {
    until("the last step is in force", STEP_TIMEOUT, || async {
        let revision = cluster
            .get()
            .await?
            .status
            .and_then(|status| status.revision);
        let waiting = revision.unwrap_or_default().waiting;
        ensure!(waiting.is_empty(), "{waiting:?} waits");
        Ok(Some(()))
    })
    .await
}
