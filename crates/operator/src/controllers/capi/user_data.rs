//! Writes user-data Secrets, and scrubs their keys and tokens after bootstrap.

use guestcluster_api::labels;
use guestcluster_cluster_api::capi as names;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::Target;
use guestcluster_cluster_api::serve::user_data;
use guestcluster_pki::SecretData;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};

use super::Context;
use super::infra_cluster::InfraCluster;
use crate::error::Error;
use crate::secrets::body::secret_body;

/// The Secret key that KubeVirt reads.
pub(super) const USER_DATA_KEY: &str = "userdata";
/// Defined by the Cluster API bootstrap contract.
const BOOTSTRAP_DATA_KEY: &str = "value";
/// Key in the SSH key Secret.
const PUBLIC_KEY: &str = "pub";

impl Context {
    /// Writes or scrubs a machine's user-data.
    pub(super) async fn write_user_data(
        &self,
        key: &NamespacedName,
        infra_cluster: &InfraCluster,
        action: &Action,
    ) -> Result<(), Error> {
        let (namespace, (metadata, data)) = match action {
            Action::WriteUserData {
                machine,
                namespace,
                bootstrap,
                ssh_keys,
            } => {
                let keys = ssh_keys.as_deref();
                let parts = self
                    .initial_user_data(key, machine, namespace, bootstrap, keys)
                    .await?;
                (namespace, parts)
            }
            Action::ScrubUserData {
                machine,
                secret,
                joined,
                address,
            } => {
                let mut parts = scrubbed_user_data(key, infra_cluster, machine, secret).await?;
                let annotations = &mut parts.0["annotations"];
                annotations[names::JOINED] = json!(joined);
                if let Some(address) = address {
                    annotations[names::KNOWN_ADDRESS] = json!(address);
                }
                (&secret.namespace, parts)
            }
            _ => return Ok(()),
        };
        let body = secret_body(metadata, names::SECRET_TYPE, &data);
        infra_cluster
            .apply::<PartialObjectMeta<Secret>, _>(key, namespace, &body)
            .await
    }

    /// Builds the metadata and data of a user-data Secret.
    async fn initial_user_data(
        &self,
        key: &NamespacedName,
        machine: &str,
        namespace: &str,
        bootstrap: &str,
        ssh_keys: Option<&str>,
    ) -> Result<(Value, SecretData), Error> {
        let data = self.secrets.read(&key.namespace, bootstrap).await?;
        let document = user_data::with_unpinned_mac(entry(&data, bootstrap, BOOTSTRAP_DATA_KEY)?);
        let document = match ssh_keys {
            None => document,
            Some(name) => {
                let keys = self.secrets.read(&key.namespace, name).await?;
                let public = String::from_utf8_lossy(entry(&keys, name, PUBLIC_KEY)?).into_owned();
                user_data::with_user(&document, &public)
                    .map_err(|error| render_error(machine, &error))?
            }
        };
        let secret = NamespacedName::new(&key.namespace, bootstrap);
        let copied = self.stores.secrets.get(&secret);
        let mut merged = copied.map_or_default(|secret| secret.labels().clone());
        merged.extend(machine_labels(key, machine));
        let metadata = json!({
            "name": names::user_data_secret(bootstrap), "namespace": namespace, "labels": merged,
        });
        Ok((metadata, SecretData::from_iter([(USER_DATA_KEY, document)])))
    }
}

/// Builds the scrubbed Secret, with UID and resourceVersion preconditions.
async fn scrubbed_user_data(
    key: &NamespacedName,
    infra_cluster: &InfraCluster,
    machine: &str,
    secret: &Target,
) -> Result<(Value, SecretData), Error> {
    let data = infra_cluster
        .reader
        .read(&secret.namespace, &secret.name)
        .await?;
    let document = entry(&data, &secret.name, USER_DATA_KEY)?;
    let document = user_data::scrubbed(document).map_err(|error| render_error(machine, &error))?;
    let name = NamespacedName::new(&secret.namespace, &secret.name);
    let live = infra_cluster.secrets.get(&name);
    let mut merged = live.map_or_default(|live| live.labels().clone());
    merged.extend(machine_labels(key, machine));
    let metadata = json!({
        "name": secret.name,
        "namespace": secret.namespace,
        "uid": secret.uid,
        "resourceVersion": secret.resource_version,
        "labels": merged,
        "annotations": { labels::SCRUBBED: "true", names::FOR_EACH_START: "true" },
    });
    Ok((metadata, SecretData::from_iter([(USER_DATA_KEY, document)])))
}

/// Returns the labels that identify a machine's Secret in any namespace.
fn machine_labels(key: &NamespacedName, machine: &str) -> [(String, String); 3] {
    [
        (labels::CAPI_CLUSTER, &*key.name),
        (names::MACHINE_NAME, machine),
        (names::MACHINE_NAMESPACE, &*key.namespace),
    ]
    .map(|(label, value)| (label.to_owned(), value.to_owned()))
}

fn entry<'a>(data: &'a SecretData, secret: &str, key: &str) -> Result<&'a [u8], Error> {
    let missing = || Error::Gone(format!("Secret {secret} has no key {key}"));
    data.get(key).ok_or_else(missing)
}

fn render_error(machine: &str, error: &user_data::Error) -> Error {
    Error::FirstBoot {
        machine: machine.to_owned(),
        reason: error.to_string(),
    }
}
