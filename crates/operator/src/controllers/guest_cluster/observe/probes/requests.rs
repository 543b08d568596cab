//! The requests of one probe.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use guestcluster_planner::model::observed::{Etcd, Guest, Observed, Probe};
use guestcluster_runtime::apply::Writer;

use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::targets::{api_client_key, external_client_key};
use crate::guest::addresses::etcd_endpoints;
use crate::guest::api::{Connection, GuestApi, NodeFilter};
use crate::guest::client_cache::{ClientCache, ClientKey};
use crate::guest::etcd::{EtcdClient, MemberEndpoint};

/// Owns its inputs, so that it can run as a task.
pub(super) struct Requests {
    clients: ClientCache,
    calls: Writer,
    api: Option<ClientKey>,
    endpoint: Option<ClientKey>,
    members: BTreeMap<String, MemberEndpoint>,
    tokens: BTreeSet<String>,
    nodes: NodeFilter,
    has_kube_proxy: bool,
    has_unreachable_host: bool,
}

impl Requests {
    pub fn new(guests: GuestClients<'_>, scope: &Scope<'_>, observed: &Observed) -> Self {
        let secrets = observed.secrets.values();
        Self {
            clients: guests.cache.clone(),
            calls: guests.calls.clone(),
            api: api_client_key(scope, observed),
            endpoint: external_client_key(scope, observed).filter(|_| scope.is_initialised()),
            members: etcd_endpoints(scope.key, observed),
            tokens: secrets.filter_map(|own| own.token_id.clone()).collect(),
            nodes: node_filter(scope, observed),
            has_kube_proxy: scope.desired.kube_proxy,
            has_unreachable_host: !observed.unreachable.is_empty(),
        }
    }

    fn guest(&self) -> Option<GuestApi<'_>> {
        Some(GuestApi {
            connection: Connection::Cached(&self.clients, self.api.as_ref()?),
            calls: &self.calls,
        })
    }

    pub async fn api(&self) -> (Probe<Guest>, Option<Duration>) {
        match self.guest() {
            Some(guest) => guest.timed_probe(&self.tokens, &self.nodes).await,
            None => (Probe::NotProbed, None),
        }
    }

    /// Dials the address that users and workers use. All other probes bypass the load balancer.
    pub async fn endpoint(&self) -> Probe<()> {
        let Some(target) = &self.endpoint else {
            return Probe::NotProbed;
        };
        match self.clients.check_endpoint(target).await {
            Ok(()) => Probe::Known(()),
            Err(error) => Probe::Unreachable(error.explain()),
        }
    }

    /// Checks whether `kubeadm init` has finished.
    pub async fn init(&self) -> bool {
        match self.guest() {
            Some(guest) if self.has_kube_proxy => guest.has_finished_init().await,
            Some(guest) => guest.has_dns_service().await,
            None => false,
        }
    }

    pub async fn etcd(&self) -> (Probe<Etcd>, bool) {
        let etcd = EtcdClient::new(&self.clients, &self.calls, &self.members);
        let (mut result, quorum_lost) = etcd.observe().await;
        if let (Probe::Known(state), true) = (&mut result, self.has_unreachable_host) {
            etcd.mark_disconnected(state).await;
        }
        (result, quorum_lost)
    }
}

/// Includes the machines in status, because a machine whose VM was deleted is still drained.
fn node_filter(scope: &Scope<'_>, observed: &Observed) -> NodeFilter {
    let recorded = scope
        .cluster
        .status
        .iter()
        .flat_map(guestcluster_planner::facts::machines::recorded);
    let names = recorded
        .map(|machine| &machine.name)
        .chain(observed.vms.keys());
    NodeFilter {
        all: false,
        names: names.cloned().collect(),
        prefix: Some(format!("{}-", scope.key.name)),
    }
}
