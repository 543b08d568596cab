//! Reads unwatched objects of the infrastructure cluster.

pub(crate) mod claims;
pub(crate) mod console;

use std::collections::BTreeMap;

use guestcluster_runtime::apply::{Object, Writer};
use guestcluster_runtime::error::Error;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::{Api, Client, Resource, ResourceExt};

/// A kind that a store can hold.
pub trait Cached: Object + Send + Sync + 'static {}
impl<K: Object + Send + Sync + 'static> Cached for K {}

pub trait Namespaced: Cached<Scope = NamespaceResourceScope> {}
impl<K: Cached<Scope = NamespaceResourceScope>> Namespaced for K {}

#[derive(Clone, Copy)]
pub(crate) struct InfraApi<'a> {
    pub client: &'a Client,
    /// Applies a timeout to each call.
    pub writer: &'a Writer,
}

impl InfraApi<'_> {
    pub fn api<K: Namespaced>(self, namespace: &str) -> Api<K> {
        Api::namespaced(self.client.clone(), namespace)
    }

    pub async fn read<K: Namespaced>(
        self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<K>, Error> {
        self.writer.read(&self.api(namespace), name).await
    }
}

pub(crate) fn has_label(object: &impl Resource, label: &str) -> bool {
    object
        .labels()
        .get(label)
        .is_some_and(|value| value == "true")
}

/// Without the label, a tenant could have the operator copy or mount any object of the namespace.
/// A missing and an unlabelled object get the same message, so that status reveals no names.
pub(crate) fn opted_in<K: Namespaced>(
    object: Option<K>,
    name: &str,
    label: &str,
) -> Result<K, String> {
    let kind = K::kind(&());
    object
        .filter(|object| has_label(object, label))
        .ok_or_else(|| format!("{kind} {name} does not exist or lacks the label {label}=true"))
}

pub(crate) type Data = BTreeMap<String, Vec<u8>>;

pub(crate) fn secret_data(secret: Secret) -> Data {
    let entries = secret.data.into_iter().flatten();
    entries.map(|(key, bytes)| (key, bytes.0)).collect()
}

pub(crate) fn config_map_data(map: ConfigMap) -> Data {
    let texts = map.data.into_iter().flatten();
    let binary = map.binary_data.into_iter().flatten();
    let texts = texts.map(|(key, text)| (key, text.into_bytes()));
    texts
        .chain(binary.map(|(key, bytes)| (key, bytes.0)))
        .collect()
}
