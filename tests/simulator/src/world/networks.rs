//! Secondary networks, and the addresses that other guests have claimed.

use guestcluster_api::labels;
use guestcluster_external_apis::multus::NetworkAttachmentDefinition;
use guestcluster_planner::model::desired::Identity;
use guestcluster_planner::model::networks::{AddressClaim, Networks};
use guestcluster_planner::model::observed::Probe;

use super::World;

impl World {
    /// Creates or replaces a NetworkAttachmentDefinition in the guest's namespace.
    pub fn set_attachment(&mut self, name: &str, range: &str) {
        let namespace = self.cluster().map_or_default(Identity::of).namespace;
        let key = format!("{namespace}/{name}");
        let mut attachment = NetworkAttachmentDefinition::default();
        attachment.metadata.namespace = Some(namespace);
        attachment.metadata.annotations =
            Some([(labels::ADDRESS_RANGE.to_owned(), range.to_owned())].into());
        self.networks
            .attachments
            .insert(key, Probe::Known(Some(attachment)));
    }

    /// Returns the attachments and the claims of other guests for editing.
    pub const fn networks_mut(&mut self) -> &mut Networks {
        &mut self.networks
    }

    pub(super) fn observe_networks(&self) -> Networks {
        let mut networks = self.networks.clone();
        for secret in self
            .objects
            .secrets
            .values()
            .filter(|secret| !secret.networks.nics.is_empty())
        {
            let machine = secret.meta.machine.clone().unwrap_or_default();
            let is_pending = !secret.scrubbed && !self.objects.vms.contains_key(&machine);
            networks.claims.push(AddressClaim {
                cluster_uid: self.cluster().map_or_default(Identity::of).uid,
                machine,
                pending: secret
                    .meta
                    .resource_version
                    .parse()
                    .ok()
                    .filter(|_| is_pending),
                record: secret.networks.clone(),
            });
        }
        networks
    }
}
