//! The e2e groups, in the order in which they run.
//!
//! Durations are minutes with `--full` on two idle cores. They are estimates, used only to balance
//! shards.

use crate::suite::Group;

/// Every group.
pub fn all() -> Vec<Group> {
    vec![
        Group::new("install", crate::install::scenarios, 1).installs_operator(),
        Group::new("smoke", crate::smoke::scenarios, 7)
            .installs_operator()
            .timeout(20),
        Group::new("compat", crate::compat::scenarios, 5)
            .installs_operator()
            .prepare(crate::compat::prepare),
        Group::new("dist", crate::dist::scenarios, 4).installs_operator(),
        Group::new("guest", crate::guest::scenarios, 20),
        Group::new("life", crate::life::scenarios, 20)
            .split_at("a_frozen_member_is_replaced", 19)
            .split_at("a_host_dies_amid_an_upgrade", 15)
            .split_at("an_endpoint_moves_without_a_lost_request", 15),
        Group::new("layers", crate::layers::scenarios, 16),
        Group::new("site", crate::site::scenarios, 8),
        Group::new("settings", crate::settings::scenarios, 5),
        // It leaves classes, devices and huge pages behind, so it gets its own infrastructure.
        Group::new("examples", crate::examples::scenarios, 10)
            .rig(|_| {})
            .timeout(25),
        Group::new("moves", crate::layers::moving, 8),
        Group::new("truth", crate::truth::scenarios, 4),
        Group::new("vm", crate::vm::scenarios, 20)
            .rig(crate::vm::rig)
            .prepare(crate::vm::prepare)
            .timeout(25),
        Group::new("bridge", crate::bridge::scenarios, 13)
            .split_at("a_guest_is_repaired_drained_and_upgraded", 19)
            .split_at("a_guest_has_names_keys_and_an_endpoint_of_its_own", 17)
            .split_at("same_manifests_same_machines", 20)
            .split_at("capk_and_the_operator_take_turns", 16)
            .split_at("cluster_api_gets_its_guest_back", 10)
            .split_at("an_adopted_guest_becomes_ours", 20),
    ]
}
