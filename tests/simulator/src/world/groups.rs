//! Simulates group bindings, and checks that a withdrawn one stays dead.

use std::collections::BTreeSet;
use std::sync::Arc;

use guestcluster_api::labels::ADDON_NAME;
use guestcluster_api::labels::managers::GUEST_MANIFESTS;
use guestcluster_api::spec::GroupBinding;
use guestcluster_planner::model::access::{Grants, remaining_subjects};
use guestcluster_planner::model::security::GROUP_BINDINGS;
use serde_json::{Value, from_value, json};

use super::World;

/// Pairs of a role and a group, without the provider's prefix.
type Bindings = BTreeSet<(String, String)>;

#[derive(Clone, Debug, Default)]
pub(super) struct Groups {
    /// Those that a user has ever had in the spec.
    listed: Bindings,
    /// Those that the user has removed, and has reason to believe dead.
    dead: Bindings,
}

pub(super) fn admins(is_bound: bool) -> Vec<GroupBinding> {
    let binding = from_value(json!({ "group": "dev", "clusterRole": "cluster-admin" }));
    binding.into_iter().filter(|_| is_bound).collect()
}

fn is_group_binding(object: &Value) -> bool {
    object["metadata"]["labels"][ADDON_NAME] == GROUP_BINDINGS
}

impl World {
    fn subjects(&self) -> impl Iterator<Item = (&str, &str)> {
        let objects = self.guest.applied.objects.values();
        objects.filter(|own| is_group_binding(own)).flat_map(|own| {
            let subjects = own["subjects"].as_array().into_iter().flatten();
            subjects.filter_map(|subject| {
                own["roleRef"]["name"]
                    .as_str()
                    .zip(subject["name"].as_str())
            })
        })
    }

    /// Returns the groups that the guest binds, as `ROLE/GROUP`.
    pub fn bound_groups(&self) -> BTreeSet<String> {
        self.subjects()
            .map(|(role, group)| format!("{role}/{group}"))
            .collect()
    }

    pub(super) fn unbind_groups(&mut self, allowed: &Grants) {
        let objects = &mut Arc::make_mut(&mut self.guest.applied).objects;
        objects.retain(|_, object| {
            let binding =
                is_group_binding(object).then(|| from_value(object.clone()).unwrap_or_default());
            let Some(subjects) = binding.and_then(|own| remaining_subjects(&own, allowed)) else {
                return true;
            };
            object["subjects"] = json!(subjects);
            // The patch takes the field from add-on sync, which notices that as drift.
            object["metadata"]["managedFields"] =
                json!([{ "manager": GUEST_MANIFESTS, "fieldsV1": {} }]);
            !subjects.is_empty()
        });
    }

    /// Whether an add-on has an object with this in its name.
    pub fn has_addon_object(&self, part: &str) -> bool {
        self.guest
            .applied
            .objects
            .keys()
            .any(|path| path.contains(part))
    }

    /// Deletes the inventory of the add-ons.
    pub fn lose_inventory(&mut self) {
        Arc::make_mut(&mut self.guest.applied).inventory.clear();
    }

    fn requested_bindings(&self) -> Bindings {
        let revision = self
            .cluster
            .as_ref()
            .and_then(|own| own.class()?.definition.as_ref());
        let of_class: guestcluster_api::spec::Security = revision
            .filter(|text| text.contains("groupBindings"))
            .and_then(|text| {
                let mut revision: serde_json::Value = serde_json::from_str(text).ok()?;
                serde_json::from_value(revision["template"]["security"].take()).ok()
            })
            .unwrap_or_default();
        let all = self
            .cluster
            .iter()
            .flat_map(|own| &own.spec.security.group_bindings)
            .chain(&of_class.group_bindings);
        all.map(|own| (own.cluster_role.clone(), own.group.clone()))
            .collect()
    }

    fn binds(&self, (role, group): &(String, String)) -> bool {
        self.subjects()
            .any(|own| own.0 == role && own.1.ends_with(group.as_str()))
    }

    pub(super) fn binds_removed_group(&self) -> bool {
        let requested = self.requested_bindings();
        let mut removed = self.revocations.groups.listed.difference(&requested);
        removed.any(|binding| self.binds(binding))
    }

    pub(super) fn revive_bound_groups(&mut self) {
        let mut dead = std::mem::take(&mut self.revocations.groups.dead);
        dead.retain(|binding| !self.binds(binding));
        self.revocations.groups.dead = dead;
    }

    /// A removed group is dead once status says so, it has been unbound, or the guest is hibernated.
    pub(super) fn check_groups(&mut self, is_reported: bool) {
        let (requested, known) = (self.requested_bindings(), &self.revocations.groups);
        let is_dead = |binding: &&(String, String)| {
            is_reported || known.dead.contains(*binding) || !self.binds(binding) || self.is_asleep()
        };
        let dead: Bindings = known
            .listed
            .difference(&requested)
            .filter(is_dead)
            .cloned()
            .collect();
        if dead.iter().any(|binding| self.binds(binding)) && self.endpoint_serves() {
            self.invariants.violate("a removed group has access");
        }
        self.revocations.groups.dead = dead;
        self.revocations.groups.listed.extend(requested);
    }
}
