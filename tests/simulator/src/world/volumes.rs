//! Simulates the guest's volumes, and PV node affinity.

use std::collections::BTreeMap;

use guestcluster_placement::{SelectorKey, SelectorOperator, SelectorRequirement, VolumeAffinity};
use guestcluster_planner::model::action::{Kind, NodeAnnotation};
use guestcluster_planner::model::observed::Volume;
use guestcluster_planner::model::volumes::{CsiState, ReclaimPolicy};

use super::{Fault, World};

impl World {
    /// Creates a volume as the CSI driver would, attached to `machine` or to none.
    pub fn set_csi_volume(&mut self, volume: &str, machine: Option<&str>) {
        let meta = self.new_meta(None, None);
        if !self.objects.csi.data_volumes.contains_key(volume) {
            self.record_default_policy(volume);
        }
        self.objects
            .csi
            .data_volumes
            .entry(volume.to_owned())
            .or_default()
            .meta = meta;
        for (name, vmi) in &mut self.objects.vmis {
            vmi.hotplugged.retain(|other| other != volume);
            vmi.hotplugged
                .extend((machine == Some(name)).then(|| volume.to_owned()));
        }
    }

    /// Sets the policy of a volume or snapshot in the guest. `None` deletes its PV or content.
    pub fn set_reclaim_policy(&mut self, name: &str, policy: Option<ReclaimPolicy>) {
        let policies = self.objects.csi.guest_policies.get_or_insert_default();
        policies.remove(name);
        policies.extend(policy.map(|policy| (name.to_owned(), policy)));
    }

    /// Removes the recorded policy, which a new volume and one of an earlier release lack.
    pub fn forget_reclaim_policy(&mut self, name: &str) {
        self.objects.csi.recorded_policies.remove(name);
    }

    /// Marks a volume as left by an earlier guest.
    pub fn mark_retained(&mut self, volume: &str) {
        if let Some(disk) = self.objects.csi.data_volumes.get_mut(volume) {
            disk.meta.retained = true;
        }
    }

    pub(super) fn record_default_policy(&mut self, name: &str) {
        self.set_reclaim_policy(name, Some(ReclaimPolicy::Delete));
        self.record_policy(name, ReclaimPolicy::Delete);
    }

    pub(super) fn record_policy(&mut self, name: &str, policy: ReclaimPolicy) {
        let recorded = &mut self.objects.csi.recorded_policies;
        recorded.insert(name.to_owned(), policy);
    }

    pub(super) fn observe_csi(&self) -> CsiState {
        let mut csi = self.objects.csi.clone();
        csi.available = csi.objects.contains_key(&Kind::Deployment);
        csi.guest_policies.take_if(|_| self.reach_guest().is_err());
        csi
    }

    pub(super) fn annotate_node(&mut self, change: &NodeAnnotation) -> Result<(), String> {
        let node = self
            .guest
            .nodes
            .get_mut(&change.node)
            .ok_or("no such Node")?;
        if change.key == guestcluster_api::labels::NODE_DETACH {
            node.detaching_since = change.value.parse().ok();
        } else {
            node.vm_namespace = Some(change.value.clone());
        }
        Ok(())
    }

    /// Restricts a PVC's volume to hosts whose `label` is in `values`. By default, a volume has no
    /// node affinity.
    pub fn pin_volume(&mut self, pvc: &str, label: &str, values: &[&str]) {
        let requirement = SelectorRequirement {
            of: SelectorKey::Label(label.to_owned()),
            operator: SelectorOperator::In(
                values.iter().map(|value| (*value).to_owned()).collect(),
            ),
        };
        let terms = vec![vec![requirement]];
        self.volume_affinities
            .insert(pvc.to_owned(), VolumeAffinity { terms });
    }

    pub(super) fn volumes(&self) -> Option<BTreeMap<String, Volume>> {
        let cluster = self.in_force();
        let specs = cluster
            .iter()
            .flat_map(|cluster| cluster.possible_specs().chain([&*cluster.requested]));
        let images = specs.flat_map(guestcluster_api::spec::GuestClusterSpec::images);
        let of_users = images.filter_map(|image| Some(&image.pvc.as_ref()?.name));
        let pvcs = self.objects.pvcs.keys().chain(of_users);
        let volumes = pvcs.map(|pvc| {
            let volume = Volume {
                name: format!("pv-{pvc}"),
                affinity: self.volume_affinities.get(pvc).cloned(),
            };
            (pvc.clone(), volume)
        });
        (!self.has(Fault::VolumesHidden)).then(|| volumes.collect())
    }
}
