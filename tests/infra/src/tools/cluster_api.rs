//! Builds the Cluster API and CAPK controllers and their manifests on demand.
//!
//! The manifests are rendered with kustomize from the same Go modules, as in a release, so that the
//! CRDs carry their contract labels.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;

use super::build::module_dir;
use super::catalogue::{Module, Variables, binary, versioned};
use super::{assemble, ensure};
use crate::build_command::{child_command, run};
use crate::cache::{Cache, KeyBuilder};
use crate::progress::Progress;

/// The version of Cluster API.
pub const CLUSTER_API_VERSION: &str = "v1.14.2";
/// The version of the KubeVirt provider.
pub const CAPK_VERSION: &str = "v0.11.2";

const VARIABLES: Variables = &[
    (
        "sigs.k8s.io/cluster-api/version.gitVersion",
        CLUSTER_API_VERSION,
    ),
    ("sigs.k8s.io/cluster-api/version.gitMajor", "1"),
    ("sigs.k8s.io/cluster-api/version.gitMinor", "14"),
];

const CLUSTER_API: Module = Module::plain(
    "cluster-api",
    &[
        versioned("capi-core", "sigs.k8s.io/cluster-api/core", VARIABLES),
        versioned(
            "capi-kubeadm-bootstrap",
            "sigs.k8s.io/cluster-api/bootstrap/kubeadm",
            VARIABLES,
        ),
        versioned(
            "capi-kubeadm-control-plane",
            "sigs.k8s.io/cluster-api/controlplane/kubeadm",
            VARIABLES,
        ),
        versioned(
            "clusterctl",
            "sigs.k8s.io/cluster-api/cmd/clusterctl",
            VARIABLES,
        ),
    ],
);

const CAPK: Module = Module::plain(
    "capk",
    &[binary("capk", "sigs.k8s.io/cluster-api-provider-kubevirt")],
);

/// (binary, directory under `tests/tools`, Go module, kustomization path) for each controller.
const KUSTOMIZATIONS: [(&str, &str, &str, &str); 4] = [
    (
        "capi-core",
        "cluster-api",
        "sigs.k8s.io/cluster-api",
        "core/config/default",
    ),
    (
        "capi-kubeadm-bootstrap",
        "cluster-api",
        "sigs.k8s.io/cluster-api",
        "bootstrap/kubeadm/config/default",
    ),
    (
        "capi-kubeadm-control-plane",
        "cluster-api",
        "sigs.k8s.io/cluster-api",
        "controlplane/kubeadm/config/default",
    ),
    (
        "capk",
        "capk",
        "sigs.k8s.io/cluster-api-provider-kubevirt",
        "config/default",
    ),
];

/// Cluster API's binaries and manifests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterApi {
    /// Directory of `capi-core`, `capi-kubeadm-bootstrap`, `capi-kubeadm-control-plane`, `capk` and
    /// `clusterctl`.
    pub bin: PathBuf,
    /// Directory of `<binary>.json` files, each a list of objects in apply order.
    pub objects: PathBuf,
}

/// Builds Cluster API and CAPK unless they are cached. Has the same requirements as [`ensure`].
pub fn ensure_cluster_api(progress: &Progress) -> Result<ClusterApi> {
    let kubectl = ensure(progress)?.binaries.path("kubectl");
    let (root, digest) = assemble("cluster-api-programs", &[&CLUSTER_API, &CAPK], progress)?;
    let key = KeyBuilder::default()
        .input("programs", digest)
        .input("how", include_str!("cluster_api.rs"))
        .key();
    let objects = Cache::open()?.ensure("cluster-api-objects", &key, progress, |dir| {
        write_objects(&kubectl, dir, progress)
    })?;
    Ok(ClusterApi {
        bin: root.join("bin"),
        objects,
    })
}

fn write_objects(kubectl: &Path, dir: &Path, progress: &Progress) -> Result<()> {
    for (binary, module, go_module, kustomization) in KUSTOMIZATIONS {
        let step = progress.step(format!("render the manifests of {binary}"));
        let source = source_dir(module, go_module)?.join(kustomization);
        let text = run(child_command(kubectl).arg("kustomize").arg(&source))?;
        let text = text.replace("${CLUSTER_TOPOLOGY:=false}", "true");
        let objects = serde_saphyr::from_multiple::<Value>(&with_defaults(&text))
            .with_context(|| format!("parse the manifests of {binary}"))?;
        let file = dir.join(format!("{binary}.json"));
        fs::write(&file, serde_json::to_vec(&objects)?)?;
        step.done(&format!("{} objects", objects.len()));
    }
    Ok(())
}

/// Returns the source directory of `go_module` at the version in `tests/tools/<pinned_by>`.
fn source_dir(pinned_by: &str, go_module: &str) -> Result<PathBuf> {
    let mut go = child_command("go");
    let go = go.current_dir(module_dir(pinned_by));
    let output = run(go
        .env("GOWORK", "off")
        .args(["mod", "download", "-json", go_module]))?;
    let output: Value = serde_json::from_str(&output)?;
    let dir = output["Dir"].as_str();
    let dir = dir.with_context(|| format!("Go has no sources of {go_module}"))?;
    Ok(dir.into())
}

/// Replaces each `${NAME:=default}` by its default, as clusterctl does where the variable is not set.
fn with_defaults(text: &str) -> String {
    let mut replaced = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        replaced.push_str(before);
        let expression = after.split_once('}');
        let default =
            expression.and_then(|(inside, tail)| Some((inside.split_once(":=")?.1, tail)));
        if let Some((default, tail)) = default {
            replaced.push_str(default);
            rest = tail;
        } else {
            replaced.push_str("${");
            rest = after;
        }
    }
    replaced.push_str(rest);
    replaced
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn substitutes_defaults() {
        for (text, expected) in [
            ("--a=${A:=:8443},${B:=true}.", "--a=:8443,true."),
            ("${A}", "${A}"),
            ("$(A) ${A", "$(A) ${A"),
        ] {
            assert_eq!(with_defaults(text), expected);
        }
    }

    #[test]
    fn versions_match_go_mod() {
        for (module, path, version) in [
            (
                "cluster-api",
                "sigs.k8s.io/cluster-api",
                CLUSTER_API_VERSION,
            ),
            (
                "capk",
                "sigs.k8s.io/cluster-api-provider-kubevirt",
                CAPK_VERSION,
            ),
        ] {
            let pins = fs::read_to_string(module_dir(module).join("go.mod")).unwrap();
            assert!(pins.contains(&format!("\t{path} {version}")), "{module}");
        }
    }

    #[test]
    fn binaries_are_pinned_as_tools() {
        for module in [CLUSTER_API, CAPK] {
            let pins = fs::read_to_string(module_dir(module.name).join("go.mod")).unwrap();
            for binary in module.binaries {
                assert!(pins.contains(binary.package), "{}", binary.package);
            }
        }
    }
}
