//! Gathers the inputs of class admission from the stores.

use std::sync::Arc;

use guestcluster_api::class::{AppliedClass, GuestClusterClass};
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::{labels, names};
use guestcluster_planner::fleet::class::{self, Admission, tenant_of};
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;
use kube::api::ObjectMeta;

use crate::cache::stores::Stores;

impl Stores {
    /// Returns the metadata of the guest's namespace.
    pub(crate) fn namespace_of(&self, cluster: &GuestCluster) -> Option<ObjectMeta> {
        let namespace = self
            .namespaces
            .get(&NamespacedName::new("", &cluster.namespace()?))?;
        Some(namespace.metadata.clone())
    }

    pub(crate) fn class_of(&self, applied: &AppliedClass) -> Option<Arc<GuestClusterClass>> {
        self.classes
            .get(&NamespacedName::new("", applied.name.as_ref()?))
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
        let input = Admission {
            cluster,
            namespace,
            class: class.as_deref(),
            update: class.as_deref().is_some_and(update),
            tenant_guests: &tenant_guests,
            now: now(),
        };
        class::admit_existing(&input, self.tenant_label(cluster).as_deref())
    }

    /// Returns the tenant of a guest that exists already, perhaps under an earlier GuestCluster.
    fn tenant_label(&self, cluster: &GuestCluster) -> Option<String> {
        let name = names::secrets::ca(&cluster.name_any());
        let secret = self
            .secrets
            .get(&NamespacedName::new(&cluster.namespace()?, &name))?;
        // A Secret that still names another owner is about to be garbage-collected.
        let mut owners = secret.owner_references().iter();
        let is_kept = owners.all(|owner| cluster.metadata.uid.as_ref() == Some(&owner.uid));
        secret
            .labels()
            .get(labels::TENANT)
            .filter(|_| is_kept)
            .cloned()
    }
}
