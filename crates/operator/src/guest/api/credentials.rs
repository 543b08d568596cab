//! The guest's side of a revocation and a rotation.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guestcluster_api::labels;
use guestcluster_pki::BootstrapToken;
use guestcluster_planner::features::credentials::ADMIN_BINDING;
use guestcluster_planner::model::keys::Keys;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::{DeleteParams, Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use super::GuestApi;
use super::endpoint::{CLUSTER_INFO, parse};
use super::finalizers::ensure_not_held;
use crate::error::Error;

/// Precedes a token's ID in the keys of `cluster-info`.
const SIGNATURE_PREFIX: &str = "jws-kubeconfig-";
/// API servers only ever add CAs to it, and recreate it when it is deleted.
const EXTENSION_CAS: &str = "extension-apiserver-authentication";

pub(super) fn keys(cluster_info: &ConfigMap, annotation: &str) -> Keys {
    Keys::parse(
        cluster_info
            .annotations()
            .get(annotation)
            .map(String::as_str),
    )
}

impl GuestApi<'_> {
    /// Returns the group in the operator's ClusterRoleBinding, if that has no other subject.
    pub(super) async fn admin_group(&self, client: &Client) -> Result<Option<String>, Error> {
        let api = Api::<ClusterRoleBinding>::all(client.clone());
        let binding = self
            .calls
            .read(&api, ADMIN_BINDING)
            .await
            .map_err(Error::Guest)?;
        Ok(
            match binding.and_then(|binding| binding.subjects).as_deref() {
                Some([subject]) if subject.kind == "Group" => {
                    Some(format!("{:.253}", subject.name))
                }
                _ => None,
            },
        )
    }

    /// Makes joins trust the CAs in `bundle`.
    pub(crate) async fn publish_cas(&self, bundle: &str, keys: Keys) -> Result<(), Error> {
        let info = self.cluster_info(&self.client().await?).await?;
        let data = info.data.unwrap_or_default();
        let text = data.get(CLUSTER_INFO.key);
        let mut config =
            parse(text.ok_or_else(|| Error::Gone("the guest has no cluster-info".to_owned()))?)?;
        for cluster in config
            .clusters
            .iter_mut()
            .filter_map(|named| named.cluster.as_mut())
        {
            cluster.certificate_authority_data = Some(STANDARD.encode(bundle));
        }
        // A join waits for a missing signature, but fails on an outdated one.
        let signatures = data.keys().filter(|key| key.starts_with(SIGNATURE_PREFIX));
        let mut data: Value = signatures.map(|key| (key, Value::Null)).collect();
        data[CLUSTER_INFO.key] = json!(json!(config).to_string());
        let version = info.metadata.resource_version;
        let metadata = json!({ "resourceVersion": version, "annotations": { labels::KEYS: keys.to_string() } });
        self.patch_cluster_info(json!({ "metadata": metadata, "data": data }))
            .await
    }

    /// Adds the token's signature, which lets its machine join. kube-controller-manager writes the
    /// same one, but needs several seconds to start in a new guest.
    pub(crate) async fn sign_cluster_info(&self, token: &BootstrapToken) -> Result<(), Error> {
        let info = self.cluster_info(&self.client().await?).await?;
        let data = info.data.unwrap_or_default();
        let key = format!("{SIGNATURE_PREFIX}{}", token.id());
        let (Some(kubeconfig), None) = (data.get(CLUSTER_INFO.key), data.get(&key)) else {
            return Ok(());
        };
        self.patch_cluster_info(json!({
            "metadata": { "resourceVersion": info.metadata.resource_version },
            "data": { key: token.sign(kubeconfig) },
        }))
        .await
    }

    /// Makes aggregated API servers forget the old CAs, and records the end of the rotation.
    pub(crate) async fn finish_rotation(&self, keys: Keys) -> Result<(), Error> {
        let (api, params) = (
            Api::<ConfigMap>::namespaced(self.client().await?, "kube-system"),
            DeleteParams::default(),
        );
        let deletion = api.delete(EXTENSION_CAS, &params);
        match self
            .calls
            .with_timeout(format!("delete ConfigMap {EXTENSION_CAS}"), deletion)
            .await
        {
            Err(error) if !error.is_not_found() => return Err(Error::Guest(error)),
            Err(_) => {}
            Ok(deleted) => (deleted.left().iter())
                .try_for_each(|map| ensure_not_held("ConfigMap", &map.metadata))?,
        }
        let annotations = json!({ labels::KEYS_RETIRED: keys.to_string() });
        self.patch_cluster_info(json!({ "metadata": { "annotations": annotations } }))
            .await
    }

    async fn patch_cluster_info(&self, patch: Value) -> Result<(), Error> {
        let api = Api::<ConfigMap>::namespaced(self.client().await?, CLUSTER_INFO.namespace);
        let (params, patch) = (PatchParams::default(), Patch::Merge(patch));
        let patched = api.patch_metadata(CLUSTER_INFO.name, &params, &patch);
        let call = format!("patch ConfigMap {}", CLUSTER_INFO.name);
        self.calls
            .with_timeout(call, patched)
            .await
            .map_err(Error::Guest)
            .map(drop)
    }
}
