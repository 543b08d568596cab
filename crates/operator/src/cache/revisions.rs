//! Caches the ControllerRevisions of guests.

use std::sync::Arc;

use guestcluster_planner::model::history::{DIGEST, StoredRevision};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::apps::v1::ControllerRevision;
use kube::ResourceExt;

use super::stores::{Stores, of_cluster};

/// Only a spec that status has no room for is ever read.
pub(crate) fn slim(revision: &mut ControllerRevision) {
    super::views::slim(revision);
    revision.data.take_if(|data| data.0["isWhole"] != true);
}

/// Returns the guest with the running spec that `revision` holds.
pub fn resolve(guest: &ResolvedGuest, revision: &ControllerRevision) -> ResolvedGuest {
    let spec = revision
        .data
        .as_ref()
        .map(|data| data.0["spec"].to_string());
    ResolvedGuest::with_revision(guest.to_stored(), spec.as_deref())
}

impl Stores {
    /// Returns a guest, also if its running spec is too large for its status.
    pub(crate) fn guest(&self, key: &NamespacedName) -> Option<Arc<ResolvedGuest>> {
        let guest = self.clusters.get(key)?;
        let name = guest
            .revision_name()
            .map(|name| NamespacedName::new(&key.namespace, name));
        let large = name.and_then(|name| self.revisions.get(&name));
        let resolved = large.map(|revision| Arc::new(resolve(&guest, &revision)));
        resolved.or(Some(guest))
    }

    /// Returns a guest's revisions, oldest first.
    pub(crate) fn revisions_of(&self, key: &NamespacedName, uid: &str) -> Vec<StoredRevision> {
        let all = of_cluster(&self.revisions, key, uid).into_iter();
        // KubeVirt keeps ControllerRevisions too.
        let own = all.filter_map(|own| {
            Some(StoredRevision {
                digest: own.annotations().get(DIGEST)?.clone(),
                name: own.name_any(),
                uid: own.uid()?,
                number: own.revision,
                is_ownerless: own.owner_references().is_empty(),
            })
        });
        let mut own: Vec<_> = own.collect();
        own.sort_by_key(|revision| revision.number);
        own
    }
}
