//! Simulates orphaning, Velero, and the annotations that outlast a GuestCluster.

use std::sync::Arc;

use guestcluster_api::{labels, names};
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::action::{Action, Kind, VersionedRef};
use guestcluster_planner::model::desired::Identity;
use guestcluster_planner::model::observed::{Observed, Secret};
use guestcluster_planner::model::volumes::ReclaimPolicy;

use super::World;

impl World {
    /// Deletes the GuestCluster with `--cascade=orphan`. It is applied again once it is gone.
    pub(super) fn orphan(&mut self) {
        let cluster = self
            .cluster
            .as_mut()
            .filter(|cluster| !cluster.is_protected());
        if let Some(finalizers) = cluster.and_then(|cluster| cluster.metadata.finalizers.as_mut()) {
            finalizers.push("orphan".to_owned());
            self.delete_cluster();
        }
    }

    /// Replaces the GuestCluster with one that has only its spec.
    pub(super) fn reapply(&mut self) {
        let uid = format!("uid-{}", self.next_id());
        let has_guest = self
            .objects
            .secrets
            .contains_key(&names::secrets::ca(self.cluster_name()));
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        // Before the first CA, nothing has the UID.
        if has_guest {
            self.former.get_or_insert_with(|| Arc::new(cluster.clone()));
            cluster.metadata.uid = Some(uid);
        }
        (
            cluster.status,
            cluster.metadata.finalizers,
            cluster.metadata.deletion_timestamp,
        ) = (None, None, None);
        self.last_observed = None;
        self.invariants
            .forget_unused_names(&self.objects.machines().collect());
        self.record("the GuestCluster is created again");
    }

    /// Replaces the GuestCluster with one that has just taken the guest back.
    pub fn orphan_and_take_back(&mut self) {
        self.reapply();
        self.edit(|cluster| cluster.metadata.finalizers = Some(vec![labels::FINALIZER.to_owned()]));
        self.reconcile(super::ReconcileFault::None);
    }

    /// Like [`Self::orphan_and_take_back`], with the new creation times that Velero causes.
    pub fn restore_namespace(&mut self) {
        let objects = &mut self.objects;
        let (disks, csi) = (objects.disks.values_mut(), &mut objects.csi);
        let disks = disks.chain(csi.data_volumes.values_mut());
        let snapshots = csi.snapshots.iter_mut().flatten();
        let all = disks
            .map(|disk| &mut disk.meta)
            .chain(snapshots.map(|(_, snapshot)| &mut snapshot.meta))
            .chain(objects.secrets.values_mut().map(|secret| &mut secret.meta))
            .chain(objects.services.values_mut().map(|own| &mut own.meta))
            .chain(objects.vms.values_mut().map(|vm| &mut vm.meta));
        for meta in all {
            meta.created = Some(self.now);
        }
        self.orphan_and_take_back();
    }

    /// Whether a GuestCluster is being orphaned, or has yet to take its guest back.
    pub fn is_changing_owner(&self) -> bool {
        self.former.is_some()
            || self
                .cluster
                .iter()
                .any(|cluster| Identity::of(cluster).orphaning)
    }

    /// Until the take-back, the guest's objects have another UID in their labels.
    pub(super) fn observe_predecessor(&self) -> Option<Observed> {
        let uid = Identity::of(self.former.as_deref()?).uid;
        let holders = record::holders(self.cluster_name())
            .map(|name| self.objects.secrets.get(&name).cloned());
        let predecessor = Some(record::predecessor(
            &uid,
            &holders.into_iter().flatten().collect::<Vec<_>>(),
        ));
        Some(Observed {
            predecessor,
            infra: self.infra.clone(),
            ..Observed::default()
        })
    }

    /// Runs `kubectl replace` with the CA Secret of the backup, or of one that is taken now. The
    /// Secret keeps its UID, and loses what a backup omits.
    pub(super) fn replace_ca(&mut self, is_current: bool) {
        let name = names::secrets::ca(self.cluster_name());
        let keys = self
            .objects
            .secrets
            .get(&names::secrets::etcd(self.cluster_name()))
            .map(|secret| secret.keys);
        let keys = if is_current {
            keys
        } else {
            self.restores.ca.as_ref().map(|ca| ca.keys)
        };
        if let (Some(ca), Some(keys)) = (self.objects.secrets.get_mut(&name), keys) {
            *ca = Secret {
                meta: ca.meta.clone(),
                history_uid: ca.history_uid.clone(),
                keys,
                ..Secret::default()
            };
            self.touch(Kind::Secret, &name);
        }
    }

    /// Returns a Secret, for a user to edit.
    pub fn secret_mut(&mut self, name: &str) -> Option<&mut Secret> {
        self.touch(Kind::Secret, name);
        self.objects.secrets.get_mut(name)
    }

    pub(super) fn annotate(&mut self, object: &VersionedRef, action: &Action) {
        self.touch(object.kind, &object.name);
        if let (Some(vm), Action::Annotate { annotations, .. }) =
            (self.objects.vms.get_mut(&object.name), action)
        {
            vm.delete_first |= annotations.contains_key(labels::DELETE_MACHINE);
        }
        if let (Some(meta), Action::Annotate { annotations, .. }) =
            (self.objects.meta(object.kind, &object.name), action)
        {
            meta.retained |= annotations.contains_key(labels::RETAINED);
            if let Some(policy) = annotations.get(labels::RECLAIM_POLICY) {
                self.record_policy(&object.name, ReclaimPolicy::parse(policy));
            }
        }
        let secret = self.objects.secrets.get_mut(&object.name);
        let (Some(secret), Action::Annotate { annotations, .. }) = (secret, action) else {
            return;
        };
        secret.signed_kubelet |= annotations.contains_key(labels::SIGNED_KUBELET);
        if let Some(text) = annotations.get(labels::CREATED_AT) {
            secret.created_at = text.parse().ok();
        }
        if let Some(text) = annotations.get(labels::JOIN_TURN) {
            secret.turn = guestcluster_planner::model::turn::Turn::parse(text);
        }
        if let Some(text) = annotations.get(labels::RESTORE_STATUS) {
            secret.restore = serde_json::from_str(text).ok();
            secret.has_damaged_restore = secret.restore.is_none();
        }
        if let Some(fields) = annotations.get(labels::IMMUTABLE_SPEC) {
            secret.immutable_spec = Some(fields.clone());
        }
        if let Some(record) = annotations.get(labels::REVOCATIONS) {
            secret.revocations = Some(record.clone());
        }
        if let Some(record) = annotations.get(labels::BOOT_ADDRESS) {
            secret.boot_address = Some(record.clone());
        }
        if let Some(record) = annotations.get(labels::RECORD) {
            secret.record = Some(record.clone());
        }
        if let Some(uid) = annotations.get(labels::HISTORY_UID) {
            secret.history_uid = Some(uid.clone());
        }
    }
}
