//! Simulates the guest's LoadBalancer Services and the backend labels.

use guestcluster_api::labels;
use guestcluster_planner::facts::probes::needs_services;
use guestcluster_planner::model::action::LoadBalancerAction;
use guestcluster_planner::model::load_balancers::guest_service::GuestService;
use guestcluster_planner::model::observed::{Observed, Probe};
use serde_json::Value;

use super::World;

impl World {
    /// Returns the guest's LoadBalancer Services.
    pub const fn services_mut(&mut self) -> &mut Vec<GuestService> {
        &mut self.guest.services
    }

    fn mirrors_services(&self) -> bool {
        self.in_force()
            .is_some_and(|c| c.running.load_balancers.is_enabled())
    }

    /// A mirror may be deleted only on request, or after a complete list of the guest's Services.
    pub(super) fn may_delete_mirror(&self, observed: &Observed, name: &str) -> bool {
        self.objects
            .services
            .get(name)
            .is_some_and(|s| s.mirrored_ports.is_some())
            && (!self.mirrors_services() || observed.guest_services.known().is_some())
    }

    pub(super) fn probe_services(&self) -> Probe<Vec<GuestService>> {
        if !self
            .in_force()
            .is_some_and(|cluster| needs_services(&cluster, &self.objects.services))
        {
            return Probe::NotProbed;
        }
        match self.reach_guest() {
            Ok(()) => Probe::Known(self.guest.services.clone()),
            Err(error) => Probe::Unreachable(error),
        }
    }

    pub(super) fn update_load_balancer(
        &mut self,
        action: &LoadBalancerAction,
    ) -> Result<(), String> {
        match action {
            LoadBalancerAction::SetStatus { service, status } => {
                self.reach_guest()?;
                let found = self.guest.services.iter_mut().find(|s| s.id == *service);
                found.ok_or("no such Service")?.status.clone_from(status);
            }
            // The simulated guest has no Services of Pods.
            LoadBalancerAction::MarkPodsUnready(_) => self.reach_guest()?,
            LoadBalancerAction::SetBackend { machine, labels } => {
                let vmi = self.objects.vmis.get_mut(machine);
                let pod = vmi
                    .and_then(|vmi| vmi.launcher.as_mut())
                    .ok_or("no such Pod")?;
                if !pod.backend_labels.is_subset(labels) {
                    pod.backend_removed = Some(self.now);
                }
                pod.backend_labels.clone_from(labels);
            }
        }
        Ok(())
    }
}

pub(super) fn mirrored_ports(service: &Value) -> Option<Vec<(String, u16)>> {
    service["metadata"]["labels"].get(labels::MIRROR)?;
    let ports = service["spec"]["ports"].as_array()?.iter().map(|port| {
        let target = u16::try_from(port["targetPort"].as_u64()?).ok()?;
        Some((port["protocol"].as_str()?.to_owned(), target))
    });
    ports.collect()
}

pub(super) fn source_ranges(service: &Value) -> Vec<String> {
    serde_json::from_value(service["spec"]["loadBalancerSourceRanges"].clone()).unwrap_or_default()
}
