//! Gathers the inputs of class admission from the stores.

use guestcluster_api::class::AppliedClass;
use guestcluster_api::{GuestCluster, GuestClusterClass};
use guestcluster_planner::class::{self, Admission, tenant_of};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::now;
use kube::ResourceExt;
use kube::api::ObjectMeta;

use super::stores::Stores;

impl Stores {
    /// Returns the metadata of the guest's namespace.
    pub(crate) fn namespace_of(&self, cluster: &GuestCluster) -> Option<ObjectMeta> {
        let namespace = self
            .namespaces
            .get(&NamespacedName::new("", &cluster.namespace()?))?;
        Some(namespace.metadata.clone())
    }

    /// Returns the guest's next `status.class`. If `update` holds, it gets the current revision.
    pub(crate) fn admit(
        &self,
        cluster: &GuestCluster,
        update: impl Fn(&GuestClusterClass) -> bool,
    ) -> Option<AppliedClass> {
        let namespace = &self.namespace_of(cluster).unwrap_or_default();
        let class = cluster.requested_spec().class_ref.as_ref();
        let class = class.and_then(|class| self.classes.get(&NamespacedName::new("", &class.name)));
        let tenant_guests = || {
            let mut namespaces = self.namespaces.all();
            namespaces.retain(|other| tenant_of(&other.metadata) == tenant_of(namespace));
            namespaces
                .iter()
                .flat_map(|own| self.clusters.in_namespace(&own.name_any()))
                .collect()
        };
        class::admit(&Admission {
            cluster,
            namespace,
            class: class.as_deref(),
            update: class.as_deref().is_some_and(update),
            tenant_guests: &tenant_guests,
            now: now(),
        })
    }
}
