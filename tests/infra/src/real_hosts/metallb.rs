//! MetalLB in layer 2 mode, the load balancer of real hosts.

use std::path::PathBuf;

use anyhow::Result;
use serde_json::json;

use super::Installer;
use super::images::{self, Image};
use crate::addresses;
use crate::progress::Progress;
use crate::tools::{self, METALLB_VERSION};

const REPOSITORY: &str = "registry.local/metallb";
const NAMESPACE: &str = "metallb-system";

/// Builds the images unless they are cached, and returns them with upstream's manifest.
pub(super) fn build(progress: &Progress) -> Result<(Vec<Image>, PathBuf)> {
    let (binaries, manifest) = tools::ensure_metallb(progress)?;
    let names = ["controller", "speaker"];
    let names = names.map(|name| (name, format!("{REPOSITORY}/{name}:{METALLB_VERSION}")));
    let images = images::of_binaries("metallb-images", &binaries, &names, progress)?;
    Ok((images, manifest))
}

impl Installer<'_> {
    /// Applies upstream's manifest, and announces the load balancer addresses.
    pub(crate) async fn metallb(&self) -> Result<()> {
        let manifest = std::fs::read_to_string(&self.real.metallb)?;
        let manifest = manifest.replace("quay.io/metallb", REPOSITORY);
        self.kubectl.apply_text(manifest).await?;
        // The controller also serves the webhook for the objects below.
        let controller = format!("--namespace={NAMESPACE} deployment/controller");
        self.wait_for("Available", &controller).await?;
        let range = [1, 254].map(addresses::load_balancer);
        let pool = json!({"addresses": [format!("{}-{}", range[0], range[1])]});
        let objects = [("IPAddressPool", pool), ("L2Advertisement", json!({}))];
        let objects = objects.map(|(kind, spec)| {
            let metadata = json!({"name": "default", "namespace": NAMESPACE});
            json!({"apiVersion": "metallb.io/v1beta1", "kind": kind, "metadata": metadata, "spec": spec})
        });
        // kube-proxy may not know the webhook's endpoint yet.
        let mut retries = 0..30;
        while let Err(error) = self.kubectl.apply(objects.to_vec()).await {
            retries.next().ok_or(error)?;
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
        Ok(())
    }
}
