//! Secondary networks, and the allocation of their addresses.
//!
//! A machine's addresses are recorded on its user-data Secret, so they last as long as the machine.
//! Its VM is created only once the cache shows that Secret. The cache then shows every earlier Secret
//! too, so if two guests chose the same address, the later one sees the conflict and chooses again.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use guestcluster_api::spec::{SecondaryNetwork, Vip};
use guestcluster_external_apis::multus::NetworkAttachmentDefinition;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::desired::Desired;
use super::observed::Probe;

/// The observed state of secondary networks. Empty for a guest that uses none.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Networks {
    /// The attachments that the spec refers to, by `namespace/name`. `None` if one does not exist.
    pub attachments: BTreeMap<String, Probe<Option<NetworkAttachmentDefinition>>>,
    /// The claims of all guests, including this one.
    pub claims: Vec<AddressClaim>,
}

/// A machine's claim to the addresses in its record.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AddressClaim {
    /// UID of the guest.
    pub cluster_uid: String,
    /// Name of the machine.
    pub machine: String,
    /// The resourceVersion of its Secret, or `None` once the machine has a VM or has joined. The
    /// lowest value wins a conflict.
    pub pending: Option<u128>,
    /// What it claims.
    pub record: NicRecord,
}

/// The secondary NICs that a machine was created with.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NicRecord {
    /// The NICs, in order.
    pub nics: Vec<Nic>,
    /// The VIP that the machine may announce.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip: Option<Vip>,
}

/// A secondary NIC of one machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Nic {
    /// Its settings, with the attachment as `namespace/name`.
    #[serde(flatten)]
    pub network: SecondaryNetwork,
    /// Its static address and prefix length, such as `192.0.2.10/24`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
}

impl Nic {
    pub(crate) fn ip(&self) -> Option<Ipv4Addr> {
        self.address.as_ref()?.split('/').next()?.parse().ok()
    }
}

impl NicRecord {
    /// Parses the annotation `guestcluster.dev/networks`.
    pub fn parse(annotation: &str) -> Option<Self> {
        serde_json::from_str(annotation).ok()
    }

    pub(crate) fn annotation(&self) -> String {
        json!(self).to_string()
    }

    /// Returns the static addresses by network name.
    pub(crate) fn status(&self) -> BTreeMap<String, String> {
        let entry = |nic: &Nic| Some((nic.network.name.clone(), nic.ip()?.to_string()));
        self.nics.iter().filter_map(entry).collect()
    }

    /// Returns the static addresses and the VIP.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.nics
            .iter()
            .filter_map(Nic::ip)
            .chain(self.vip.as_ref().map(|vip| vip.address))
    }

    /// Returns the attachment and the router ID of the VIP.
    pub(crate) fn virtual_router(&self) -> Option<(&str, u8)> {
        let vip = self.vip.as_ref()?;
        let nic = self
            .nics
            .iter()
            .find(|nic| nic.network.name == vip.network)?;
        Some((&nic.network.attachment, vip.effective_router_id()))
    }
}

/// Returns the attachments that the spec refers to, as `namespace/name`.
pub fn attachments(desired: &Desired) -> BTreeSet<String> {
    let networks = desired.pools.iter().flat_map(|pool| &pool.machine.networks);
    networks
        .map(|network| network.qualified_attachment(&desired.identity.namespace))
        .collect()
}
