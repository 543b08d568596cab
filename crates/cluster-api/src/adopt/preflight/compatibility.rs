//! Checks that the Cluster uses kubeadm and CAPK, within one namespace of this infrastructure
//! cluster.

use guestcluster_api::labels;
use serde_json::{Map, Value};

use super::verdict::{Input, Reason, Verdict};
use crate::adopt::convert::manifests;
use crate::adopt::observed::{Kind, Object, annotation, kind_and_name, label, name};
use crate::capi;
use crate::import::value::text;

/// The next step for clusters that cannot be adopted.
pub(super) const USE_PROVIDER: &str =
    "keep it on Cluster API, optionally with the operator as its provider (--capk-provider)";

/// Display names of control-plane providers.
const KNOWN_PROVIDERS: [(&str, &str); 6] = [
    ("TalosControlPlane", "Talos"),
    ("RKE2ControlPlane", "RKE2"),
    ("K0sControlPlane", "k0smotron"),
    ("K0smotronControlPlane", "k0smotron"),
    ("KamajiControlPlane", "Kamaji"),
    ("MicroK8sControlPlane", "MicroK8s"),
];

/// Argo CD before 3.0 defaults to the label `app.kubernetes.io/instance` instead. That label is not
/// checked because Helm charts set it too.
const ARGO_CD_ANNOTATION: &str = "argocd.argoproj.io/tracking-id";
const FLUX_LABEL_PREFIXES: [&str; 2] = ["kustomize.toolkit.fluxcd.io/", "helm.toolkit.fluxcd.io/"];

/// Reports unreadable resources, which cannot be checked.
pub(super) fn readable(input: &Input<'_>, verdict: &mut Verdict) {
    for (resource, reason) in input.observed.unreadable() {
        verdict.add(
            Reason::NotRead,
            resource,
            format!("not checked: {reason}"),
            "retry with permission to read it",
        );
    }
}

/// Checks the control-plane, bootstrap and infrastructure providers.
pub(super) fn providers(input: &Input<'_>, verdict: &mut Verdict) {
    let Some(cluster) = input.observed.cluster() else {
        return;
    };
    if !cluster["spec"]["topology"].is_null() {
        verdict.add(
            Reason::ClusterClass,
            kind_and_name(cluster),
            "uses a ClusterClass, whose controller would revert the adoption's changes", format!("Cluster API does not let you remove spec.topology, so move the workloads to a new GuestCluster, or {USE_PROVIDER}"),
        );
    }
    control_plane(input, cluster, verdict);
    infrastructure(input, cluster, verdict);
    bootstrap(input, verdict);
    namespaces(input, verdict);
    for pool in input.observed.own(Kind::MachinePool) {
        verdict.add(
            Reason::MachinePool,
            kind_and_name(pool),
            "a GuestCluster does not support MachinePools",
            "replace it with a MachineDeployment",
        );
    }
    for member in input.members.iter().filter(|m| m.pool.is_none()) {
        verdict.add(
            Reason::StandsAlone,
            format!("Machine {}", member.machine),
            "belongs to no KubeadmControlPlane or MachineDeployment",
            "replace it with a Machine in a MachineDeployment",
        );
    }
}

/// A Cluster that GitOps recreates would claim the adopted guest's keys and endpoint.
pub(super) fn gitops(input: &Input<'_>, verdict: &mut Verdict) {
    for object in manifests(input.observed) {
        let labels = object["metadata"]["labels"].as_object();
        let mut keys = labels.into_iter().flat_map(Map::keys);
        let tool = if annotation(&object, ARGO_CD_ANNOTATION).is_some() {
            "Argo CD"
        } else if keys.any(|key| FLUX_LABEL_PREFIXES.iter().any(|flux| key.starts_with(flux))) {
            "Flux"
        } else {
            continue;
        };
        verdict.add(
            Reason::AppliedByOthers,
            kind_and_name(&object),
            format!("managed by {tool}, which would recreate it after the takeover"),
            format!(
                "disable pruning in {tool}, remove the manifest from Git, remove {tool}'s labels \
                 and annotations, then retry"
            ),
        );
    }
}

fn control_plane(input: &Input<'_>, cluster: &Value, verdict: &mut Verdict) {
    let kind = text(cluster, "/spec/controlPlaneRef/kind").unwrap_or_default();
    if kind != Kind::KubeadmControlPlane.as_str() {
        let known = KNOWN_PROVIDERS.iter().find(|(known, _)| *known == kind);
        let provider = match known {
            Some((_, name)) => format!("the control-plane provider is {name} ({kind})"),
            None if kind.is_empty() => "controlPlaneRef is not set".to_owned(),
            None => format!("the control plane is a {kind}"),
        };
        let problem = format!("{provider}, but only a KubeadmControlPlane can be adopted");
        verdict.add(
            Reason::ControlPlaneProvider,
            kind_and_name(cluster),
            problem,
            USE_PROVIDER,
        );
        return;
    }
    let Some(kubeadm) = input.observed.control_plane() else {
        verdict.add(
            Reason::ControlPlaneProvider,
            kind_and_name(cluster),
            "KubeadmControlPlane not found",
            "point controlPlaneRef at an existing one",
        );
        return;
    };
    let external = "/spec/kubeadmConfigSpec/clusterConfiguration/etcd/external/endpoints";
    if kubeadm.pointer(external).is_some() {
        verdict.add(
            Reason::ExternalEtcd,
            kind_and_name(kubeadm),
            "uses external etcd",
            USE_PROVIDER,
        );
    }
}

fn infrastructure(input: &Input<'_>, cluster: &Value, verdict: &mut Verdict) {
    let kind = text(cluster, "/spec/infrastructureRef/kind").unwrap_or_default();
    let Some(object) = input.observed.infrastructure() else {
        let problem = if kind == Kind::KubevirtCluster.as_str() {
            "KubevirtCluster not found".to_owned()
        } else {
            format!("infrastructure kind is {kind:?}, not KubevirtCluster")
        };
        let remedy = "only CAPK clusters can be adopted";
        verdict.add(
            Reason::InfrastructureProvider,
            kind_and_name(cluster),
            problem,
            remedy,
        );
        return;
    };
    if let Some(manager) = annotation(object, capi::MANAGED_BY) {
        verdict.add(
            Reason::ManagedElsewhere,
            kind_and_name(object),
            format!(
                "externally managed (annotation {} is {manager:?})",
                capi::MANAGED_BY
            ),
            "remove the annotation and let CAPK create the Service, or keep it on Cluster API",
        );
    }
    let machines = input.members.iter().filter_map(|member| {
        input
            .observed
            .named(Kind::KubevirtMachine, &member.infrastructure)
    });
    let external = std::iter::once(object)
        .chain(machines)
        .find(|object| text(object, "/spec/infraClusterSecretRef/name").is_some());
    if let Some(object) = external {
        verdict.add(
            Reason::OtherInfrastructure,
            kind_and_name(object),
            "uses an external infrastructure cluster (infraClusterSecretRef), which a \
             GuestCluster does not support", "create a GuestCluster in the infrastructure cluster and move the workloads, or keep it on Cluster API",
        );
    }
}

/// MachineDeployments are checked too, because they may have no Machines.
fn bootstrap(input: &Input<'_>, verdict: &mut Verdict) {
    let machines = input
        .observed
        .own(Kind::Machine)
        .map(|object| (object, "/spec"));
    let pools = input.observed.own(Kind::MachineDeployment);
    let pools = pools.map(|object| (object, "/spec/template/spec"));
    for (object, spec) in machines.chain(pools) {
        let kind = text(object, &format!("{spec}/bootstrap/configRef/kind")).unwrap_or_default();
        if !["KubeadmConfig", "KubeadmConfigTemplate"].contains(&&*kind) {
            verdict.add(
                Reason::BootstrapProvider,
                kind_and_name(object),
                format!("bootstrap config kind is {kind:?}, but only kubeadm is supported"), format!("replace it with a MachineDeployment that has a KubeadmConfigTemplate, or {USE_PROVIDER}"),
            );
        }
        let kind = text(object, &format!("{spec}/infrastructureRef/kind")).unwrap_or_default();
        if !["KubevirtMachine", "KubevirtMachineTemplate"].contains(&&*kind) {
            verdict.add(
                Reason::InfrastructureProvider,
                kind_and_name(object),
                format!("infrastructure kind is {kind:?}, but only CAPK is supported"),
                "move its pool to KubevirtMachineTemplates",
            );
        }
    }
}

fn namespaces(input: &Input<'_>, verdict: &mut Verdict) {
    let namespace = &input.observed.namespace;
    let service = [(
        input.observed.infrastructure(),
        "/spec/controlPlaneServiceTemplate/metadata/namespace",
        "its Service is",
    )];
    let machines = input.members.iter().map(|member| {
        let machine = input
            .observed
            .named(Kind::KubevirtMachine, &member.infrastructure);
        (
            machine,
            "/spec/virtualMachineTemplate/metadata/namespace",
            "its VM is",
        )
    });
    for (object, path, subject) in service.into_iter().chain(machines) {
        let Some(object) = object else { continue };
        let other = text(object, path).filter(|other| !other.is_empty());
        if let Some(other) = other.filter(|other| other != namespace) {
            verdict.add(
                Reason::OtherNamespace,
                kind_and_name(object),
                format!(
                    "{subject} in namespace {other}, but a GuestCluster keeps all objects in its \
                     own namespace"
                ),
                USE_PROVIDER,
            );
        }
    }
    let others = unrelated_objects(input);
    if !others.is_empty() {
        verdict.add(
            Reason::SharesNamespace,
            format!("Namespace {namespace}"),
            format!("also contains {}", others.join(", ")),
            "a guest namespace rejects new or changed VMs of other owners, though running ones \
             are unaffected; other Clusters can be adopted too",
        );
    }
}

/// Lists other Clusters and standalone VMs in the namespace.
fn unrelated_objects(input: &Input<'_>) -> Vec<String> {
    let clusters = input.observed.all(Kind::Cluster).iter();
    let clusters = clusters.filter(|cluster| name(cluster) != input.observed.name);
    let vms = input.observed.all(Kind::VirtualMachine).iter();
    let vms = vms.filter(|vm| {
        let owners = [labels::CAPI_CLUSTER, labels::CLUSTER];
        owners.into_iter().all(|key| label(vm, key).is_none())
    });
    let clusters = clusters.map(|object| Object::new(Kind::Cluster, name(object)));
    let vms = vms.map(|object| Object::new(Kind::VirtualMachine, name(object)));
    clusters
        .chain(vms)
        .map(|object| object.to_string())
        .collect()
}
