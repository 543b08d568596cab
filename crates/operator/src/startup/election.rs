//! Leader election.

use anyhow::Result;
use guestcluster_runtime::lease::{Candidate, Elector, NamedLease, Timing};
use guestcluster_runtime::shutdown::{Cause, Stop};
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, Client};
use tokio::sync::oneshot;
use tracing::error;

use super::NAME;
use crate::startup::args::Args;
use crate::writes::leader::Leader;

pub(super) struct Election {
    pub leader: Leader,
    resign: oneshot::Sender<()>,
    task: Option<tokio::task::JoinHandle<()>>,
}

impl Election {
    /// Joins the election, if it is enabled.
    pub fn start(args: &Args, client: &Client, identity: &str, stop: &Stop) -> Result<Self> {
        let (resign, resigned) = oneshot::channel();
        if !args.leader_election {
            return Ok(Self {
                leader: Leader::Alone,
                resign,
                task: None,
            });
        }
        let api = Api::<Lease>::namespaced(client.clone(), &args.lease_namespace);
        let candidate = Candidate {
            identity: identity.to_owned(),
            timing: Timing::default(),
        };
        let (elector, leadership) = Elector::new(NamedLease::new(api, NAME), candidate)?;
        let stop = stop.clone();
        let task = tokio::spawn(async move {
            // A dropped sender also means resign.
            let resign = async {
                let _ = resigned.await;
            };
            if let Err(error) = elector.run(resign).await {
                error!(%error, "leadership lost");
                stop.request(Cause::LeaseLost);
            }
        });
        Ok(Self {
            leader: Leader::Elected(leadership),
            resign,
            task: Some(task),
        })
    }

    /// Releases the Lease. Call this after the last write.
    pub async fn release(self) {
        let _ = self.resign.send(());
        if let Some(task) = self.task
            && let Err(error) = task.await
        {
            error!(%error, "leader election task failed");
        }
    }
}
