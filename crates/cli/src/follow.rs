//! Edits a GuestCluster, and shows a condition until the edit has taken effect.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use clap::Args;
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::operations::Activity;
use guestcluster_planner::model::resolved::ResolvedGuest;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::connection::{Connection, server_error};
use crate::guests::{self, object_name};
use crate::plan::cost;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_POLL_FAILURES: u32 = 20;

#[derive(Args)]
pub struct Target {
    /// Name of the GuestCluster.
    #[arg(value_parser = object_name)]
    name: String,
    /// Namespace of the GuestCluster; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// Return once the GuestCluster is edited.
    #[arg(long)]
    pub no_wait: bool,
}

/// A guest on which an edit would take effect.
pub struct Guest {
    pub client: Client,
    api: Api<ResolvedGuest>,
    pub cluster: ResolvedGuest,
    no_wait: bool,
}

impl Target {
    pub async fn open(&self, connection: &Connection) -> Result<Guest> {
        let (client, default_namespace) = connection.open().await?;
        let namespace = self.namespace.as_ref().unwrap_or(&default_namespace);
        let cluster = guests::get(&client, namespace, &self.name).await?;
        guests::ensure_runs(&cluster, Activity::Ownership)?;
        Ok(Guest {
            api: Api::namespaced(client.clone(), namespace),
            client,
            cluster,
            no_wait: self.no_wait,
        })
    }
}

pub fn condition(cluster: &ResolvedGuest, type_: ConditionType) -> Option<&Condition> {
    cluster
        .status
        .as_ref()?
        .conditions
        .iter()
        .find(|c| c.type_ == type_.as_str())
}

impl Guest {
    /// Merges `spec` into the GuestCluster's, without a question.
    pub async fn edit(&self, spec: Value) -> Result<()> {
        self.patch(json!({ "spec": spec }), || Ok(())).await
    }

    /// Shows what a merge patch costs, and sends it if `confirm` then succeeds.
    pub async fn patch(
        &self,
        mut patch: Value,
        confirm: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        patch["metadata"]["uid"] = json!(self.cluster.uid());
        cost::show_patch(&self.client, &self.cluster, &patch, false).await?;
        confirm()?;
        let patch = Patch::Merge(patch);
        let params = PatchParams::default().validation_strict();
        let edited = self
            .api
            .patch(&self.cluster.name_any(), &params, &patch)
            .await;
        edited.map(drop).map_err(server_error)
    }

    /// Prints each message of a condition until it is absent or `is_done`.
    pub async fn follow(
        &self,
        type_: ConditionType,
        is_done: impl Fn(&Condition) -> bool,
    ) -> Result<()> {
        self.poll(|cluster| progress(cluster, type_, &is_done))
            .await
    }

    /// Prints each new line of `progress` until it reports the end.
    pub async fn poll(
        &self,
        progress: impl Fn(&ResolvedGuest) -> Result<(String, bool)>,
    ) -> Result<()> {
        let (mut shown, mut failures) = (String::new(), 0);
        if self.no_wait {
            return Ok(());
        }
        loop {
            match self.api.get(&self.cluster.name_any()).await {
                Ok(cluster) => {
                    let (line, is_done) = progress(&cluster)?;
                    if line != shown {
                        println!("{line}");
                    }
                    if is_done {
                        return Ok(());
                    }
                    (shown, failures) = (line, 0);
                }
                Err(_) if failures < MAX_POLL_FAILURES => failures += 1,
                Err(error) => {
                    return Err(error).context("cannot read the progress, but the edit stays");
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn progress(
    cluster: &ResolvedGuest,
    type_: ConditionType,
    is_done: impl Fn(&Condition) -> bool,
) -> Result<(String, bool)> {
    let current = |type_| {
        condition(cluster, type_).filter(|c| c.observed_generation == cluster.metadata.generation)
    };
    let Some(accepted) = current(ConditionType::Accepted) else {
        return Ok(("Waiting for the operator".to_owned(), false));
    };
    if cluster
        .class()
        .is_some_and(|class| class.rejection.is_some())
        || accepted.reason == "InvalidSpec"
    {
        bail!("the spec is not in effect: {}", accepted.message);
    }
    let Some(own) = current(type_) else {
        return Ok(("Nothing to do".to_owned(), true));
    };
    let is_done = is_done(own);
    let has_rejections = cluster
        .status
        .iter()
        .any(|status| status.rejected_writes > 0);
    let needs_user = |c: &&Condition| {
        c.message != own.message
            && (c.type_ == "Stalled" || c.reason == "WriteRejected" || has_rejections)
    };
    let causes = [ConditionType::Stalled, ConditionType::Reconciling]
        .into_iter()
        .filter_map(current);
    Ok(
        match causes
            .filter(|c| c.status == "True" && !is_done)
            .find(needs_user)
        {
            Some(cause) => (format!("{}. {}", own.message, cause.message), false),
            None => (own.message.clone(), is_done),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use guestcluster_api::spec::GuestCluster;

    #[test]
    fn adds_the_cause_only_if_writes_are_rejected() {
        let conditions = ["Accepted", "Hibernated", "Reconciling"].map(|type_| {
            json!({
                "type": type_, "status": "True", "reason": "Any", "message": type_,
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        });
        for (rejected, expected) in [(0, "Hibernated"), (1, "Hibernated. Reconciling")] {
            let mut cluster =
                GuestCluster::new("a", guestcluster_api::spec::GuestClusterSpec::default());
            let status = json!({ "conditions": conditions, "rejectedWrites": rejected });
            cluster.status = serde_json::from_value(status).unwrap();
            let (line, _) = progress(&cluster.clone().into(), ConditionType::Hibernated, |_| {
                false
            })
            .unwrap();
            assert_eq!(line, expected);
        }
    }
}
