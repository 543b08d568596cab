//! Builds Cilium on demand.

use std::path::PathBuf;

use anyhow::Result;

use super::catalogue::{Module, Variables, versioned};
use super::{Binaries, assemble, build};
use crate::progress::Progress;

pub(crate) const CILIUM_VERSION: &str = "1.20.6";
const VARIABLES: Variables = &[(
    "github.com/cilium/cilium/pkg/version.ciliumVersion",
    CILIUM_VERSION,
)];

const MODULE: Module = Module::plain(
    "cilium",
    &[
        versioned("cilium-agent", "github.com/cilium/cilium/daemon", VARIABLES),
        versioned(
            "cilium-operator-generic",
            "github.com/cilium/cilium/operator",
            VARIABLES,
        ),
        versioned(
            "cilium-dbg",
            "github.com/cilium/cilium/cilium-dbg",
            VARIABLES,
        ),
        versioned(
            "cilium-cni",
            "github.com/cilium/cilium/plugins/cilium-cni",
            VARIABLES,
        ),
        versioned(
            "cilium-health-responder",
            "github.com/cilium/cilium/cilium-health/responder",
            VARIABLES,
        ),
        versioned(
            "cilium-mount",
            "github.com/cilium/cilium/tools/mount",
            VARIABLES,
        ),
        versioned(
            "cilium-sysctlfix",
            "github.com/cilium/cilium/tools/sysctlfix",
            VARIABLES,
        ),
    ],
);

/// Builds the programs unless they are cached. Also returns the source, which has the chart and the BPF code.
pub(crate) fn ensure_cilium(progress: &Progress) -> Result<(Binaries, PathBuf)> {
    let (root, digest) = assemble("cilium", &[&MODULE], progress)?;
    let bin = root.join("bin");
    Ok((
        Binaries { bin, digest },
        build::download(&MODULE, "github.com/cilium/cilium")?,
    ))
}
