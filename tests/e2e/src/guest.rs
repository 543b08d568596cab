//! Group `guest`: validation, creation, machine and host failures, and deletion.

mod create;
pub(crate) mod delete;
mod endpoints;
mod faults;
mod idle;
mod infra_cleanup;
mod validation;

pub(crate) use delete::ensure_no_leftovers;
pub(crate) use endpoints::node_addresses;
pub(crate) use faults::{
    addresses, kill_operators, member_ids, operator_arguments, restart, scale_operator,
    set_operator_arguments,
};

use crate::scenario;
use crate::suite::Scenario;

/// Namespace of the cluster that most scenarios share.
pub(crate) const TENANT: &str = "tenant-a";
/// Name of the shared cluster, which has three control-plane machines and three workers.
pub(crate) const PROD: &str = "prod";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(validation::rejects_invalid_specs),
        scenario!(create::create, prerequisite),
        scenario!(create::control_plane_spread),
        scenario!(create::launcher_pod_qos),
        scenario!(create::service_networking),
        scenario!(create::user_data_scrubbed),
        scenario!(create::tenant_rbac),
        scenario!(idle::new_defaults_touch_no_vm),
        scenario!(idle::kubectl_diff_is_empty),
        scenario!(validation::preflight_conditions),
        scenario!(endpoints::endpoint_types),
        scenario!(idle::idle_writes_nothing, faults),
        scenario!(faults::restart_each_member, faults),
        scenario!(faults::restart_two_members, faults, long),
        scenario!(faults::restart_all_members, faults),
        scenario!(faults::restart_member_without_operator, faults),
        scenario!(faults::leader_host_failure, faults),
        scenario!(delete::deletion_protection),
        scenario!(delete::delete_guest),
        // After the shared guest is gone: even when idle, it takes one of two slow cores.
        scenario!(faults::interrupted_join, faults, long),
        scenario!(faults::operator_crashes, faults, long),
        scenario!(delete::delete_unreachable_guest, faults),
        scenario!(infra_cleanup::infra_teardown, faults, long),
    ]
}
