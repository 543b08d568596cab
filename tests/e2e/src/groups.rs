//! The e2e groups, in the order in which they run.
//!
//! `tests/jobs.txt` cuts them into the jobs of the full run.

use crate::suite::Group;

/// Every group.
#[allow(clippy::too_many_lines, reason = "a table")]
pub fn all() -> Vec<Group> {
    vec![
        Group::new("install", crate::install::scenarios).installs_operator(),
        Group::new("smoke", crate::smoke::scenarios)
            .installs_operator()
            .prebuilt(guestcluster_infra::servers::mirror::install_components)
            .timeout(20),
        Group::new("compat", crate::compat::scenarios)
            .installs_operator()
            .prepare(crate::compat::prepare),
        Group::new("compat-backups", crate::compat::backups::scenarios)
            .installs_operator()
            .prepare(crate::compat::backups::prepare),
        Group::new("compat-hibernated", crate::compat::hibernated::scenarios)
            .installs_operator()
            .prepare(crate::compat::hibernated::prepare),
        Group::new("compat-baked", crate::compat::baked::scenarios)
            .installs_operator()
            .prepare(crate::compat::baked::prepare)
            .timeout(20),
        Group::new("compat-windows", crate::compat::windows::scenarios)
            .installs_operator()
            .prepare(crate::compat::windows::prepare),
        Group::new("compat-revisions", crate::compat::revisions::scenarios)
            .installs_operator()
            .prepare(crate::compat::revisions::prepare),
        Group::new("dist", crate::dist::scenarios)
            .installs_operator()
            .prepare(crate::dist::prepare),
        Group::new("gitops", crate::gitops::scenarios)
            .installs_operator()
            .prepare(crate::gitops::prepare),
        Group::new("manual", crate::manual::scenarios)
            .installs_operator()
            .prepare(crate::manual::prepare)
            .timeout(20),
        Group::new("third-party", crate::manual::third_party::scenarios)
            .prepare(crate::manual::third_party::prepare)
            .timeout(20),
        Group::new("conformance", crate::conformance::scenarios)
            .rig(|options| options.hosts = 3)
            .prepare(crate::conformance::prepare)
            .timeout(60),
        Group::new("guest", crate::guest::scenarios),
        Group::new("lifecycle", crate::lifecycle::scenarios),
        Group::new("hosts", crate::hosts::scenarios),
        Group::new("availability", crate::availability::scenarios)
            .rig(|options| options.hosts = 4)
            .prepare(|_, progress| {
                guestcluster_infra::servers::registry::install(progress).map(drop)
            })
            .timeout(40),
        Group::new("outages", crate::outages::scenarios)
            .rig(|options| options.hosts = 4)
            .timeout(20),
        Group::new("safety", crate::safety::scenarios),
        Group::new("local-volumes", crate::local_volumes::scenarios),
        Group::new("lived-in", crate::lived_in::scenarios).timeout(15),
        Group::new("backup", crate::backup::scenarios)
            .prepare(crate::backup::storage::prepare)
            .timeout(20),
        Group::new(
            "volume-restore",
            crate::services::volumes::restore::scenarios,
        )
        .installs_operator()
        .prepare(|_, progress| guestcluster_infra::tools::ensure_snapshot_crds(progress).map(drop))
        .timeout(25),
        // Its scenarios share one guest, and overrun a shard.
        Group::new("day-two", crate::day_two::scenarios)
            .rig(|options| options.hosts = 6)
            .timeout(30),
        Group::new("operations", crate::operations::scenarios).rig(|_| {}),
        Group::new("baking", crate::baking::scenarios)
            .installs_operator()
            .prepare(crate::baking::prepare)
            .timeout(25),
        Group::new("minors", crate::baking::minors::scenarios)
            .installs_operator()
            .prepare(crate::baking::minors::prepare)
            .timeout(60),
        Group::new("jump", crate::steps::jump::scenarios)
            .installs_operator()
            .prepare(crate::steps::jump::prepare)
            .timeout(40),
        Group::new("securing", crate::steps::securing::scenarios).timeout(40),
        Group::new("first-day", crate::first_day::scenarios)
            .installs_operator()
            .prepare(crate::first_day::prepare)
            .timeout(20),
        Group::new("sites", crate::sites::scenarios)
            .installs_operator()
            .rig(|options| (options.hosts, options.fake_vms) = (4, true)),
        Group::new("site-storage", crate::sites::storage::scenarios)
            .installs_operator()
            .prepare(|_, progress| {
                guestcluster_infra::tools::ensure_snapshot_crds(progress).map(drop)
            })
            .timeout(90),
        Group::new("cilium", crate::cilium::scenarios)
            .installs_operator()
            .prepare(crate::cilium::prepare)
            .timeout(40),
        Group::new("elastic", crate::elastic::scenarios)
            .rig(|_| {})
            .prepare(|_, progress| crate::elastic::gateway::prepare(progress)),
        Group::new("sequences", crate::sequences::scenarios)
            .rig(|options| options.fake_vms = true)
            .timeout(24 * 60),
        Group::new("infrastructure", crate::infrastructure::scenarios),
        Group::new("services", crate::services::scenarios)
            .prepare(|_, progress| crate::services::lan::prepare(progress)),
        Group::new("platform", crate::platform::scenarios)
            .prepare(crate::platform::monitoring::prepare)
            .timeout(20),
        Group::new(
            "gameday-recovery",
            crate::platform::gameday::recovery::scenarios,
        )
        .installs_operator()
        .prepare(crate::platform::gameday::recovery::prepare)
        .timeout(20),
        Group::new("latency", crate::platform::monitoring::slow_disk::scenarios)
            .installs_operator()
            .prepare(crate::platform::monitoring::prepare)
            .timeout(25),
        Group::new("security", crate::security::scenarios)
            .prepare(|_, progress| guestcluster_infra::addon_images::ensure(progress))
            .timeout(30),
        Group::new("access", crate::security::withdrawal::scenarios).timeout(20),
        Group::new("settings", crate::settings::scenarios),
        // It leaves classes, devices and huge pages behind, so it gets its own infrastructure.
        Group::new("examples", crate::examples::scenarios)
            .rig(|_| {})
            .timeout(25),
        Group::new("recipes", crate::recipes::scenarios)
            .prepare(crate::recipes::prepare)
            .timeout(15),
        Group::new("live-migration", crate::hosts::migration_scenarios),
        Group::new("fake-conformance", crate::fake_conformance::scenarios),
        Group::new("kubevirt", crate::kubevirt::scenarios)
            .rig(crate::kubevirt::rig)
            .prepare(crate::kubevirt::prepare)
            .timeout(45),
        Group::new("vm-workers", crate::kubevirt::workers::scenarios)
            .rig(crate::kubevirt::workers::rig)
            .prepare(crate::kubevirt::workers::prepare)
            .timeout(45),
        Group::new("bridge", crate::bridge::scenarios).timeout(25),
    ]
}

#[cfg(test)]
mod tests {
    #[test]
    fn jobs_cover_every_group_and_name_existing_scenarios() {
        let mut jobs: Vec<_> = include_str!("../../jobs.txt").lines().collect();
        for group in super::all() {
            assert!(
                jobs.contains(&group.name),
                "add {} to tests/jobs.txt",
                group.name
            );
            // A cut at the first scenario would leave the group's own job empty.
            jobs.retain(|job| {
                *job != group.name && !group.names().skip(1).any(|name| name == *job)
            });
        }
        jobs.retain(|job| !job.is_empty() && !job.starts_with('#') && !job.starts_with("slow"));
        jobs.sort_unstable();
        assert_eq!(jobs, ["crash", "crates", "histories"]);
    }
}
