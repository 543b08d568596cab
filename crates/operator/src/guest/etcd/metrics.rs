//! Reads what a member reports only in its Prometheus metrics.

use std::collections::BTreeMap;

use futures::future::join_all;
use guestcluster_planner::model::observed::Etcd;
use http::Request;

use super::{EtcdClient, Status};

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

    /// Marks the unhealthy members that no healthy member is connected to. etcd drops a peer after
    /// five seconds without a heartbeat.
    pub async fn mark_disconnected(&self, etcd: &mut Etcd) {
        let healthy = etcd.members.iter().filter(|member| member.healthy);
        let reads = healthy.map(|member| async { (member.id, self.metrics(&member.name).await) });
        let peers = join_all(reads).await;
        for member in etcd.members.iter_mut().filter(|member| !member.healthy) {
            let remote = member.id;
            let has_lost = |(local, text): &(u64, Option<String>)| {
                let series = format!(
                    r#"etcd_network_active_peers{{Local="{local:x}",Remote="{remote:x}"}}"#
                );
                // The series is absent until the first connection.
                text.as_ref()
                    .is_some_and(|text| sample(text, &series).is_none_or(|active| active < 1.0))
            };
            member.disconnected = !peers.is_empty() && peers.iter().all(has_lost);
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
