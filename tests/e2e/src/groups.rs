//! The e2e groups, in the order in which they run.
//!
//! Durations are minutes with `--full` on two idle cores. They are estimates, used only to balance
//! shards.

use crate::suite::Group;

/// Former names of groups, which are still accepted.
const ALIASES: [(&str, &str); 6] = [
    ("layers", "hosts"),
    ("life", "lifecycle"),
    ("moves", "live-migration"),
    ("site", "infrastructure"),
    ("truth", "fake-conformance"),
    ("vm", "kubevirt"),
];

/// Replaces a former group name in GROUP or GROUP/SCENARIO.
pub(crate) fn current_name(name: &str) -> String {
    let group = name.split('/').next().unwrap_or(name);
    let alias = ALIASES.iter().find(|(former, _)| *former == group);
    alias.map_or_else(
        || name.to_owned(),
        |(former, current)| name.replacen(former, current, 1),
    )
}

/// Every group.
#[allow(clippy::too_many_lines, reason = "a table")]
pub fn all() -> Vec<Group> {
    vec![
        Group::new("install", crate::install::scenarios, 1).installs_operator(),
        Group::new("smoke", crate::smoke::scenarios, 11)
            .installs_operator()
            .prepare(crate::smoke::prepare)
            .timeout(20),
        Group::new("compat", crate::compat::scenarios, 5)
            .installs_operator()
            .prepare(crate::compat::prepare),
        Group::new("compat-backups", crate::compat::backups::scenarios, 5)
            .installs_operator()
            .prepare(crate::compat::backups::prepare),
        Group::new("compat-hibernated", crate::compat::hibernated::scenarios, 5)
            .installs_operator()
            .prepare(crate::compat::hibernated::prepare),
        Group::new("compat-baked", crate::compat::baked::scenarios, 5)
            .installs_operator()
            .prepare(crate::compat::baked::prepare)
            .timeout(20),
        Group::new("dist", crate::dist::scenarios, 2)
            .installs_operator()
            .prepare(crate::dist::prepare),
        Group::new("gitops", crate::gitops::scenarios, 9)
            .installs_operator()
            .prepare(crate::gitops::prepare),
        Group::new("manual", crate::manual::scenarios, 18)
            .split_at("gameday", 6)
            .split_at("day_two", 7)
            .split_at("cluster_api", 6)
            .installs_operator()
            .prepare(crate::manual::prepare)
            .timeout(20),
        Group::new("third-party", crate::manual::third_party::scenarios, 12)
            .prepare(crate::manual::third_party::prepare)
            .timeout(20),
        Group::new("conformance", crate::conformance::scenarios, 20)
            .split_at("serial", 20)
            .split_at("load_balancers", 17)
            .split_at("hardened", 20)
            .split_at("network_policies", 15)
            .rig(|options| options.hosts = 3)
            .prepare(crate::conformance::prepare)
            .timeout(60),
        Group::new("guest", crate::guest::scenarios, 25),
        Group::new("lifecycle", crate::lifecycle::scenarios, 20)
            .split_at("remediate_frozen_member", 12)
            .split_at("host_loss_during_upgrade", 14)
            .split_at("change_endpoint", 13),
        Group::new("hosts", crate::hosts::scenarios, 16),
        Group::new("availability", crate::availability::scenarios, 15)
            .rig(|options| options.hosts = 4)
            .prepare(|_, progress| {
                guestcluster_infra::servers::registry::install(progress).map(drop)
            })
            .timeout(40),
        Group::new("safety", crate::safety::scenarios, 9),
        Group::new("backup", crate::backup::scenarios, 17)
            .prepare(crate::backup::storage::prepare)
            .timeout(20),
        // Its scenarios share one guest, and overrun a shard.
        Group::new("day-two", crate::day_two::scenarios, 45)
            .rig(|options| options.hosts = 6)
            .timeout(30),
        Group::new("operations", crate::operations::scenarios, 9).rig(|_| {}),
        Group::new("baking", crate::baking::scenarios, 13)
            .installs_operator()
            .prepare(crate::baking::prepare)
            .timeout(25),
        Group::new("minors", crate::baking::minors::scenarios, 20)
            .installs_operator()
            .prepare(crate::baking::minors::prepare)
            .timeout(60),
        Group::new("first-day", crate::first_day::scenarios, 15)
            .installs_operator()
            .prepare(crate::first_day::prepare)
            .timeout(20),
        Group::new("cilium", crate::cilium::scenarios, 15)
            .installs_operator()
            .prepare(crate::cilium::prepare)
            .timeout(40),
        Group::new("elastic", crate::elastic::scenarios, 12)
            .rig(|_| {})
            .prepare(|_, progress| crate::elastic::gateway::prepare(progress)),
        Group::new("sequences", crate::sequences::scenarios, 4)
            .rig(|options| options.fake_vms = true)
            .timeout(24 * 60),
        Group::new("infrastructure", crate::infrastructure::scenarios, 8),
        Group::new("services", crate::services::scenarios, 7)
            .prepare(|_, progress| crate::services::lan::prepare(progress))
            .split_at("detect_mtu_black_hole", 12),
        Group::new("platform", crate::platform::scenarios, 12)
            .split_at("interrupted_gameday_cleans_up", 19)
            .prepare(crate::platform::monitoring::prepare)
            .timeout(20),
        Group::new("security", crate::security::scenarios, 18)
            .prepare(|_, progress| guestcluster_infra::addon_images::ensure(progress))
            .timeout(30),
        Group::new("access", crate::security::withdrawal::scenarios, 6).timeout(20),
        Group::new("settings", crate::settings::scenarios, 5),
        // It leaves classes, devices and huge pages behind, so it gets its own infrastructure.
        Group::new("examples", crate::examples::scenarios, 10)
            .rig(|_| {})
            .timeout(25),
        Group::new("live-migration", crate::hosts::migration_scenarios, 4),
        Group::new("fake-conformance", crate::fake_conformance::scenarios, 1),
        // The first two parts get shards of their own, which they overrun under emulation.
        Group::new("kubevirt", crate::kubevirt::scenarios, 10)
            .split_at("create", 25)
            .split_at("create_with_snapshots", 25)
            .split_at("create_balanced", 24)
            .split_at("create_masqueraded", 22)
            .split_at("live_check", 10)
            .split_at("bake_a_stock_disk", 25)
            .rig(crate::kubevirt::rig)
            .prepare(crate::kubevirt::prepare)
            .timeout(45),
        Group::new("bridge", crate::bridge::scenarios, 9)
            .split_at("remediate_drain_upgrade", 19)
            .split_at("template_options", 15)
            .split_at("compare_with_capk", 14)
            .split_at("switch_provider", 16)
            .split_at("undo_adoption", 10)
            .split_at("upgrade_adopted_guest", 18)
            .split_at("move_in_for_good", 20)
            .split_at("opaque_user_data", 10)
            .timeout(25),
    ]
}
