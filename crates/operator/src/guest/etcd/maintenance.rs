//! Compacts and defragments etcd, and disarms alarms.

use std::time::Duration;

use futures::future::BoxFuture;
use guestcluster_api::labels::managers;
use guestcluster_planner::model::observed::{Etcd, EtcdAlarm};
use guestcluster_runtime::apply::Writer;
use serde_json::{Value, json};

use super::{EtcdClient, post_request, query_order};
use crate::error::Error;

/// Enough to rewrite 8Gi, the largest recommended database, on a slow disk.
const TIMEOUT: Duration = Duration::from_secs(600);

/// A request that is sent when first polled, and may take minutes.
type SlowRequest = BoxFuture<'static, Result<(), Error>>;

impl EtcdClient<'_> {
    /// Clears an alarm. Succeeds if it is not active.
    pub async fn disarm(&self, alarm: EtcdAlarm) -> Result<(), Error> {
        let (member, kind) = (alarm.member.to_string(), alarm.kind.as_str());
        let body = json!({ "action": "DEACTIVATE", "memberID": member, "alarm": kind });
        let machine = self.leader().await?;
        self.post::<Value>(&machine, "/v3/maintenance/alarm", &body)
            .await
            .map(drop)
    }

    /// Prepares a compaction. It succeeds if the revision is already compacted.
    pub async fn compact(&self, revision: u64) -> Result<SlowRequest, Error> {
        let body = json!({ "revision": revision.to_string(), "physical": true });
        let machine = self.leader().await?;
        let request = self.prepare(&machine, "/v3/kv/compaction", &body).await?;
        Ok(Box::pin(async {
            match request.await {
                Err(error) if error.explain().contains("has been compacted") => Ok(()),
                result => result,
            }
        }))
    }

    /// Prepares a defragmentation, unless a member has failed since `observed`, which may be cached.
    pub async fn defragment(&self, machine: &str, observed: &Etcd) -> Result<SlowRequest, Error> {
        let statuses = self.statuses().await;
        let is_down = |name: &String| statuses.get(name).is_none_or(|s| s.leader.is_none());
        if let Some(member) = observed
            .members
            .iter()
            .find(|m| m.healthy && is_down(&m.name))
        {
            return Err(Error::Gone(format!(
                "etcd member {} is no longer healthy",
                member.name
            )));
        }
        self.prepare(machine, "/v3/maintenance/defragment", &json!({}))
            .await
    }

    /// Returns the leader, which is never a learner, or else any member that responds.
    async fn leader(&self) -> Result<String, Error> {
        let statuses = self.statuses().await;
        let is_follower = |name: &&str| statuses[*name].leader != statuses[*name].header.member_id;
        let machine = query_order(&statuses)
            .min_by_key(is_follower)
            .map(str::to_owned);
        machine.ok_or_else(|| Error::Gone("no etcd member is reachable".to_owned()))
    }

    async fn prepare(&self, machine: &str, path: &str, body: &Value) -> Result<SlowRequest, Error> {
        let client = self
            .clients
            .uncached(self.target(machine)?, TIMEOUT)
            .await?;
        let request = post_request(path, body)?;
        let call = format!("POST {path} on {machine}");
        Ok(Box::pin(async move {
            let calls = Writer::new(managers::GUEST, TIMEOUT);
            let response = calls.with_timeout(call, client.request_text(request)).await;
            response.map(drop).map_err(Error::Etcd)
        }))
    }
}
