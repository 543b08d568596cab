//! The programs that the demo compiles, on one set of dependencies and with little optimisation.
//!
//! Only the demo's node image has them. The others have the dependencies that upstream pins, and
//! are optimised, because users run them.

use super::catalogue::{self, Module, binary};
use super::crds::CrdSource;

pub(super) const SOURCES: [&str; 3] = ["common", "crictl", "network-policies"];

/// Generated code and programs that mostly wait, which compile much sooner without optimisation.
/// etcd and the libraries that encode and send requests are not among them.
pub(super) const UNOPTIMISED: [&str; 9] = [
    "github.com/containerd/...",
    "github.com/coredns/...",
    "github.com/openshift/...",
    "github.com/prometheus-operator/...",
    "golang.org/x/tools/...",
    "k8s.io/api/...",
    "k8s.io/client-go/...",
    "kubevirt.io/...",
    "sigs.k8s.io/controller-tools/...",
];

const fn common(module: &Module) -> Module {
    Module {
        source: SOURCES[0],
        ..*module
    }
}

pub(super) const KUBEVIRT: Module = common(&Module::plain(
    "kubevirt",
    &[
        binary("virt-api", "kubevirt.io/kubevirt/cmd/virt-api"),
        binary(
            "virt-controller",
            "kubevirt.io/kubevirt/cmd/virt-controller",
        ),
        binary(
            "kubevirt-objects",
            "guestcluster.dev/tests/tools/common/objects",
        ),
    ],
));

pub(super) const CDI_CRDS: Module = Module {
    crds: Some(CrdSource::Generated(
        "kubevirt.io/containerized-data-importer-api/pkg/apis/core/v1beta1",
    )),
    ..common(&Module::plain(
        "cdi-crds",
        &[binary(
            "controller-gen",
            "sigs.k8s.io/controller-tools/cmd/controller-gen",
        )],
    ))
};

pub(super) const ETCD: Module = common(&catalogue::ETCD);

pub(super) const COREDNS: Module = common(&Module::plain(
    "coredns",
    &[binary(
        "coredns",
        "guestcluster.dev/tests/tools/common/coredns",
    )],
));

pub(super) const CONTAINERD: Module = common(&catalogue::CONTAINERD);
pub(super) const FLANNEL: Module = common(&catalogue::FLANNEL);

pub(super) const CRICTL: Module = Module::plain(
    SOURCES[1],
    &[binary("crictl", "sigs.k8s.io/cri-tools/cmd/crictl")],
);
