//! Installs the Cluster API controllers, with or without CAPK.
//!
//! The upstream manifests are applied with their ServiceAccounts, RBAC and webhooks. The run's CA
//! replaces cert-manager, and each image maps to a local binary.

use std::path::PathBuf;

use anyhow::Context;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::kubectl::Kubectl;
use crate::kubelet::images::{Image, Images};
use crate::pki::Ca;
use crate::tools::ClusterApi;

/// The core provider. The others need its CRDs at start-up.
const CORE: &str = "capi-core";
/// The kubeadm bootstrap provider and the kubeadm control-plane provider.
const KUBEADM: [&str; 2] = ["capi-kubeadm-bootstrap", "capi-kubeadm-control-plane"];
/// The KubeVirt provider.
const CAPK: &str = "capk";

/// cert-manager's CA injection annotation; the value is `namespace/certificate`.
const INJECT_CA_ANNOTATION: &str = "cert-manager.io/inject-ca-from";

/// Entry point of every provider image.
const ENTRY_POINT: &str = "/manager";

/// The Cluster API infrastructure provider to install.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Provider {
    /// The KubeVirt provider of the Cluster API project.
    Capk,
    /// Only CAPK's CRDs, so that another controller can serve them.
    None,
}

/// The Cluster API components to install.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallOptions {
    /// Directory of the binaries.
    bin: PathBuf,
    /// Directory of the manifests.
    objects: PathBuf,
    provider: Provider,
}

impl InstallOptions {
    /// Selects the built components and `provider`.
    pub fn new(built: &ClusterApi, provider: Provider) -> Self {
        Self {
            bin: built.bin.clone(),
            objects: built.objects.clone(),
            provider,
        }
    }
}

/// Installer for the Cluster API controllers.
pub struct Installer<'a> {
    /// The run's CA.
    pub ca: &'a Ca,
    /// kubectl as administrator.
    pub kubectl: &'a Kubectl,
    /// The images that hosts can pull.
    pub images: &'a watch::Sender<Images>,
}

impl Installer<'_> {
    /// Installs all components and waits for their controllers and webhooks. Reinstalling reverts
    /// any changes.
    ///
    /// # Errors
    /// Fails if an object is rejected or a controller does not become available.
    pub async fn install(&self, options: &InstallOptions) -> anyhow::Result<()> {
        self.install_component(options, CORE).await?;
        let kubeadm = KUBEADM.map(|component| self.install_component(options, component));
        futures::future::try_join_all(kubeadm).await?;
        match options.provider {
            Provider::Capk => self.install_component(options, CAPK).await,
            Provider::None => {
                let objects = read_manifests(options, CAPK)?.into_iter();
                let crds = objects.filter(|object| object["kind"] == CRD_KIND);
                self.kubectl.apply(crds.collect()).await
            }
        }
    }

    async fn install_component(
        &self,
        options: &InstallOptions,
        component: &str,
    ) -> anyhow::Result<()> {
        let objects = self.without_cert_manager(read_manifests(options, component)?)?;
        let deployment = objects.iter().find(|object| object["kind"] == "Deployment");
        let deployment = deployment.with_context(|| format!("{component} has no Deployment"))?;
        let image = string_at(deployment, "/spec/template/spec/containers/0/image")?;
        let namespace = format!(
            "--namespace={}",
            string_at(deployment, "/metadata/namespace")?
        );
        let name = format!("deployment/{}", string_at(deployment, "/metadata/name")?);
        self.images.send_modify(|images| {
            let local_image = Image {
                entry_point: ENTRY_POINT.to_owned(),
                binary: options.bin.join(component),
                siblings: &[],
            };
            images.set(image, local_image);
        });
        let wait = [
            "wait",
            &namespace,
            "--for=condition=Available",
            "--timeout=120s",
            &name,
        ];
        self.kubectl.apply(objects.clone()).await?;
        self.kubectl.run(&wait, String::new()).await
    }

    /// Replaces Certificates with Secrets and injects the CA bundle, as cert-manager would.
    fn without_cert_manager(&self, objects: Vec<Value>) -> anyhow::Result<Vec<Value>> {
        let ca = std::fs::read_to_string(self.ca.file())?;
        let mut kept = Vec::new();
        for mut object in objects {
            match object["kind"].as_str() {
                Some("Certificate") => kept.push(self.secret(&object, &ca)?),
                Some("Issuer") => {}
                _ => {
                    inject_ca(&mut object, &ca);
                    kept.push(object);
                }
            }
        }
        Ok(kept)
    }

    /// Issues the Secret for a Certificate.
    fn secret(&self, certificate: &Value, ca: &str) -> anyhow::Result<Value> {
        let name = string_at(certificate, "/spec/secretName")?;
        let names = certificate["spec"]["dnsNames"].as_array();
        let names = names.into_iter().flatten().filter_map(Value::as_str);
        let leaf = self
            .ca
            .issue(name, name, names.map(str::to_owned).collect())?;
        Ok(json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": {"name": name, "namespace": string_at(certificate, "/metadata/namespace")?},
            "type": "kubernetes.io/tls",
            "stringData": {
                "tls.crt": std::fs::read_to_string(leaf.certificate)?,
                "tls.key": std::fs::read_to_string(leaf.key)?,
                "ca.crt": ca,
            },
        }))
    }
}

const CRD_KIND: &str = "CustomResourceDefinition";

fn read_manifests(options: &InstallOptions, component: &str) -> anyhow::Result<Vec<Value>> {
    let file = options.objects.join(format!("{component}.json"));
    let bytes = std::fs::read(&file).with_context(|| format!("read {}", file.display()))?;
    serde_json::from_slice(&bytes).with_context(|| format!("parse {}", file.display()))
}

/// Sets `caBundle` on an object that has the CA injection annotation.
fn inject_ca(object: &mut Value, ca: &str) {
    let annotations = object.pointer_mut("/metadata/annotations");
    let annotation = annotations
        .and_then(Value::as_object_mut)
        .and_then(|annotations| annotations.remove(INJECT_CA_ANNOTATION));
    if annotation.is_none() {
        return;
    }
    let bundle = STANDARD.encode(ca);
    if let Some(client) = object.pointer_mut("/spec/conversion/webhook/clientConfig") {
        client["caBundle"] = json!(bundle);
    }
    let webhooks = object.get_mut("webhooks").and_then(Value::as_array_mut);
    for webhook in webhooks.into_iter().flatten() {
        webhook["clientConfig"]["caBundle"] = json!(bundle);
    }
}

fn string_at<'a>(object: &'a Value, path: &str) -> anyhow::Result<&'a str> {
    let found = object.pointer(path).and_then(Value::as_str);
    found.with_context(|| {
        format!(
            "no {path} in {} {}",
            object["kind"], object["metadata"]["name"]
        )
    })
}

#[cfg(test)]
mod tests {
    use super::{INJECT_CA_ANNOTATION, inject_ca};
    use serde_json::{Value, json};

    fn annotated(mut object: Value) -> Value {
        object["metadata"] = json!({"annotations": {INJECT_CA_ANNOTATION: "ns/cert"}});
        object
    }

    #[test]
    fn injects_ca_into_crds_and_webhooks() {
        let mut crd = annotated(json!({"spec": {"conversion": {"webhook": {"clientConfig": {}}}}}));
        inject_ca(&mut crd, "pem");
        let client = &crd["spec"]["conversion"]["webhook"]["clientConfig"];
        assert_eq!(client["caBundle"], "cGVt");
        let mut webhooks = annotated(json!({"webhooks": [{"clientConfig": {"service": {}}}]}));
        inject_ca(&mut webhooks, "pem");
        assert_eq!(webhooks["webhooks"][0]["clientConfig"]["caBundle"], "cGVt");
        assert!(
            webhooks["metadata"]["annotations"]
                .as_object()
                .unwrap()
                .is_empty()
        );
    }

    #[test]
    fn skips_objects_without_annotation() {
        let before = json!({"metadata": {"name": "a"}, "webhooks": [{"clientConfig": {}}]});
        let mut after = before.clone();
        inject_ca(&mut after, "pem");
        assert_eq!(after, before);
    }
}
