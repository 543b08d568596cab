//! Builds Kubernetes' e2e suite on demand.

use std::path::PathBuf;

use anyhow::Result;

use super::catalogue::{Module, binary};
use super::{Binaries, assemble, build};
use crate::progress::Progress;

const MODULE: Module = Module::plain(
    "conformance",
    &[
        binary("e2e.test", "k8s.io/kubernetes/test/e2e"),
        binary("ginkgo", "github.com/onsi/ginkgo/v2/ginkgo"),
        binary("agnhost", "k8s.io/kubernetes/test/images/agnhost"),
        binary("nnp", "k8s.io/kubernetes/test/images/nonewprivs"),
        binary("sample-apiserver", "k8s.io/sample-apiserver"),
    ],
);

/// Builds the suite, its runner and the programs of its images, unless they are cached.
pub(crate) fn ensure_conformance(progress: &Progress) -> Result<Binaries> {
    let (root, digest) = assemble("conformance", &[&MODULE], progress)?;
    let bin = root.join("bin");
    Ok(Binaries { bin, digest })
}

/// Downloads Kubernetes' source, and returns its directory.
pub(crate) fn kubernetes_source() -> Result<PathBuf> {
    build::download(&MODULE, "k8s.io/kubernetes")
}
