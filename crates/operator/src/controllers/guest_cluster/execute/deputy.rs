//! Lets a standby turn traffic away from dead machines while the leader is silent.
//!
//! The leader may have died with their host, and its Lease lasts another 20 s. These writes need no
//! Lease: each has two witnesses, and a leader or a live kubelet undoes a wrong one.

use std::convert::Infallible;
use std::time::Duration;

use futures::StreamExt;
use guestcluster_planner::plan::plan_failover;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use tracing::{info, warn};

use super::execute_action;
use crate::controllers::guest_cluster::context::Controller;
use crate::controllers::guest_cluster::observe::cached::from_stores;
use crate::controllers::guest_cluster::observe::probes;
use crate::controllers::guest_cluster::scope::{Reconcile, Scope};
use crate::controllers::guest_cluster::{kubelets, targets};

const INTERVAL: Duration = Duration::from_millis(500);
const CONCURRENCY: usize = 32;

impl Controller {
    /// Runs until it is dropped, which must happen before this replica leads. It then keeps what it
    /// has found out.
    pub(crate) async fn deputize(&self) -> Infallible {
        loop {
            if self.leader.is_missing() {
                let guests = self.stores.clusters.all();
                let keys = Vec::from_iter(guests.iter().map(|guest| NamespacedName::of(&**guest)));
                tokio::select! {
                    () = self.states.hosts.clone().run_forever(drop) => {}
                    () = self.stand_in(&keys) => {}
                }
                for key in &keys {
                    self.states.forget(key);
                }
                self.states.hosts.probe(0).await;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn stand_in(&self, keys: &[NamespacedName]) {
        while self.leader.is_missing() {
            let guests = futures::stream::iter(keys.to_vec());
            let fail_over = |key| Box::pin(self.fail_over(key));
            guests.for_each_concurrent(CONCURRENCY, fail_over).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn fail_over(&self, key: NamespacedName) {
        let Some(cluster) = self.stores.guest(&key) else {
            return;
        };
        let (desired, _) = self.desired(&cluster);
        let (states, guests) = (&self.states, self.guests());
        let scope = &Scope {
            key: &key,
            cluster: &cluster,
            desired: &desired,
        };
        let mut observed = from_stores(&self.stores, scope);
        observed.unreachable = states.hosts.watch(&key, targets::backends(&observed));
        if states.hosts.suspects(&key).is_empty() {
            return;
        }
        let mut state = states.take(&key);
        probes::probe(guests, scope, &mut observed, &mut state).await;
        observed.silent = kubelets::observe(guests, scope, &observed, &mut state.kubelets).await;
        let (status, now) = (&cluster.status.clone().unwrap_or_default(), now());
        let run = Reconcile {
            scope,
            observed: &observed,
            plan: &plan_failover(&desired, &observed, status, now),
            status,
            now,
        };
        for action in &run.plan.actions {
            match Box::pin(execute_action(self, &run, action, None, &mut state)).await {
                Ok(()) => info!(cluster = %key, action = action.id(), "acted for a silent leader"),
                Err(error) => warn!(cluster = %key, %error, "cannot act for a silent leader"),
            }
        }
        states.put(&key, state);
    }
}
