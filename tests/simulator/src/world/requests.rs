//! Simulates the plugin's `replace` and `restart`, and a freeze.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::requests::Request;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::observed::Vmi;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;

use super::World;
use super::kubevirt::role_of;

impl World {
    /// Sets or removes an annotation of the GuestCluster, which keeps its generation.
    pub fn set_annotation(&mut self, key: &str, value: Option<String>) {
        self.record(format!("a user sets {key} to {value:?}"));
        if let Some(cluster) = &mut self.cluster {
            let annotations = cluster.metadata.annotations.get_or_insert_default();
            annotations.remove(key);
            annotations.extend(value.map(|value| (key.to_owned(), value)));
        }
    }

    /// Makes a request from what status shows, or cancels it.
    pub fn request(&mut self, request: Request, machine: &str, is_on: bool) {
        let cluster = self.in_force().filter(|_| is_on);
        let value = cluster.and_then(|cluster| cluster.request_value(request, machine).cloned());
        self.set_annotation(&format!("{}{machine}", request.prefix()), value);
    }

    pub(super) fn request_first(&mut self, request: Request, role: Role, is_on: bool) {
        let status = self.status();
        let first = recorded(&status).find(|m| role_of(&m.name) == role);
        if let Some(machine) = first {
            self.request(request, &machine.name, is_on);
        }
    }

    pub(super) fn is_restart_requested(&self, machine: &str, vmi: Option<&Vmi>) -> bool {
        let key = format!("{}{machine}", Request::Restart.prefix());
        let mut annotations = self.cluster.iter().flat_map(|c| &c.metadata.annotations);
        vmi.is_some_and(|vmi| annotations.any(|all| all.get(&key) == Some(&vmi.meta.uid)))
    }

    pub(super) fn close_window(&mut self, is_closed: bool) {
        let until = is_closed.then_some(Time(self.now + SignedDuration::from_hours(24 * 30)));
        self.record(format!("a user sets frozenUntil to {until:?}"));
        self.edit(|cluster| cluster.spec.maintenance.frozen_until = until);
    }

    /// Whether nothing is left to do until the maintenance window opens.
    pub fn awaits_window(&self) -> bool {
        let mut conditions = self.status().conditions.into_iter();
        conditions.any(|c| c.type_ == "Reconciling" && c.reason == Reason::AwaitingWindow.as_str())
    }
}
