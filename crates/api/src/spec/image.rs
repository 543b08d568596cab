//! The source of the root disks.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::{OBJECT_NAME, is_default};

/// Source of the root disks: exactly one of `registry`, `http`, `pvc` and `dataSource`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[x_kube(validation = Rule::new("[has(self.registry), has(self.pvc), has(self.http), has(self.dataSource)].filter(x, x).size() == 1")
    .message("image needs exactly one source: set registry, http, pvc or dataSource"))]
#[x_kube(validation = Rule::new("has(self.registry) || has(self.http) || !(has(self.pullSecret) || has(self.caConfigMap))")
    .message("pullSecret and caConfigMap apply only to a registry or http source: remove them"))]
#[x_kube(validation = Rule::new("!has(self.pullMethod) || self.pullMethod == 'Pod' || (has(self.registry) && !has(self.caConfigMap) && !has(self.pullSecret))")
    .message("pullMethod Node needs a registry source and uses the hosts' credentials and CAs: set registry, and remove pullSecret and caConfigMap"))]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// A container disk in a registry, with tag or digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 500))]
    #[x_kube(validation = Rule::new("self.matches('^[^@]+@sha256:[0-9a-f]{64}$') || self.matches('^[^@]*/[^/:@]+:[A-Za-z0-9_][A-Za-z0-9_.-]*$')")
        .message("image.registry needs a registry and a tag or digest, such as registry.example.com/guest/node:v1.36.3@sha256:<64 hexadecimal digits>"))]
    #[x_kube(validation = Rule::new("self.matches('^[!-~]+$') && !self.contains('//')")
        .message("image.registry must have no scheme or spaces, such as registry.example.com/guest/node:v1.36.3"))]
    pub registry: Option<String>,
    /// A PVC that holds the disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pvc: Option<ImagePvc>,
    /// A file served over HTTP. Needs CDI v1.65 or later, which verifies the checksum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<ImageHttp>,
    /// A CDI DataSource. It is copied once, so later updates of the DataSource do not reach the guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_source: Option<ImageDataSource>,
    /// Secret with the credentials for `registry` or `http`, in CDI's format: the keys `accessKeyId`
    /// (user) and `secretKey` (password). Setting it, or changing the image's server, needs permission
    /// to get the Secret. Changing it replaces no machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub pull_secret: Option<String>,
    /// ConfigMap with the CA certificates of `registry` or `http`. Changing it replaces no machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub ca_config_map: Option<String>,
    /// How to pull from `registry`. `Pod` (the default): with CDI's importer. `Node`: with a host's
    /// container runtime and its credentials, CAs and mirrors. Changing it replaces no machine.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pull_method: PullMethod,
}

impl Image {
    /// Returns whether no source is set, so that the operator bakes the image.
    pub fn is_baked(&self) -> bool {
        is_default(self)
    }

    /// Returns the namespace of `pvc` or `dataSource`, if set.
    pub fn namespace(&self) -> Option<&str> {
        let pvc_namespace = self.pvc.as_ref().and_then(|pvc| pvc.namespace.as_deref());
        pvc_namespace.or_else(|| self.data_source.as_ref()?.namespace.as_deref())
    }
}

/// How an image is pulled from a registry.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PullMethod {
    /// CDI's importer Pod.
    #[default]
    Pod,
    /// The container runtime of a host.
    Node,
}

/// A CDI DataSource that points to a disk image.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
pub struct ImageDataSource {
    /// Name of the DataSource.
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub name: String,
    /// Namespace of the DataSource; it must have the label `guestcluster.dev/shared-images=true`.
    /// Default: the GuestCluster's namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub namespace: Option<String>,
}

/// A PVC that holds a disk image.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ImagePvc {
    /// Name of the PVC.
    #[schemars(transform = crate::rules::object_name)]
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Namespace of the PVC. Default: the GuestCluster's namespace. Any other needs the label
    /// `guestcluster.dev/shared-images=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), pattern(OBJECT_NAME))]
    pub namespace: Option<String>,
}

/// A disk image served over HTTP.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ImageHttp {
    /// HTTP or HTTPS URL of the disk image.
    #[schemars(length(min = 1, max = 1000))]
    #[x_kube(validation = Rule::new("self.matches('^https?://[^/[:space:]]+(/|$)')")
        .message("image.http.url must start with https:// or http:// and a host"))]
    pub url: String,
    /// Checksum of the file, as `sha256:<64 hexadecimal digits>`.
    #[schemars(length(max = 71))]
    #[x_kube(validation = Rule::new("self.matches('^sha256:[0-9a-f]{64}$')")
        .message("image.http.checksum must be sha256:<64 hexadecimal digits>"))]
    pub checksum: String,
}
