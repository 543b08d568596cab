//! Builds a GuestCluster's observed state from the stores and guest probes.

mod ca_secrets;
pub(crate) mod cached;
mod certificates;
mod consoles;
mod diagnostics;
pub(super) mod infra;
mod node_images;
pub(super) mod ownership;
pub(super) mod probes;

use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::clock::monotonic;

use super::context::Controller;
use super::scope::Scope;
use super::state::ClusterState;
use super::{
    components, drift, essentials, etcd, kubelets, load_balancers, networks, node_files, restore,
    targets, volumes,
};

impl Controller {
    /// Observes a cluster, except for the hosts. Never fails: unreadable state is reported as unknown.
    pub(super) async fn observe(&self, scope: &Scope<'_>, state: &mut ClusterState) -> Observed {
        // An edit often follows a change in the guest, such as a drain before scaling down.
        let generation = scope.desired.identity.generation;
        if std::mem::replace(&mut state.generation, generation) != generation {
            self.states.invalidate(scope.key);
        }
        let (api, guests) = (self.infra(), self.guests());
        let mut observed = cached::from_stores(&self.stores, scope);
        observed.infra.forced = infra::forced_hosts(&self.stores, scope);
        observed.predecessor = ownership::predecessor(&self.stores, scope);
        observed.orphaned = ownership::probe_orphaned(api, scope, &observed).await;
        observed.backups = self.stores.backup_state(scope.cluster);
        observed.addons = self.states.addons.report(scope.key);
        let (site, bakes) = (&self.settings.node_images, &self.states.bakes);
        observed.node_images = node_images::for_guest(&self.stores, site, bakes, scope.cluster);
        observed.fleet = self.analyzer.view(scope.key);
        observed.name_conflicts = state.name_conflicts(monotonic());
        observed.rejections = state.failed_writes.rejections(monotonic());
        let next = scope.desired.after_restore();
        observed.user_data_errors = node_files::check_user_data(api, next, state).await;
        node_files::add_results(&mut observed, state);
        let networks = networks::observe(api, &self.stores, next, state);
        observed.networks = Box::pin(networks).await;
        observed.damaged_secrets =
            ca_secrets::validate(&self.secrets, scope, &observed, state).await;
        observed.ca_expiry = state.ca_expiries.values().min().copied();
        let tasks = &mut state.etcd_tasks;
        etcd::execute::collect(guests, &self.events, scope, &mut observed, tasks).await;
        let backends = targets::backends(&observed);
        observed.unreachable = self.states.hosts.watch(scope.key, backends);
        let probe = Box::pin(probes::probe(guests, scope, &mut observed, state));
        self.states.await_guest(scope.key, probe).await;
        observed.silent = Box::pin(kubelets::observe(
            guests,
            scope,
            &observed,
            &mut state.kubelets,
        ))
        .await;
        observed.infra =
            infra::without_hosts(&self.stores, &self.states.snapshots, &self.settings, scope);
        observed.infra.drains = self.analyzer.drains();
        super::isolation::observe(&self.states, scope, &mut observed, state);
        let services = load_balancers::observe::observe(guests, scope, &mut observed, state);
        Box::pin(services).await;
        Box::pin(self.add_checks(scope, &mut observed, state)).await;
        observed
    }

    /// Adds what builds on the probes, and what explains their results.
    async fn add_checks(
        &self,
        scope: &Scope<'_>,
        observed: &mut Observed,
        state: &mut ClusterState,
    ) {
        let (api, guests) = (self.infra(), self.guests());
        let reader = drift::Reader {
            infra: api,
            secrets: &self.secrets,
            guests,
            scope,
        };
        observed.drift = Box::pin(reader.check(observed, state)).await;
        observed.security =
            Box::pin(super::security::observe::observe(reader, observed, state)).await;
        let found = &mut state.diagnostics;
        let diagnosis = diagnostics::diagnose(api, guests, scope, observed, found);
        Box::pin(diagnosis).await;
        let components = components::observe(guests, scope, observed, &mut state.components);
        observed.components = Box::pin(components).await;
        let outage = essentials::observe(guests, scope, observed, &mut state.essentials);
        observed.components.essentials = Box::pin(outage).await;
        let marks = super::autoscaler::read_marks(api, scope, &mut observed.autoscaler);
        Box::pin(marks).await;
        volumes::observe::in_guest(guests, scope, observed, state).await;
        observed.snapshot_server = restore::observe::snapshot_server(api, scope, observed).await;
        observed.consoles =
            consoles::read_consoles(api, &self.stores, scope, observed, state).await;
    }
}
