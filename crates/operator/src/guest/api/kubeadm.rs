//! Updates a guest's kubeadm-config and add-ons.

use guestcluster_api::labels;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::digest::{self, RENDER};
use guestcluster_planner::model::version::parse_version;
use k8s_openapi::api::apps::v1::{DaemonSet, Deployment};
use k8s_openapi::api::core::v1::{ConfigMap, PodTemplateSpec};
use kube::api::{ObjectMeta, Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use super::GuestApi;
use crate::error::Error;

const NAMESPACE: &str = "kube-system";
const KUBEADM_CONFIG: &str = "kubeadm-config";
const DEFAULT_REPOSITORY: &str = "registry.k8s.io";

/// CoreDNS version by Kubernetes minor (`CoreDNSVersion` in kubeadm's `constants.go`). The default
/// Corefile stays valid across each step.
const CORE_DNS: [(&str, &str); 7] = [
    ("v1.31.", "v1.11.3"),
    ("v1.32.", "v1.11.3"),
    ("v1.33.", "v1.12.0"),
    ("v1.34.", "v1.12.1"),
    ("v1.35.", "v1.13.1"),
    ("v1.36.", "v1.14.2"),
    ("v1.37.", "v1.14.6"),
];

impl GuestApi<'_> {
    /// Returns the digest of the applied ClusterConfiguration and the applied add-on revision.
    pub(super) async fn configuration(
        &self,
        client: &Client,
    ) -> Result<(Option<String>, Option<String>), Error> {
        let api = Api::<ConfigMap>::namespaced(client.clone(), NAMESPACE);
        let found = self.calls.read(&api, KUBEADM_CONFIG).await;
        let found = found.map_err(Error::Guest)?;
        let annotation = |key: &str| found.as_ref()?.annotations().get(key).cloned();
        let is_intact = found.as_ref().is_some_and(is_intact);
        Ok((
            annotation(RENDER).filter(|_| is_intact),
            annotation(labels::ADDONS),
        ))
    }

    /// Writes the ClusterConfiguration that control-plane joins read.
    pub async fn write_configuration(&self, digest: &str, text: &str) -> Result<(), Error> {
        let mut map = kubeadm_config(RENDER, digest);
        map.annotations_mut()
            .insert(labels::CONTENT.to_owned(), digest::digest(text, 16));
        map.data = Some([("ClusterConfiguration".to_owned(), text.to_owned())].into());
        self.apply_configuration(labels::managers::GUEST, map).await
    }

    /// Upgrades kube-proxy and CoreDNS, and follows `spec.imageRepository`. Skips an add-on that was
    /// removed or runs a differently named image.
    pub async fn sync_addons(&self, desired: &Desired) -> Result<(), Error> {
        let (_, applied) = self.configuration(&self.client().await?).await?;
        if let Some(previous) = applied
            .as_deref()
            .and_then(|revision| revision.rsplit(':').next())
        {
            self.upgrade_addon_settings(previous, desired).await?;
        }
        // Removing the field restores the default.
        let default = applied
            .filter(|revision| revision.contains(':'))
            .map(|_| DEFAULT_REPOSITORY);
        let repository = desired.image_repository.as_deref().or(default);
        self.set_addon_images(&desired.version, repository, &desired.addons_revision())
            .await
    }

    async fn set_addon_images(
        &self,
        version: &str,
        repository: Option<&str>,
        revision: &str,
    ) -> Result<(), Error> {
        let client = self.client().await?;
        let proxies = Api::<DaemonSet>::namespaced(client.clone(), NAMESPACE);
        let proxy = self.calls.read(&proxies, "kube-proxy").await;
        if let Some(proxy) = proxy.map_err(Error::Guest)? {
            let template = proxy.spec.map(|spec| spec.template);
            if let Some(patch) = image_patch(template.as_ref(), "kube-proxy", version, repository) {
                let patched = self.calls.patch(&proxies, "kube-proxy", patch).await;
                patched.map_err(Error::Guest)?;
            }
        }
        let core_dns = CORE_DNS
            .iter()
            .find(|(minor, _)| version.starts_with(minor));
        let servers = Api::<Deployment>::namespaced(client, NAMESPACE);
        let server = self.calls.read(&servers, "coredns").await;
        if let (Some((_, tag)), Some(server)) = (core_dns, server.map_err(Error::Guest)?) {
            let template = server.spec.map(|spec| spec.template);
            if let Some(patch) = image_patch(template.as_ref(), "coredns", tag, repository) {
                let patched = self.calls.patch(&servers, "coredns", patch).await;
                patched.map_err(Error::Guest)?;
            }
        }
        let map = kubeadm_config(labels::ADDONS, revision);
        self.apply_configuration(labels::managers::GUEST_ADDONS, map)
            .await
    }

    async fn apply_configuration(&self, manager: &str, map: ConfigMap) -> Result<(), Error> {
        let api = Api::<PartialObjectMeta<ConfigMap>>::namespaced(self.client().await?, NAMESPACE);
        let params = PatchParams::apply(manager).force();
        let patch = Patch::Apply(&map);
        let call = format!("apply {KUBEADM_CONFIG}");
        let applied = self
            .calls
            .with_timeout(call, api.patch(KUBEADM_CONFIG, &params, &patch));
        applied.await.map_err(Error::Guest).map(drop)
    }
}

/// Returns whether the configuration is as the operator wrote it. Older releases left no digest.
fn is_intact(map: &ConfigMap) -> bool {
    let text = map
        .data
        .as_ref()
        .and_then(|data| data.get("ClusterConfiguration"));
    let written = map.annotations().get(labels::CONTENT);
    text.is_some_and(|text| written.is_none_or(|digest| *digest == digest::digest(text, 16)))
}

fn kubeadm_config(annotation: &str, value: &str) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(KUBEADM_CONFIG.to_owned()),
            annotations: Some([(annotation.to_owned(), value.to_owned())].into()),
            ..ObjectMeta::default()
        },
        ..ConfigMap::default()
    }
}

/// Builds a patch for the image called `name`, or `None` if it is absent or up to date.
fn image_patch(
    template: Option<&PodTemplateSpec>,
    name: &str,
    tag: &str,
    repository: Option<&str>,
) -> Option<Value> {
    let containers = &template?.spec.as_ref()?.containers;
    let mut indexed = containers.iter().enumerate();
    let (index, image) = indexed.find_map(|(index, container)| {
        let image = container.image.as_deref()?;
        let (repository, _) = image.rsplit_once(':')?;
        let is_named = repository.rsplit('/').next() == Some(name);
        is_named.then_some((index, image))
    })?;
    let installed = image.rsplit_once(':')?.1;
    // CoreDNS is versioned separately, and the Corefile may rely on a release that the user chose.
    let is_older = parse_version(installed).is_some_and(|old| Some(old) < parse_version(tag));
    if name == "coredns" && installed != tag && !is_older {
        return None;
    }
    let desired = match (repository, name) {
        (None, _) => format!("{}:{tag}", image.rsplit_once(':')?.0),
        // kubeadm nests CoreDNS only in its default repository.
        (Some(DEFAULT_REPOSITORY), "coredns") => {
            format!("{DEFAULT_REPOSITORY}/coredns/coredns:{tag}")
        }
        (Some(repository), _) => format!("{repository}/{name}:{tag}"),
    };
    let path = format!("/spec/template/spec/containers/{index}/image");
    (image != desired).then(|| {
        json!([
            { "op": "test", "path": path, "value": image },
            { "op": "replace", "path": path, "value": desired },
        ])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn template(image: &str) -> PodTemplateSpec {
        let container = json!({ "name": "c", "image": image });
        serde_json::from_value(json!({ "spec": { "containers": [container] } })).unwrap()
    }

    #[test]
    fn detects_edited_configuration() {
        let mut map = kubeadm_config(labels::CONTENT, &digest::digest("ours", 16));
        assert!(!is_intact(&map));
        for (text, expected) in [("ours", true), ("edited", false)] {
            map.data = Some([("ClusterConfiguration".to_owned(), text.to_owned())].into());
            assert_eq!(is_intact(&map), expected);
        }
    }

    #[test]
    fn kubeadm_config_apply_claims_only_its_annotation() {
        let expected = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": { "name": "kubeadm-config", "annotations": { "a": "b" } },
        });
        assert_eq!(json!(kubeadm_config("a", "b")), expected);
    }

    #[test]
    fn upgrade_keeps_custom_registry() {
        let own = template("mirror.example.com:5000/k8s/kube-proxy:v1.36.3");
        let patch = image_patch(Some(&own), "kube-proxy", "v1.37.2", None).unwrap();
        assert_eq!(
            patch[1]["value"],
            "mirror.example.com:5000/k8s/kube-proxy:v1.37.2"
        );
    }

    #[test]
    fn coredns_follows_image_repository() {
        let old = template("old.example.com/coredns:v1");
        let image = |repository| {
            image_patch(Some(&old), "coredns", "v1", Some(repository)).unwrap()[1]["value"].take()
        };
        assert_eq!(
            image("new.example.com/k8s"),
            "new.example.com/k8s/coredns:v1"
        );
        assert_eq!(
            image(DEFAULT_REPOSITORY),
            "registry.k8s.io/coredns/coredns:v1"
        );
    }

    #[test]
    fn never_downgrades_coredns() {
        for (installed, upgrades) in [
            ("v1.9.4", true),
            ("v1.14.10", false),
            ("v1.14.6-vendor.1", false),
            ("latest", false),
        ] {
            let old = template(&format!("registry.k8s.io/coredns/coredns:{installed}"));
            let patch = image_patch(Some(&old), "coredns", "v1.14.6", None);
            assert_eq!(patch.is_some(), upgrades, "{installed}");
        }
    }

    #[test]
    fn skips_current_and_replaced_images() {
        let current = template("registry.k8s.io/coredns/coredns:v1.14.6");
        assert_eq!(
            image_patch(Some(&current), "coredns", "v1.14.6", None),
            None
        );
        let other = template("quay.io/cilium/proxy:v1");
        assert_eq!(
            image_patch(Some(&other), "kube-proxy", "v1.37.2", None),
            None
        );
    }
}
