//! Collects what a backup Pod needs: etcd's members, a client certificate and the objects to save.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;

use flate2::Compression;
use flate2::read::GzEncoder;
use guestcluster_api::backup::GuestClusterBackupStatus;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::{labels, names};
use guestcluster_backup::archive::{Manifest, RESOURCES};
use guestcluster_pki::{CertificateAuthority, ClientProfile, Validity};
use guestcluster_planner::features::backup::pod::Pods;
use guestcluster_planner::model::action::CaKind;
use guestcluster_planner::model::backup::TIMEOUT;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::events::{EventRecord, Severity};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use serde_json::{Value, json};

use super::Reconcile;
use crate::cache::machines;
use crate::error::Error;
use crate::guest::addresses::etcd_urls;

/// A Secret holds 1 MiB, including the client certificate.
const MAX_PACKED_BYTES: usize = 1000 << 10;
/// Half of what a restore reads.
const MAX_UNPACKED_BYTES: usize = 8 << 20;

impl Reconcile<'_> {
    /// Creates the input Secret and returns the Pod.
    pub(super) async fn prepare_save(
        &self,
        pods: Pods<'_>,
        status: &GuestClusterBackupStatus,
    ) -> Result<Value, Error> {
        let cluster = self.context.stores.guest(&self.guest);
        let cluster = cluster.ok_or_else(|| Error::Gone("the guest was deleted".to_owned()))?;
        let (desired, _) = Desired::parse_partial(&cluster, self.context.settings);
        let manifest = Manifest {
            cluster: desired.identity.name.clone(),
            namespace: desired.identity.namespace.clone(),
            created_at: format!(
                "{:.0}",
                status.start_time.as_ref().map_or_else(now, |time| time.0)
            ),
            kubernetes_version: status.kubernetes_version.clone().unwrap_or_default(),
            cluster_uid: status.cluster_uid.clone(),
            ..Manifest::default()
        };
        let (key, uid) = (&self.guest, &desired.identity.uid);
        let members = etcd_urls(key, &machines::of_guest(self.context.stores, key, uid));
        let mut args = member_args(members, pods.backup.spec.machine.as_deref())?;
        args.push(format!("--manifest={}", json!(manifest)));
        let earlier = pods.backup.earlier();
        args.extend(earlier.map(|earlier| format!("--earlier={}", json!(earlier))));
        let pod = pods.save(&args);
        let (resources, omitted) = pack(self.resources(&cluster, &desired).await?)?;
        if !omitted.is_empty() {
            let event = EventRecord {
                severity: Severity::Warning,
                reason: "AddonNotBackedUp",
                action: "Backup",
                text: format!(
                    "Add-on sources are too large for the backup: keep a copy of {}",
                    omitted.join(", ")
                ),
                about: None,
            };
            self.context.events.publish(&*cluster, event).await;
        }
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": pod["metadata"],
            "stringData": self.client_certificate().await?,
            "data": { RESOURCES: ByteString(resources) },
        });
        self.context.leader.check()?;
        self.context
            .infra
            .writer
            .create(&self.api::<Secret>(), &secret)
            .await?;
        Ok(pod)
    }

    async fn client_certificate(&self) -> Result<Value, Error> {
        let secret = names::secrets::etcd(&self.guest.name);
        let data = self
            .context
            .secrets
            .read(&self.guest.namespace, &secret)
            .await?;
        let invalid = |source| Error::DamagedSecret {
            secret: secret.clone(),
            source,
        };
        let ca = CertificateAuthority::from_secret(&data).map_err(invalid)?;
        // A replacement Pod reuses the Secret.
        let validity = Validity::starting(now().as_second(), 2 * TIMEOUT.as_secs());
        let client = ca
            .issue_client(ClientProfile::Etcd, validity)
            .map_err(invalid)?;
        Ok(json!({
            "ca.crt": ca.certificate().pem(),
            "tls.crt": client.certificate.pem(),
            "tls.key": client.key.expose_pem(),
        }))
    }

    async fn resources(
        &self,
        cluster: &ResolvedGuest,
        desired: &Desired,
    ) -> Result<Vec<Value>, Error> {
        let mut objects = vec![json!(cluster.to_backup())];
        for name in CaKind::required(desired).map(|kind| kind.secret(&self.guest.name)) {
            let secret: Option<Secret> = self.read(&name).await?;
            objects.push(json!(secret.ok_or(Error::NoSecret(name))?));
        }
        // A missing reference must not prevent the backup of etcd.
        let (secrets, config_maps) = all_references(cluster);
        for (name, usage) in secrets {
            objects.extend(usage.select(json!(self.read::<Secret>(name).await?)));
        }
        for (name, usage) in config_maps {
            objects.extend(usage.select(json!(self.read::<ConfigMap>(name).await?)));
        }
        for object in &mut objects {
            if let Some(metadata) = object["metadata"].as_object_mut() {
                let history = metadata
                    .get("annotations")
                    .and_then(|all| all.get(labels::HISTORY_UID));
                let annotations = history.map(|uid| json!({ labels::HISTORY_UID: uid }));
                metadata.retain(|key, _| key == "name" || key == "labels");
                metadata.extend(annotations.map(|kept| ("annotations".to_owned(), kept)));
            }
        }
        Ok(objects)
    }
}

/// Compresses the objects. Omits add-on sources, largest first, until the rest fits: they must not
/// prevent the backup of etcd. Also returns their names.
fn pack(mut objects: Vec<Value>) -> Result<(Vec<u8>, Vec<String>), Error> {
    let mut omitted = Vec::new();
    loop {
        let (text, mut packed) = (json!(objects).to_string(), Vec::new());
        let mut encoder =
            GzEncoder::new(text.as_bytes(), Compression::default()).take(MAX_PACKED_BYTES as u64);
        encoder
            .read_to_end(&mut packed)
            .map_err(|error| Error::Malformed(error.to_string()))?;
        if packed.len() < MAX_PACKED_BYTES && text.len() < MAX_UNPACKED_BYTES {
            return Ok((packed, omitted));
        }
        // The first object is the GuestCluster.
        let sources = (1..objects.len()).filter(|index| is_addon_source(&objects[*index]));
        let largest = sources.max_by_key(|index| objects[*index].to_string().len());
        let too_large =
            || Error::Malformed("the spec and its files exceed 1 MiB when compressed".to_owned());
        omitted
            .push(objects.remove(largest.ok_or_else(too_large)?)["metadata"]["name"].to_string());
    }
}

fn is_addon_source(object: &Value) -> bool {
    object["metadata"]["labels"][labels::ADDON_SOURCE] == "true"
}

fn member_args(
    mut members: Vec<(String, String)>,
    only: Option<&str>,
) -> Result<Vec<String>, Error> {
    members.retain(|(machine, _)| only.is_none_or(|only| only == machine));
    if members.is_empty() {
        return Err(Error::Gone(match only {
            Some(machine) => format!("{machine} is not a running control-plane machine"),
            None => "no control-plane machine is running".to_owned(),
        }));
    }
    let args = members
        .iter()
        .map(|member| format!("--member={}", json!(member)));
    Ok(args
        .chain(only.map(|_| "--allow-unhealthy".to_owned()))
        .collect())
}

/// How the spec uses a Secret or ConfigMap. Only those keys are saved, because a tenant can name
/// any object.
#[derive(Default)]
struct Usage<'a> {
    node_files: BTreeSet<&'a str>,
    image_credentials: bool,
    image_ca: bool,
    addon: bool,
}

type Usages<'a> = BTreeMap<&'a str, Usage<'a>>;

/// Returns the Secrets and ConfigMaps that the spec refers to, also with an edit that waits.
fn all_references(cluster: &ResolvedGuest) -> (Usages<'_>, Usages<'_>) {
    cluster
        .possible_specs()
        .fold(Default::default(), |(secrets, maps), spec| {
            add_references(spec, secrets, maps)
        })
}

fn add_references<'a>(
    spec: &'a GuestClusterSpec,
    mut secrets: Usages<'a>,
    mut maps: Usages<'a>,
) -> (Usages<'a>, Usages<'a>) {
    let nodes = spec
        .workers
        .iter()
        .map(|pool| &pool.node)
        .chain([&spec.node, &spec.control_plane.node]);
    for file in nodes.flat_map(|node| &node.files) {
        for (usages, source) in [
            (&mut secrets, &file.secret_key_ref),
            (&mut maps, &file.config_map_key_ref),
        ] {
            if let Some(source) = source {
                usages
                    .entry(&source.name)
                    .or_default()
                    .node_files
                    .insert(&source.key);
            }
        }
    }
    for addon in spec
        .addons
        .manifests
        .iter()
        .filter(|addon| addon.namespace.is_none())
    {
        for (usages, name) in [
            (&mut secrets, &addon.secret),
            (&mut maps, &addon.config_map),
        ] {
            if let Some(name) = name {
                usages.entry(name).or_default().addon = true;
            }
        }
    }
    for name in spec.images().flat_map(|image| &image.pull_secret) {
        secrets.entry(name).or_default().image_credentials = true;
    }
    for name in spec.images().flat_map(|image| &image.ca_config_map) {
        maps.entry(name).or_default().image_ca = true;
    }
    (secrets, maps)
}

impl Usage<'_> {
    /// Reduces an object to the keys that the guest may use. Returns `None` if there are none.
    fn select(&self, mut object: Value) -> Option<Value> {
        if self.addon && is_addon_source(&object) {
            return Some(object);
        }
        let shares_files = object["metadata"]["labels"][labels::NODE_FILES] == "true";
        let mut is_used = false;
        for field in ["data", "binaryData"] {
            let Some(Value::Object(data)) = object.get_mut(field) else {
                continue;
            };
            data.retain(|key, value| {
                (shares_files && self.node_files.contains(key.as_str()))
                    || (self.image_credentials && (key == "accessKeyId" || key == "secretKey"))
                    || (self.image_ca
                        && value
                            .as_str()
                            .is_some_and(|text| text.contains("BEGIN CERTIFICATE")))
            });
            is_used |= !data.is_empty();
        }
        is_used.then_some(object)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn saves_the_references_of_the_revision_and_of_a_waiting_edit() {
        let spec = |name| json!({ "version": "v1.36.3", "image": { "registry": name, "pullSecret": name } });
        let status = json!({ "revision": { "spec": spec("old").to_string() } });
        let guest = json!({ "metadata": {}, "spec": spec("new"), "status": status });
        let guest = ResolvedGuest::new(serde_json::from_value(guest).unwrap());
        assert_eq!(
            all_references(&guest).0.into_keys().collect::<Vec<_>>(),
            ["new", "old"]
        );
    }

    #[test]
    fn saves_labelled_addon_sources_that_fit() {
        let spec = json!({ "version": "v1.36.3", "image": {}, "addons": { "manifests": [{ "name": "a", "secret": "a" }] } });
        let spec = serde_json::from_value(spec).unwrap();
        let saved = |name: &str, label: &str, bytes: usize| {
            let content = ByteString((0..bytes).map(|_| rand::random()).collect());
            let metadata = json!({ "name": name, "labels": { labels::ADDON_SOURCE: label } });
            add_references(&spec, Usages::new(), Usages::new()).0["a"]
                .select(json!({ "metadata": metadata, "data": { "k": content } }))
        };
        assert_eq!(saved("unlabelled", "", 1), None);
        let (small, large) = (
            saved("small", "true", 9).unwrap(),
            saved("large", "true", 1 << 20).unwrap(),
        );
        let (packed, omitted) = pack(vec![json!({}), large, small.clone()]).unwrap();
        assert_eq!(omitted, [r#""large""#]);
        let unpacked: Value =
            serde_json::from_reader(flate2::read::GzDecoder::new(&*packed)).unwrap();
        assert_eq!(unpacked, json!([{}, small]));
    }

    #[test]
    fn saves_only_keys_that_the_guest_may_use() {
        let spec = json!({
            "version": "v1.36.3",
            "image": { "registry": "r/n:1", "pullSecret": "pull", "caConfigMap": "ca" },
            "node": { "files": [{ "path": "/a", "secretKeyRef": { "name": "files", "key": "a" } }] },
        });
        let spec = serde_json::from_value(spec).unwrap();
        let (secrets, maps) = add_references(&spec, Usages::new(), Usages::new());
        let saved = |usage: &Usage<'_>, label: &str| {
            let data =
                json!({ "a": "", "secretKey": "", "tls.key": "", "ca": "-----BEGIN CERTIFICATE" });
            let object = usage.select(
                json!({ "metadata": { "labels": { labels::NODE_FILES: label } }, "data": data }),
            )?;
            Some(
                object["data"]
                    .as_object()?
                    .keys()
                    .cloned()
                    .collect::<String>(),
            )
        };
        assert_eq!(saved(&secrets["files"], "true").unwrap(), "a");
        assert_eq!(saved(&secrets["files"], "false"), None);
        assert_eq!(saved(&secrets["pull"], "true").unwrap(), "secretKey");
        assert_eq!(saved(&maps["ca"], "true").unwrap(), "ca");
        assert_eq!(secrets["pull"].select(Value::Null), None);
    }
}
