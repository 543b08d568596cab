//! The binaries of every Kubernetes minor that guests may run.

use std::fs;

use anyhow::Result;

use super::catalogue::{Module, NEXT_ETCD, NEXT_KUBERNETES, etcd, kubernetes};
use super::{
    Binaries, KUBERNETES_VERSION, NEXT_KUBERNETES_VERSION, Release, assemble, ensure_node,
};
use crate::cache::{Cache, KeyBuilder};
use crate::conda;
use crate::progress::Progress;

/// The minor before the infrastructure's. conda-forge has those before it.
pub const PREVIOUS_KUBERNETES_VERSION: &str = "v1.35.12";

const PREVIOUS_KUBERNETES: Module = Module::plain(
    "kubernetes-1.35",
    &kubernetes(&[
        (
            "k8s.io/component-base/version.gitVersion",
            PREVIOUS_KUBERNETES_VERSION,
        ),
        ("k8s.io/component-base/version.gitMajor", "1"),
        ("k8s.io/component-base/version.gitMinor", "35"),
    ]),
);
/// The patch through which an upgrade to etcd 3.6 passes. conda-forge has no such patch.
pub const LAST_WITH_ETCD_3_5_VERSION: &str = "v1.33.13";

const LAST_WITH_ETCD_3_5: Module = Module::plain(
    "kubernetes-1.33",
    &kubernetes(&[
        (
            "k8s.io/component-base/version.gitVersion",
            LAST_WITH_ETCD_3_5_VERSION,
        ),
        ("k8s.io/component-base/version.gitMajor", "1"),
        ("k8s.io/component-base/version.gitMinor", "33"),
    ]),
);
const ETCD_3_5: Module = Module::plain("etcd-3.5", &etcd());

/// Returns a node's binaries, with the Kubernetes of `version` and the minor of etcd that goes with it.
pub fn ensure_release(version: &str, progress: &Progress) -> Result<Binaries> {
    if version == Release::Prebuilt.version() {
        return ensure_node(Release::Prebuilt, progress);
    }
    let built = |modules: &[&Module]| {
        assemble("releases", modules, progress).map(|(root, _)| root.join("bin"))
    };
    let mut sources = match version {
        KUBERNETES_VERSION => Vec::new(),
        NEXT_KUBERNETES_VERSION => vec![built(&[&NEXT_KUBERNETES, &NEXT_ETCD])?],
        PREVIOUS_KUBERNETES_VERSION => vec![built(&[&PREVIOUS_KUBERNETES])?],
        LAST_WITH_ETCD_3_5_VERSION => vec![built(&[&LAST_WITH_ETCD_3_5])?],
        _ => {
            let packages = ["server", "node", "client"]
                .map(|part| format!("kubernetes-{part}={}", &version[1..]));
            let names = kubernetes(&[]).map(|binary| binary.name);
            vec![conda::binaries(
                "conda-kubernetes",
                &packages.join(" "),
                &names,
                progress,
            )?]
        }
    };
    if version < "v1.34" {
        sources.push(built(&[&ETCD_3_5])?);
    }
    sources.push(ensure_node(Release::Current, progress)?.bin);
    let key = KeyBuilder::default()
        .input("sources", format!("{sources:?}"))
        .key();
    let bin = Cache::open()?.ensure("releases", &key, progress, |dir| {
        for source in &sources {
            for entry in fs::read_dir(source)? {
                let name = entry?.file_name();
                // As in upstream's etcd images of these releases.
                let is_missing = name == "etcdutl" && version <= "v1.34.0";
                if !is_missing && !dir.join(&name).exists() {
                    fs::hard_link(source.join(&name), dir.join(&name))?;
                }
            }
        }
        Ok(())
    })?;
    Ok(Binaries {
        bin,
        digest: key.to_string(),
    })
}
