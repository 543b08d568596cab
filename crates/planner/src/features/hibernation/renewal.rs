//! Keeps the certificates of a hibernated guest from expiring: it starts in time, and stops again
//! once they are renewed.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::status::{ControlPlaneStatus, GuestClusterStatus};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::facts::Context;
use crate::facts::machines::{MachineView, Phase};
use crate::model::desired::Desired;
use crate::model::time::after;

/// The default lifetime of the kubelet certificates that kube-controller-manager signs.
const KUBELET_CERTIFICATE_LIFE: SignedDuration = SignedDuration::from_hours(8760);
/// Time for the rollout that renews the control plane's certificates.
const RENEWAL_TIME: SignedDuration = SignedDuration::from_hours(24);
/// A day before the alert `GuestMustResume`, which therefore means that the start has failed.
const START_EARLY: SignedDuration = SignedDuration::from_hours(8 * 24);
/// How long a kubelet gets to renew its certificate, from the creation of its VMI.
const KUBELET_RENEWAL_TIME: SignedDuration = SignedDuration::from_mins(10);
/// The same for one that does not become ready.
const KUBELET_RENEWAL_TIMEOUT: SignedDuration = SignedDuration::from_mins(30);

fn kubelet_life(desired: &Desired) -> SignedDuration {
    let flags = &desired.control_plane.controller_manager.extra_args;
    let life = flags.get("cluster-signing-duration");
    let life = life.and_then(|text| text.parse().ok());
    life.unwrap_or(KUBELET_CERTIFICATE_LIFE)
}

/// Returns when a machine that stops at `stopped` must run again.
fn deadline(
    desired: &Desired,
    control_plane: &ControlPlaneStatus,
    machine: &MachineView<'_>,
    stopped: Timestamp,
) -> Timestamp {
    let life = kubelet_life(desired);
    let created = machine.created().map_or(stopped, |at| at.min(stopped));
    // A kubelet renews its certificate before nine tenths of its lifetime have passed.
    let kubelet = after(created, life).max(after(stopped, life / 10));
    let probed = control_plane.certificates_expire.as_ref();
    let own = probed.map_or_else(
        || after(created, desired.certificate_validity),
        |time| time.0,
    );
    let expiry = match machine.role {
        Role::ControlPlane => kubelet.min(own),
        Role::Worker => kubelet,
    };
    let margin = RENEWAL_TIME.min(desired.certificate_validity / 10);
    after(expiry, -margin.min(life / 40))
}

/// Returns `status.resumeBy`. It does not move until the last machine has started.
pub(crate) fn resume_by(
    desired: &Desired,
    machines: &BTreeMap<String, MachineView<'_>>,
    control_plane: &ControlPlaneStatus,
    previous: &GuestClusterStatus,
) -> Option<Timestamp> {
    let deadlines = machines.values().filter_map(|machine| {
        let stopped = machine
            .vm?
            .hibernated_at
            .filter(|_| machine.joined_before());
        Some(deadline(desired, control_plane, machine, stopped?))
    });
    let earliest = deadlines.min()?;
    let recorded = previous.resume_by.as_ref();
    Some(recorded.map_or(earliest, |time| time.0.min(earliest)))
}

/// Returns when the operator starts a guest that must run by `deadline`. The control plane's renewal
/// then waits for no maintenance window.
pub(super) fn start_time(desired: &Desired, deadline: Timestamp) -> Timestamp {
    let early = START_EARLY.min(desired.certificate_validity / 20);
    after(deadline, -early.min(kubelet_life(desired) / 40))
}

/// Returns whether the hibernated guest must start now.
pub(super) fn is_due(context: &Context<'_>) -> bool {
    let deadline = context.previous.resume_by.as_ref();
    deadline.is_some_and(|time| start_time(context.desired, time.0) <= context.now)
}

/// Returns a running machine that may not have renewed its certificates yet.
pub(super) fn pending<'c, 'a>(context: &'c Context<'a>) -> Option<&'c MachineView<'a>> {
    let (desired, now) = (context.desired, context.now);
    let would_start_again = |machine: &MachineView<'_>| {
        let deadline = deadline(desired, &context.previous.control_plane, machine, now);
        start_time(desired, deadline) <= now
    };
    let kubelet_needs_time = |machine: &MachineView<'_>| {
        let time = match machine.phase() {
            Phase::Ready => KUBELET_RENEWAL_TIME,
            _ => KUBELET_RENEWAL_TIMEOUT,
        };
        let is_starting = match machine.vmi.and_then(|vmi| vmi.meta.created) {
            Some(created) => now < after(created, time),
            None => machine.waits_to_start && machine.start_problem().is_none(),
        };
        // A kubelet renews nothing in the first half of its certificate's lifetime.
        let is_old = |created| after(created, kubelet_life(desired) / 2) < now;
        is_starting && machine.created().is_some_and(is_old)
    };
    let machines = context.machines.values();
    let mut running = machines.filter(|m| m.joined_before() && !m.is_stopped() && !m.is_lost());
    running.find(|machine| would_start_again(machine) || kubelet_needs_time(machine))
}
