//! The controller of classes and their rollouts. It only writes their status.

pub(super) mod admission;
mod rollout;
mod stores;

use std::time::Duration;

use guestcluster_planner::class::class_status;
use guestcluster_shell::NamespacedName;
use guestcluster_shell::backoff::Jitter;
use guestcluster_shell::clock::now;
use guestcluster_shell::expectations::Expectations;
use guestcluster_shell::health::Health;
use guestcluster_shell::queue::{Limits, Loop, Queue, Requeue};
use guestcluster_shell::shutdown::Shutdown;
use kube::Api;

use super::STALL_TIMEOUT;
use super::guest_cluster::Context;
use super::guest_cluster::status::Reporter;
use crate::cache::stores::{STALE_CACHE_RETRY, is_behind};
use crate::error::Error;

/// How often an unfinished rollout checks its timers and the infrastructure's versions.
const ROLLOUT_POLL: Duration = Duration::from_secs(5);
/// How often a class checks whether an image refresh is due.
const REFRESH_POLL: Duration = Duration::from_secs(60);

/// Runs the controller until shutdown. The queue holds class names.
pub(crate) async fn run(
    context: &Context,
    queue: Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let expectations = &Expectations::new()
        .with(&context.stores.classes)
        .with(&context.stores.rollouts);
    let reporter = Reporter {
        expectations,
        ..context.reporter()
    };
    Loop::new(queue, Limits::default(), Jitter::from_seed(rand::random()))
        .heartbeat(health.heartbeat("class", STALL_TIMEOUT))
        .run(shutdown, |key| {
            Reconcile {
                context,
                reporter,
                key,
            }
            .run()
        })
        .await;
}

struct Reconcile<'a> {
    context: &'a Context,
    /// With this controller's expectations.
    reporter: Reporter<'a>,
    key: NamespacedName,
}

impl Reconcile<'_> {
    async fn run(self) -> Result<Requeue, Error> {
        let stores = &self.context.stores;
        if !stores.classes.is_ready() || is_behind(self.reporter.expectations, &self.key) {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let mut guests = stores.clusters.all();
        guests.retain(|guest| {
            guest
                .class()
                .is_some_and(|class| class.name.as_deref() == Some(&*self.key.name))
        });
        let guests: Vec<_> = guests.iter().map(AsRef::as_ref).collect();
        let class = stores.classes.get(&self.key);
        if let Some(class) = class.as_deref() {
            let (api, status) = (
                Api::all(self.context.client.clone()),
                class_status(class, &guests, now()),
            );
            self.reporter.apply(&self.key, &api, class, &status).await?;
        }
        if self.advance_rollouts(class.as_deref(), &guests).await? {
            return Ok(Requeue::After(ROLLOUT_POLL));
        }
        Ok(match class {
            Some(class) if class.spec.image_refresh.is_some() => Requeue::After(REFRESH_POLL),
            Some(_) => Requeue::OnChange,
            None => Requeue::Gone,
        })
    }
}
