//! Checks that Kubernetes, KubeVirt, CDI and the operator are installed in suitable versions.

use guestcluster_api::release::Release;
use guestcluster_planner::facts::preflight::{
    OLDEST_KUBEVIRT, TESTED_KUBEVIRT, cdi_ignores_checksums,
};
use guestcluster_planner::model::version::minor_release;
use kube::ResourceExt;
use kube::api::DynamicObject;

use super::finding::{Outcome, Unknown};
use super::snapshot::{Read, Snapshot, items};

/// Major and minor version.
type Minor = (u32, u32);

/// The chart's `kubeVersion`.
const MIN_KUBERNETES: Minor = (1, 33);
const MIN_KUBEVIRT: Minor = *TESTED_KUBEVIRT.start();
const MAX_KUBEVIRT: Minor = *TESTED_KUBEVIRT.end();

pub const UPGRADE_1_8: &str = "upgrade to KubeVirt v1.8.4 or later";

/// Returns whether `version` is a KubeVirt v1.8 release before this patch release.
pub fn is_1_8_before(version: &str, patch: u64) -> bool {
    let release = Release::parse(version).filter(|found| (found.major, found.minor) == (1, 8));
    let number = release.and_then(|found| found.patch);
    number.is_some_and(|number| number < patch)
}

pub fn kubernetes(cluster: &Snapshot) -> Read<Outcome> {
    let version = cluster.version.as_ref()?;
    let required = format!("Kubernetes {} or later", show(MIN_KUBERNETES));
    Ok(if minor(version, &required)? < MIN_KUBERNETES {
        too_old(version, &required)
    } else {
        Outcome::pass(version)
    })
}

pub fn kubevirt(cluster: &Snapshot) -> Read<Outcome> {
    let required = format!("KubeVirt {} to {}", show(MIN_KUBEVIRT), show(MAX_KUBEVIRT));
    let kubevirt = cluster.kubevirts.as_ref()?.first();
    if kubevirt.is_none() && cluster.serves("internal.virtualization.deckhouse.io")? {
        return Ok(Outcome::fail(
            "Deckhouse's virtualization keeps its KubeVirt and CDI to itself",
            format!("install a separate {required}, and CDI; beside Deckhouse's, that is untested"),
        ));
    }
    let version = match deployed(kubevirt, "KubeVirt", "observedKubeVirtVersion", &required) {
        Ok(version) => version,
        Err(outcome) => return Ok(outcome),
    };
    let server = cluster
        .version
        .as_ref()
        .ok()
        .and_then(|server| minor_release(server));
    let network = kubevirt.map(|kubevirt| &kubevirt.data["spec"]["configuration"]["network"]);
    let forbids_bridge =
        network.is_some_and(|network| network["permitBridgeInterfaceOnPodNetwork"] == false);
    Ok(match minor(version, &required)? {
        minor if minor < OLDEST_KUBEVIRT => too_old(version, &required),
        _ if is_1_8_before(version, 4) && server >= Some((1, 36)) => Outcome::fail(
            format!(
                "{version} cannot start half of all containerDisks on Kubernetes v1.36 or later, \
                 which rejects their checksum"
            ),
            UPGRADE_1_8,
        ),
        _ if forbids_bridge => Outcome::fail(
            "KubeVirt rejects VMs with the bridge binding, which is the default of guests",
            "set spec.configuration.network.permitBridgeInterfaceOnPodNetwork to true in the KubeVirt \
             object, or give every guest `network.machine.binding: Masquerade`",
        ),
        minor if !TESTED_KUBEVIRT.contains(&minor) => Outcome::warn(
            format!("{version} is untested; the operator still manages guests"),
            format!("try a Lab guest first, or use {required}"),
        ),
        _ => Outcome::pass(version),
    })
}

pub fn workload_updates(cluster: &Snapshot) -> Read<Outcome> {
    let strategy = &super::hosts::kubevirt(cluster)?["spec"]["workloadUpdateStrategy"];
    let uses = |method: &str| items(&strategy["workloadUpdateMethods"]).any(|own| own == method);
    let restarts = if uses("Evict") {
        "restarts machines one by one, in their guest's maintenance window"
    } else {
        "restarts no machine"
    };
    let message = format!("an update of KubeVirt {restarts}");
    Ok(if uses("LiveMigrate") {
        Outcome::warn(
            format!(
                "{message}; it may live-migrate several etcd members of a migratable guest at once"
            ),
            "keep the control plane's disks ReadWriteOnce, or lower KubeVirt's parallelMigrationsPerCluster to 1 for the update",
        )
    } else {
        Outcome::pass(message)
    })
}

pub fn migrations(cluster: &Snapshot) -> Read<Outcome> {
    let settings = &super::hosts::kubevirt(cluster)?["spec"]["configuration"]["migrations"];
    let limits = format!(
        "{} at a time from a host, and {} in all",
        settings["parallelOutboundMigrationsPerNode"]
            .as_u64()
            .unwrap_or(2),
        settings["parallelMigrationsPerCluster"]
            .as_u64()
            .unwrap_or(5)
    );
    Ok(match cluster.migration_network.as_ref()? {
        None => Outcome::pass(format!("{limits}, over the pod network")),
        Some((name, true)) => Outcome::pass(format!("{limits}, over {name}")),
        Some((name, false)) => Outcome::fail(
            format!("virt-handler cannot start without the NetworkAttachmentDefinition {name}"),
            "create it, or remove spec.configuration.migrations.network from the KubeVirt object",
        ),
    })
}

pub fn cdi(cluster: &Snapshot) -> Read<Outcome> {
    let required = "CDI v1.65 or later";
    let cdi = cluster.cdis.as_ref()?.first();
    let version = match deployed(cdi, "CDI", "observedVersion", required) {
        Ok(version) => version,
        Err(outcome) => return Ok(outcome),
    };
    minor(version, required)?;
    Ok(if cdi_ignores_checksums(version) {
        Outcome::warn(
            format!("{version} cannot verify the checksum of image.http"),
            format!("upgrade to {required}, or use image.registry or image.pvc"),
        )
    } else {
        Outcome::pass(version)
    })
}

pub fn operator(cluster: &Snapshot) -> Read<Outcome> {
    let Some(deployment) = cluster.operators.as_ref()?.first() else {
        let fix = "install the Helm chart, or run `kubectl apply --server-side -f install.yaml`";
        return Ok(match cluster.nodes.as_deref() {
            Ok([_]) => Outcome::warn("not installed", fix).value("replicas", 1),
            _ => Outcome::warn("not installed", fix),
        });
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

/// Returns the version of a KubeVirt or CDI installation, or why it is unusable.
fn deployed<'a>(
    object: Option<&'a DynamicObject>,
    kind: &str,
    version_field: &str,
    required: &str,
) -> Result<&'a str, Outcome> {
    let Some(object) = object else {
        let fix = format!("install {required}: its operator and a {kind} object");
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

fn too_old(version: &str, required: &str) -> Outcome {
    Outcome::fail(
        format!("{version} is too old"),
        format!("upgrade to {required}"),
    )
}

/// Some distributions report a digest instead of a version.
fn minor(version: &str, required: &str) -> Read<Minor> {
    minor_release(version).ok_or_else(|| {
        Unknown::new(
            format!("cannot interpret version {version:?}"),
            format!("make sure that it is based on {required}"),
        )
    })
}

fn show((major, minor): Minor) -> String {
    format!("v{major}.{minor}")
}
