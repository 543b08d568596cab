//! Reads the record of the VMI and IP with which a machine joined.

use std::net::IpAddr;

use kube::ResourceExt;

use super::observed::Machine;
use crate::capi;

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Join<'a> {
    /// UID of the VMI.
    pub vmi: &'a str,
    /// The address etcd knows it by, if a restart would change it.
    pub address: Option<IpAddr>,
}

/// Returns the machine's own record, never that of a machine it shares the Secret with.
pub(super) fn recorded_join(machine: &Machine) -> Option<Join<'_>> {
    join_on_machine(machine).or_else(|| {
        let secret = machine.user_data.as_ref()?;
        let written_for = secret.machine.as_ref();
        let is_own = written_for.is_none_or(|name| name == machine.name());
        Some(Join {
            vmi: secret.joined.as_deref().filter(|_| is_own)?,
            address: secret.address,
        })
    })
}

pub(super) fn join_on_machine(machine: &Machine) -> Option<Join<'_>> {
    let annotations = machine.object.annotations();
    Some(Join {
        vmi: annotations.get(capi::JOINED)?,
        address: annotations
            .get(capi::KNOWN_ADDRESS)
            .and_then(|ip| ip.parse().ok()),
    })
}
