//! Collects the infrastructure state that the planner needs.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::labels;
use guestcluster_capacity::Usage;
use guestcluster_planner::desired::Settings;
use guestcluster_planner::maintenance;
use guestcluster_planner::observed::Infra;
use guestcluster_planner::pod_ids::PodIds;
use guestcluster_planner::volumes::EXPANSION_GATE;
use guestcluster_shell::NamespacedName;
use k8s_openapi::api::core::v1::ResourceQuota;
use kube::{Resource, ResourceExt};

use crate::cache::capacity::allocations;
use crate::cache::host_snapshots::{HostSnapshots, Loan};
use crate::cache::stores::Stores;
use crate::controllers::guest_cluster::scope::Scope;

/// Leaves out the hosts: see [`add_hosts`].
pub(super) fn without_hosts(stores: &Stores, settings: &Settings, scope: &Scope<'_>) -> Infra {
    let key = scope.key;
    let parse_cidrs = |texts: &mut dyn Iterator<Item = &String>| {
        texts
            .filter_map(|text| text.parse().ok())
            .collect::<BTreeSet<_>>()
    };
    let hosts = stores.hosts.all();
    let mut pods = parse_cidrs(&mut hosts.iter().flat_map(|host| &host.spec.pod_cidrs));
    pods.extend(&settings.infra_pod_ranges);
    let mut services = stores
        .service_ranges
        .fold(BTreeSet::new(), |mut all, service_cidr| {
            all.extend(parse_cidrs(&mut service_cidr.spec.cidrs.iter()));
            all
        });
    services.extend(&settings.infra_service_ranges);
    let has_label = |namespace: &str, label: &str| {
        let namespace = stores.namespaces.get(&NamespacedName::new("", namespace));
        namespace.is_some_and(|namespace| is_true(namespace.labels(), label))
    };
    let mut image_namespaces = scope
        .desired
        .after_restore()
        .shared_image_namespaces()
        .into_iter();
    Infra {
        namespace_for_guests: has_label(&key.namespace, labels::GUESTS_NAMESPACE),
        image_namespace_shared: image_namespaces.all(|name| has_label(name, labels::SHARED_IMAGES)),
        pod_ids: pod_ids(stores, &key.namespace),
        load_balancer_addresses: load_balancer_addresses(stores, &key.namespace),
        pod_ranges: pods.into_iter().collect(),
        service_ranges: services.into_iter().collect(),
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
        emptied: maintenance::draining_hosts(stores.maintenances.all().iter().map(AsRef::as_ref)),
        drains: BTreeMap::new(),
        forced: forced_hosts(stores, scope),
        ..storage(stores)
    }
}

/// Returns only the StorageClasses and CDI.
pub(crate) fn storage(stores: &Stores) -> Infra {
    let classes = stores.storage_classes.all();
    Infra {
        storage_classes: classes.iter().map(|class| class.name_any()).collect(),
        default_storage_class: default_class(&classes),
        storage_profiles: storage_profiles(stores),
        provisioners: (stores.storage_profiles.all().iter())
            .filter_map(|p| Some((p.name_any(), p.status.as_ref()?.provisioner.clone()?)))
            .collect(),
        cdi: stores.cdis.fold(None, |found, cdi| {
            found.or_else(|| cdi.status.as_ref()?.observed_version.clone())
        }),
        ..Infra::default()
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
    infra.holdings = allocations(stores, scope.key, &scope.desired.identity.uid);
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

pub(crate) fn quotas(stores: &Stores, namespace: &str) -> BTreeMap<String, ResourceQuota> {
    let quotas = stores.quotas.in_namespace(namespace).into_iter();
    quotas
        .map(|quota| (quota.name_any(), Arc::unwrap_or_clone(quota)))
        .collect()
}

pub(super) fn forced_hosts(stores: &Stores, scope: &Scope<'_>) -> BTreeSet<String> {
    let (key, mut all) = (scope.key, stores.maintenances.all());
    all.retain(|m| maintenance::affects_guest(m, &key.namespace, &key.name, None));
    maintenance::forced_hosts(all.iter().map(AsRef::as_ref))
}

fn is_true(map: &BTreeMap<String, String>, key: &str) -> bool {
    map.get(key).is_some_and(|value| value == "true")
}

/// CDI prefers the default class for VMs, and the newest of several defaults.
fn default_class<K: Resource>(classes: &[Arc<K>]) -> Option<String> {
    let annotations = [
        "storageclass.kubevirt.io/is-default-virt-class",
        "storageclass.kubernetes.io/is-default-class",
    ];
    annotations.into_iter().find_map(|annotation| {
        let defaults = classes
            .iter()
            .filter(|class| is_true(class.annotations(), annotation));
        Some(
            defaults
                .min_by_key(|class| (Reverse(class.creation_timestamp()), class.name_any()))?
                .name_any(),
        )
    })
}

fn storage_profiles(stores: &Stores) -> BTreeMap<String, BTreeSet<String>> {
    stores
        .storage_profiles
        .fold(BTreeMap::new(), |mut all, profile| {
            let sets = profile
                .status
                .iter()
                .flat_map(|status| &status.claim_property_sets);
            let usable = sets.filter(|set| !set.access_modes.is_empty());
            all.insert(
                profile.name_any(),
                usable
                    .map(|set| set.volume_mode.clone().unwrap_or_default())
                    .collect(),
            );
            all
        })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::storage::v1::StorageClass;

    use super::*;

    #[test]
    fn the_default_class_for_vms_wins() {
        let class = |name: &str, annotation: &str| {
            let mut class = StorageClass::default();
            class.metadata.name = Some(name.to_owned());
            class
                .annotations_mut()
                .insert(annotation.to_owned(), "true".to_owned());
            Arc::new(class)
        };
        let classes = [
            class("pods", "storageclass.kubernetes.io/is-default-class"),
            class("vms", "storageclass.kubevirt.io/is-default-virt-class"),
        ];
        assert_eq!(default_class(&classes).unwrap(), "vms");
        assert_eq!(default_class(&classes[..1]).unwrap(), "pods");
    }
}
