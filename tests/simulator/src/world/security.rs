//! Simulates the certificate requests of kubelets.

use guestcluster_pki::{RequestedIdentity, Subject};
use guestcluster_planner::facts::probes::needs_requests;
use guestcluster_planner::model::security::{CertificateRequest, SecurityAction, SecurityState};

use super::World;

impl World {
    /// Each Node asks once for each address that its VM gets.
    pub(super) fn observe_security(&self) -> SecurityState {
        let mut state = SecurityState::default();
        let is_on = self
            .in_force()
            .is_some_and(|c| needs_requests(&c.running.security, &self.objects.secrets));
        let requests = self.guest.nodes.keys().filter_map(|node| {
            let address = self.objects.vmis.get(node)?.address.as_ref()?;
            let subject = Subject {
                common_name: format!("system:node:{node}"),
                organizations: vec!["system:nodes".to_owned()],
            };
            let mut request = CertificateRequest::default();
            request.name = format!("{node}-{address}");
            request.node = Some(node.clone());
            request.identity = Some(RequestedIdentity::new(
                subject,
                vec![node.parse().ok()?, address.parse().ok()?],
            ));
            request.approved = self.guest.approved.contains(&request.name);
            Some(request)
        });
        state.requests = (is_on && self.reach_guest().is_ok()).then(|| requests.collect());
        state.has_policies = self.controllers.are_started.then_some(false);
        state
    }

    pub(super) fn answer_request(&mut self, action: &SecurityAction) -> Result<(), String> {
        self.reach_guest()?;
        let SecurityAction::Approve(request) = action else {
            return Err("only valid requests are simulated".to_owned());
        };
        self.guest.approved.insert(request.name.clone());
        Ok(())
    }

    /// Returns whether a kubelet waits for its serving certificate.
    pub fn has_pending_request(&self) -> bool {
        self.observe_security()
            .requests
            .iter()
            .flatten()
            .any(|request| !request.approved)
    }
}
