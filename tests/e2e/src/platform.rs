//! Group `platform`: what a platform team uses to run a fleet.

pub(crate) mod classes;
pub(crate) mod gameday;
pub(crate) mod monitoring;
mod plugin;
pub(crate) mod rollout;

use crate::scenario;
use crate::suite::Scenario;

/// The scenarios. Each stands alone.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(classes::class_bounds_and_quota, faults),
        scenario!(rollout::rollout_stops_at_bad_canary, faults),
        scenario!(plugin::plan_agrees_with_operator, faults),
        scenario!(plugin::capacity_agrees_with_scheduler, faults),
        scenario!(plugin::kubeconfig_and_describe, faults),
        scenario!(plugin::plan_with_class, faults),
        scenario!(plugin::machine::tenant_replaces_and_restarts, faults),
        scenario!(plugin::machine::restart_leaves_the_rest_alone, faults),
        scenario!(monitoring::dashboards_and_alerts, faults),
        scenario!(gameday::interrupted_gameday_cleans_up, faults),
        scenario!(gameday::gameday_fails_without_load_balancer, faults),
        scenario!(gameday::gameday_with_class, faults),
        scenario!(gameday::gameday_measures_an_application, faults),
        scenario!(gameday::gameday_passes, faults),
        scenario!(gameday::site::gameday_passes_on_a_sound_site, faults),
        scenario!(gameday::site::gameday_fails_on_a_broken_site, faults),
        scenario!(gameday::site::interrupted_gameday_ends_its_load, faults),
    ]
}
