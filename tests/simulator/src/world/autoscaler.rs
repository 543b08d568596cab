//! Simulates the autoscaler's objects and requests.

use guestcluster_api::names;
use guestcluster_planner::model::action::{Kind, Object};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::volumes::CsiObject;

use super::World;

/// Returns whether an object belongs to the autoscaler.
pub(super) fn owns(kind: Kind, name: &str) -> bool {
    matches!(kind, Kind::MachineSet | Kind::Machine)
        || (kind != Kind::Secret && name.ends_with(&names::autoscaler("")))
}

impl World {
    pub(super) fn apply_autoscaler_object(&mut self, object: &Object) {
        let (meta, body) = (self.new_meta(None, None), &object.body);
        let state = &mut self.objects.autoscaler;
        let live = state.objects.entry((object.kind, object.name.clone()));
        let digest = body["metadata"]["annotations"][RENDER].as_str();
        live.or_insert(CsiObject {
            meta,
            manifest_digest: None,
        })
        .manifest_digest = digest.map(str::to_owned);
        state.available |= object.kind == Kind::Deployment;
        if let (Kind::MachineSet, Some(size)) = (object.kind, body["spec"]["replicas"].as_u64()) {
            state
                .requested
                .insert(object.name.clone(), size.try_into().unwrap_or_default());
        }
    }

    pub(super) fn delete_autoscaler_object(&mut self, kind: Kind, name: &str) {
        let state = &mut self.objects.autoscaler;
        state.objects.remove(&(kind, name.to_owned()));
        state.available &= kind != Kind::Deployment;
        state.requested.remove(name);
        state.marked.remove(name);
    }

    /// Marks Machines and scales a MachineSet, as the autoscaler does.
    pub fn autoscale(&mut self, machine_set: &str, size: u32, marked: &[&str]) {
        let state = &mut self.objects.autoscaler;
        state
            .marked
            .extend(marked.iter().map(|name| (*name).to_owned()));
        state.requested.insert(machine_set.to_owned(), size);
    }
}
