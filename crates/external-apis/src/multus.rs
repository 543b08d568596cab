//! Multus: `k8s.cni.cncf.io/v1`.

use k8s_openapi::NamespaceResourceScope;
use kube::core::ObjectMeta;
use serde::Deserialize;

/// A NetworkAttachmentDefinition. The derive macro does not fit, because `spec` may be absent.
#[derive(Deserialize, Clone, Debug, Default, PartialEq)]
pub struct NetworkAttachmentDefinition {
    /// Metadata.
    pub metadata: ObjectMeta,
    /// Spec.
    #[serde(default)]
    pub spec: AttachmentSpec,
}

/// Spec of a NetworkAttachmentDefinition.
#[derive(Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct AttachmentSpec {
    /// CNI configuration as JSON. Empty if it is in a file on the hosts.
    #[serde(default)]
    pub config: String,
}

impl k8s_openapi::Resource for NetworkAttachmentDefinition {
    const API_VERSION: &'static str = "k8s.cni.cncf.io/v1";
    const GROUP: &'static str = "k8s.cni.cncf.io";
    const KIND: &'static str = "NetworkAttachmentDefinition";
    const VERSION: &'static str = "v1";
    const URL_PATH_SEGMENT: &'static str = "network-attachment-definitions";
    type Scope = NamespaceResourceScope;
}

impl k8s_openapi::Metadata for NetworkAttachmentDefinition {
    type Ty = ObjectMeta;

    fn metadata(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn metadata_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}
