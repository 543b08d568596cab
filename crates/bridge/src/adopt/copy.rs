//! How all was before an adoption changed it: what the rest of the adoption and its undoing are decided
//! from.
//!
//! It is kept in a Secret beside the Cluster, since first-boot configurations may hold keys, and since it
//! must outlive whoever begins the adoption.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{Read as _, Write as _};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use guestcluster_api::labels::{self, secret_purpose};
use guestcluster_planner::observed::Probe;
use k8s_openapi::ByteString;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::guest::templates;
use super::inventory::{Member, inventory};
use super::plan::leaving;
use super::seen::{Guest, Kind, Object, Secret, Seen};

/// Key of the copy in its Secret. `base64 -d | gunzip` shows it.
pub const KEY: &str = "copy.json.gz";
/// What a Secret can hold.
const LIMIT: usize = 1 << 20;

/// A Cluster, and all that an adoption changes or removes.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Copy {
    namespace: String,
    name: String,
    namespace_labels: BTreeMap<String, String>,
    objects: Vec<Value>,
    secrets: Vec<Secret>,
    guest: Guest,
}

/// First-boot configurations may hold keys.
impl fmt::Debug for Copy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Copy")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Copy {
    /// The Secret that holds the copy of a Cluster.
    pub fn secret(cluster: &str) -> Object {
        Object::new(Kind::Secret, format!("{cluster}-adoption"))
    }

    /// Copies what was read. What an adoption does not touch is left out.
    pub(super) fn of(seen: &Seen, members: &[Member]) -> Self {
        let machines = [Kind::VirtualMachine, Kind::VirtualMachineInstance];
        let machines = machines.into_iter().flat_map(|kind| {
            let names = members.iter().map(|one| &one.infrastructure);
            names.filter_map(move |name| seen.named(kind, name))
        });
        // Templates that another Cluster uses as well stay where they are, and say what machines are.
        let mut objects = leaving(seen, members);
        let templates = templates(seen).into_iter();
        let shared = |one: &&Value| !objects.iter().any(|other| std::ptr::eq(*one, *other));
        let shared: Vec<_> = templates.filter(shared).collect();
        objects.extend(shared);
        let objects = objects.into_iter().chain(machines);
        let objects = objects.chain(seen.endpoint_service()).map(|object| {
            let mut object = object.clone();
            if let Some(meta) = object["metadata"].as_object_mut() {
                meta.remove("managedFields");
            }
            object
        });
        let own: BTreeSet<_> = secrets(&seen.name, seen, members).into_iter().collect();
        let all = seen.secrets.known().into_iter().flatten();
        let is_own = |secret: &&Secret| {
            let name = secret.metadata.name.as_ref();
            name.is_some_and(|name| own.contains(name))
        };
        let secrets = all.filter(is_own).cloned().map(|mut secret| {
            secret.metadata.managed_fields = None;
            secret
        });
        Self {
            namespace: seen.namespace.clone(),
            name: seen.name.clone(),
            namespace_labels: seen.namespace_labels.known().cloned().unwrap_or_default(),
            objects: objects.collect(),
            secrets: secrets.collect(),
            guest: seen.guest.known().cloned().unwrap_or_default(),
        }
    }

    /// The copy as a reading, from which the same follows as from the first.
    pub fn seen(&self) -> Seen {
        let of_kind = |kind: Kind| {
            let objects = self.objects.iter();
            let objects = objects.filter(|object| object["kind"] == kind.as_str());
            (kind, Probe::Known(objects.cloned().collect()))
        };
        Seen {
            image_namespace_labels: Probe::NotAsked,
            namespace: self.namespace.clone(),
            name: self.name.clone(),
            objects: Kind::ALL.map(of_kind).into(),
            secrets: Probe::Known(self.secrets.clone()),
            namespace_labels: Probe::Known(self.namespace_labels.clone()),
            guest: Probe::Known(self.guest.clone()),
            copy: Probe::Known(None),
        }
    }

    /// The Secret with the copy.
    ///
    /// # Errors
    /// If it is larger than a Secret may be.
    pub(super) fn pack(&self) -> Result<Value, String> {
        let packed = serde_json::to_vec(self)
            .map_err(std::io::Error::from)
            .and_then(|text| {
                let mut packer = GzEncoder::new(Vec::new(), Compression::best());
                packer.write_all(&text)?;
                packer.finish()
            })
            .map_err(|error| format!("the copy cannot be written: {error}"))?;
        if packed.len() > LIMIT {
            return Err(format!(
                "a copy of its objects takes {} KiB, and a Secret holds {}",
                packed.len() >> 10,
                LIMIT >> 10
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

    /// Reads what [`KEY`] holds.
    ///
    /// # Errors
    /// If it is no copy.
    pub fn unpack(packed: &[u8]) -> Result<Self, String> {
        let mut text = Vec::new();
        GzDecoder::new(packed)
            .read_to_end(&mut text)
            .and_then(|_| serde_json::from_slice(&text).map_err(std::io::Error::from))
            .map_err(|error| format!("{KEY} is no copy of a Cluster: {error}"))
    }

    /// All machines that were there.
    pub(super) fn members(&self) -> Vec<Member> {
        inventory(&self.seen())
    }
}

/// Secrets of the Cluster that an adoption changes, or that its undoing needs.
fn secrets(cluster: &str, seen: &Seen, members: &[Member]) -> Vec<String> {
    let of_cluster = super::guest::secrets(cluster).map(|(name, _)| name);
    let keys = seen.infrastructure().map(super::plan::ssh_keys);
    let of_machines = members.iter().flat_map(|one| {
        let bootstrap = one.bootstrap_secret().map(str::to_owned);
        one.user_data.clone().into_iter().chain(bootstrap)
    });
    of_cluster
        .into_iter()
        .chain(keys)
        .chain(of_machines)
        .collect()
}
