//! The registries that the fake imports from: an open one, and one with a login and a private CA.

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::Api;
use serde::Deserialize;

use super::status::Status;
use crate::context::InfraContext;
use crate::node_image::{NodeImage, REPOSITORY};

/// Serves the node images with a certificate of the infrastructure's CA. Hosts are logged in.
pub const PRIVATE_REPOSITORY: &str = "private.registry.local/guest/node";
/// Credentials for the private registry, under the Secret keys that CDI reads.
pub const PRIVATE_LOGIN: [(&str, &str); 2] = [("accessKeyId", "puller"), ("secretKey", "example")];

/// `spec.source.registry` of a DataVolume.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Registry {
    url: String,
    secret_ref: Option<String>,
    cert_config_map: Option<String>,
    pull_method: Option<String>,
}

impl Registry {
    /// Returns the image (`None` with fake VMs), or the status of a failed pull.
    pub async fn open<'a>(
        &self,
        ctx: &'a InfraContext,
        namespace: &str,
    ) -> anyhow::Result<Result<Option<&'a NodeImage>, Status>> {
        let client = &ctx.clients.storage;
        let secrets = Api::<Secret>::namespaced(client.clone(), namespace);
        let maps = Api::<ConfigMap>::namespaced(client.clone(), namespace);
        let secret = match &self.secret_ref {
            Some(name) => secrets.get_opt(name).await?,
            None => None,
        };
        let map = match &self.cert_config_map {
            Some(name) => maps.get_opt(name).await?,
            None => None,
        };
        let ca = std::fs::read_to_string(ctx.run.pki().join("ca.crt"))?;
        if let Err(status) = self.connect(secret, map, &ca) {
            return Ok(Err(status));
        }
        let images: Vec<_> = ctx.options.images().collect();
        let url = self.url.replace(PRIVATE_REPOSITORY, REPOSITORY);
        Ok(match pull(&url, &images) {
            Pulled::Image(image) => Ok(Some(image)),
            Pulled::Fake => Ok(None),
            Pulled::Unknown => Err(self.pull_failed("manifest unknown")),
        })
    }

    fn connect(
        &self,
        secret: Option<Secret>,
        map: Option<ConfigMap>,
        ca: &str,
    ) -> Result<(), Status> {
        // The importer Pod mounts the ConfigMap and takes its environment from the Secret.
        let not_started = |reason, message| Status::stopped("ImportScheduled", reason, message);
        if self.cert_config_map.is_some() && map.is_none() {
            return Err(not_started("ContainerCreating", String::new()));
        }
        let mut logged_in = self.secret_ref.is_some();
        if let Some(name) = &self.secret_ref {
            let invalid = |message| not_started("CreateContainerConfigError", message);
            let secret = secret.ok_or_else(|| invalid(format!("secret \"{name}\" not found")))?;
            let data = secret.data.unwrap_or_default();
            for (key, expected) in PRIVATE_LOGIN {
                let missing = || invalid(format!("couldn't find key {key} in Secret {name}"));
                logged_in &= data.get(key).ok_or_else(missing)?.0 == expected.as_bytes();
            }
        }
        if self.is_pulled_by_host() || !self.url.contains(PRIVATE_REPOSITORY) {
            return Ok(());
        }
        let mut files = map.and_then(|map| map.data).into_iter().flatten();
        if !files.any(|(name, pem)| name.strip_suffix(".crt").is_some() && pem.contains(ca.trim()))
        {
            return Err(self.pull_failed("x509: certificate signed by unknown authority"));
        }
        if !logged_in {
            return Err(self.pull_failed("unauthorized: authentication required"));
        }
        Ok(())
    }

    fn is_pulled_by_host(&self) -> bool {
        self.pull_method.as_deref() == Some("node")
    }

    fn pull_failed(&self, cause: &str) -> Status {
        let failed = format!("failed to pull image: {}", self.url);
        if self.is_pulled_by_host() {
            // CDI does not pass on the kubelet's cause.
            return Status::stopped("ImportScheduled", "ImagePullFailed", failed);
        }
        let message = format!("Unable to process data: {failed}: {cause}");
        Status::stopped("ImportInProgress", "ImagePullFailed", message)
    }
}

/// The result of an image lookup.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Pulled<'a> {
    /// A node image.
    Image(&'a NodeImage),
    /// A placeholder for fake VMs, which boot nothing.
    Fake,
    /// No such image.
    Unknown,
}

/// Looks up `url` by digest or, without one, by version tag.
///
/// With fake VMs there are no images, and any version matches.
fn pull<'a>(url: &str, images: &[&'a NodeImage]) -> Pulled<'a> {
    let reference = url.strip_prefix("docker://").unwrap_or(url);
    let (name, digest) = match reference.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => (reference, None),
    };
    let (repository, tag) = match name.strip_prefix(REPOSITORY) {
        Some(rest) => (REPOSITORY, rest.strip_prefix(':').unwrap_or(rest)),
        None => (name, ""),
    };
    if repository != REPOSITORY {
        return Pulled::Unknown;
    }
    if images.is_empty() {
        return Pulled::Fake;
    }
    let is_named = |image: &&&NodeImage| match digest {
        Some(digest) => image.digest == digest,
        None => image.kubernetes == tag,
    };
    match images.iter().find(is_named) {
        Some(image) => Pulled::Image(image),
        None => Pulled::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::{PRIVATE_REPOSITORY, Pulled, Registry, pull};
    use crate::node_image::NodeImage;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case("docker://registry.local/guest/node@sha256:abc", Some("v1.36.3"))]
    #[case(
        "docker://registry.local/guest/node:v1.36.3@sha256:abc",
        Some("v1.36.3")
    )]
    #[case(
        "docker://registry.local/guest/node:v1.36.3@sha256:def",
        Some("v1.37.2")
    )]
    #[case("docker://registry.local/guest/node:v1.36.3", Some("v1.36.3"))]
    #[case("docker://registry.local/guest/node:v1.37.2", Some("v1.37.2"))]
    #[case("docker://registry.local/guest/node:v1.0.0", None)]
    #[case("docker://registry.local/guest/node@sha256:123", None)]
    #[case("docker://registry.local/guest/nodes:v1.36.3", None)]
    #[case("docker://quay.example/node@sha256:abc", None)]
    fn pulls_only_built_images(#[case] url: &str, #[case] version: Option<&str>) {
        let built = [
            NodeImage::fake("v1.36.3", "sha256:abc"),
            NodeImage::fake("v1.37.2", "sha256:def"),
        ];
        let pulled = match pull(url, &built.each_ref()) {
            Pulled::Image(image) => Some(image.kubernetes.as_str()),
            Pulled::Fake | Pulled::Unknown => None,
        };
        assert_eq!(pulled, version);
    }

    #[test]
    fn fake_vms_accept_any_version() {
        let pulled = pull("docker://registry.local/guest/node:v1.0.0", &[]);
        assert_eq!(pulled, Pulled::Fake);
        let pulled = pull("docker://quay.example/node:v1.0.0", &[]);
        assert_eq!(pulled, Pulled::Unknown);
    }

    #[rstest]
    #[case::login_and_ca("secretKey", "ZXhhbXBsZQ==", "ca.crt", None)]
    #[case::wrong_password("secretKey", "bm8=", "ca.crt", Some("unauthorized"))]
    #[case::docker_config(".dockerconfigjson", "e30=", "ca.crt", Some("find key secretKey"))]
    #[case::wrong_extension("secretKey", "ZXhhbXBsZQ==", "ca.pem", Some("x509"))]
    fn private_registry_requires_login_and_ca(
        #[case] key: &str,
        #[case] password: &str,
        #[case] file: &str,
        #[case] error: Option<&str>,
    ) {
        let source = json!({"url": PRIVATE_REPOSITORY, "secretRef": "s", "certConfigMap": "c"});
        let registry: Registry = serde_json::from_value(source).unwrap();
        let secret = json!({"data": {"accessKeyId": "cHVsbGVy", key: password}});
        let secret = serde_json::from_value(secret).unwrap();
        let map = serde_json::from_value(json!({"data": {file: "PEM"}})).unwrap();
        let outcome = format!("{:?}", registry.connect(secret, map, "PEM"));
        assert!(outcome.contains(error.unwrap_or("Ok(())")), "{outcome}");
    }
}
