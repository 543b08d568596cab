//! The `MTUVerified` condition.

use guestcluster_api::conditions::Reason;

use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::manifests::mtu::{CHECK, targets};
use crate::model::mtu::Measurement;
use crate::model::observed::Probe;

/// The lowest `spec.network.mtu.machine`.
const MIN_OVERRIDE: u16 = 1280;

pub(crate) fn verified(facts: &Facts<'_>) -> Verdict {
    if !facts.desired.network.mtu.verify {
        return unknown(Reason::MtuNotChecked, "spec.network.mtu.verify is not set");
    }
    match &facts.observed.mtu {
        Probe::Known(result) => too_small(facts, result).unwrap_or_else(|| coverage(facts, result)),
        Probe::Unreachable(error) => unknown(Reason::MtuCheckFailed, error),
        Probe::NotProbed => unknown(
            Reason::Pending,
            format!("Waiting for a result from the guest's Deployment kube-system/{CHECK}"),
        ),
    }
}

fn too_small(facts: &Facts<'_>, result: &Measurement) -> Option<Verdict> {
    let Measurement {
        source,
        machine,
        paths,
    } = result;
    let (host, &size) = paths
        .iter()
        .filter(|(_, size)| *size < machine)
        .min_by_key(|(_, size)| **size)?;
    let advice = match facts.desired.network.mtu.machine {
        Some(mtu) if mtu <= size => format!("waiting for machines with MTU {mtu}"),
        _ if size < MIN_OVERRIDE => "fix the network".to_owned(),
        _ => format!("fix the network, or set spec.network.mtu.machine to {size}"),
    };
    let message = format!(
        "Packets above {size} bytes do not get from {source} to {host}, but the machines' MTU is {machine}: {advice}"
    );
    Some(no(Reason::PathMtuTooSmall, message))
}

fn coverage(facts: &Facts<'_>, result: &Measurement) -> Verdict {
    let Measurement {
        source,
        machine,
        paths,
    } = result;
    let hosts = targets(facts.observed).into_keys();
    let silent: Vec<_> = hosts
        .filter(|host| host != source && !paths.contains_key(*host))
        .collect();
    if !silent.is_empty() {
        let hosts = silent.join(", ");
        unknown(
            Reason::Pending,
            format!(
                "No answer from the machines on {hosts}: they are booting or down, or ICMP is blocked"
            ),
        )
    } else if paths.is_empty() {
        unknown(Reason::MtuNotChecked, "All machines run on one host")
    } else {
        yes(
            Reason::PathVerified,
            format!(
                "Packets of {machine} bytes get from {source} to the guest's other hosts unfragmented"
            ),
        )
    }
}
