//! The part of the observed state that the stores hold.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::labels;
use guestcluster_external_apis::core::{ClaimRef, SlimVolume};
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{Disk, Meta, Observed, Volume};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;

use super::infra;
use crate::cache::host_snapshots::HostSnapshots;
use crate::cache::stores::{Stores, cluster_of, of_cluster, policies_of};
use crate::cache::volume::node_affinity;
use crate::cache::{convert, machines};
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::{autoscaler, gateway, volumes};

/// Adds the infrastructure to [`from_stores`].
pub(crate) fn without_probes(
    stores: &Stores,
    snapshots: &HostSnapshots,
    cluster: &ResolvedGuest,
    desired: &Desired,
) -> Observed {
    let key = &NamespacedName::of(cluster);
    let scope = Scope {
        key,
        cluster,
        desired,
    };
    let mut infra = infra::without_hosts(stores, snapshots, &desired.settings, &scope);
    let loan = infra::add_hosts(&mut infra, stores, snapshots, &scope);
    snapshots.take_back(loan, &mut infra.clone());
    Observed {
        infra,
        ..from_stores(stores, &scope)
    }
}

pub(crate) fn from_stores(stores: &Stores, scope: &Scope<'_>) -> Observed {
    let (key, uid) = (scope.key, &*scope.desired.identity.uid);
    let mut disks = convert::by_name(&of_cluster(&stores.disks, key, uid), convert::disk);
    for name in manifests::golden_names(scope.desired) {
        let image = golden_image(stores, &NamespacedName::new(&key.namespace, &name));
        disks.extend(image.map(|image| (name, image)));
    }
    Observed {
        claims: convert::by_name(&of_cluster(&stores.claims, key, uid), convert::meta),
        retained: retained(stores, key),
        revisions: stores.revisions_of(key, uid),
        csi: volumes::observe::csi(stores, scope),
        autoscaler: autoscaler::observe(stores, scope),
        route: gateway::route(stores, scope),
        volumes: persistent_volumes(stores, scope, &disks),
        migrations: convert::by_name(&of_cluster(&stores.migrations, key, uid), |migration| {
            convert::migration(migration, &of_cluster(&stores.launchers, key, uid))
        }),
        migration_policies: stores.migration_policies.is_ready().then(|| {
            let policies = policies_of(&stores.migration_policies, key, uid);
            convert::by_name(&policies, convert::migration_policy)
        }),
        network_policies: convert::by_name(
            &of_cluster(&stores.network_policies, key, uid),
            convert::network_policy,
        ),
        isolation: crate::cache::isolation::of_namespace(stores, &key.namespace),
        image_shared: scope.desired.identity.deleting && image_shared(stores, scope),
        stale_images: stale_images(stores, scope),
        disks,
        ..machines::of_guest(stores, key, uid)
    }
}

/// CDI keeps the phase `Succeeded` until it has recreated a deleted PVC.
fn golden_image(stores: &Stores, key: &NamespacedName) -> Option<Disk> {
    let volume = stores.disks.get(key)?;
    let mut disk = convert::disk(&volume);
    let is_watched = stores.image_claims.is_ready()
        && volume
            .labels()
            .get(labels::DISK)
            .is_some_and(|purpose| purpose == labels::DISK_GOLDEN);
    let claim = stores.image_claims.get(key);
    if is_watched
        && disk.is_populated()
        && claim.is_none_or(|claim| claim.metadata.deletion_timestamp.is_some())
    {
        disk.phase = None;
        disk.message
            .get_or_insert_with(|| "its PVC was deleted".to_owned());
    }
    Some(disk)
}

/// Returns the machines whose disks were retained from earlier clusters with this name.
fn retained(stores: &Stores, key: &NamespacedName) -> BTreeSet<String> {
    let mut pvcs = stores
        .claims
        .with_label(&key.namespace, labels::RETAINED, None);
    pvcs.retain(|pvc| cluster_of(pvc.as_ref()).as_ref() == Some(key));
    pvcs.iter()
        .filter_map(|pvc| pvc.labels().get(labels::MACHINE).cloned())
        .collect()
}

/// Returns the cluster's PVs by PVC name. Matches on `claimRef`, as a PVC may lack our labels.
fn persistent_volumes(
    stores: &Stores,
    scope: &Scope<'_>,
    disks: &BTreeMap<String, Disk>,
) -> Option<BTreeMap<String, Volume>> {
    let (key, desired) = (scope.key, scope.desired);
    // A baked image or a user's PVC is not among the disks.
    let baked = scope.cluster.status.iter().flat_map(|status| {
        status
            .node_images
            .iter()
            .chain(status.next_node_image.as_deref())
    });
    let of_pools = [desired, desired.after_restore()]
        .into_iter()
        .chain(desired.candidate())
        .flat_map(|desired| {
            desired
                .pools
                .iter()
                .map(|pool| manifests::golden_name_for(desired, pool))
        });
    let sources: Vec<_> = of_pools
        .chain(baked.map(|image| image.name.clone()))
        .collect();
    let collect = |mut found: BTreeMap<String, Volume>, volume: &Arc<SlimVolume>| {
        let pvc = volume.spec.claim_ref.as_ref();
        let ours = |pvc: &&ClaimRef| disks.contains_key(&pvc.name) || sources.contains(&pvc.name);
        if let Some(pvc) = pvc.filter(ours) {
            let (name, reach) = (volume.name_any(), node_affinity(volume));
            found.insert(
                pvc.name.clone(),
                Volume {
                    name,
                    affinity: reach,
                },
            );
        }
        found
    };
    let is_listed = stores.volumes.is_ready();
    is_listed.then(|| {
        // The PV of an earlier PVC of the same name stays while its host is down.
        let mut volumes = stores.volumes.labelled(&key.namespace);
        volumes.sort_by_key(|volume| volume.creation_timestamp());
        volumes.iter().fold(BTreeMap::new(), collect)
    })
}

/// Returns whether another live cluster in the namespace uses the same golden image.
fn image_shared(stores: &Stores, scope: &Scope<'_>) -> bool {
    let golden = manifests::golden_names(scope.desired);
    let neighbours = stores.clusters.in_namespace(&scope.key.namespace);
    neighbours.iter().any(|other| {
        other.metadata.uid != scope.cluster.metadata.uid
            && other.metadata.deletion_timestamp.is_none()
            && Desired::of(other, &Settings::default())
                .is_ok_and(|other| !manifests::golden_names(&other).is_disjoint(&golden))
    })
}

/// Returns the namespace's golden images that no spec references.
fn stale_images(stores: &Stores, scope: &Scope<'_>) -> BTreeMap<String, Meta> {
    let namespace = &scope.key.namespace;
    let images = stores
        .disks
        .with_label(namespace, labels::DISK, Some(labels::DISK_GOLDEN));
    let own = manifests::golden_names(scope.desired);
    if images.iter().all(|image| own.contains(&image.name_any())) {
        return BTreeMap::new();
    }
    let mut stale = convert::by_name(&images, convert::meta);
    for cluster in stores.clusters.in_namespace(namespace) {
        match Desired::of(&cluster, &Settings::default()) {
            Ok(desired) => {
                let used = manifests::golden_names(&desired);
                stale.retain(|name, _| !used.contains(name));
            }
            // An invalid spec may reference any image.
            Err(_) => stale.clear(),
        }
        if stale.is_empty() {
            break;
        }
    }
    stale
}
