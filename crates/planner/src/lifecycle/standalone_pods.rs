//! Keeps Pods without a controller through a planned stop.
//!
//! A guest that moves a dead Node's Pods early would delete these for good. Their toleration must be
//! extended before the stop, because Kubernetes does not postpone an eviction that it has scheduled.

use guestcluster_api::defaults::TOLERATION_FLAG;

use super::PlanBuilder;
use crate::facts::Context;
use crate::facts::machines::MachineView;
use crate::model::action::Action;

pub(crate) fn keep(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    let (flag, seconds) = TOLERATION_FLAG;
    let flags = &context.desired.control_plane.api_server.extra_args;
    if machine.node.is_some() && flags.get(flag).is_some_and(|own| own == seconds) {
        plan.push(Action::KeepPods(machine.name.clone()));
    }
}
