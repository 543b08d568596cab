//! The InSync condition.

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::EndpointType;
use guestcluster_api::{labels, names};

use crate::facts::drift::is_enforced;
use crate::facts::machines::{MachineView, Phase};
use crate::facts::node_update::update;
use crate::facts::verdict::{Facts, Verdict, no, unknown, yes};
use crate::manifests::template_hashes;
use crate::model::address;
use crate::model::drift::{Managed, State};
use crate::model::node_update::{format_taint, is_startup_taint};
use crate::model::observed::Probe;

const MAX_LISTED: usize = 5;

pub(crate) fn in_sync(facts: &Facts<'_>) -> Verdict {
    let findings = &facts.observed.drift;
    let objects = findings
        .iter()
        .filter_map(|(object, finding)| of_object(facts, object, &finding.state));
    let ready = facts
        .machines
        .values()
        .filter(|m| m.phase() == Phase::Ready && !m.is_unmanaged());
    let machines = ready
        .flat_map(|m| [missing_object(facts, m), missing_taint(facts, m)])
        .flatten();
    let mut all = objects
        .chain(ignored_host(facts))
        .chain(missing_references(facts))
        .chain(old_files(facts))
        .chain(machines);
    let mut listed: Vec<_> = all.by_ref().take(MAX_LISTED).collect();
    if let more @ 1.. = all.count() {
        listed.push(format!("{more} more not shown"));
    }
    let is_checked = facts.status.initialised
        && facts.observed.guest.known().is_some()
        && findings
            .values()
            .all(|finding| finding.state != State::Unknown);
    if !listed.is_empty() {
        no(Reason::Drifted, listed.join(". "))
    } else if is_checked {
        yes(Reason::Settled, "No drift found")
    } else {
        unknown(Reason::Pending, "Not all managed objects could be read")
    }
}

/// Returns whether the first check of a reachable guest is still under way.
pub(crate) fn is_incomplete(facts: &Facts<'_>) -> bool {
    let mut findings = facts.observed.drift.values();
    facts.observed.guest.known().is_some() && findings.any(|finding| finding.deferred)
}

fn of_object(facts: &Facts<'_>, object: &Managed, state: &State) -> Option<String> {
    let problem = match state {
        State::Unknown | State::Matches => return None,
        State::Missing => "is missing".to_owned(),
        State::Altered(path) => format!("differs at {path}"),
    };
    let fix = match object.manual_fix(state) {
        Some(fix) => fix.to_owned(),
        None if is_enforced(object, facts.desired, facts.status) => {
            "a repair is pending".to_owned()
        }
        None => format!(
            "to repair it, annotate the GuestCluster with {}=true",
            labels::REPAIR_DRIFT
        ),
    };
    let class = object.class();
    Some(match object {
        Managed::Address(name) | Managed::AddressSlice(name) | Managed::Vm(name) => {
            format!("The {class} {name} {problem}: {fix}")
        }
        _ => format!("The {class} {problem}: {fix}"),
    })
}

/// A machine stays Ready without these objects, but cannot restart.
fn missing_object(facts: &Facts<'_>, machine: &MachineView<'_>) -> Option<String> {
    let name = &machine.name;
    if machine.adopted {
        return None;
    }
    let claims = &facts.observed.claims;
    let object = if machine.user_data.is_none() {
        format!("Secret {}", names::user_data_secret(name))
    } else if machine.has_lost_disk() {
        format!("Disk {}", names::root_disk(name))
    } else {
        let mut own = claims
            .iter()
            .filter(|(_, claim)| claim.machine.as_ref() == Some(name));
        format!("Disk {}", own.find(|(_, claim)| claim.deleting)?.0)
    };
    Some(format!(
        "{object} was deleted: replace {name} with spec.rolloutAfter"
    ))
}

/// A running guest stays Ready without these objects, but cannot replace a machine.
fn missing_references<'a>(facts: &Facts<'a>) -> impl Iterator<Item = String> + 'a {
    let (desired, observed) = (facts.desired, facts.observed);
    let files = observed.user_data_errors.iter();
    let files = files.filter(|(pool, _)| desired.pool(pool).is_some());
    let files = files.map(|(pool, error)| format!("Pool {pool} cannot get new machines: {error}"));
    let networks = observed.networks.attachments.iter();
    let networks = networks.filter(|(_, found)| matches!(found, Probe::Known(None)));
    let networks = networks.map(|(name, _)| {
        format!("NetworkAttachmentDefinition {name} is missing: create it, or its VMs cannot start")
    });
    let is_running = facts.status.initialised;
    files.chain(networks).filter(move |_| is_running)
}

/// A machine of another template has other files, and is replaced anyway.
fn old_files(facts: &Facts<'_>) -> Option<String> {
    let mut old = facts.machines.values().filter_map(|machine| {
        let own = machine.user_data?.files_digest.as_ref()?;
        facts
            .observed
            .files_digests
            .get(&machine.pool)
            .filter(|current| *current != own)?;
        let hashes = template_hashes(facts.desired, facts.desired.pool(&machine.pool)?);
        hashes
            .contains(machine.vm?.template_hash.as_ref()?)
            .then_some(&machine.name)
    });
    let machines = match (old.next()?, old.count()) {
        (first, 0) => format!("{first} holds"),
        (first, more) => format!("{first} and {more} more hold"),
    };
    Some(format!(
        "{machines} an old copy of a Secret or ConfigMap in node.files: set spec.rolloutAfter to deliver the change"
    ))
}

fn missing_taint(facts: &Facts<'_>, machine: &MachineView<'_>) -> Option<String> {
    let (name, node) = (&machine.name, machine.node?);
    let pool = facts.desired.pool(&machine.pool)?;
    let permanent = pool
        .node_taints
        .iter()
        .filter(|taint| !is_startup_taint(taint));
    let taint = permanent
        .map(format_taint)
        .find(|taint| !node.full_taints.contains(taint))?;
    update(pool, machine).is_none().then(|| {
format!("Node {name} lacks its pool's taint {taint}: add it with `kubectl taint`, or remove it from the pool")
})
}

/// The first release admitted this combination, so it cannot be rejected.
fn ignored_host(facts: &Facts<'_>) -> Option<String> {
    let settings = facts.desired.endpoint();
    let host = settings
        .host
        .as_ref()
        .filter(|_| settings.type_ == EndpointType::ClusterIp)?;
    let (address, _) = address::requested(facts.desired, facts.observed)?;
    (*host != address).then(|| {
        format!("endpoint.host has no effect with type ClusterIP: move {host} to certSANs")
    })
}
