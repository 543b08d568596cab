//! The CNI, kube-proxy and the user's manifests.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::Cni;
use super::schema::OBJECT_NAME;

/// Add-ons that the operator installs and maintains in the guest.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[x_kube(validation = Rule::new("!has(self.kubeProxy) || self.kubeProxy || self.cni == 'None'")
    .message("flannel needs kube-proxy: with kubeProxy: false, set cni: None and supply a CNI that replaces it"))]
#[serde(rename_all = "camelCase")]
pub struct Addons {
    /// CNI of the guest: `Flannel` (VXLAN), or `None` to install your own. Changing to `None`
    /// leaves flannel installed but unmanaged.
    #[serde(default)]
    pub cni: Cni,
    /// Overrides the flannel image, for example with a mirror. A change is applied in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 500), pattern("^[-A-Za-z0-9._:/@]+$"))]
    pub flannel_image: Option<String>,
    /// Overrides the image of kube-network-policies. A change is applied in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 500), pattern("^[-A-Za-z0-9._:/@]+$"))]
    pub network_policies_image: Option<String>,
    /// Run metrics-server, for `kubectl top` and Pod autoscaling. It needs signed
    /// `security.kubeletCertificates`. Default: true if `status.defaults` says so, as for a new guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub metrics_server: Option<bool>,
    /// Overrides the image of metrics-server. A change is applied in place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 500), pattern("^[-A-Za-z0-9._:/@]+$"))]
    pub metrics_server_image: Option<String>,
    /// Set to false to leave out kube-proxy, for a CNI that replaces it. A running guest stops it once
    /// all add-ons are ready. A guest that was created without it cannot get it. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kube_proxy: Option<bool>,
    /// Manifests that are applied in the guest and kept in sync. The `AddonsReady` condition
    /// reports the result.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".to_string()]))]
    pub manifests: Vec<AddonManifest>,
}

/// An add-on: the manifests in all keys of a ConfigMap or Secret.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
#[x_kube(validation = Rule::new("has(self.configMap) != has(self.secret)")
    .message("an add-on needs one source: set either configMap or secret"))]
#[serde(rename_all = "camelCase")]
pub struct AddonManifest {
    /// Name of the add-on.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("an add-on name must consist of lowercase letters, digits or '-', such as cert-manager"))]
    pub name: String,
    /// Name of a ConfigMap with the label `guestcluster.dev/addon=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    pub config_map: Option<String>,
    /// Name of a Secret with the label `guestcluster.dev/addon=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    pub secret: Option<String>,
    /// Delete the objects that the add-on created once they are removed from it, or it is removed.
    /// CRDs, Namespaces, PVs, PVCs and their owners are never deleted. Default: true, except for a CNI.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prune: Option<bool>,
    /// Leave the add-on as it is in the guest while the control plane is older than `spec.version`.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub after_upgrade: bool,
    /// Namespace of the source, if not the guest's. Not part of the API: a tenant must not set it.
    #[serde(skip)]
    pub namespace: Option<String>,
}
