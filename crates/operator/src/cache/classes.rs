//! Gathers the inputs of class admission from the stores.

use std::sync::Arc;

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::{labels, names};
use guestcluster_planner::fleet::class::sequence::{DryRun, Sequence, Step, next_step};
use guestcluster_planner::fleet::class::{self, Admission, tenant_of};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use kube::ResourceExt;
use kube::api::ObjectMeta;

use crate::cache::stores::Stores;

impl Stores {
    /// Returns the metadata of the guest's namespace.
    pub(crate) fn namespace_of(&self, cluster: &ResolvedGuest) -> Option<ObjectMeta> {
        let namespace = self
            .namespaces
            .get(&NamespacedName::new("", &cluster.namespace()?))?;
        Some(namespace.metadata.clone())
    }

    /// Returns the guest's backups, or `None` until they are listed.
    pub(crate) fn listed_backups(
        &self,
        key: &NamespacedName,
    ) -> Option<Vec<Arc<GuestClusterBackup>>> {
        self.backups.is_ready().then(|| self.backups_of(key))
    }

    /// Returns the next step of the guest's admission, unless its namespace is not cached yet.
    pub(crate) fn admission_step(
        &self,
        key: &NamespacedName,
        cluster: &ResolvedGuest,
        dry_run: Option<&(String, DryRun)>,
    ) -> Option<Step> {
        let namespace = self.namespace_of(cluster)?;
        let classes = |name: &str| self.class_named(name);
        Some(self.with_admission(cluster, &namespace, |admission| {
            next_step(&Sequence {
                admission,
                classes: self.classes.is_ready().then_some(&classes),
                rollouts: &self.rollouts.all(),
                tenant: &|| self.tenant_label(cluster),
                backups: &|| self.listed_backups(key),
                dry_run,
            })
        }))
    }

    /// Returns why the guest cannot have its class's current revision.
    pub(crate) fn rejection_of_update(&self, cluster: &ResolvedGuest) -> Option<String> {
        let namespace = self.namespace_of(cluster).unwrap_or_default();
        let next = self.with_admission(cluster, &namespace, |admission| {
            let update = admission.class.is_some();
            class::admit_existing(
                &Admission {
                    update,
                    ..admission
                },
                self.tenant_label(cluster).as_deref(),
            )
        });
        Some(next?.rejection?.message)
    }

    pub(crate) fn class_named(&self, name: &str) -> Option<Arc<GuestClusterClass>> {
        self.classes.get(&NamespacedName::new("", name))
    }

    fn with_admission<T>(
        &self,
        cluster: &ResolvedGuest,
        namespace: &ObjectMeta,
        decide: impl FnOnce(Admission<'_>) -> T,
    ) -> T {
        let class = cluster.requested.class_ref.as_ref();
        let class = class.and_then(|class| self.class_named(&class.name));
        let tenant_guests = || {
            let mut namespaces = self.namespaces.all();
            namespaces.retain(|other| tenant_of(&other.metadata) == tenant_of(namespace));
            namespaces
                .iter()
                .flat_map(|own| self.clusters.in_namespace(&own.name_any()))
                .collect()
        };
        decide(Admission {
            cluster,
            namespace,
            class: class.as_deref(),
            update: false,
            tenant_guests: &tenant_guests,
            now: now(),
        })
    }

    /// Returns the tenant of a guest that exists already, perhaps under an earlier GuestCluster.
    fn tenant_label(&self, cluster: &ResolvedGuest) -> Option<String> {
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
