//! Site profiles: models of the platforms that ship KubeVirt, from the files in `sites`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::conda;
use crate::kubectl::Kubectl;
use crate::progress::Progress;

const FILES: [(&str, &str); 5] = [
    ("cozystack", include_str!("../sites/cozystack.yaml")),
    ("harvester", include_str!("../sites/harvester.yaml")),
    ("k3s", include_str!("../sites/k3s.yaml")),
    ("openshift", include_str!("../sites/openshift.yaml")),
    ("talos", include_str!("../sites/talos.yaml")),
];

/// How a site differs from the plain local infrastructure, which is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Site {
    /// The platform, as `check` names it. In lower case, it names the file.
    pub platform: String,
    /// The release of the control plane, from conda-forge.
    kubernetes: Option<String>,
    /// The version that KubeVirt reports. Its binaries stay the same.
    kubevirt: Option<String>,
    pub(crate) os_image: Option<String>,
    /// Plugins that the API server enables besides its defaults.
    pub(crate) admission_plugins: Vec<String>,
    /// API groups that exist, each with a placeholder kind.
    api_groups: Vec<String>,
    /// How LoadBalancer Services get addresses.
    pub allocator: Allocator,
    /// A Service gets none before it has a backend, unless it has kube-vip's annotation.
    pub(crate) address_needs_backend: bool,
    /// Merge patches, by the arguments with which kubectl finds the object. `nodes` is each host.
    patches: BTreeMap<String, Value>,
    /// Further objects, such as the policies that stand in for webhooks.
    objects: Vec<Value>,
    /// The kubectl commands with which the platform empties HOST.
    pub drain: Vec<String>,
    /// Those with which it returns HOST to service.
    pub undrain: Vec<String>,
}

/// Which addresses the fake load balancer assigns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Allocator {
    /// The requested one, or else a free one.
    #[default]
    Pool,
    /// Only a requested one.
    OnRequest,
    /// Those of the hosts, including the API server's. kube-proxy then captures the port there.
    Hosts,
}

impl Site {
    /// Returns the names of the profiles.
    pub fn names() -> [&'static str; FILES.len()] {
        FILES.map(|(name, _)| name)
    }

    pub(crate) fn load(name: &str) -> Result<Self> {
        let file = FILES.iter().find(|(own, _)| *own == name);
        let (_, text) = file.with_context(|| format!("there is no site profile {name}"))?;
        serde_saphyr::from_str(text).with_context(|| format!("site profile {name} is invalid"))
    }

    /// Returns the directory of the binaries that replace the usual ones.
    pub(crate) fn control_plane(&self, progress: &Progress) -> Result<Option<PathBuf>> {
        let names = [
            "kube-apiserver",
            "kube-controller-manager",
            "kube-scheduler",
        ];
        let install = |version| {
            conda::binaries(
                "site-kubernetes",
                &format!("kubernetes-server={version}"),
                &names,
                progress,
            )
        };
        self.kubernetes.as_ref().map(install).transpose()
    }

    pub(crate) fn kubevirt_version(&self) -> &str {
        self.kubevirt
            .as_deref()
            .unwrap_or(crate::tools::KUBEVIRT_VERSION)
    }

    pub(crate) async fn install(
        &self,
        kubectl: &Kubectl,
        hosts: &[crate::hosts::Host],
    ) -> Result<()> {
        for (target, patch) in &self.patches {
            let patch = patch.to_string();
            let mut arguments = vec!["patch", "--type=merge", "--patch", &patch];
            arguments.extend(target.split(' '));
            arguments.extend(
                hosts
                    .iter()
                    .filter(|_| target == "nodes")
                    .map(|host| &*host.name),
            );
            kubectl.run(&arguments, String::new()).await?;
        }
        let crds = self.api_groups.iter().map(|group| placeholder_crd(group));
        let objects: Vec<_> = crds.chain(self.objects.clone()).collect();
        if objects.is_empty() {
            return Ok(());
        }
        kubectl.apply(objects).await
    }
}

fn placeholder_crd(group: &str) -> Value {
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("placeholders.{group}") },
        "spec": {
            "group": group, "scope": "Cluster", "names": { "kind": "Placeholder", "plural": "placeholders" },
            "versions": [{ "name": "v1", "served": true, "storage": true, "schema": { "openAPIV3Schema": { "type": "object" } } }],
        },
    })
}

#[cfg(test)]
mod tests {
    use super::Site;

    #[test]
    fn every_profile_parses_and_has_a_drain() {
        for name in Site::names() {
            let site = Site::load(name).unwrap();
            assert_eq!(site.platform.to_lowercase(), name);
            assert!(!site.drain.is_empty() && !site.undrain.is_empty());
        }
    }
}
