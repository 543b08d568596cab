//! Reads what a member reports only in its Prometheus metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use guestcluster_planner::model::observed::{Etcd, EtcdMember};
use http::Request;

use super::{EtcdClient, Status};

/// Ten of etcd's heartbeats, and its election timeout.
const SILENCE: Duration = Duration::from_secs(1);

impl EtcdClient<'_> {
    /// Adds the quota to the statuses of etcd 3.5 members.
    pub(super) async fn fill_quotas(&self, statuses: &mut BTreeMap<String, Status>) {
        let incomplete = statuses
            .iter_mut()
            .filter(|(_, s)| s.db_size.is_some() && s.db_size_quota.is_none());
        let reads = incomplete.map(|(machine, status)| async move {
            let text = self.metrics(machine).await.unwrap_or_default();
            let quota = sample(&text, "etcd_server_quota_backend_bytes");
            status.db_size_quota = quota.map(|quota| format!("{quota:.0}"));
        });
        join_all(reads).await;
    }

    /// Marks the unhealthy members that send the leader nothing, while another answers its heartbeats.
    ///
    /// `etcd_network_active_peers` cannot tell: it counts a peer twice once a member has received a
    /// snapshot, as it does when it joins.
    pub async fn mark_disconnected(&self, etcd: &mut Etcd) {
        let is_leader = |member: &&EtcdMember| member.healthy && Some(member.id) == etcd.leader;
        let leader = etcd.members.iter().find(is_leader);
        let Some(leader) = leader.filter(|_| etcd.members.iter().any(|own| !own.healthy)) else {
            return;
        };
        let before = self.metrics(&leader.name).await;
        tokio::time::sleep(SILENCE).await;
        let Some((before, after)) = before.zip(self.metrics(&leader.name).await) else {
            return;
        };
        let is_heard = |member: &EtcdMember| {
            let id = member.id;
            let series = format!(r#"etcd_network_peer_received_bytes_total{{From="{id:x}"}}"#);
            sample(&after, &series) > sample(&before, &series)
        };
        if etcd.members.iter().any(is_heard) {
            for member in etcd.members.iter_mut().filter(|member| !member.healthy) {
                member.disconnected = !is_heard(member);
            }
        }
    }

    async fn metrics(&self, machine: &str) -> Option<String> {
        let client = self.clients.get(self.target(machine).ok()?).await.ok()?;
        let response = client.request_text(Request::get("/metrics").body(Vec::new()).ok()?);
        let call = format!("GET /metrics on {machine}");
        self.calls.with_timeout(call, response).await.ok()
    }
}

fn sample(text: &str, series: &str) -> Option<f64> {
    text.lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
}
