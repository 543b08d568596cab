//! The pinned versions, and the binaries built from each Go module.

use super::common;
use super::crds::{self, CrdSource};
use crate::progress::Progress;

/// The Kubernetes version of the infrastructure and the default node image.
pub const KUBERNETES_VERSION: &str = "v1.36.3";
/// The version of Kubernetes that guests are upgraded to.
pub const NEXT_KUBERNETES_VERSION: &str = "v1.37.2";
/// The Kubernetes version of [`Release::Prebuilt`].
pub const PREBUILT_KUBERNETES_VERSION: &str = "v1.34.3";
/// The version of KubeVirt.
pub const KUBEVIRT_VERSION: &str = "v1.8.4";
/// The version of etcd.
pub const ETCD_VERSION: &str = "v3.6.15";
/// The etcd version for the next Kubernetes minor.
pub const NEXT_ETCD_VERSION: &str = "v3.7.3";
/// The version of containerd.
pub const CONTAINERD_VERSION: &str = "v2.4.2";
/// The version of CoreDNS.
pub const COREDNS_VERSION: &str = "v1.14.2";
/// The CoreDNS version for the next Kubernetes minor.
pub const NEXT_COREDNS_VERSION: &str = "v1.14.6";
/// The version of flannel.
pub const FLANNEL_VERSION: &str = "v0.27.4";
/// The version of MetalLB.
pub(crate) const METALLB_VERSION: &str = "v0.16.2";
/// The version of Helm.
pub const HELM_VERSION: &str = "v4.2.4";

/// A Kubernetes release with a node image. Upgrade tests need two consecutive minors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Release {
    /// An older minor that need not be compiled, for the demo and the group `smoke`.
    Prebuilt,
    /// The minor that the infrastructure otherwise runs.
    #[default]
    Current,
    /// The minor after it.
    Next,
}

impl Release {
    /// Returns the release that is soonest ready, and says so if that is not the usual one.
    pub fn quickest(from_source: bool, progress: &Progress) -> Self {
        if from_source || !crate::conda::is_available() {
            return Self::Current;
        }
        progress.note(&format!(
            "Using Kubernetes {PREBUILT_KUBERNETES_VERSION} and Helm from conda-forge; \
             --from-source compiles {KUBERNETES_VERSION} instead."
        ));
        Self::Prebuilt
    }

    /// Returns the version, with the `v` prefix.
    pub fn version(self) -> &'static str {
        match self {
            Self::Prebuilt => PREBUILT_KUBERNETES_VERSION,
            Self::Current => KUBERNETES_VERSION,
            Self::Next => NEXT_KUBERNETES_VERSION,
        }
    }

    /// Returns the release that guests upgrade from.
    pub fn previous(self) -> Option<Self> {
        match self {
            Self::Prebuilt | Self::Current => None,
            Self::Next => Some(Self::Current),
        }
    }

    /// Returns the modules that provide a node's binaries.
    pub(super) fn node_modules(self) -> Vec<&'static Module> {
        let control_plane = match self {
            Self::Prebuilt => [&PREBUILT_KUBERNETES, &common::ETCD, &common::COREDNS],
            Self::Current => [&KUBERNETES, &ETCD, &COREDNS],
            Self::Next => [&NEXT_KUBERNETES, &NEXT_ETCD, &NEXT_COREDNS],
        };
        let runtime = match self {
            Self::Prebuilt => [&common::CONTAINERD, &common::FLANNEL, &common::CRICTL],
            Self::Current | Self::Next => [&CONTAINERD, &FLANNEL, &CRI_TOOLS],
        };
        [&control_plane[..], &runtime, &[&PAUSE]].concat()
    }

    /// Returns the modules of an infrastructure of this release, which crate tests use too.
    pub(super) fn infrastructure_modules(self) -> Vec<&'static Module> {
        let own = match self {
            Self::Prebuilt => [self.node_modules(), vec![&PREBUILT_HELM]].concat(),
            Self::Current | Self::Next => {
                vec![&KUBERNETES, &ETCD, &COREDNS, &HELM, &common::CONTAINERD]
            }
        };
        let crds = [&common::CDI_CRDS, &crds::CLUSTER_API, &crds::CAPK];
        [&[&common::KUBEVIRT][..], &own, &crds].concat()
    }
}

/// The Go module that pins Kubernetes and the clients that reuse its compiled packages.
const SHARED_SOURCE: &str = "kubernetes";

/// A set of binaries and CRDs that is built and cached together.
pub(super) struct Module {
    /// Name of the cache entry.
    pub(super) name: &'static str,
    /// The Go module under `tests/tools` that pins the sources.
    pub(super) source: &'static str,
    /// Whether its binaries have C code, which is then linked statically.
    pub(super) cgo: bool,
    /// The binaries, in build order.
    pub(super) binaries: &'static [Binary],
    /// The CRDs that the module provides.
    pub(super) crds: Option<CrdSource>,
    /// The packages of conda-forge that have the binaries, which are then not compiled.
    pub(super) prebuilt: Option<&'static str>,
}

impl Module {
    /// Returns a module without cgo or CRDs.
    pub(super) const fn plain(name: &'static str, binaries: &'static [Binary]) -> Self {
        Self {
            name,
            source: name,
            cgo: false,
            binaries,
            crds: None,
            prebuilt: None,
        }
    }

    /// Like [`Self::plain`], for binaries pinned in [`SHARED_SOURCE`].
    const fn shared(name: &'static str, binaries: &'static [Binary]) -> Self {
        Self {
            source: SHARED_SOURCE,
            ..Self::plain(name, binaries)
        }
    }
}

/// A Go binary.
pub(super) struct Binary {
    /// The output file name. One that ends in `.test` is the package's test binary.
    pub(super) name: &'static str,
    /// The main package.
    pub(super) package: &'static str,
    /// Version variables set with `-ldflags -X`. kubeadm and kubectl reject a server without a
    /// valid version.
    pub(super) variables: Variables,
}

pub(super) type Variables = &'static [(&'static str, &'static str)];

pub(super) const fn binary(name: &'static str, package: &'static str) -> Binary {
    versioned(name, package, &[])
}

pub(super) const fn versioned(
    name: &'static str,
    package: &'static str,
    variables: Variables,
) -> Binary {
    Binary {
        name,
        package,
        variables,
    }
}

pub(super) const fn kubernetes(variables: Variables) -> [Binary; 7] {
    [
        versioned(
            "kube-apiserver",
            "k8s.io/kubernetes/cmd/kube-apiserver",
            variables,
        ),
        versioned(
            "kube-controller-manager",
            "k8s.io/kubernetes/cmd/kube-controller-manager",
            variables,
        ),
        versioned(
            "kube-scheduler",
            "k8s.io/kubernetes/cmd/kube-scheduler",
            variables,
        ),
        versioned("kubeadm", "k8s.io/kubernetes/cmd/kubeadm", variables),
        versioned("kubectl", "k8s.io/kubernetes/cmd/kubectl", variables),
        versioned("kubelet", "k8s.io/kubernetes/cmd/kubelet", variables),
        versioned("kube-proxy", "k8s.io/kubernetes/cmd/kube-proxy", variables),
    ]
}

pub(super) const fn etcd() -> [Binary; 3] {
    [
        binary("etcd", "go.etcd.io/etcd/server/v3"),
        binary("etcdctl", "go.etcd.io/etcd/etcdctl/v3"),
        binary("etcdutl", "go.etcd.io/etcd/etcdutl/v3"),
    ]
}

const PREBUILT_KUBERNETES: Module = Module {
    prebuilt: Some("kubernetes-server=1.34.3 kubernetes-node=1.34.3 kubernetes-client=1.34.3"),
    ..Module::plain("kubernetes-prebuilt", &kubernetes(&[]))
};

const PREBUILT_HELM: Module = Module {
    prebuilt: Some("kubernetes-helm=4.2.0"),
    ..Module::plain("helm-prebuilt", HELM.binaries)
};

const KUBERNETES: Module = Module::plain(
    "kubernetes",
    &kubernetes(&[
        (
            "k8s.io/component-base/version.gitVersion",
            KUBERNETES_VERSION,
        ),
        ("k8s.io/component-base/version.gitMajor", "1"),
        ("k8s.io/component-base/version.gitMinor", "36"),
    ]),
);

pub(super) const NEXT_KUBERNETES: Module = Module::plain(
    "kubernetes-next",
    &kubernetes(&[
        (
            "k8s.io/component-base/version.gitVersion",
            NEXT_KUBERNETES_VERSION,
        ),
        ("k8s.io/component-base/version.gitMajor", "1"),
        ("k8s.io/component-base/version.gitMinor", "37"),
    ]),
);

pub(super) const ETCD: Module = Module::plain("etcd", &etcd());
pub(super) const NEXT_ETCD: Module = Module::plain("etcd-next", &etcd());

const COREDNS: Module = Module::shared(
    "coredns",
    &[binary(
        "coredns",
        "guestcluster.dev/tests/tools/kubernetes/coredns",
    )],
);
const NEXT_COREDNS: Module = Module::plain(
    "coredns-next",
    &[binary("coredns", "github.com/coredns/coredns")],
);

pub(super) const CSI: Module = Module::plain(
    "csi",
    &[
        binary(
            "csi-provisioner",
            "github.com/kubernetes-csi/external-provisioner/v6/cmd/csi-provisioner",
        ),
        binary(
            "csi-attacher",
            "github.com/kubernetes-csi/external-attacher/v4/cmd/csi-attacher",
        ),
        binary(
            "csi-resizer",
            "github.com/kubernetes-csi/external-resizer/v2/cmd/csi-resizer",
        ),
        binary(
            "csi-node-driver-registrar",
            "github.com/kubernetes-csi/node-driver-registrar/cmd/csi-node-driver-registrar",
        ),
    ],
);

pub(super) const SNAPSHOTTER: Module = Module {
    crds: Some(CrdSource::Published {
        module: "github.com/kubernetes-csi/external-snapshotter/client/v8",
        dirs: &["config/crd"],
    }),
    ..Module::plain(
        "snapshotter",
        &[
            binary(
                "csi-snapshotter",
                "github.com/kubernetes-csi/external-snapshotter/v8/cmd/csi-snapshotter",
            ),
            binary(
                "snapshot-controller",
                "github.com/kubernetes-csi/external-snapshotter/v8/cmd/snapshot-controller",
            ),
        ],
    )
};

pub(super) const METALLB: Module = Module {
    crds: Some(CrdSource::Published {
        module: "go.universe.tf/metallb",
        dirs: &["config/manifests"],
    }),
    ..Module::plain(
        "metallb",
        &[
            binary("controller", "go.universe.tf/metallb/controller"),
            binary("speaker", "go.universe.tf/metallb/speaker"),
        ],
    )
};

const CONTAINERD_VARIABLES: Variables = &[(
    "github.com/containerd/containerd/v2/version.Version",
    CONTAINERD_VERSION,
)];

pub(super) const CONTAINERD: Module = Module::plain(
    "containerd",
    &[
        versioned(
            "containerd",
            "github.com/containerd/containerd/v2/cmd/containerd",
            CONTAINERD_VARIABLES,
        ),
        versioned(
            "containerd-shim-runc-v2",
            "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2",
            CONTAINERD_VARIABLES,
        ),
        versioned(
            "ctr",
            "github.com/containerd/containerd/v2/cmd/ctr",
            CONTAINERD_VARIABLES,
        ),
    ],
);

pub(super) const FLANNEL: Module = Module {
    cgo: true,
    ..Module::shared(
        "flannel",
        &[versioned(
            "flanneld",
            "github.com/flannel-io/flannel",
            &[(
                "github.com/flannel-io/flannel/pkg/version.Version",
                FLANNEL_VERSION,
            )],
        )],
    )
};

const CRI_TOOLS: Module = Module::shared(
    "cri-tools",
    &[versioned(
        "crictl",
        "sigs.k8s.io/cri-tools/cmd/crictl",
        &[("sigs.k8s.io/cri-tools/pkg/version.Version", "v1.36.0")],
    )],
);

const HELM: Module = Module::shared(
    "helm",
    &[versioned(
        "helm",
        "helm.sh/helm/v4/cmd/helm",
        &[("helm.sh/helm/v4/internal/version.version", HELM_VERSION)],
    )],
);

const PAUSE: Module = Module::plain(
    "pause",
    &[binary("pause", "guestcluster.dev/tests/tools/pause")],
);

/// The modules needed to generate the clusterctl components file.
pub(super) const PACKAGING: &[&Module] = &[&HELM, &crds::CAPK];

#[cfg(test)]
mod tests;
