//! One visit to one Cluster of Cluster API, as its infrastructure provider: observe, plan, execute,
//! report.
//!
//! # Guarantees
//! - Nothing is done while CAPK's own controller manager runs, or as long as that is not known.
//! - Nothing is planned before the stores show our own last writes.
//! - Each write is begun only while this replica leads for longer than it may take.
//! - A Cluster in which nothing changes is not written to, and its guest is not asked.

mod bridged;
mod documents;
mod elsewhere;
mod execute;
mod extras;
mod guests;
mod lookups;
mod memory;
mod merge;
mod observe;
mod provider;
mod rival;
mod site;
mod stores;
mod templates;

use std::sync::Arc;
use std::time::Duration;

use guestcluster_api::HostMaintenance;
use guestcluster_bridge::serve::{self as decide, Dialect, Plan, Seen};
use guestcluster_foreign::core::HostNode;
use guestcluster_shell::NamespacedName;
use guestcluster_shell::apply::{StatusWrite, Writer};
use guestcluster_shell::clock::{monotonic, now};
use guestcluster_shell::freshness::Ledger;
use guestcluster_shell::queue::{Queue, Requeue};
use guestcluster_shell::store::Store;
use k8s_openapi::jiff::Timestamp;
use kube::core::object::HasStatus;
use serde::Serialize;
use tracing::{debug, info};

use crate::error::Error;
use crate::forecast::Forecast;
use crate::leader::Leader;
use crate::secrets::SecretReader;
use crate::stores::{BEHIND, is_behind};
pub use bridged::{Body, Bridged};
use elsewhere::Elsewhere;
use guests::Guests;
use memory::{Memories, Memory, Untold};
pub use provider::{Parts, serve};
use rival::Rival;
use site::{Namespaced, Site};
use stores::{Queues, Stores};

/// The longest that one write may take.
const ACTION: Duration = Duration::from_secs(8);
/// How old a guest's answer may be.
const FRESH: Duration = Duration::from_secs(1);
/// When to look again whether CAPK's own controller has gone.
const RIVAL: Duration = Duration::from_secs(10);
/// How long words about progress wait for what comes next.
const PATIENCE: Duration = Duration::from_secs(10);

/// Everything that a visit needs. One for the whole process.
struct Context {
    /// The schema of the provider's kinds.
    dialect: Dialect,
    /// The contract that they promise.
    contract: Dialect,
    /// What is known of Cluster API's objects.
    stores: Stores,
    /// Clusters that are to be visited.
    queue: Queue<NamespacedName>,
    /// Their cluster, in which machines run as well.
    here: Arc<Site>,
    /// Others in which machines run.
    elsewhere: Elsewhere,
    /// Hosts of this cluster.
    hosts: Store<HostNode>,
    /// Which of them are to be emptied.
    maintenances: Store<HostMaintenance>,
    /// Whether machines would find another host.
    forecast: Forecast,
    /// Our own writes that the stores may not show yet.
    ledger: Ledger,
    /// What is known besides.
    memories: Memories,
    /// Writes objects.
    writer: Writer,
    /// Writes the status.
    status_writer: Writer,
    /// Bounds calls to guests.
    guest_calls: Writer,
    /// Reads Secrets.
    secrets: SecretReader,
    /// Connects to guests.
    guests: Guests,
    /// CAPK's own controller.
    rival: Rival,
    /// Whether this replica leads.
    leader: Leader,
}

impl std::fmt::Debug for Context {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context")
            .field("stores", &self.stores)
            .finish_non_exhaustive()
    }
}

impl Context {
    /// Visits a Cluster.
    ///
    /// # Errors
    /// If a write fails, or this replica does not lead for long enough.
    async fn reconcile(&self, key: &NamespacedName) -> Result<Requeue, Error> {
        if self.rival.obstacle().is_some() {
            return Ok(Requeue::After(RIVAL));
        }
        let sites = [&[Arc::clone(&self.here)][..], &self.elsewhere.of(key)].concat();
        if is_behind(&self.ledger, key) || sites.iter().any(|site| site.is_behind(key)) {
            return Ok(Requeue::After(BEHIND));
        }
        let unreadable = sites.iter().find_map(|site| site.unreadable(key));
        if let Some(why) = self.stores.unreadable(key).or(unreadable) {
            return Err(Error::Unreadable(why));
        }
        let mut memory = self.memories.take(key);
        let Some(seen) = self.observe(key, &mut memory).await else {
            self.ledger.forget(key);
            self.here.forget(key);
            self.elsewhere.forget(key);
            self.guests.forget(key);
            return Ok(Requeue::Gone);
        };
        let outcome = Box::pin(self.visit(key, &seen, &mut memory)).await;
        self.memories.put(key, memory);
        outcome
    }

    async fn visit(
        &self,
        key: &NamespacedName,
        seen: &Seen,
        memory: &mut Memory,
    ) -> Result<Requeue, Error> {
        let now = now();
        let until = |at: Timestamp| Duration::try_from(at.duration_since(now)).unwrap_or_default();
        let plan = decide::plan(seen, now);
        let next = plan.next_look(&std::mem::take(&mut memory.done), now);
        let done = self.execute(key, (seen, &plan), memory).await;
        // What was seen is told even where something could not be done.
        let told = self.report(key, (seen, &plan), memory).await;
        // A failure is tried again later each time, and other machines are not to wait for that.
        if let (true, Some(at)) = (done.is_err() || told.is_err(), plan.look_again) {
            self.queue.add_after(key.clone(), until(at));
        }
        let done = done?;
        memory.done = plan.actions;
        if done.is_empty() {
            debug!(cluster = %key, "nothing to do");
        } else {
            info!(cluster = %key, actions = done.join(" "), "plan for a Cluster carried out");
        }
        let postponed = told.map_err(|error| error.after(done.len()))?;
        let wait = next.map(until).into_iter().chain(postponed).min();
        Ok(wait.map_or(Requeue::OnChange, Requeue::After))
    }

    /// Writes what is new. Answers when to come back for what can wait.
    async fn report(
        &self,
        key: &NamespacedName,
        (seen, plan): (&Seen, &Plan),
        memory: &mut Memory,
    ) -> Result<Option<Duration>, Error> {
        let untold = &mut memory.untold;
        if let (Some(infra), Some(status)) = (&seen.infra, &plan.cluster) {
            self.tell(key, (infra, status), (None, untold)).await?;
        }
        for (name, status) in &plan.machines {
            if let Some(machine) = seen.machines.get(name) {
                let object = &machine.object;
                self.tell(key, (object, status), (Some(name), untold))
                    .await?;
            }
        }
        untold.retain(|name, _| {
            let is_said = |name: &String| plan.machines.contains_key(name);
            name.as_ref().is_none_or(is_said)
        });
        let first = untold.values().min();
        let age = first.map(|since| monotonic().saturating_duration_since(*since));
        Ok(age.map(|age| PATIENCE.saturating_sub(age)))
    }

    /// Writes a status unless it says nothing new, or nothing but words that have not waited for long.
    async fn tell<K>(
        &self,
        key: &NamespacedName,
        (object, status): (&K, &K::Status),
        (machine, untold): (Option<&String>, &mut Untold),
    ) -> Result<(), Error>
    where
        K: Namespaced + HasStatus,
        K::Status: Serialize + PartialEq,
    {
        let (before, time) = (object.status(), monotonic());
        let name = machine.cloned();
        if before != Some(status) {
            let since = *untold.entry(name.clone()).or_insert(time);
            let is_young = time.saturating_duration_since(since) < PATIENCE;
            // Nobody acts on what is said of an object that goes.
            let goes = object.meta().deletion_timestamp.is_some();
            if is_young && (goes || decide::is_progress(before, status)) {
                return Ok(());
            }
            if !self.leader.allows(time, ACTION) {
                return Err(Error::NotLeading);
            }
            let api = self.here.api::<K>(&key.namespace);
            let written = self.status_writer.apply_status(&api, object, status);
            if let StatusWrite::Written(written) = written.await? {
                self.ledger.wrote(key, written.as_ref(), monotonic());
            }
        }
        untold.remove(&name);
        Ok(())
    }
}
