//! Simulates the certificate requests of kubelets, Pod Security's check, and the issuer's ConfigMap.

use std::sync::Arc;

use guestcluster_api::names;
use guestcluster_pki::{RequestedIdentity, Subject};
use guestcluster_planner::facts::probes::needs_requests;
use guestcluster_planner::model::security::{CertificateRequest, SecurityAction, SecurityState};

use super::World;

impl World {
    /// Each Node asks once for each address that its VM gets.
    pub(super) fn observe_security(&self) -> SecurityState {
        let mut state = SecurityState::default();
        let cluster = self.in_force();
        let security = cluster.as_ref().map(|own| &own.running.security);
        let is_on = security.is_some_and(|own| needs_requests(own, &self.objects.secrets));
        if self.reach_guest().is_ok() {
            state.awaits_label = self.lacks_check_label;
            state.refused_pods = (!self.lacks_check_label).then(|| Ok(self.refused_pods.clone()));
        }
        if security.is_some_and(|own| own.service_account_issuer.is_some()) {
            let secret = self
                .objects
                .secrets
                .get(&names::secrets::service_account(self.cluster_name()));
            let trusted = secret.map(|own| own.keys.other.into_iter().chain([own.keys.signing]));
            state.keys =
                trusted.map(|all| all.map(|own| [("kid", own.to_string())].into()).collect());
            state.published = Some(Box::new(
                self.issuer.as_deref().cloned().unwrap_or_default(),
            ));
        }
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
        if let SecurityAction::PublishIssuer(object) = action {
            self.issuer = serde_json::from_value(object.clone()).ok().map(Arc::new);
            return Ok(());
        }
        self.reach_guest()?;
        if *action == SecurityAction::LabelCheckNamespace {
            self.lacks_check_label = false;
            return Ok(());
        }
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
