//! Collects the infrastructure state that the planner needs.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels;
use guestcluster_capacity::Usage;
use guestcluster_planner::fleet::maintenance;
use guestcluster_planner::model::cidr::Cidr;
use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::observed::Infra;
use guestcluster_planner::model::pod_ids::PodIds;
use guestcluster_planner::model::volumes::EXPANSION_GATE;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use crate::cache::capacity::allocations;
use crate::cache::host_snapshots::{HostSnapshots, Loan};
use crate::cache::storage::{quotas, storage};
use crate::cache::stores::Stores;
use crate::cache::{drains, load_balancing};
use crate::controllers::guest_cluster::scope::Scope;
use crate::infra_api;

/// Leaves out the hosts: see [`add_hosts`].
pub(super) fn without_hosts(
    stores: &Stores,
    snapshots: &HostSnapshots,
    settings: &Settings,
    scope: &Scope<'_>,
) -> Infra {
    let key = scope.key;
    let mut pods = snapshots.pod_cidrs(stores);
    pods.extend(&settings.infra_pod_cidrs);
    let mut services = stores
        .service_cidrs
        .fold(BTreeSet::new(), |mut all, service_cidr| {
            let texts = service_cidr.spec.cidrs.iter();
            all.extend(texts.filter_map(|text| text.parse::<Cidr>().ok()));
            all
        });
    services.extend(&settings.infra_service_cidrs);
    let has_label = |namespace: &str, label: &str| {
        let namespace = stores.namespaces.get(&NamespacedName::new("", namespace));
        namespace.is_some_and(|namespace| infra_api::has_label(namespace.as_ref(), label))
    };
    let is_shared = |desired: &guestcluster_planner::model::desired::Desired| {
        let mut namespaces = desired.shared_image_namespaces().into_iter();
        namespaces.all(|name| has_label(name, labels::SHARED_IMAGES))
    };
    Infra {
        namespace_for_guests: has_label(&key.namespace, labels::GUESTS_NAMESPACE),
        image_namespace_shared: is_shared(scope.desired.after_restore()),
        next_image_unshared: !scope.desired.candidate().is_none_or(is_shared),
        pod_ids: pod_ids(stores, &key.namespace),
        load_balancer_addresses: load_balancer_addresses(stores, &key.namespace),
        held_addresses: if scope.desired.load_balancers.fixed_addresses {
            load_balancing::held_addresses(stores, &key.namespace)
        } else {
            Vec::new()
        },
        pod_cidrs: pods.into_iter().collect(),
        service_cidrs: services.into_iter().collect(),
        kubevirt: stores.kubevirts.fold(None, |found, kubevirt| {
            found.or_else(|| kubevirt.status.as_ref()?.observed_kube_virt_version.clone())
        }),
        lacks_disk_expansion: stores.missing_gates().contains(&EXPANSION_GATE),
        priority_classes: Some(
            stores
                .priority_classes
                .all()
                .iter()
                .map(|class| class.name_any())
                .collect(),
        ),
        quotas: quotas(stores, &key.namespace),
        hosts: Vec::new(),
        usage: Usage::default(),
        draining_hosts: maintenance::draining_hosts(
            stores.maintenances.all().iter().map(AsRef::as_ref),
        ),
        drains: BTreeMap::new(),
        forced: forced_hosts(stores, scope),
        evictions: drains::eviction_rules(stores),
        load_balancing: load_balancing::of_site(stores, &settings.load_balancers),
        ..storage(stores)
    }
}

/// The hosts are megabytes in a large cluster, so a reconcile adds them after its last read, and
/// returns them before it waits again.
pub(crate) fn add_hosts(
    infra: &mut Infra,
    stores: &Stores,
    snapshots: &HostSnapshots,
    scope: &Scope<'_>,
) -> Loan {
    infra.allocations = allocations(stores, scope.key, &scope.desired.identity.uid);
    snapshots.lend(stores, infra)
}

fn pod_ids(stores: &Stores, namespace: &str) -> Option<PodIds> {
    let namespace = stores.namespaces.get(&NamespacedName::new("", namespace))?;
    PodIds::of_namespace(namespace.annotations())
}

fn load_balancer_addresses(stores: &Stores, namespace: &str) -> Option<String> {
    let namespace = stores.namespaces.get(&NamespacedName::new("", namespace))?;
    namespace
        .annotations()
        .get(labels::LOAD_BALANCER_ADDRESSES)
        .cloned()
}

pub(super) fn forced_hosts(stores: &Stores, scope: &Scope<'_>) -> BTreeSet<String> {
    let (key, mut all) = (scope.key, stores.maintenances.all());
    all.retain(|m| maintenance::affects_guest(m, &key.namespace, &key.name, None));
    maintenance::forced_hosts(all.iter().map(AsRef::as_ref))
}
