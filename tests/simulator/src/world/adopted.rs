//! Simulates adoption from Cluster API.

use std::collections::BTreeMap;

use guestcluster_api::names;
use guestcluster_planner::model::observed::{Meta, Secret};

use super::World;
use super::invariants::Invariants;
use super::objects::Objects;

/// Node labels with this substring come from kubeadm; the rest come from the operator.
const KUBERNETES: &str = "kubernetes.io/";

impl World {
    /// Converts the guest into a newly adopted one. Its machines have Cluster API names and no
    /// operator-owned Services or disks, and etcd knows them by Pod IP.
    #[must_use]
    pub fn adopted(mut self) -> Self {
        let names: Vec<String> = self.objects.vms.keys().cloned().collect();
        for name in &names {
            self.adopt(name);
        }
        let objects = &mut self.objects;
        let user_data = names.iter().map(|name| names::user_data_secret(name));
        let user_data: Vec<String> = user_data.collect();
        objects.secrets.retain(|name, _| !user_data.contains(name));
        for secret in objects.secrets.values_mut().filter(|s| !s.meta.adopted) {
            secret.server = None;
        }
        self.objects = Objects {
            secrets: std::mem::take(&mut objects.secrets),
            vms: std::mem::take(&mut objects.vms),
            vmis: std::mem::take(&mut objects.vmis),
            ..Objects::default()
        };
        self.guest.configuration = None;
        self.guest.addons = None;
        self.invariants = Invariants::default();
        self.last_observed = None;
        if let Some(cluster) = &mut self.cluster {
            cluster.status = None;
            cluster.metadata.finalizers = None;
        }
        self
    }

    /// Renames a machine in Cluster API style and marks it as adopted.
    fn adopt(&mut self, name: &str) {
        let (stem, number) = name.rsplit_once('-').unwrap_or((name, ""));
        let new = format!("{stem}-x{number}");
        let objects = &mut self.objects;
        let mark = |meta: &mut Meta| {
            meta.machine = Some(new.clone());
            meta.adopted = true;
        };
        rename(&mut objects.vms, name, &new, |vm| mark(&mut vm.meta));
        rename(&mut objects.vmis, name, &new, |i| mark(&mut i.meta));
        let vmi = objects.vmis.get(&new);
        let address = vmi.and_then(|vmi| vmi.address.clone());
        let meta = objects.vms.get(&new).map(|vm| vm.meta.clone());
        let user_data = Secret {
            meta: meta.unwrap_or_default(),
            scrubbed: true,
            ..Secret::default()
        };
        objects.secrets.insert(format!("{new}-userdata"), user_data);
        rename(&mut self.machines, name, &new, |machine| {
            machine.address = address;
        });
        rename(&mut self.images, name, &new, |_| {});
        rename(&mut self.guest.pods, name, &new, |_| {});
        rename(&mut self.guest.nodes, name, &new, |node| {
            node.labels.retain(|key, _| key.contains(KUBERNETES));
        });
        let mut members = self.guest.members.iter_mut();
        if let Some(member) = members.find(|member| member.machine == name) {
            member.machine = new;
        }
    }
}

fn rename<T>(map: &mut BTreeMap<String, T>, old: &str, new: &str, edit: impl FnOnce(&mut T)) {
    if let Some(mut value) = map.remove(old) {
        edit(&mut value);
        map.insert(new.to_owned(), value);
    }
}
