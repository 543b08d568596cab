//! Simulates PV node affinity.

use std::collections::BTreeMap;

use guestcluster_planner::observed::{
    SelectorKey, SelectorOperator, SelectorRequirement, Volume, VolumeAffinity,
};

use super::{Fault, World};

impl World {
    /// Restricts a PVC's volume to hosts whose `label` is in `values`. By default, a volume has no
    /// node affinity.
    pub fn pin_volume(&mut self, pvc: &str, label: &str, values: &[&str]) {
        let requirement = SelectorRequirement {
            of: SelectorKey::Label(label.to_owned()),
            test: SelectorOperator::In(values.iter().map(|value| (*value).to_owned()).collect()),
        };
        let terms = vec![vec![requirement]];
        self.volume_affinities
            .insert(pvc.to_owned(), VolumeAffinity { terms });
    }

    pub(super) fn volumes(&self) -> Option<BTreeMap<String, Volume>> {
        let pvcs = self.objects.pvcs.keys();
        let volumes = pvcs.map(|pvc| {
            let volume = Volume {
                name: format!("pv-{pvc}"),
                reach: self.volume_affinities.get(pvc).cloned(),
            };
            (pvc.clone(), volume)
        });
        (!self.has(Fault::VolumesHidden)).then(|| volumes.collect())
    }
}
