//! `kubectl guestcluster hibernate` and `resume`.

use anyhow::Result;
use clap::Args;
use guestcluster_api::conditions::{ConditionType, Reason};
use serde_json::json;

use crate::connection::Connection;
use crate::follow::Target;

/// Stop a guest's machines, and keep their disks and addresses.
///
/// Sets spec.hibernated and shows the progress. Interrupting the command does not stop it.
#[derive(Args)]
pub struct Hibernate {
    #[command(flatten)]
    target: Target,
}

/// Start a hibernated guest.
///
/// Removes spec.hibernated and shows the progress. Interrupting the command does not stop it.
#[derive(Args)]
pub struct Resume {
    #[command(flatten)]
    target: Target,
}

impl Hibernate {
    pub async fn run(&self, connection: &Connection) -> Result<()> {
        let guest = self.target.open(connection).await?;
        guest.edit(json!({ "hibernated": true })).await?;
        guest
            .follow(ConditionType::Hibernated, |c| c.status == "True")
            .await
    }
}

impl Resume {
    pub async fn run(&self, connection: &Connection) -> Result<()> {
        let guest = self.target.open(connection).await?;
        anyhow::ensure!(
            !guest.cluster.running.hibernated || guest.cluster.requested.hibernated,
            "the guest's class sets hibernated: ask an administrator to change it"
        );
        guest.edit(json!({ "hibernated": null })).await?;
        guest
            .follow(ConditionType::Hibernated, |c| {
                c.reason == Reason::NotHibernated.as_str()
            })
            .await
    }
}
