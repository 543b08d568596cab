//! Calls a guest's API server and etcd, without letting a slow guest delay others.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::labels::managers;
use guestcluster_planner::model::action::Action;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::monotonic;

use super::scope::Reconcile;
use super::state::{ClusterState, ClusterStates};
use super::targets::{backends, required_api_key};
use crate::error::Error;
use crate::guest::addresses::etcd_endpoints;
use crate::guest::api::{Connection, GuestApi};
use crate::guest::client_cache::{ClientCache, ClientKey};
use crate::guest::etcd::{EtcdClient, MemberEndpoint};
use crate::guest::patient::{self, ACTION_TIMEOUT, CALL_TIMEOUT};

/// After a failure that took this long, the actions of its kind pause. A hanging webhook would
/// otherwise cost one timeout for each Node, and leave no time for the rest of the plan.
const SLOW: Duration = Duration::from_secs(1);
/// Below the backoff of a single write, so that the next one of the kind gets its turn.
const MAX_PAUSE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(super) struct GuestClients<'a> {
    pub cache: &'a ClientCache,
    /// Applies a timeout to each call.
    pub calls: &'a Writer,
    pub states: &'a ClusterStates,
}

impl<'a> GuestClients<'a> {
    pub const fn api(self, target: &'a ClientKey) -> GuestApi<'a> {
        GuestApi {
            connection: Connection::Cached(self.cache, target),
            calls: self.calls,
        }
    }

    pub const fn etcd(self, members: &'a BTreeMap<String, MemberEndpoint>) -> EtcdClient<'a> {
        EtcdClient::new(self.cache, self.calls, members)
    }

    /// Returns the member endpoints, and invalidates the cached probes ahead of a change.
    pub fn members(self, run: &Reconcile<'_>) -> BTreeMap<String, MemberEndpoint> {
        self.states.invalidate(run.scope.key);
        etcd_endpoints(run.scope.key, run.observed)
    }
}

/// Makes the writes of one action to the guest's API server.
#[derive(Clone, Copy)]
pub(super) struct GuestWriter<'a> {
    pub guests: GuestClients<'a>,
    pub run: &'a Reconcile<'a>,
    pub action: &'a Action,
}

impl GuestWriter<'_> {
    /// Waits for the guest's webhooks. The connection is new, so a dead API server fails it at once.
    pub async fn write(
        self,
        state: &mut ClusterState,
        write: impl AsyncFnOnce(&GuestApi<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (guests, run, started) = (self.guests, self.run, monotonic());
        // Even a failed write may have changed the guest.
        guests.states.invalidate(run.scope.key);
        let target = required_api_key(run)?;
        let client = guests.cache.uncached(&target, CALL_TIMEOUT).await?;
        let api = GuestApi {
            connection: Connection::Client(patient::client(client, Some(started + ACTION_TIMEOUT))),
            calls: &Writer::new(managers::GUEST, CALL_TIMEOUT),
        };
        let write = async {
            tokio::select! {
                result = Box::pin(write(&api)) => result,
                error = self.host_failure() => Err(error),
            }
        };
        let result = guests.states.await_guest(run.scope.key, write).await;
        let elapsed = monotonic().saturating_duration_since(started);
        if result.is_err() && elapsed >= SLOW {
            state.timed_out.insert(self.action.kind());
            state.timed_out_until = Some(monotonic() + elapsed.min(MAX_PAUSE));
        }
        result
    }

    /// A failover must not wait for a webhook.
    async fn host_failure(self) -> Error {
        let (hosts, observed) = (&self.guests.states.hosts, self.run.observed);
        loop {
            tokio::time::sleep(SLOW).await;
            let unreachable = hosts.watch(self.run.scope.key, backends(observed));
            if !unreachable.is_subset(&observed.unreachable) {
                return Error::Gone("a host of the control plane has failed".to_owned());
            }
        }
    }
}
