//! Backup of the state before an adoption. Later steps and `--undo` are planned from it.
//!
//! It is stored in a Secret next to the Cluster, because bootstrap configs may hold keys and the
//! backup must outlive the CLI process.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use guestcluster_api::labels::{self, secret_purpose};
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::convert::{required_secrets, templates};
use super::inventory::{Member, deletion_order, inventory, ssh_keys_secret};
use super::observed::{Backup, Kind, Observed, Secret};

/// Key of the backup in its Secret. View it with `base64 -d | gunzip`.
pub const KEY: &str = "copy.json.gz";
const MAX_SECRET_BYTES: usize = 1 << 20;

impl Backup {
    /// Copies the objects that an adoption touches.
    pub(super) fn capture(observed: &Observed, members: &[Member]) -> Self {
        let machines = [Kind::VirtualMachine, Kind::VirtualMachineInstance];
        let machines = machines.into_iter().flat_map(|kind| {
            let names = members.iter().map(|member| &member.infrastructure);
            names.filter_map(move |name| observed.named(kind, name))
        });
        // Shared templates are not deleted, but are needed to derive the spec.
        let mut objects = deletion_order(observed, members);
        let mut shared = templates(observed);
        shared.retain(|template| !objects.contains(template));
        objects.extend(shared);
        let objects = objects.into_iter().chain(machines);
        let objects = objects.chain(observed.endpoint_service()).map(|object| {
            let mut object = object.clone();
            if let Some(meta) = object["metadata"].as_object_mut() {
                meta.remove("managedFields");
            }
            object
        });
        let own = secret_names(observed, members);
        let all = observed.secrets.known().into_iter().flatten();
        let is_own = |secret: &&Secret| {
            let name = secret.metadata.name.as_ref();
            name.is_some_and(|name| own.contains(name))
        };
        let secrets = all.filter(is_own).cloned().map(|mut secret| {
            secret.metadata.managed_fields = None;
            secret
        });
        let namespace_labels = observed.namespace_labels.known();
        Self {
            namespace: observed.namespace.clone(),
            name: observed.name.clone(),
            namespace_labels: namespace_labels.cloned().unwrap_or_default(),
            objects: objects.collect(),
            secrets: secrets.collect(),
            guest: observed.guest.known().cloned().unwrap_or_default(),
        }
    }

    /// Restores the snapshot from which the backup was taken.
    pub(crate) fn to_observed(&self) -> Observed {
        let of_kind = |kind: Kind| {
            let objects = self.objects.iter();
            let objects = objects.filter(|object| object["kind"] == kind.as_str());
            (kind, Probe::Known(objects.cloned().collect()))
        };
        Observed {
            image_namespace_labels: Probe::NotProbed,
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            objects: Kind::ALL.map(of_kind).into(),
            secrets: Probe::Known(self.secrets.clone()),
            namespace_labels: Probe::Known(self.namespace_labels.clone()),
            guest: Probe::Known(self.guest.clone()),
            backup: Probe::Known(None),
        }
    }

    /// Builds the backup Secret.
    ///
    /// # Errors
    /// If the backup exceeds the size limit of a Secret.
    pub(super) fn pack(&self) -> Result<Value, String> {
        let packed = serde_json::to_vec(self)
            .map_err(std::io::Error::from)
            .and_then(|text| {
                let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
                encoder.write_all(&text)?;
                encoder.finish()
            })
            .map_err(|error| format!("cannot serialize the backup: {error}"))?;
        if packed.len() > MAX_SECRET_BYTES {
            return Err(format!(
                "the backup needs {} KiB, but a Secret holds at most {} KiB",
                packed.len() >> 10,
                MAX_SECRET_BYTES >> 10
            ));
        }
        Ok(json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": Self::secret(&self.name).name,
                "namespace": self.namespace,
                "labels": {
                    labels::CLUSTER: self.name,
                    labels::SECRET: secret_purpose::ADOPTION,
                },
            },
            "immutable": true,
            "data": { KEY: ByteString(packed) },
        }))
    }

    /// Parses the data stored under [`KEY`].
    ///
    /// # Errors
    /// If the data is not a backup.
    pub fn unpack(packed: &[u8]) -> Result<Self, String> {
        let mut text = Vec::new();
        GzDecoder::new(packed)
            .read_to_end(&mut text)
            .and_then(|_| serde_json::from_slice(&text).map_err(std::io::Error::from))
            .map_err(|error| format!("{KEY} is not a valid Cluster backup: {error}"))
    }

    /// Returns the machines at the time of the backup.
    pub(super) fn members(&self) -> Vec<Member> {
        inventory(&self.to_observed())
    }
}

/// Lists the Secrets that an adoption changes or that `--undo` needs.
fn secret_names(observed: &Observed, members: &[Member]) -> BTreeSet<String> {
    let cluster_secrets = required_secrets(&observed.name).map(|(name, _)| name);
    let keys = observed.infrastructure().map(ssh_keys_secret);
    let machine_secrets = members.iter().flat_map(|member| {
        let bootstrap = member.bootstrap_secret().map(str::to_owned);
        member.user_data.clone().into_iter().chain(bootstrap)
    });
    machine_secrets.chain(cluster_secrets).chain(keys).collect()
}
