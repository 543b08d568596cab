//! Group `elastic`: pools that the Cluster Autoscaler resizes, and guests that share an address.

pub(crate) mod autoscaler;
pub(crate) mod gateway;

use crate::scenario;
use crate::suite::Scenario;

const NAMESPACE: &str = "elastic";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(gateway::share_an_address, faults),
        scenario!(autoscaler::replay_requests, faults),
        scenario!(autoscaler::grow_and_shrink, faults, autoscaler),
    ]
}
