//! What keeps a rollout from starting a stage, apart from its guests.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::rollout::RolloutPhase;
use guestcluster_external_apis::kubevirt::KubeVirtStatus;
use jiff1::tz::TimeZone;

use super::daemon_sets::{DaemonSetProgress, problem};
use super::{Input, Outcome};
use crate::model::observed::Probe;
use crate::model::version::{minor_release, parse_version};
use crate::model::window::opening;

/// The versions that show whether the infrastructure is being upgraded.
#[derive(Clone, Debug, Default)]
pub struct InfraVersions {
    /// Version of the API server.
    pub api_server: String,
    /// Versions of the hosts' kubelets.
    pub kubelets: BTreeSet<String>,
    /// Status of the KubeVirt installation.
    pub kubevirt: KubeVirtStatus,
    /// The entries of `waitForDaemonSets` that were read. `None` is one that does not exist.
    pub daemon_sets: BTreeMap<String, Probe<Option<DaemonSetProgress>>>,
}

pub(super) fn class(input: &Input<'_>) -> Option<Outcome> {
    let spec = &input.rollout.spec;
    let problem = match input.class.map(|class| &class.spec.revision) {
        Some(revision) if *revision == spec.revision => return None,
        Some(revision) => format!(
            "has revision {revision}, not {}: change either spec.revision",
            spec.revision
        ),
        None => "does not exist".to_owned(),
    };
    Some((
        RolloutPhase::WaitingForClass,
        format!("GuestClusterClass {} {problem}", spec.class_name),
    ))
}

pub(super) fn window(input: &Input<'_>) -> Option<Outcome> {
    match opening(&input.rollout.spec.windows, &TimeZone::UTC, input.now) {
        Ok(next) if next == input.now => None,
        Ok(next) => Some((
            RolloutPhase::WaitingForWindow,
            format!("The next maintenance window opens at {next}"),
        )),
        Err(error) => Some((RolloutPhase::Blocked, format!("spec.windows: {error}"))),
    }
}

pub(super) fn infrastructure(input: &Input<'_>) -> Option<Outcome> {
    let InfraVersions {
        api_server,
        kubelets,
        kubevirt,
        daemon_sets,
    } = input.infra;
    // The phase stays Deployed during an upgrade.
    let target = kubevirt
        .target_kube_virt_version
        .as_ref()
        .filter(|target| kubevirt.observed_kube_virt_version.as_ref() != Some(*target));
    let releases: BTreeSet<_> = kubelets
        .iter()
        .filter_map(|version| parse_version(version))
        .collect();
    // Managed control planes get patch releases on a schedule of their own.
    let is_skewed = releases.len() > 1
        || kubelets
            .iter()
            .any(|version| minor_release(version) != minor_release(api_server));
    let message = if let Some(target) = target {
        format!("KubeVirt is being upgraded to {target}")
    } else if kubevirt.phase.as_deref() != Some("Deployed") {
        "KubeVirt is not in phase Deployed".to_owned()
    } else if is_skewed && !input.rollout.spec.ignore_host_version_skew {
        let kubelets: Vec<_> = kubelets.iter().map(String::as_str).collect();
        format!(
            "The infrastructure's API server runs {api_server} and its kubelets {}: finish the upgrade, \
             or set spec.ignoreHostVersionSkew",
            kubelets.join(", ")
        )
    } else {
        let mut names = input.rollout.spec.wait_for_daemon_sets.iter();
        let (name, problem) =
            names.find_map(|name| Some((name, problem(daemon_sets.get(name))?)))?;
        format!(
            "DaemonSet {name} {problem}: finish its rollout, or remove it from spec.waitForDaemonSets"
        )
    };
    Some((RolloutPhase::WaitingForInfrastructure, message))
}
