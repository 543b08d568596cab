//! Chooses static addresses. They are unique across attachments, because several attachments often
//! lead to the same VLAN.

use std::collections::BTreeSet;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{self, Role};
use guestcluster_api::spec::Addressing;

use super::checks;
use super::range::AddressRange;
use crate::facts::Context;
use crate::facts::machines::MachineView;
use crate::model::action::Blocker;
use crate::model::desired::Pool;
use crate::model::digest::digest;
use crate::model::networks::{AddressClaim, Nic, NicRecord};

/// Chooses the addresses of a new machine. `planned` are the records that this plan writes.
pub(crate) fn allocate(
    context: &Context<'_>,
    pool: &Pool,
    machine: &str,
    planned: &[NicRecord],
) -> Result<NicRecord, Blocker> {
    let identity = &context.desired.identity;
    let claimed = claims(context)
        .filter(|claim| !is_own(context, claim, machine))
        .map(|claim| &claim.record);
    let mut used: BTreeSet<_> = claimed
        .chain(planned)
        .flat_map(NicRecord::addresses)
        .collect();
    // Spreading the choices avoids conflicts, and addresses that are still in ARP caches.
    let hash = digest(&format!("{}/{machine}", identity.uid), 8);
    let offset = u32::from_str_radix(&hash, 16).unwrap_or_default();
    let mut nics = Vec::new();
    for mut network in pool.machine.networks.iter().cloned() {
        network.attachment = network.qualified_attachment(&identity.namespace);
        let range = checks::usable_range(context, &network)?;
        let mut address = None;
        if let (Addressing::Static, Some(range)) = (network.addressing, range) {
            let free = range.starting_at(offset).find(|ip| used.insert(*ip));
            let free = free.ok_or_else(|| exhausted(context, pool, &network.attachment, range))?;
            address = Some(format!("{free}/{}", range.subnet.prefix_len()));
        }
        nics.push(Nic { network, address });
    }
    let vip = context
        .desired
        .endpoint()
        .vip
        .clone()
        .filter(|_| pool.role == Role::ControlPlane);
    Ok(NicRecord { nics, vip })
}

/// Returns whether another machine claimed one of this machine's addresses first.
pub(crate) fn has_lost_conflict(context: &Context<'_>, machine: &str, record: &NicRecord) -> bool {
    let own = claims(context).filter(|claim| is_own(context, claim, machine));
    let Some(rank) = own.map(|claim| claim.pending).min() else {
        return false;
    };
    let addresses: BTreeSet<_> = record.nics.iter().filter_map(Nic::ip).collect();
    let earlier = claims(context).filter(|claim| claim.pending < rank);
    earlier
        .flat_map(|claim| claim.record.addresses())
        .any(|ip| addresses.contains(&ip))
}

/// Returns why a replacement would get no address, even after the machine that it replaces is gone.
pub(crate) fn replacement_shortfall(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    shortfall(context, pool)?;
    let machines = context.active_machines(&pool.name);
    let mut running = machines.iter().filter(|machine| machine.vm.is_some());
    running.find_map(|machine| allocate(context, pool, &machine.name, &[]).err())
}

/// Returns why `extra` machines would not all get addresses.
pub(crate) fn growth_shortfall(context: &Context<'_>, pool: &Pool, extra: u32) -> Option<String> {
    let mut planned = Vec::new();
    for _ in 0..extra {
        match allocate(context, pool, "", &planned) {
            Ok(record) if record.nics.is_empty() => break,
            Ok(record) => planned.push(record),
            Err(blocker) => return Some(blocker.message),
        }
    }
    None
}

/// Returns why one more machine would get no address.
pub(crate) fn shortfall(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    allocate(context, pool, "", &[])
        .err()
        .filter(|blocker| blocker.reason == Reason::AddressesExhausted)
}

fn claims<'a>(context: &Context<'a>) -> std::slice::Iter<'a, AddressClaim> {
    context.observed.networks.claims.iter()
}

fn is_own(context: &Context<'_>, claim: &AddressClaim, machine: &str) -> bool {
    claim.cluster_uid == context.desired.identity.uid && claim.machine == machine
}

fn exhausted(context: &Context<'_>, pool: &Pool, attachment: &str, range: AddressRange) -> Blocker {
    let will_free_address = |m: &MachineView<'_>| m.is_leaving() || m.removal_reason().is_some();
    Blocker {
        reason: Reason::AddressesExhausted,
        message: format!(
            "Pool {} needs another address, but all {} of NetworkAttachmentDefinition {attachment} are in use: \
             extend its annotation {}, or remove machines",
            pool.name,
            range.size(),
            labels::ADDRESS_RANGE
        ),
        needs_intervention: !context.machines.values().any(will_free_address),
    }
}
