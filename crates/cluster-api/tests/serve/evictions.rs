//! Machine eviction.

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_cluster_api::serve::observed::{Machine, Schema};
use guestcluster_cluster_api::{capi, serve};
use guestcluster_planner::fleet::maintenance::EvictionStatus;
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_planner::model::observed::{GuestPod, Probe};
use guestcluster_planner::model::site::eviction::Eviction;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::kinds;
use super::world::World;

#[test]
fn drains_restarts_and_uncordons_worker() {
    let mut world = World::settled(Schema::V1Beta1, 1, 2);
    world.evict("c-w-1");
    world.evict("c-w-2");
    assert_eq!(world.step(), [], "the condition is set first");
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    world.pods("c-w-1", vec![pod("a")]);
    let evicts = world.step();
    assert_eq!(
        kinds(&evicts),
        ["Evict"],
        "one machine at a time: {evicts:?}"
    );
    world.pods("c-w-1", Vec::new());
    assert_eq!(kinds(&world.step()), ["DeleteInstance"]);
    assert_eq!(world.step(), [], "restarting");
    world.start("c-w-1", "host-9");
    assert_eq!(kinds(&world.step()), ["SetDrain"], "it is uncordoned");
    assert!(world.node("c-w-1").drained_since.is_none());
    assert_eq!(world.step(), [], "the condition is cleared");
    world.step();
    assert_eq!(
        world.node("c-w-2").drained_since,
        Some(world.now),
        "now the other"
    );
}

#[test]
fn follows_the_drain_taint_and_not_a_descheduler() {
    for (cause, expected) in [
        (Eviction::DrainTaint, &["SetDrain"][..]),
        (Eviction::Rebalancing, &[]),
    ] {
        let mut world = World::settled(Schema::V1Beta1, 1, 2);
        if cause == Eviction::Rebalancing {
            world.evict("c-w-1");
        }
        world.observed.machines.get_mut("c-w-1").unwrap().eviction = Some(cause);
        world.step();
        assert_eq!(kinds(&world.step()), expected);
    }
}

#[test]
fn honours_drain_timeout() {
    let drained = |limit: Option<i32>| {
        let mut world = World::settled(Schema::V1Beta1, 1, 1);
        let owner = world
            .observed
            .machines
            .get_mut("c-w-1")
            .unwrap()
            .owner
            .as_mut()
            .unwrap();
        owner.spec.deletion.node_drain_timeout_seconds = limit;
        world.evict("c-w-1");
        world.step();
        world.step();
        world.pods("c-w-1", vec![pod("held")]);
        world.advance(3600);
        kinds(&world.step())
    };
    assert_eq!(drained(None), ["Evict"]);
    assert_eq!(drained(Some(0)), ["Evict"], "0 means no timeout");
    assert_eq!(drained(Some(60)), ["DeleteInstance"]);
}

/// Tenants can write any value to their Nodes.
#[test]
fn drain_timeout_does_not_overflow() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let owner = machine.owner.as_mut().unwrap();
    owner.spec.deletion.node_drain_timeout_seconds = Some(i32::MAX);
    world.evict("c-w-1");
    world.step();
    world.step();
    world.drained_since("c-w-1", Timestamp::MAX);
    world.pods("c-w-1", vec![pod("held")]);
    assert_eq!(kinds(&world.step()), ["Evict"]);
}

#[test]
fn unreachable_guest_is_not_drained() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.evict("c-w-1");
    world.observed.guest = Probe::Unreachable("timeout".to_owned());
    world.advance(3600);
    assert_eq!(world.step(), []);
}

#[test]
fn replaces_members_one_at_a_time() {
    let mut world = World::settled(Schema::V1Beta1, 3, 0);
    for name in ["c-cp-1", "c-cp-2", "c-cp-3"] {
        world.evict(name);
    }
    assert_eq!(world.step(), []);
    assert_eq!(world.step(), []);
    let failed = |world: &World| {
        let all = ["c-cp-1", "c-cp-2", "c-cp-3"];
        all.map(|name| world.status(name).failure_message.is_some())
    };
    assert_eq!(failed(&world), [true, false, false]);
    world.delete("c-cp-1");
    world.step();
    assert_eq!(
        failed(&world)[1..],
        [false, false],
        "the first is still being deleted"
    );
}

#[test]
fn host_maintenance_evicts_and_reports_progress() {
    let mut world = World::settled(Schema::V1Beta1, 1, 2);
    let host = "host-of-c-w-1".to_owned();
    world.start("c-w-2", &host);
    drain_host(&mut world, &host, Feasibility::Fits);
    let reported = |world: &World, name: &str| serve::eviction_status(&world.status(name));
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    let mut blocked = pod("db-0");
    blocked.refused = Some("a budget".to_owned());
    world.pods("c-w-1", vec![blocked]);
    world.step();
    let EvictionStatus::Waiting(message) = reported(&world, "c-w-1") else {
        panic!("{:?}", reported(&world, "c-w-1"));
    };
    assert!(message.contains("default/db-0: a budget"), "{message}");
    assert_eq!(
        reported(&world, "c-w-2"),
        EvictionStatus::Queued("waiting for c-w-1 to be evicted first".to_owned())
    );
    world.observed.draining_hosts.clear();
    assert_eq!(kinds(&world.step()), ["SetDrain"], "cancelled");
    assert!(world.node("c-w-1").drained_since.is_none());
    assert_eq!(reported(&world, "c-w-1"), EvictionStatus::NotStarted);
    world.step();
    assert!(!serve::needs_guest_probe(&world.observed), "idle again");
}

#[test]
fn evicts_worker_while_member_awaits_replacement() {
    let mut world = World::settled(Schema::V1Beta1, 3, 1);
    world.evict("c-cp-1");
    world.step();
    world.step();
    world.evict("c-w-1");
    world.step();
    world.step();
    world.pods("c-w-1", Vec::new());
    assert_eq!(kinds(&world.step()), ["DeleteInstance"]);
    world.step();
    let reported = world.status("c-cp-1").failure_message;
    assert!(reported.is_some(), "the failure must stay reported");
}

#[test]
fn leaves_live_migration_to_kubevirt() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let template = &mut machine.object.spec.virtual_machine_template.spec;
    template["template"]["spec"]["evictionStrategy"] = json!("LiveMigrate");
    let status = machine.vmi.as_mut().unwrap().status.as_mut().unwrap();
    for condition in &mut status.conditions {
        condition.status = "True".to_owned();
    }
    drain_host(&mut world, "host-of-c-w-1", Feasibility::Fits);
    assert_eq!(world.step(), []);
    let reported = serve::eviction_status(&world.status("c-w-1"));
    assert!(
        matches!(&reported, EvictionStatus::Blocked(message) if message.contains("kubectl drain")),
        "{reported:?}"
    );
}

#[test]
fn honours_capacity_policy() {
    let is_evicted = |policy: CapacityPolicy, analysis: Feasibility| {
        let mut world = World::settled(Schema::V1Beta1, 1, 1);
        let maintenance = (policy, analysis);
        let host = "host-of-c-w-1".to_owned();
        world.observed.draining_hosts.insert(host, maintenance);
        world.step();
        kinds(&world.step()) == ["SetDrain"]
    };
    let short = || Feasibility::Short {
        unplaced: vec!["ns/c-w-1".to_owned()],
        why: "4 GiB are missing".to_owned(),
        recommendation: None,
    };
    for policy in [CapacityPolicy::Enforce, CapacityPolicy::Warn] {
        assert!(is_evicted(policy, Feasibility::Fits), "{policy:?}");
        assert!(!is_evicted(policy, short()), "{policy:?}");
    }
    for policy in [CapacityPolicy::Enforce, CapacityPolicy::Warn] {
        assert!(
            !is_evicted(policy, Feasibility::NotAnalyzed),
            "the analysis is pending"
        );
    }
    assert!(is_evicted(CapacityPolicy::Ignore, short()));
}

#[test]
fn uncordons_when_capacity_disappears() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    drain_host(&mut world, "host-of-c-w-1", Feasibility::Fits);
    world.step();
    world.step();
    assert!(world.node("c-w-1").drained_since.is_some());
    let short = Feasibility::Short {
        unplaced: vec!["ns/c-w-1".to_owned()],
        why: "4 GiB are missing".to_owned(),
        recommendation: None,
    };
    drain_host(&mut world, "host-of-c-w-1", short);
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    assert!(world.node("c-w-1").drained_since.is_none());
    let reported = serve::eviction_status(&world.status("c-w-1"));
    assert!(
        matches!(&reported, EvictionStatus::Blocked(message) if message.contains("4 GiB are missing")),
        "{reported:?}"
    );
}

#[test]
fn waits_for_first_boot() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.add_machine("c-w-2", false);
    world.set_bootstrap_data("c-w-2");
    world.step();
    world.start("c-w-2", "host-9");
    world.evict("c-w-2");
    for _ in 0..3 {
        assert_eq!(world.step(), [], "must join first");
    }
    world.join("c-w-2");
    while kinds(&world.step()) != ["SetDrain"] {}
    world.pods("c-w-2", Vec::new());
    assert_eq!(kinds(&world.step()), ["DeleteInstance"]);
}

/// Starts a worker with the bootstrap check disabled.
pub fn start_unchecked_worker(world: &mut World) {
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let check = &mut machine.object.spec.virtual_machine_bootstrap_check;
    check.check_strategy = Some("none".to_owned());
    world.step();
    world.start("c-w-1", "host-9");
    world.set_started_now("c-w-1");
}

/// Without a bootstrap check the provider ID is set immediately.
#[test]
fn first_boot_ends_when_node_is_ready() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    start_unchecked_worker(&mut world);
    world.evict("c-w-1");
    assert_eq!(kinds(&world.step()), ["SetProviderId"]);
    for _ in 0..3 {
        assert_eq!(world.step(), [], "kubeadm has not started");
    }
    world.join("c-w-1");
    world.set_node_ready("c-w-1", false);
    assert_eq!(kinds(&world.step()), ["SetNodeProviderId"]);
    for _ in 0..3 {
        assert_eq!(world.step(), [], "kubeadm is still running");
    }
    world.set_node_ready("c-w-1", true);
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
}

#[test]
fn reports_join_timeout() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    world.step();
    world.start("c-w-1", "host-9");
    world.set_started_now("c-w-1");
    world.evict("c-w-1");
    world.step();
    assert_eq!(world.reason("c-w-1", "HostLeft"), "WaitingForOthers");
    world.advance(601);
    assert_eq!(world.step(), []);
    assert_eq!(world.reason("c-w-1", "HostLeft"), "Staying");
}

#[test]
fn replaces_vm_that_would_not_restart() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.vm.as_mut().unwrap().spec.run_strategy = Some("RerunOnFailure".to_owned());
    world.evict("c-w-1");
    assert_eq!(world.step(), []);
    let message = world.status("c-w-1").failure_message.unwrap();
    assert!(message.contains("runStrategy"), "{message}");
}

#[test]
fn names_unavailable_machine() {
    let mut world = World::settled(Schema::V1Beta1, 1, 3);
    world.fail_probe("c-w-2");
    world.step();
    world.evict("c-w-1");
    assert_eq!(world.step(), []);
    let message = world.message("c-w-1", "HostLeft");
    assert!(message.contains("c-w-2"), "{message}");
    world.evict("c-w-2");
    world.evict("c-w-3");
    world.step();
    world.step();
    assert!(
        world.node("c-w-2").drained_since.is_some(),
        "the unavailable machine is evicted first"
    );
    assert!(world.node("c-w-1").drained_since.is_none());
}

#[test]
fn blocked_machine_does_not_block_others() {
    let blockers: [fn(&mut Machine); 2] = [
        |machine| {
            let paused = (capi::PAUSED.to_owned(), String::new());
            machine.object.metadata.annotations = Some([paused].into());
        },
        |machine| {
            let labels = &mut machine.vm.as_mut().unwrap().metadata.labels;
            let lost = (capi::TERMINAL.to_owned(), "disk-broken".to_owned());
            labels.get_or_insert_default().extend([lost]);
        },
    ];
    for block in blockers {
        let mut world = World::settled(Schema::V1Beta1, 1, 2);
        block(world.observed.machines.get_mut("c-w-1").unwrap());
        world.evict("c-w-1");
        world.evict("c-w-2");
        world.step();
        world.step();
        assert!(world.node("c-w-2").drained_since.is_some());
    }
}

#[test]
fn reports_failure_as_blocker() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    let labels = world.vm_labels("c-w-1");
    labels.insert(capi::TERMINAL.to_owned(), "disk-broken".to_owned());
    drain_host(&mut world, "host-of-c-w-1", Feasibility::Fits);
    world.step();
    let reported = serve::eviction_status(&world.status("c-w-1"));
    assert!(
        matches!(&reported, EvictionStatus::Blocked(message) if message.contains("disk-broken")),
        "{reported:?}"
    );
}

#[test]
fn stays_cordoned_during_shutdown() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    world.evict("c-w-1");
    world.step();
    assert_eq!(kinds(&world.step()), ["SetDrain"]);
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    let vmi = machine.vmi.as_mut().unwrap();
    vmi.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    assert_eq!(world.step(), []);
    assert_eq!(world.reason("c-w-1", "HostLeft"), "Leaving");
}

fn drain_host(world: &mut World, host: &str, analysis: Feasibility) {
    let maintenance = (CapacityPolicy::Enforce, analysis);
    world
        .observed
        .draining_hosts
        .insert(host.to_owned(), maintenance);
}

fn pod(name: &str) -> GuestPod {
    GuestPod {
        namespace: "default".to_owned(),
        name: name.to_owned(),
        uid: name.to_owned(),
        due: true,
        ..GuestPod::default()
    }
}
