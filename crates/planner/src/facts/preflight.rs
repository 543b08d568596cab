//! Checks that the infrastructure cluster can run the spec, before anything is created.

mod node_files;
mod root_disks;
mod site;

use std::ops::RangeInclusive;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_api::spec::Cni;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_placement::{Refusal, refusal};

use crate::manifests;
use crate::model::cidr::Cidr;
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Observed;
use crate::model::version::{minor_release, parse_version};

/// A preflight error or warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PreflightIssue {
    /// Condition reason.
    pub reason: Reason,
    /// Condition message.
    pub message: String,
}

/// KubeVirt releases that the project is tested with.
pub const TESTED_KUBEVIRT: RangeInclusive<(u32, u32)> = (1, 8)..=(1, 9);
/// The oldest KubeVirt whose schema has every field of our VMs.
pub const OLDEST_KUBEVIRT: (u32, u32) = (1, 6);

/// Returns the first failed preflight check.
pub fn preflight_error(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<PreflightIssue> {
    error_in_force(desired, observed, status).or_else(|| candidate_error(desired, observed, status))
}

/// Returns why a waiting edit could make no machine.
pub(crate) fn candidate_error(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<PreflightIssue> {
    let candidate = desired.candidate()?;
    version_skew(desired, observed, status)
        .or_else(|| site::endpoint_on_host_port(candidate, observed))
        .or_else(|| storage_classes(candidate, observed))
        .or_else(|| node_files::in_edit(desired, candidate))
        .or_else(|| {
            image_namespace(
                candidate,
                observed.infra.image_namespace_shared && !observed.infra.next_image_unshared,
            )
        })
}

/// Like [`preflight_error`], but an edit that waits holds up no repair.
pub(super) fn error_in_force(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<PreflightIssue> {
    namespace(desired, observed)
        .or_else(|| kubevirt(observed))
        .or_else(|| skew_of(&desired.version, observed, status))
        .or_else(|| cidr_overlap(desired, observed))
        .or_else(|| overlay_port(desired))
        .or_else(|| node_files::in_new_guest(desired, observed, status))
        .or_else(|| site::endpoint_on_host_port(desired, observed))
        .or_else(|| storage_classes(desired, observed))
        .or_else(|| image_namespace(desired, observed.infra.image_namespace_shared))
}

/// Returns the first warning that does not block reconciliation.
pub(crate) fn preflight_warning(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    invalid_window(desired)
        .or_else(|| older_image(desired, observed))
        .or_else(|| node_files::in_use(desired))
        .or_else(|| root_disks::missing_gate(desired, observed))
        .or_else(|| root_disks::not_expanded(desired, observed))
        .or_else(|| site::altered_machine(desired, observed))
        .or_else(|| site::endpoint_on_one_host(desired, observed))
        .or_else(|| untested_version(desired.requested_version()))
        .or_else(|| untested_kubevirt(observed))
}

fn invalid_window(desired: &Desired) -> Option<PreflightIssue> {
    desired.calendar().error().map(|error| PreflightIssue {
        reason: Reason::InvalidWindow,
        message: format!("{error}. Planned replacements wait until you correct it"),
    })
}

fn untested_version(version: &str) -> Option<PreflightIssue> {
    let newest = *guestcluster_bootstrap::Version::SUPPORTED_MINORS.end();
    (minor_release(version)? > (1, newest.into())).then(|| PreflightIssue {
        reason: Reason::VersionUntested,
        message: format!(
            "Kubernetes {version} is newer than this operator, which knows up to v1.{newest}; reconciliation \
             continues, but CoreDNS is not upgraded"
        ),
    })
}

fn untested_kubevirt(observed: &Observed) -> Option<PreflightIssue> {
    let release = observed.infra.kubevirt.as_deref()?;
    let is_tested = minor_release(release).is_some_and(|minor| TESTED_KUBEVIRT.contains(&minor));
    (!is_tested).then(|| PreflightIssue {
        reason: Reason::KubeVirtUntested,
        message: format!(
            "KubeVirt {release} is untested with this operator; reconciliation continues"
        ),
    })
}

/// An older kubelet joins and works. A newer one fails its bootstrap.
fn older_image(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    observed
        .guest
        .known()?
        .nodes
        .iter()
        .find_map(|(name, node)| {
            if minor_release(&node.kubelet_version)? >= minor_release(&desired.version)? {
                return None;
            }
            let vm = observed.vms.get(name)?;
            let pool = desired.pool(vm.meta.pool.as_ref()?)?;
            let current = manifests::template_hashes(desired, pool);
            current
                .contains(vm.template_hash.as_ref()?)
                .then(|| PreflightIssue {
                    reason: Reason::ImageVersionMismatch,
                    message: version_mismatch(desired, &pool.name, name, &node.kubelet_version),
                })
        })
}

pub(crate) fn version_mismatch(
    desired: &Desired,
    pool: &str,
    machine: &str,
    installed: &str,
) -> String {
    let own = desired.pool(pool).and_then(|pool| pool.image.as_ref());
    let parent = own.map_or_default(|_| format!("workers[{pool}]."));
    format!(
        "The image of {machine} contains Kubernetes {installed}, but spec.version is {}: change \
         spec.{parent}image or spec.version",
        desired.version
    )
}

/// Returns whether this CDI release is known to ignore checksums of HTTP sources.
pub fn cdi_ignores_checksums(release: &str) -> bool {
    minor_release(release).is_some_and(|minor| minor < (1, 65))
}

/// The operator may clone any PVC, so it must check on the tenant's behalf.
fn image_namespace(desired: &Desired, is_shared: bool) -> Option<PreflightIssue> {
    let namespace = Vec::from_iter(desired.shared_image_namespaces()).join(" ");
    (!namespace.is_empty() && !is_shared).then(|| PreflightIssue {
        reason: Reason::ImageNotShared,
        message: format!(
            "Namespace {namespace} does not share its images: an administrator must run \
             `kubectl label namespace {namespace} {}=true`",
            labels::SHARED_IMAGES
        ),
    })
}

fn namespace(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    if observed.infra.namespace_for_guests {
        return None;
    }
    let namespace = &desired.identity.namespace;
    Some(PreflightIssue {
        reason: Reason::NamespaceNotForGuests,
        message: format!(
            "Namespace {namespace} is not enabled for guest clusters, which need a dedicated \
             namespace: an administrator must run `kubectl label namespace {namespace} {}=true`",
            labels::GUESTS_NAMESPACE
        ),
    })
}

/// Kubernetes supports no downgrades, and upgrades only by one minor version at a time. An edit that
/// waits gets there in steps.
pub(crate) fn version_skew(
    desired: &Desired,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<PreflightIssue> {
    if desired.candidate().is_none() {
        return skew_of(&desired.version, observed, status);
    }
    let refusal = desired.source.refusal().cloned();
    downgrade(desired.requested_version(), observed, status)
        .or(refusal.map(|(reason, message)| PreflightIssue { reason, message }))
}

/// Returns the lowest and the highest version in the control plane.
pub(crate) fn running_versions(
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<(semver::Version, semver::Version)> {
    let machines = status.control_plane.machines.iter();
    let versions = machines.filter_map(|m| m.version.as_deref());
    // An API server is newer than its kubelet if only `spec.version` was raised.
    let joined = observed.secrets.values().filter(|secret| secret.scrubbed);
    let api_servers = joined.filter_map(|secret| secret.version.as_deref());
    let parsed = versions.chain(api_servers).filter_map(parse_version);
    parsed.clone().min().zip(parsed.max())
}

pub(crate) fn downgrade(
    target: &str,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<PreflightIssue> {
    let (_, highest) = running_versions(observed, status)?;
    (parse_version(target)? < highest).then(|| PreflightIssue {
        reason: Reason::VersionSkew,
        message: format!(
            "spec.version {target} is older than the control plane (v{highest}), and downgrades \
             are not supported: set it to v{highest} or later"
        ),
    })
}

pub(crate) fn skew_of(
    target: &str,
    observed: &Observed,
    status: &GuestClusterStatus,
) -> Option<PreflightIssue> {
    let (lowest, _) = running_versions(observed, status)?;
    let skips = parse_version(target)?.minor > lowest.minor + 1;
    downgrade(target, observed, status).or_else(|| {
        skips.then(|| PreflightIssue {
            reason: Reason::VersionSkew,
            message: format!(
                "spec.version {target} is more than one minor version ahead of the control plane \
                 (v{lowest}): upgrade to v{}.{} first",
                lowest.major,
                lowest.minor + 1
            ),
        })
    })
}

fn kubevirt(observed: &Observed) -> Option<PreflightIssue> {
    let message = match observed.infra.kubevirt.as_deref() {
        None => "KubeVirt is not installed: install KubeVirt v1.8 or v1.9".to_owned(),
        Some(release) if minor_release(release)? >= OLDEST_KUBEVIRT => return None,
        Some(release) => format!("KubeVirt {release} is not supported: install v1.8 or v1.9"),
    };
    Some(PreflightIssue {
        reason: Reason::KubeVirtUnsupported,
        message,
    })
}

/// Guest traffic to a CIDR that the infrastructure cluster also uses would be misrouted.
fn cidr_overlap(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    let (infra, settings) = (&observed.infra, &desired.settings);
    let used = [
        ("Pod", &infra.pod_cidrs),
        ("Pod", &settings.infra_pod_cidrs),
        ("Service", &infra.service_cidrs),
        ("Service", &settings.infra_service_cidrs),
    ];
    let guest = [
        ("podCIDR", desired.pod_cidr),
        ("serviceCIDR", desired.service_cidr),
    ];
    let overlap = |(path, cidr): (&str, Cidr)| {
        let (kind, other) = used.iter().find_map(|(kind, cidrs)| {
            Some((kind, cidrs.iter().find(|other| cidr.overlaps(**other))?))
        })?;
        Some(PreflightIssue {
            reason: Reason::RangeOverlap,
            message: format!(
                "spec.network.{path} {cidr} overlaps the infrastructure cluster's {kind} CIDR \
                 {other}: recreate the cluster with another CIDR"
            ),
        })
    };
    guest.into_iter().find_map(overlap)
}

/// A host can mistake the guest's tunnel packets for its own.
fn overlay_port(desired: &Desired) -> Option<PreflightIssue> {
    let port = desired.network.overlay_port();
    // Behind masquerade, the user's own CNI has to use this port too.
    let is_used = desired.cni == Cni::Flannel
        || desired.is_masqueraded()
        || desired.network.overlay_port.is_some();
    (is_used && desired.settings.infra_overlay_ports.contains(&port)).then(|| PreflightIssue {
        reason: Reason::OverlayPortConflict,
        message: format!(
            "The infrastructure cluster's overlay also uses UDP port {port}: recreate the cluster \
             with another spec.network.overlayPort"
        ),
    })
}

fn storage_classes(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    let infra = &observed.infra;
    let problem = desired.pools.iter().find_map(|pool| {
        let name = &pool.name;
        let mut classes = pool.machine.disks().map(|disk| &disk.storage_class_name);
        classes.find_map(|class| match class {
            Some(class) if !infra.storage_classes.contains(class) => Some(format!(
                "StorageClass {class} of pool {name} does not exist"
            )),
            None if infra.default_storage_class.is_none() => Some(format!(
                "Pool {name} sets no StorageClass and there is no default"
            )),
            _ => None,
        })
    })?;
    let available: Vec<&str> = infra.storage_classes.iter().map(String::as_str).collect();
    let advice = if available.is_empty() {
        "create a StorageClass".to_owned()
    } else {
        format!("set storageClassName to one of: {}", available.join(", "))
    };
    Some(PreflightIssue {
        reason: Reason::StorageClassNotFound,
        message: format!("{problem}: {advice}"),
    })
}

/// Returns the hosts that cannot run a machine of `pool`, each with the reason.
pub(crate) fn host_refusals<'a>(pool: &Pool, observed: &'a Observed) -> Vec<(&'a str, Refusal)> {
    let refused = |host: &'a guestcluster_capacity::Host| {
        Some((host.name.as_str(), refusal(host, &pool.requirements)?))
    };
    observed.infra.hosts.iter().filter_map(refused).collect()
}
