//! Chooses between surge and delete-first replacement, based on capacity.

use std::fmt;

use guestcluster_capacity::{Allocation, Host, Requests, Usage};

use crate::{Needs, Refusal, Requirements, fit};

/// The input of [`rollout()`]: the machine to replace and the current host usage.
#[derive(Clone, Copy, Debug)]
pub struct Replacement<'a> {
    /// All hosts, in any order.
    pub hosts: &'a [Host],
    /// Requests of all Pods, including this pool's.
    pub usage: &'a Usage,
    /// The replacement's scheduling constraints.
    pub requirements: &'a Requirements,
    /// Requests of the replacement's launcher Pod.
    pub requests: &'a Requests,
    /// Allocations of the pool's machines, including those being removed.
    pub held: &'a [Allocation],
    /// Whether the pool has host anti-affinity, as control planes do.
    pub apart: bool,
    /// The pool's machines that have no host (starting, stopped or unschedulable). Each reserves as
    /// much capacity as the replacement.
    pub waiting: &'a [String],
    /// The machine to replace.
    pub leaving: &'a str,
}

/// How a machine can be replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rollout {
    /// The replacement fits alongside all existing machines.
    Surge {
        /// A feasible host. The scheduler may choose another.
        host: String,
    },
    /// The replacement fits only after the old machine is deleted.
    DeleteFirst {
        /// A host that is feasible after the deletion.
        host: String,
        /// The reason that each host cannot surge, sorted by host.
        why: Vec<(String, Refusal)>,
    },
    /// The replacement fits nowhere, so the old machine should be kept.
    Neither {
        /// The reason that each host is infeasible even after the deletion, sorted by host.
        why: Vec<(String, Refusal)>,
    },
}

/// Returns how a machine can be replaced. Prefers surge, which keeps the pool at full size.
///
/// The result is exact and independent of host order: the replacement and all of `waiting` have the
/// same size, so first-fit finds a placement whenever one exists.
///
/// Pending machines of other pools and clusters are not considered, and the scheduler may give them
/// the capacity first.
pub fn rollout(replacement: &Replacement<'_>) -> Rollout {
    let why = match find_host(replacement) {
        Ok(host) => return Rollout::Surge { host },
        Err(why) => why,
    };
    let is_old = |machine: &str| machine == replacement.leaving;
    let mut usage = replacement.usage.clone();
    let (released, held): (Vec<Allocation>, Vec<Allocation>) = replacement
        .held
        .iter()
        .cloned()
        .partition(|allocation| is_old(&allocation.machine));
    for allocation in &released {
        usage.release(allocation);
    }
    let mut waiting = replacement.waiting.to_vec();
    waiting.retain(|machine| !is_old(machine));
    let without = Replacement {
        usage: &usage,
        held: &held,
        waiting: &waiting,
        ..*replacement
    };
    match find_host(&without) {
        Ok(host) => Rollout::DeleteFirst { host, why },
        Err(why) => Rollout::Neither { why },
    }
}

/// Returns a host for the replacement after placing the pending machines, or each host's refusal.
fn find_host(replacement: &Replacement<'_>) -> Result<String, Vec<(String, Refusal)>> {
    let needs = Needs {
        requirements: replacement.requirements,
        requests: replacement.requests,
        apart_from: if replacement.apart {
            replacement.held
        } else {
            &[]
        },
    };
    let mut hosts = replacement.hosts.iter().collect::<Vec<_>>();
    hosts.sort_by_key(|host| &host.name);
    let mut waiting = replacement.waiting.iter();
    let mut refusals = Vec::new();
    for host in hosts {
        let mut free = replacement.usage.free(host);
        let mut reserved_for = None;
        let refusal = loop {
            if let Err(refusal) = fit(host, &needs, &free) {
                break reserved_for.unwrap_or(refusal);
            }
            let Some(machine) = waiting.next() else {
                return Ok(host.name.clone());
            };
            let reserved = Refusal::KeptFor(machine.clone());
            if replacement.apart {
                break reserved;
            }
            free.subtract(replacement.requests);
            reserved_for = Some(reserved);
        };
        refusals.push((host.name.clone(), refusal));
    }
    Err(refusals)
}

/// Joins refusals into one line: `host-1 already runs prod-cp-1; host-4 is not ready`.
pub fn reasons(refusals: &[(String, Refusal)]) -> String {
    if refusals.is_empty() {
        return "there are no hosts".to_owned();
    }
    let parts = refusals
        .iter()
        .map(|(host, refusal)| format!("{host} {refusal}"));
    parts.collect::<Vec<_>>().join("; ")
}

impl fmt::Display for Rollout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Surge { host } => write!(f, "surge fits on {host}"),
            Self::DeleteFirst { why, .. } => write!(f, "surge does not fit: {}", reasons(why)),
            Self::Neither { why } => write!(
                f,
                "the replacement does not fit even after the old machine is deleted: {}",
                reasons(why)
            ),
        }
    }
}

#[cfg(test)]
mod tests;
