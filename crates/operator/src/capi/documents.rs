//! The documents that machines boot from, with keys and tokens until these have done their work.

use guestcluster_api::labels;
use guestcluster_bridge::capi as names;
use guestcluster_bridge::serve::{Action, Target, user_data};
use guestcluster_pki::SecretData;
use guestcluster_shell::NamespacedName;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};

use super::Context;
use super::site::Site;
use crate::error::Error;
use crate::secret_body::secret_body;

/// Key of the document in the Secret that a machine boots from, as KubeVirt wants it.
pub(super) const USER_DATA: &str = "userdata";
/// Key of the document in a bootstrap Secret, by Cluster API's contract.
const BOOTSTRAP: &str = "value";
/// Key of the public key in a Secret of SSH keys.
const PUBLIC_KEY: &str = "pub";

impl Context {
    /// Writes a machine's document, or takes out of it what is secret.
    pub(super) async fn write_user_data(
        &self,
        key: &NamespacedName,
        (site, action): (&Site, &Action),
    ) -> Result<(), Error> {
        let (namespace, body) = match action {
            Action::WriteUserData {
                machine,
                namespace,
                bootstrap,
                ssh_keys,
            } => {
                let keys = ssh_keys.as_deref();
                let place = (machine.as_str(), namespace.as_str());
                let made = self.boot_document(key, place, (bootstrap, keys)).await?;
                (namespace, made)
            }
            Action::ScrubUserData {
                machine,
                secret,
                joined,
                address,
            } => {
                let mut made = scrubbed_document(key, site, (machine, secret)).await?;
                let annotations = &mut made.0["annotations"];
                annotations[names::JOINED] = json!(joined);
                if let Some(address) = address {
                    annotations[names::KNOWN_ADDRESS] = json!(address);
                }
                (&secret.namespace, made)
            }
            _ => return Ok(()),
        };
        let (metadata, data) = body;
        let body = secret_body(metadata, names::SECRET_TYPE, &data);
        let placed = (namespace.as_str(), &body);
        site.apply::<PartialObjectMeta<Secret>, _>(key, placed)
            .await
    }

    /// Metadata and data of the Secret that a machine boots from.
    async fn boot_document(
        &self,
        key: &NamespacedName,
        (machine, namespace): (&str, &str),
        (bootstrap, ssh_keys): (&str, Option<&str>),
    ) -> Result<(Value, SecretData), Error> {
        let data = self.secrets.read(&key.namespace, bootstrap).await?;
        let document = user_data::with_unpinned_mac(entry(&data, (bootstrap, BOOTSTRAP))?);
        let document = match ssh_keys {
            None => document,
            Some(name) => {
                let keys = self.secrets.read(&key.namespace, name).await?;
                let public =
                    String::from_utf8_lossy(entry(&keys, (name, PUBLIC_KEY))?).into_owned();
                user_data::with_user(&document, &public)
                    .map_err(|error| first_boot(machine, &error))?
            }
        };
        let secret = NamespacedName::new(&key.namespace, bootstrap);
        let copied = self.stores.secrets.get(&secret);
        let copied = copied
            .map(|secret| secret.labels().clone())
            .unwrap_or_default();
        let mut all = copied;
        all.extend(own_labels(key, machine));
        let metadata = json!({
            "name": names::user_data_secret(bootstrap), "namespace": namespace, "labels": all,
        });
        Ok((metadata, SecretData::from_iter([(USER_DATA, document)])))
    }
}

/// The same without what is secret, for exactly the Secret that was seen.
async fn scrubbed_document(
    key: &NamespacedName,
    site: &Site,
    (machine, secret): (&str, &Target),
) -> Result<(Value, SecretData), Error> {
    let data = site.reader.read(&secret.namespace, &secret.name).await?;
    let document = entry(&data, (&secret.name, USER_DATA))?;
    let document = user_data::scrubbed(document).map_err(|error| first_boot(machine, &error))?;
    let name = NamespacedName::new(&secret.namespace, &secret.name);
    let live = site.secrets.get(&name);
    let mut all = live.map(|live| live.labels().clone()).unwrap_or_default();
    all.extend(own_labels(key, machine));
    let metadata = json!({
        "name": secret.name,
        "namespace": secret.namespace,
        "uid": secret.uid,
        "resourceVersion": secret.resource_version,
        "labels": all,
        "annotations": { labels::SCRUBBED: "true", names::FOR_EACH_START: "true" },
    });
    Ok((metadata, SecretData::from_iter([(USER_DATA, document)])))
}

/// Labels by which a machine's Secret is found, wherever it is.
fn own_labels(key: &NamespacedName, machine: &str) -> [(String, String); 3] {
    [
        (names::CLUSTER_NAME, &*key.name),
        (names::MACHINE_NAME, machine),
        (names::MACHINE_NAMESPACE, &*key.namespace),
    ]
    .map(|(label, value)| (label.to_owned(), value.to_owned()))
}

fn entry<'a>(data: &'a SecretData, (secret, key): (&str, &str)) -> Result<&'a [u8], Error> {
    let missing = || Error::Gone(format!("the Secret {secret} has no key {key}"));
    data.get(key).ok_or_else(missing)
}

fn first_boot(machine: &str, error: &user_data::Error) -> Error {
    Error::FirstBoot {
        machine: machine.to_owned(),
        reason: error.to_string(),
    }
}
