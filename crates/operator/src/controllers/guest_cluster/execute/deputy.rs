//! Lets a standby take dead members out of their endpoints while the leader is silent.
//!
//! The leader may have died with their host, and its Lease lasts another 20 s. This one write needs no
//! Lease: it has two witnesses, and any leader undoes a wrong one.

use std::convert::Infallible;
use std::time::Duration;

use futures::StreamExt;
use guestcluster_external_apis::core::LauncherPod;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::plan::plan_failover;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use kube::Api;
use tracing::{info, warn};

use super::disruption::serving_patch;
use crate::controllers::guest_cluster::context::Controller;
use crate::controllers::guest_cluster::observe::cached::from_stores;
use crate::controllers::guest_cluster::observe::probes;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::targets;
use crate::guest::host_monitor::HostMonitor;

const INTERVAL: Duration = Duration::from_millis(500);
const CONCURRENCY: usize = 32;

impl Controller {
    /// Runs until it is dropped, which must happen before this replica leads.
    pub(crate) async fn deputize(&self) -> Infallible {
        loop {
            let hosts = &HostMonitor::default();
            let mut round = 0;
            while self.leader.is_missing() {
                let guests = self.stores.clusters.all();
                let keys = guests.iter().map(|guest| NamespacedName::of(&**guest));
                let guests = futures::stream::iter(keys);
                let fail_over = |key| Box::pin(self.fail_over(key, hosts));
                guests.for_each_concurrent(CONCURRENCY, fail_over).await;
                if hosts.probe(round).await.is_empty() {
                    tokio::time::sleep(INTERVAL).await;
                }
                round += 1;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn fail_over(&self, key: NamespacedName, hosts: &HostMonitor) {
        let Some(cluster) = self.stores.guest(&key) else {
            return;
        };
        let (desired, _) = self.desired(&cluster);
        let scope = Scope {
            key: &key,
            cluster: &cluster,
            desired: &desired,
        };
        let mut observed = from_stores(&self.stores, &scope);
        observed.unreachable = hosts.watch(&key, targets::backends(&observed));
        let suspects = observed
            .unreachable
            .iter()
            .filter_map(|name| observed.vmis.get(name));
        let mut launchers = suspects.flat_map(|vmi| &vmi.launcher);
        if !launchers.any(|pod| pod.serving) {
            return;
        }
        let mut state = ClusterState::default();
        probes::probe(self.guests(), &scope, &mut observed, &mut state).await;
        let status = cluster.status.clone().unwrap_or_default();
        for action in plan_failover(&desired, &observed, &status, now()).actions {
            if let Action::SetServing { pod, out_since, .. } = &action {
                let api = Api::<LauncherPod>::namespaced(self.client.clone(), &key.namespace);
                let patch = serving_patch(pod, *out_since);
                match self.writer.patch(&api, &pod.name, patch).await {
                    Ok(_) => {
                        info!(cluster = %key, action = action.id(), "acted for a silent leader");
                    }
                    Err(error) => warn!(cluster = %key, %error, "cannot act for a silent leader"),
                }
            }
        }
    }
}
