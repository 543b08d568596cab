//! Predicts whether a machine can be scheduled.

use std::borrow::Cow;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::Profile;
use guestcluster_capacity::{Allocation, Host, Quantity, Requests};
use guestcluster_placement::{Replacement, Rollout, VolumeAffinity, rollout};

use super::machines::MachineView;
use super::n_plus_one;
use crate::manifests::spread;
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Observed;

/// Taint that marks a host as fenced (Kubernetes non-graceful node shutdown).
pub(crate) const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

const SLOTS: &str = "maxPerHost slots";

/// Checks whether an extra machine of the pool fits on `hosts`, or only in place of `leaving`.
pub fn fit(
    desired: &Desired,
    observed: &Observed,
    pool: &Pool,
    machines: &[&str],
    hosts: &[Host],
    leaving: &str,
) -> Rollout {
    let infra = &observed.infra;
    let of_pool = |holding: &&Allocation| machines.contains(&holding.machine.as_str());
    let mut held: Vec<Allocation> = infra.allocations.iter().filter(of_pool).cloned().collect();
    let is_unscheduled = |name: &&&str| held.iter().all(|holding| holding.machine != **name);
    let waiting: Vec<String> = machines
        .iter()
        .filter(is_unscheduled)
        .map(|name| (*name).to_owned())
        .collect();
    let (mut hosts, mut usage) = (Cow::Borrowed(hosts), Cow::Borrowed(&infra.usage));
    let mut requests = pool.requests();
    // An enforced `maxPerHost` is a resource of which each of the tenant's machines takes one.
    if let Some(cap) = spread::enforced_cap(desired) {
        let one = Requests::new().with(SLOTS, Quantity::units(1));
        for host in hosts.to_mut() {
            host.allocatable
                .insert(SLOTS.to_owned(), Quantity::units(cap as u64));
        }
        for host in tenant_hosts(desired, observed) {
            usage.to_mut().allocate(host, &one);
        }
        for requests in held
            .iter_mut()
            .map(|held| &mut held.requests)
            .chain([&mut requests])
        {
            requests.add(&one);
        }
    }
    rollout(&Replacement {
        hosts: &hosts,
        usage: &usage,
        requirements: &pool.requirements,
        requests: &requests,
        held: &held,
        apart: pool.role == Role::ControlPlane && desired.profile == Profile::Production,
        waiting: &waiting,
        leaving,
    })
}

/// Returns the host of each launcher Pod of the tenant in this namespace.
pub(crate) fn tenant_hosts<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> impl Iterator<Item = &'a String> {
    let (guest, tenant) = (
        n_plus_one::fleet::guest_name(desired),
        n_plus_one::fleet::tenant(desired),
    );
    let fleet = observed.fleet.iter().flat_map(|view| &view.fleet.machines);
    let others = fleet.filter(move |m| m.tenant == tenant && m.guest != guest);
    let own = observed.infra.allocations.iter().map(|held| &held.host);
    own.chain(others.flat_map(|m| &m.hosts))
}

/// Returns the node affinities of the disks that move with the machine. An adopted machine has
/// none, because it is replaced.
pub(crate) fn volumes(observed: &Observed, machine: &MachineView<'_>) -> Vec<VolumeAffinity> {
    let volumes = observed.volumes.as_ref().filter(|_| !machine.adopted);
    let disks = machine.disks.iter();
    disks
        .filter_map(|(name, _)| volumes?.get(*name)?.affinity.clone())
        .collect()
}

/// Returns whether a joined machine is pending, and only cordoned hosts that are expected back can
/// attach its disks. Remediation would delete those disks.
pub(crate) fn waits_for_uncordon(observed: &Observed, machine: &MachineView<'_>) -> bool {
    if machine.vmi.is_none() || machine.host().is_some() || !machine.joined_before() {
        return false;
    }
    let volumes = volumes(observed, machine);
    let has_disks = |host: &Host| volumes.iter().all(|volume| volume.matches(host));
    let is_fenced = |host: &Host| host.taints.iter().any(|taint| taint.key == OUT_OF_SERVICE);
    let hosts = observed.infra.hosts.iter();
    let (cordoned, others): (Vec<&Host>, Vec<&Host>) = hosts
        .filter(|host| has_disks(host) && !is_fenced(host))
        .partition(|host| host.unschedulable);
    !volumes.is_empty() && !cordoned.is_empty() && !others.iter().any(|host| host.ready)
}
