//! Calls a guest's API server and etcd, without letting a slow guest delay others.

use std::collections::BTreeMap;

use guestcluster_planner::Action;
use guestcluster_shell::apply::Writer;
use guestcluster_shell::error::Error as CallError;

use super::scope::Reconcile;
use super::state::{ClusterState, ClusterStates};
use super::targets::required_api_key;
use crate::error::Error;
use crate::guest::addresses::etcd_endpoints;
use crate::guest::api::{Connection, GuestApi};
use crate::guest::client_cache::{ClientCache, ClientKey};
use crate::guest::etcd::{EtcdClient, MemberEndpoint};
use crate::writes::leader::WRITE_TIMEOUT;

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
            way: Connection::Door(self.cache, target),
            calls: self.calls,
        }
    }

    pub const fn etcd(self, members: &'a BTreeMap<String, MemberEndpoint>) -> EtcdClient<'a> {
        EtcdClient {
            doors: self.cache,
            calls: self.calls,
            members,
        }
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
    /// After a timeout, later actions of the same kind fail at once: a hanging webhook would
    /// otherwise cost one timeout for each Node.
    pub async fn write(
        self,
        state: &mut ClusterState,
        write: impl AsyncFnOnce(&GuestApi<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Self {
            guests,
            run,
            action,
        } = self;
        let timed_out = |limit| {
            let call = format!("write {}", action.subject());
            Error::Guest(CallError::Timeout { call, limit })
        };
        if state.timed_out.contains(action.kind()) {
            return Err(timed_out(guests.calls.timeout()));
        }
        // Even a failed write may have changed the guest.
        guests.states.invalidate(run.scope.key);
        let target = required_api_key(run)?;
        let api = guests.api(&target);
        let write = tokio::time::timeout(WRITE_TIMEOUT, Box::pin(write(&api)));
        let result = guests.states.await_guest(run.scope.key, write).await;
        let result = result.unwrap_or_else(|_elapsed| Err(timed_out(WRITE_TIMEOUT)));
        if matches!(result, Err(Error::Guest(CallError::Timeout { .. }))) {
            state.timed_out.insert(action.kind());
        }
        result
    }
}
