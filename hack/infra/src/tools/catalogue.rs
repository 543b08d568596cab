//! The pinned versions, and the binaries built from each Go module.

use super::crds::{self, CrdSource};

/// The Kubernetes version of the infrastructure and the default node image.
pub const KUBERNETES_VERSION: &str = "v1.36.3";
/// The version of Kubernetes that guests are upgraded to.
pub const NEXT_KUBERNETES_VERSION: &str = "v1.37.2";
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

/// A Kubernetes minor with a node image. Upgrade tests need two consecutive minors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// The minor that the infrastructure runs.
    Current,
    /// The minor after it.
    Next,
}

impl Release {
    /// Returns the version, with the `v` prefix.
    pub fn version(self) -> &'static str {
        match self {
            Self::Current => KUBERNETES_VERSION,
            Self::Next => NEXT_KUBERNETES_VERSION,
        }
    }

    /// Returns the release that guests upgrade from.
    pub fn previous(self) -> Option<Self> {
        match self {
            Self::Current => None,
            Self::Next => Some(Self::Current),
        }
    }

    /// Returns the modules that provide a node's binaries.
    pub(super) fn node_modules(self) -> [&'static Module; 7] {
        let [kubernetes, etcd, coredns] = match self {
            Self::Current => [&KUBERNETES, &ETCD, &COREDNS],
            Self::Next => [&NEXT_KUBERNETES, &NEXT_ETCD, &NEXT_COREDNS],
        };
        [
            kubernetes,
            etcd,
            &CONTAINERD,
            coredns,
            &FLANNEL,
            &CRI_TOOLS,
            &PAUSE,
        ]
    }
}

/// The Go module that pins Kubernetes and the clients that reuse its compiled packages.
pub(super) const SHARED_SOURCE: &str = "kubernetes";

/// A set of binaries and CRDs that is built and cached together.
pub(super) struct Module {
    /// Name of the cache entry.
    pub(super) name: &'static str,
    /// The Go module under `hack/tools` that pins the sources.
    pub(super) source: &'static str,
    /// Whether its binaries have C code, which is then linked statically.
    pub(super) cgo: bool,
    /// The binaries, in build order.
    pub(super) binaries: &'static [Binary],
    /// The CRDs that the module provides.
    pub(super) crds: Option<CrdSource>,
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

const ETCD: Module = Module::plain("etcd", &etcd());
pub(super) const NEXT_ETCD: Module = Module::plain("etcd-next", &etcd());

const COREDNS: Module = Module::shared(
    "coredns",
    &[binary(
        "coredns",
        "guestcluster.dev/hack/tools/kubernetes/coredns",
    )],
);
const NEXT_COREDNS: Module = Module::plain(
    "coredns-next",
    &[binary("coredns", "github.com/coredns/coredns")],
);

pub(super) const KUBEVIRT: Module = Module::plain(
    "kubevirt",
    &[
        binary("virt-api", "kubevirt.io/kubevirt/cmd/virt-api"),
        binary(
            "virt-controller",
            "kubevirt.io/kubevirt/cmd/virt-controller",
        ),
        binary(
            "kubevirt-objects",
            "guestcluster.dev/hack/tools/kubevirt/objects",
        ),
    ],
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

const CONTAINERD: Module = Module::plain(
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

const FLANNEL: Module = Module {
    name: "flannel",
    source: SHARED_SOURCE,
    cgo: true,
    binaries: &[versioned(
        "flanneld",
        "github.com/flannel-io/flannel",
        &[(
            "github.com/flannel-io/flannel/pkg/version.Version",
            FLANNEL_VERSION,
        )],
    )],
    crds: None,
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

const CDI_CRDS: Module = Module {
    name: "cdi-crds",
    source: "cdi-crds",
    cgo: false,
    binaries: &[binary(
        "controller-gen",
        "sigs.k8s.io/controller-tools/cmd/controller-gen",
    )],
    crds: Some(CrdSource::Generated(
        "kubevirt.io/containerized-data-importer-api/pkg/apis/core/v1beta1",
    )),
};

const PAUSE: Module = Module::plain(
    "pause",
    &[binary("pause", "guestcluster.dev/hack/tools/pause")],
);

/// The infrastructure's modules, largest first so that a lack of disk or memory shows early.
pub(super) const INFRASTRUCTURE: &[&Module] = &[
    &KUBERNETES,
    &KUBEVIRT,
    &ETCD,
    &CONTAINERD,
    &COREDNS,
    &FLANNEL,
    &CRI_TOOLS,
    &HELM,
    &CDI_CRDS,
    &crds::CLUSTER_API,
    &crds::CAPK,
    &PAUSE,
];

/// The modules needed to generate the clusterctl components file.
pub(super) const PACKAGING: &[&Module] = &[&HELM, &crds::CAPK];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::build::module_dir;

    const RELEASES: [Release; 2] = [Release::Current, Release::Next];

    fn pins(module: &str) -> String {
        std::fs::read_to_string(module_dir(module).join("go.mod")).unwrap()
    }

    fn sets() -> Vec<Vec<&'static Module>> {
        let nodes = RELEASES.map(|release| release.node_modules().to_vec());
        [INFRASTRUCTURE.to_vec(), vec![&CSI, &SNAPSHOTTER, &METALLB]]
            .into_iter()
            .chain(nodes)
            .collect()
    }

    #[test]
    fn versions_match_go_mod() {
        for (module, path, version) in [
            ("kubernetes", "k8s.io/kubernetes", KUBERNETES_VERSION),
            (
                "kubernetes-next",
                "k8s.io/kubernetes",
                NEXT_KUBERNETES_VERSION,
            ),
            ("conformance", "k8s.io/kubernetes", KUBERNETES_VERSION),
            ("kubevirt", "kubevirt.io/kubevirt", KUBEVIRT_VERSION),
            ("metallb", "go.universe.tf/metallb", METALLB_VERSION),
            ("etcd", "go.etcd.io/etcd/server/v3", ETCD_VERSION),
            ("etcd-next", "go.etcd.io/etcd/server/v3", NEXT_ETCD_VERSION),
            (
                "containerd",
                "github.com/containerd/containerd/v2",
                CONTAINERD_VERSION,
            ),
            (SHARED_SOURCE, "github.com/coredns/coredns", COREDNS_VERSION),
            (
                "coredns-next",
                "github.com/coredns/coredns",
                NEXT_COREDNS_VERSION,
            ),
            (
                SHARED_SOURCE,
                "github.com/flannel-io/flannel",
                FLANNEL_VERSION,
            ),
            (SHARED_SOURCE, "helm.sh/helm/v4", HELM_VERSION),
            (SHARED_SOURCE, "sigs.k8s.io/cri-tools", "v1.36.0"),
        ] {
            assert!(
                pins(module).contains(&format!("{path} {version}")),
                "{module} pins a different version of {path}"
            );
        }
    }

    #[test]
    fn binaries_are_pinned_as_tools() {
        for module in sets().concat() {
            let pins = pins(module.source);
            for binary in module
                .binaries
                .iter()
                .filter(|binary| binary.name != "pause")
            {
                assert!(
                    pins.contains(binary.package),
                    "{} does not name {}",
                    module.name,
                    binary.package
                );
            }
        }
    }

    #[test]
    fn binary_names_are_unique() {
        for set in sets() {
            let mut names: Vec<&str> = set
                .iter()
                .flat_map(|module| module.binaries)
                .map(|binary| binary.name)
                .collect();
            let count = names.len();
            names.sort_unstable();
            names.dedup();
            assert_eq!(names.len(), count);
        }
    }

    #[test]
    fn linked_minor_matches_version() {
        for release in RELEASES {
            let [kubernetes, ..] = release.node_modules();
            for binary in kubernetes.binaries {
                let (_, minor) = binary.variables[2];
                assert!(release.version().starts_with(&format!("v1.{minor}.")));
            }
        }
    }
}
