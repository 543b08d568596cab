//! Splits the duration of a rollout into joins and removals.
//!
//! It samples VMs and guest Nodes, because the operator batches progress in status for 10 s.

use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::Node;
use kube::api::{Api, ListParams, ResourceExt as _};

use crate::cluster::{Cluster, is_ready};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// Seconds spent in each stage. A removal that overlaps a join counts as the join.
#[derive(Debug, Default)]
pub(super) struct Stages {
    /// A new VM has no ready Node yet.
    pub(super) joining: f64,
    /// An old machine is being drained or deleted.
    pub(super) removing: f64,
    /// Neither, or a read failed.
    pub(super) other: f64,
}

impl Stages {
    /// Samples a guest of `size` machines until the future is dropped.
    pub(super) async fn sample(
        &mut self,
        cluster: &Cluster<'_>,
        size: usize,
    ) -> anyhow::Result<std::convert::Infallible> {
        let old = cluster.vms().await?;
        let nodes = Api::<Node>::all(cluster.guest().await?);
        let params = ListParams::default();
        loop {
            let started = Instant::now();
            let read = tokio::join!(cluster.vms(), nodes.list(&params));
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let stage = match read {
                (Ok(vms), Ok(nodes)) => {
                    let ready = nodes.iter().filter(|node| is_ready(node));
                    let ready: Vec<_> = ready.map(Node::name_any).collect();
                    let is_joining = |name| !old.contains_key(name) && !ready.contains(name);
                    if vms.keys().any(is_joining) {
                        &mut self.joining
                    } else if vms.len() > size {
                        &mut self.removing
                    } else {
                        &mut self.other
                    }
                }
                _ => &mut self.other,
            };
            *stage += started.elapsed().as_secs_f64();
        }
    }
}
