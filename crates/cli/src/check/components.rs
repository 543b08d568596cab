//! Checks that Kubernetes, KubeVirt, CDI and the operator are installed in suitable versions.

use guestcluster_planner::decide::{TESTED_KUBEVIRT, cdi_ignores_checksums, minor_release};
use kube::ResourceExt;
use kube::api::DynamicObject;

use super::finding::{Outcome, Unknown};
use super::snapshot::{Read, Snapshot};

/// Major and minor version.
type Minor = (u32, u32);

/// The chart's `kubeVersion`.
const MIN_KUBERNETES: Minor = (1, 34);
const MIN_KUBEVIRT: Minor = *TESTED_KUBEVIRT.start();
const MAX_KUBEVIRT: Minor = *TESTED_KUBEVIRT.end();

pub fn kubernetes(cluster: &Snapshot) -> Read<Outcome> {
    let version = cluster.version.as_ref()?;
    let wanted = format!("Kubernetes {} or later", show(MIN_KUBERNETES));
    Ok(if minor(version, &wanted)? < MIN_KUBERNETES {
        too_old(version, &wanted)
    } else {
        Outcome::pass(version)
    })
}

pub fn kubevirt(cluster: &Snapshot) -> Read<Outcome> {
    let wanted = format!("KubeVirt {} to {}", show(MIN_KUBEVIRT), show(MAX_KUBEVIRT));
    let kubevirt = cluster.kubevirts.as_ref()?.first();
    let version = match deployed(kubevirt, "KubeVirt", "observedKubeVirtVersion", &wanted) {
        Ok(version) => version,
        Err(outcome) => return Ok(outcome),
    };
    Ok(match minor(version, &wanted)? {
        minor if minor < MIN_KUBEVIRT => too_old(version, &wanted),
        minor if minor > MAX_KUBEVIRT => Outcome::warn(
            format!("{version} is untested; the operator still manages guests"),
            format!("try a Lab guest first, or use {wanted}"),
        ),
        _ => Outcome::pass(version),
    })
}

pub fn cdi(cluster: &Snapshot) -> Read<Outcome> {
    let wanted = "CDI v1.65 or later";
    let cdi = cluster.cdis.as_ref()?.first();
    let version = match deployed(cdi, "CDI", "observedVersion", wanted) {
        Ok(version) => version,
        Err(outcome) => return Ok(outcome),
    };
    minor(version, wanted)?;
    Ok(if cdi_ignores_checksums(version) {
        Outcome::warn(
            format!("{version} cannot verify the checksum of image.http"),
            format!("upgrade to {wanted}, or use image.registry or image.pvc"),
        )
    } else {
        Outcome::pass(version)
    })
}

pub fn operator(cluster: &Snapshot) -> Read<Outcome> {
    let Some(deployment) = cluster.operators.as_ref()?.first() else {
        return Ok(Outcome::warn(
            "not installed",
            "install the Helm chart, or run `kubectl apply --server-side -f install.yaml`",
        ));
    };
    let name = deployment.name_any();
    let namespace = deployment.namespace().unwrap_or_default();
    let available = deployment.data["status"]["availableReplicas"].as_u64();
    Ok(if available.unwrap_or(0) == 0 {
        Outcome::fail(
            format!("Deployment {namespace}/{name} has no available replica"),
            format!("find the cause with `kubectl -n {namespace} get pods,events`"),
        )
    } else {
        Outcome::pass(format!("Deployment {namespace}/{name} is available"))
    })
}

/// The version that a KubeVirt or CDI object reports, or why the installation is unusable.
fn deployed<'a>(
    object: Option<&'a DynamicObject>,
    kind: &str,
    version_field: &str,
    wanted: &str,
) -> Result<&'a str, Outcome> {
    let Some(object) = object else {
        let fix = format!("install {wanted}: its operator and a {kind} object");
        return Err(Outcome::fail("not installed", fix));
    };
    let status = &object.data["status"];
    let phase = status["phase"].as_str().unwrap_or("not set");
    let message = format!("the phase of the {kind} object is {phase}");
    let resource = kind.to_lowercase();
    let fix = format!("wait, or find the cause with `kubectl describe {resource} -A`");
    match (phase, status[version_field].as_str()) {
        ("Deployed", version) => Ok(version.unwrap_or_default()),
        // The previous version keeps working during an upgrade.
        ("Deploying" | "Upgrading", Some(_)) => Err(Outcome::warn(message, fix)),
        _ => Err(Outcome::fail(message, fix)),
    }
}

fn too_old(version: &str, wanted: &str) -> Outcome {
    Outcome::fail(
        format!("{version} is too old"),
        format!("upgrade to {wanted}"),
    )
}

/// Some distributions report a digest instead of a version.
fn minor(version: &str, wanted: &str) -> Read<Minor> {
    minor_release(version).ok_or_else(|| {
        Unknown::new(
            format!("cannot interpret version {version:?}"),
            format!("make sure that it is based on {wanted}"),
        )
    })
}

fn show((major, minor): Minor) -> String {
    format!("v{major}.{minor}")
}
