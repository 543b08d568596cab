//! The controller of classes and their rollouts. It only writes their status.

mod rollout;

use std::time::Duration;

use guestcluster_planner::fleet::class::class_status;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::events::Events;
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::health::Health;
use guestcluster_runtime::queue::{Limits, Loop, Queue, Requeue};
use guestcluster_runtime::shutdown::Shutdown;
use guestcluster_runtime::store::NamespacedName;
use kube::Api;

use crate::cache::stores::{STALE_CACHE_RETRY, Stores, is_behind};
use crate::error::Error;
use crate::infra_api::InfraApi;
use crate::timing::STALL_TIMEOUT;
use crate::writes::leader::Leader;
use crate::writes::status::StatusWriter;

/// How often an unfinished rollout checks its timers and the infrastructure's versions.
const ROLLOUT_POLL: Duration = Duration::from_secs(5);
/// How often a class checks whether an image refresh is due.
const REFRESH_POLL: Duration = Duration::from_secs(60);

/// What the controller borrows from the operator.
pub(crate) struct Context<'a> {
    pub infra: InfraApi<'a>,
    pub stores: &'a Stores,
    pub leader: &'a Leader,
    pub status_writer: &'a Writer,
    pub events: &'a Events,
}

/// Runs the controller until shutdown. The queue holds class names.
pub(crate) async fn run(
    context: &Context<'_>,
    queue: Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let expectations = &Expectations::new()
        .with(&context.stores.classes)
        .with(&context.stores.rollouts);
    let writer = StatusWriter {
        expectations,
        writer: context.status_writer,
        leader: context.leader,
    };
    Loop::new(queue, Limits::default())
        .heartbeat(health.heartbeat("class", STALL_TIMEOUT))
        .run(shutdown, |key| {
            Reconcile {
                context,
                writer,
                key,
            }
            .run()
        })
        .await;
}

struct Reconcile<'a> {
    context: &'a Context<'a>,
    writer: StatusWriter<'a>,
    key: NamespacedName,
}

impl Reconcile<'_> {
    async fn run(self) -> Result<Requeue, Error> {
        let stores = self.context.stores;
        if !stores.classes.is_ready() || is_behind(self.writer.expectations, &self.key) {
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
                Api::all(self.context.infra.client.clone()),
                class_status(class, &guests, now()),
            );
            self.writer.apply(&self.key, &api, class, &status).await?;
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
