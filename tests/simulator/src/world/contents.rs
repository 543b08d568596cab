//! Lists what a guest consists of in both clusters, so that guests with different histories compare.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_planner::manifests;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::digest::RENDER;
use serde_json::{Value, json};

use super::World;

/// The manifests of existing objects, by `Kind name`.
pub(super) type Written = BTreeMap<String, Arc<Value>>;

/// The values at each `Kind name/path`. The machines of a pool share one name.
pub type Contents = BTreeMap<String, Vec<String>>;

impl World {
    pub(super) fn note_written(&mut self, desired: &Desired, action: &Action) {
        let written = &mut self.controllers.written;
        match action {
            _ if !self.controllers.are_started => {}
            Action::Create(object) | Action::Apply(object) => {
                let key = format!("{} {}", object.kind.name(), object.name);
                if matches!(action, Action::Apply(_)) || !written.contains_key(&key) {
                    written.insert(key, object.body.clone().into());
                }
            }
            Action::Delete { object, .. } => {
                written.remove(&format!("{} {}", object.kind.name(), object.name));
            }
            Action::WriteUserData(config) => {
                let Some(pool) = desired.pool(&config.pool) else {
                    return;
                };
                let options = manifests::bootstrap_options(desired, pool, Some(&config.endpoint.0));
                let lines = format!("{options:?}");
                let inputs = json!({
                    "options": lines.split(", ").map(|line| (line, true)).collect::<Value>(),
                    "files": pool.node.merged().files,
                    "requestsCertificate": options.kubelet.requests_certificate,
                });
                written.insert(user_data(&config.machine), inputs.into());
            }
            _ => {}
        }
    }

    /// Whether the machine's kubelet asks for a serving certificate, and has none for its address.
    pub(crate) fn lacks_certificate(&self, machine: &str) -> bool {
        let inputs = self.controllers.written.get(&user_data(machine));
        let address = self
            .objects
            .vmis
            .get(machine)
            .and_then(|vmi| vmi.address.as_ref());
        inputs.is_some_and(|inputs| inputs["requestsCertificate"] == true)
            && address.is_some_and(|ip| !self.guest.approved.contains(&format!("{machine}-{ip}")))
    }

    /// Returns the guest as the plugin recreates it on the same hosts, with the current spec.
    pub fn recreated(&self) -> Option<Self> {
        let mut world = self.rebuilt_from_backup()?.single_step().with_controllers();
        (world.infra, world.networks) = (self.infra.clone(), self.networks.clone());
        (world.now, world.logging) = (self.now, self.logging);
        world.class.clone_from(&self.class);
        world.request_restore(None);
        let status = self.status();
        let ordinals = status.workers.iter().map(|pool| pool.last_ordinal);
        world.cluster.as_mut()?.spec.restore.as_mut()?.last_ordinal =
            ordinals.fold(status.control_plane.last_ordinal, u32::max);
        Some(world)
    }

    /// Returns the guest's objects and conditions, without ordinals, owners' UIDs and allocated IPs.
    pub fn contents(&self) -> Contents {
        let mut list = List {
            aliases: self.aliases(),
            contents: Contents::new(),
        };
        for name in self.object_names() {
            list.add(&name, &json!("exists"));
        }
        for (name, body) in &self.controllers.written {
            list.add(name, body);
        }
        for (name, vmi) in &self.objects.vmis {
            let labels = vmi
                .launcher
                .as_ref()
                .map(|pod| json!({ "serving": pod.serving, "backendOf": pod.backend_labels }));
            list.add(&format!("Pod {name}"), &json!(labels));
        }
        let (guest, status) = (&self.guest, self.status());
        for (path, body) in &guest.applied.objects {
            list.add(&format!("guest {path}"), body);
        }
        for (name, node) in &guest.nodes {
            let sans = self
                .machines
                .get(name)
                .filter(|_| self.is_voter(name))
                .map(|machine| set(&machine.sans));
            let node = json!({
                "labels": node.labels, "taints": set(&node.full_taints), "unschedulable": node.unschedulable,
                "ready": node.ready, "version": node.kubelet_version, "sans": sans,
                "lacksCertificate": self.lacks_certificate(name),
            });
            list.add(&format!("guest Node {name}"), &node);
        }
        let services = guest
            .services
            .iter()
            .map(|service| service.status.as_ref().map(|status| &status.reason));
        let rest = json!({
            "flannel": guest.cni, "server": guest.server, "addons": guest.addons, "members": guest.members.len(),
            "services": services.collect::<Vec<_>>(), "kubeconfigWorks": self.accepts_only_current_kubeconfig(),
        });
        list.add("guest", &rest);
        for c in &status.conditions {
            list.add(
                &format!("status {}", c.type_),
                &json!(format!("{} {}", c.status, c.reason)),
            );
        }
        let addons = status
            .addons
            .iter()
            .map(|addon| (&addon.name, json!(addon.phase)));
        list.add("status", &json!({ "version": status.version, "endpoint": status.endpoint, "addons": addons.collect::<Value>() }));
        list.contents.values_mut().for_each(|values| values.sort());
        list.contents
    }

    /// Only what exists has an alias, so that a reference to a deleted machine shows.
    fn aliases(&self) -> Vec<(String, String)> {
        let mut aliases = Vec::new();
        for (name, vmi) in &self.objects.vmis {
            aliases.push((
                name.clone(),
                format!("{}N", name.trim_end_matches(char::is_numeric)),
            ));
            aliases.extend(vmi.address.clone().map(|ip| (ip, "POD_IP".to_owned())));
        }
        for vm in self.controllers.written.values() {
            let nics = vm["spec"]["template"]["spec"]["domain"]["devices"]["interfaces"].as_array();
            let macs = nics
                .into_iter()
                .flatten()
                .filter_map(|nic| nic["macAddress"].as_str());
            aliases.extend(macs.map(|mac| (mac.to_owned(), "MAC".to_owned())));
        }
        let nics = self
            .objects
            .secrets
            .values()
            .flat_map(|secret| &secret.networks.nics);
        aliases.extend(nics.filter_map(|nic| Some((nic.address.clone()?, "STATIC_IP".to_owned()))));
        let images = self.status().node_images.into_iter();
        aliases.extend(images.map(|image| (image.name, format!("BAKED_{}", image.version))));
        aliases.sort_by_key(|(text, _)| std::cmp::Reverse(text.len()));
        aliases
    }
}

fn user_data(machine: &str) -> String {
    format!(
        "Secret {}",
        guestcluster_api::names::user_data_secret(machine)
    )
}

fn set(items: &BTreeSet<String>) -> Value {
    let mut set = Value::Null;
    for item in items {
        set[item] = json!(true);
    }
    set
}

struct List {
    aliases: Vec<(String, String)>,
    contents: Contents,
}

impl List {
    fn add(&mut self, name: &str, value: &Value) {
        self.add_leaves(self.aliased(name.to_owned()), value);
    }

    fn aliased(&self, mut text: String) -> String {
        for (own, alias) in &self.aliases {
            if text.contains(own) {
                text = text.replace(own, alias);
            }
        }
        text
    }

    fn add_leaves(&mut self, path: String, value: &Value) {
        // These identify an object or its host, or are digests of what is listed anyway.
        let skipped = [
            "ownerReferences",
            "resourceVersion",
            "uuid",
            "serial",
            RENDER,
            "guestcluster.dev/host",
            "guestcluster.dev/zone",
            "topology.kubernetes.io/zone",
        ];
        match value {
            Value::Null => {}
            Value::Object(fields) if !fields.is_empty() => {
                for (key, value) in fields
                    .iter()
                    .filter(|(key, _)| !skipped.contains(&key.as_str()))
                {
                    self.add_leaves(format!("{path}/{key}"), value);
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.add_leaves(path.clone(), item);
                }
            }
            leaf => {
                let text = self.aliased(leaf.to_string());
                self.contents.entry(path).or_default().push(text);
            }
        }
    }
}
