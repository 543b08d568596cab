//! Checks the settings that cannot be changed later. The API server validates the rest of the
//! GuestCluster.

use guestcluster_api::names;
use guestcluster_bootstrap::Version;
use guestcluster_planner::model::cidr::Cidr;
use serde_json::Value;

use super::verdict::{Input, Reason, Verdict};
use crate::adopt::observed::{Kind, kind_and_name};
use crate::import::validity::is_valid_name;
use crate::import::value::{list, text};

pub(super) fn check(input: &Input<'_>, verdict: &mut Verdict) {
    let Some(cluster) = input.observed.cluster() else {
        return;
    };
    let remedy = "keep it on Cluster API; this cannot be changed in a running cluster";
    if let Err(reason) = &input.converted.desired {
        verdict.add(
            Reason::NoGuestCluster,
            kind_and_name(cluster),
            reason,
            remedy,
        );
    }
    valid_names(input, cluster, verdict);
    versions(input, verdict);
    cidrs(input, cluster, verdict);
    name_conflicts(input, verdict);
}

fn valid_names(input: &Input<'_>, cluster: &Value, verdict: &mut Verdict) {
    if !is_valid_name(&input.observed.name, names::MAX_CLUSTER) {
        verdict.add(
            Reason::Name,
            kind_and_name(cluster),
            format!(
                "a GuestCluster name must start with a letter and have at most {} lower-case \
                 letters, digits and '-'",
                names::MAX_CLUSTER
            ),
            "keep it on Cluster API; a Cluster cannot be renamed",
        );
    }
    let pools = input
        .converted
        .cluster
        .iter()
        .flat_map(|converted| &converted.spec.workers);
    for pool in pools {
        if !is_valid_name(&pool.name, names::MAX_POOL) || pool.name == names::CONTROL_PLANE_POOL {
            verdict.add(
                Reason::Name,
                format!("MachineDeployment of pool {}", pool.name),
                format!(
                    "a pool name must start with a letter, have at most {} lower-case letters, \
                     digits and '-', and not be {:?}",
                    names::MAX_POOL,
                    names::CONTROL_PLANE_POOL
                ),
                "move its machines to a MachineDeployment with a valid name",
            );
        }
    }
}

/// Checks that everything runs the same supported version.
fn versions(input: &Input<'_>, verdict: &mut Verdict) {
    let Some(kubeadm) = input.observed.control_plane() else {
        return;
    };
    let version = text(kubeadm, "/spec/version").unwrap_or_default();
    if version.parse::<Version>().is_err() {
        let minors = Version::SUPPORTED_MINORS;
        verdict.add(
            Reason::Version,
            kind_and_name(kubeadm),
            format!(
                "Kubernetes {version} is not supported (supported: v1.{} and later)",
                minors.start()
            ),
            "upgrade to a supported version with Cluster API first",
        );
    }
    let mut mismatch = |subject: String, other: &str| {
        verdict.add(
            Reason::VersionsDiffer,
            subject,
            format!("runs {other}, but the control plane runs {version} and a GuestCluster has a single version"),
            "upgrade everything to the same version first",
        );
    };
    for pool in input.observed.own(Kind::MachineDeployment) {
        let pool_version = text(pool, "/spec/template/spec/version").unwrap_or_default();
        if pool_version != version {
            mismatch(kind_and_name(pool), &pool_version);
        }
    }
    let nodes = input
        .observed
        .guest
        .known()
        .into_iter()
        .flat_map(|guest| &guest.nodes);
    for (node, found) in nodes.filter(|(_, found)| found.kubelet != version) {
        mismatch(format!("Node {node}"), &found.kubelet);
    }
}

/// Checks that Pods and Services each have one supported IPv4 CIDR that matches the guest.
fn cidrs(input: &Input<'_>, cluster: &Value, verdict: &mut Verdict) {
    let mut reject = |problem: String| {
        let remedy = "keep it on Cluster API; CIDRs cannot be changed in a running cluster";
        verdict.add(Reason::Ranges, kind_and_name(cluster), problem, remedy);
    };
    let Some(converted) = &input.converted.cluster else {
        return;
    };
    let network = &converted.spec.network;
    for (field, cidr, sizes) in [
        ("pods", &network.pod_cidr, 8..=20),
        ("services", &network.service_cidr, 12..=24),
    ] {
        let blocks = list(cluster, &format!("/spec/clusterNetwork/{field}/cidrBlocks"));
        if blocks.len() > 1 {
            reject(format!("has more than one CIDR for {field}"));
        }
        if let Some(first) = blocks.first().filter(|first| **first != **cidr) {
            reject(format!(
                "the CIDR for {field} is {first}, but the guest's kubeadm-config has {cidr:?}"
            ));
        }
        let is_valid =
            |parsed: Cidr| parsed.to_string() == **cidr && sizes.contains(&parsed.prefix_len());
        if !cidr.parse().is_ok_and(is_valid) {
            reject(format!(
                "the CIDR for {field} must be IPv4, /{} to /{}, without host bits; the guest has \
                 {cidr:?}",
                sizes.start(),
                sizes.end()
            ));
        }
    }
    if let Ok(pods) = network.pod_cidr.parse::<Cidr>()
        && let Ok(services) = network.service_cidr.parse::<Cidr>()
        && pods.overlaps(services)
    {
        reject(format!(
            "CIDRs {} and {} overlap",
            network.pod_cidr, network.service_cidr
        ));
    }
}

fn name_conflicts(input: &Input<'_>, verdict: &mut Verdict) {
    let cluster = &input.observed.name;
    let service = names::endpoint_service(cluster);
    let found = [
        input.observed.named(Kind::GuestCluster, cluster),
        input.observed.named(Kind::Service, &service),
    ];
    for object in found.into_iter().flatten() {
        verdict.add(
            Reason::NameTaken,
            kind_and_name(object),
            format!("GuestCluster {cluster} needs this name"),
            "delete it if it is unused",
        );
    }
}
