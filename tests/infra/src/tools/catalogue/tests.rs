//! Checks the catalogue against the Go modules.

use super::*;
use crate::tools::build::module_dir;

const RELEASES: [Release; 2] = [Release::Current, Release::Next];

fn pins(module: &str) -> String {
    std::fs::read_to_string(module_dir(module).join("go.mod")).unwrap()
}

fn sets() -> Vec<Vec<&'static Module>> {
    let all = [Release::Prebuilt, Release::Current, Release::Next];
    let sets = all.map(|release| [release.node_modules(), release.infrastructure_modules()]);
    [sets.concat(), vec![vec![&CSI, &SNAPSHOTTER, &METALLB]]].concat()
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
fn the_common_module_has_the_same_versions() {
    for (path, version) in [
        ("kubevirt.io/kubevirt", KUBEVIRT_VERSION),
        ("go.etcd.io/etcd/server/v3", ETCD_VERSION),
        ("github.com/containerd/containerd/v2", CONTAINERD_VERSION),
        ("github.com/flannel-io/flannel", FLANNEL_VERSION),
    ] {
        assert!(
            pins("common").contains(&format!("{path} {version}")),
            "{path}"
        );
    }
}

#[test]
fn binaries_are_pinned_as_tools() {
    for module in sets()
        .concat()
        .into_iter()
        .filter(|module| module.prebuilt.is_none())
    {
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
        for binary in release.node_modules()[0].binaries {
            let (_, minor) = binary.variables[2];
            assert!(release.version().starts_with(&format!("v1.{minor}.")));
        }
    }
}

#[test]
fn prebuilt_packages_match_version() {
    let pin = PREBUILT_KUBERNETES_VERSION.replace('v', "=");
    let mut packages = PREBUILT_KUBERNETES.prebuilt.unwrap().split(' ');
    assert!(packages.all(|package| package.ends_with(&pin)));
}

#[test]
fn only_the_prebuilt_node_comes_from_the_common_module() {
    let prebuilt = Release::Prebuilt;
    let modules = [prebuilt.infrastructure_modules(), prebuilt.node_modules()].concat();
    assert!(modules.iter().all(|module| module.source != SHARED_SOURCE));
    let modules = RELEASES.map(Release::node_modules).concat();
    assert!(
        modules
            .iter()
            .all(|module| !common::SOURCES.contains(&module.source))
    );
}
