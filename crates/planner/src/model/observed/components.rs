//! What keeps the guest's own components from working.

use std::collections::BTreeSet;

/// The state of the guest's own components. `None` means unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Components {
    /// The controllers that have stopped renewing their Lease, such as `kube-scheduler`.
    pub leaderless: Option<Vec<&'static str>>,
    /// The Nodes that have a mirror Pod of etcd, from which `kubeadm join` learns the members.
    pub etcd_pods: Option<BTreeSet<String>>,
    /// A write that one of them needs, and that the guest refuses or delays.
    pub refusal: Option<Refusal>,
    /// What applications and users need, but does not work.
    pub essentials: Option<Vec<String>>,
}

/// The guest's answer to a dry run of a component's write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Refusal {
    /// Names the component and the write, and quotes the answer.
    pub message: String,
    /// Every new machine needs that write.
    pub blocks_joins: bool,
}

impl Components {
    /// Names the controllers that hold no Lease.
    pub(crate) fn missing_leases(&self) -> Option<String> {
        let names = self.leaderless.as_ref().filter(|all| !all.is_empty())?;
        let verb = if names.len() == 1 { "holds" } else { "hold" };
        Some(format!("{} {verb} no Lease", names.join(" and ")))
    }

    /// Describes the cause if it is known, and else the symptom.
    pub(crate) fn problem(&self) -> Option<String> {
        let cause = self.refusal.as_ref().map(|own| own.message.clone());
        cause.or_else(|| Some(format!("The guest's {}", self.missing_leases()?)))
    }
}
