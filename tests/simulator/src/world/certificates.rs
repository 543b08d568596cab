//! Simulates the expiry of the control plane's certificates, and of the administrator's kubeconfig.

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_pki::ADMIN_LIFETIME;
use k8s_openapi::jiff::SignedDuration;

use super::World;
use super::kubevirt::role_of;

/// kubeadm's default.
const YEAR: SignedDuration = SignedDuration::from_hours(8760);

impl World {
    /// Returns the lifetime of a certificate that is issued now.
    pub(super) fn certificate_validity(&self) -> SignedDuration {
        let life = self.in_force().and_then(|cluster| {
            let period = &cluster.running.control_plane.certificate_validity_period;
            period.parse().ok()
        });
        life.unwrap_or(YEAR)
    }

    /// Dates a kubeconfig that has just been written.
    pub(super) fn date_kubeconfig(&mut self) {
        let life = SignedDuration::from_secs(ADMIN_LIFETIME).min(self.certificate_validity());
        let name = names::secrets::kubeconfig(self.cluster_name());
        if let Some(secret) = self.objects.secrets.get_mut(&name) {
            secret.renew_at = Some(self.now + life * 2 / 3);
            self.revocations.kubeconfig_expires = Some(self.now + life);
        }
    }

    /// Whether the kubeconfig or a certificate of a control-plane machine has expired.
    pub fn has_expired_certificate(&self) -> bool {
        let machines = self.machines.iter();
        let members = machines.filter(|(name, _)| role_of(name) == Role::ControlPlane);
        members
            .map(|(_, machine)| machine.expires)
            .chain(self.revocations.kubeconfig_expires)
            .any(|expiry| expiry <= self.now)
    }
}
