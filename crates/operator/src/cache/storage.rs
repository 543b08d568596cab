//! Reads what decides whether a disk can be created: StorageClasses, CDI and ResourceQuotas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_planner::model::observed::Infra;
use guestcluster_planner::model::site::storage::refuses_default;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::ResourceQuota;
use kube::{Resource, ResourceExt};

use super::stores::Stores;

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

pub(crate) fn quotas(stores: &Stores, namespace: &str) -> BTreeMap<String, ResourceQuota> {
    let quotas = stores.quotas.in_namespace(namespace).into_iter();
    quotas
        .map(|quota| (quota.name_any(), Arc::unwrap_or_clone(quota)))
        .collect()
}

/// CDI prefers the default class for VMs, and the newest of several defaults.
fn default_class<K: Resource>(classes: &[Arc<K>]) -> Option<String> {
    let annotations = [
        "storageclass.kubevirt.io/is-default-virt-class",
        "storageclass.kubernetes.io/is-default-class",
    ];
    annotations.into_iter().find_map(|annotation| {
        let defaults = classes.iter().filter(|class| {
            class
                .annotations()
                .get(annotation)
                .is_some_and(|value| value == "true")
        });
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
            let class = stores.storage_classes.get(&NamespacedName::of(&**profile));
            let is_refused = (class.zip(sets.clone().next()))
                .is_some_and(|(class, default)| refuses_default(&class, &default.access_modes));
            let usable = sets.filter(|set| !is_refused && !set.access_modes.is_empty());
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
