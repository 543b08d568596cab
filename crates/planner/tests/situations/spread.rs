//! Failure domains, and an enforced `maxPerHost`.

#![cfg(test)]

use guestcluster_simulator::build::guest_infra;
use guestcluster_simulator::world::{ReconcileFault, Step, World};
use rstest::rstest;
use serde_json::{Value, json};

use super::spec::{assert_has, condition, guest, merge, run};
use super::{MAX_TICKS, world};

const RACK: &str = "example.com/rack";

fn required() -> Value {
    json!({ "spread": { "topologyKey": RACK, "policy": "Required" } })
}

/// Returns a settled guest on hosts in these racks.
fn in_racks(racks: &str, spec: &Value) -> World {
    let mut world = world(guest(spec));
    let mut hosts = guest_infra(racks.len().try_into().unwrap()).hosts;
    for (host, rack) in hosts.iter_mut().zip(racks.chars()) {
        host.labels.insert(RACK.to_owned(), rack.to_string());
    }
    world.infra_mut().hosts = hosts;
    world.set_n_plus_one(true);
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

/// Returns the rack of each running machine of a pool, sorted.
fn racks(world: &World, pool: &str) -> String {
    let observed = world.observe();
    let machines = observed.vmis.iter().filter(|(name, _)| name.contains(pool));
    let hosts = machines.filter_map(|(_, vmi)| {
        observed
            .infra
            .hosts
            .iter()
            .find(|host| Some(&host.name) == vmi.host.as_ref())
    });
    let mut racks: Vec<_> = hosts.map(|host| host.labels[RACK].as_str()).collect();
    racks.sort_unstable();
    racks.concat()
}

#[rstest]
#[case::surge("aabbcc", 3, "abc")]
#[case::delete_first("abc", 3, "abc")]
#[case::one_spare_host("aabc", 3, "abc")]
#[case::five_in_three("aaabbbccc", 5, "aabbc")]
fn holds_through_a_rollout(#[case] site: &str, #[case] replicas: u32, #[case] expected: &str) {
    let mut world = in_racks(
        site,
        &json!({ "controlPlane": { "replicas": replicas, "placement": required() } }),
    );
    assert_eq!(racks(&world, "cp"), expected);
    world.step(Step::Upgrade(4));
    let is_done = world.run_until(MAX_TICKS, |world, plan| {
        let now = racks(world, "cp");
        let fullest = ['a', 'b', 'c']
            .map(|rack| now.matches(rack).count())
            .into_iter()
            .max();
        assert!(fullest <= Some(if now.len() > 3 { 2 } else { 1 }), "{now}");
        world.is_up_to_date()
            && world.is_ready()
            && plan.actions.is_empty()
            && now.len() == expected.len()
    });
    assert!(is_done, "{}", world.log());
    assert!(
        ['a', 'b', 'c']
            .iter()
            .all(|rack| racks(&world, "cp").contains(*rack))
    );
    assert_eq!(world.violations(), [""; 0]);
}

#[test]
fn spreads_an_existing_guest_and_keeps_a_drained_machine_in_its_rack() {
    let mut world = in_racks("aaabbcc", &json!({ "controlPlane": { "replicas": 3 } }));
    assert_eq!(racks(&world, "cp"), "aaa");
    world.edit(|cluster| {
        merge(
            cluster,
            &json!({ "controlPlane": { "placement": required() } }),
        );
    });
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    assert_has(
        &condition(&world.status(), "PlacementHealthy"),
        "rack: a (1), b (1), c (1)",
    );
    world.step(Step::Drain(3));
    run(&mut world, "");
    assert_eq!(racks(&world, "cp"), "abc");
}

#[test]
fn workers_stay_even_as_they_scale() {
    let pool = |replicas| json!({ "workers": [{ "name": "w", "replicas": replicas, "placement": required() }] });
    let mut world = in_racks("aabc", &pool(6));
    assert_eq!(racks(&world, "-w-"), "aabbcc");
    world.edit(|cluster| merge(cluster, &pool(3)));
    run(&mut world, "");
    assert_eq!(racks(&world, "-w-"), "abc");
}

#[test]
fn n_plus_one_needs_a_spare_host_in_each_rack() {
    let spec = json!({ "controlPlane": { "replicas": 3, "placement": required() } });
    let state = |site, spec| condition(&in_racks(site, spec).status(), "CapacityAvailable");
    assert_has(&state("aabbcc", &spec), "True");
    assert_has(&state("aaabbc", &spec), "If host-6 fails");
    let preferred = json!({ "spread": { "topologyKey": RACK } });
    let spec = json!({ "capacityScope": "Zone", "controlPlane": { "replicas": 3, "placement": preferred } });
    assert_has(&state("aabc", &spec), "If example.com/rack=a fails");
}

#[test]
fn says_that_no_host_has_the_label() {
    let mut world = world(guest(
        &json!({ "controlPlane": { "placement": required() } }),
    ));
    assert_eq!(run(&mut world, "VirtualMachine"), [Value::Null; 0]);
    assert_has(
        &condition(&world.status(), "Stalled"),
        "no eligible host has that label",
    );
}

#[test]
fn enforced_limit_reaches_the_scheduler_and_rules_out_a_surge() {
    let spec = json!({ "maxPerHostPolicy": "Enforce", "workers": [{ "name": "w", "replicas": 0, "maxPerHost": 1 }] });
    let mut world = world(guest(&spec));
    world.infra_mut().hosts.truncate(1);
    let vms = run(&mut world, "VirtualMachine");
    let limit = &vms[0]["spec"]["template"]["spec"]["topologySpreadConstraints"][1];
    assert_eq!(
        (&limit["maxSkew"], &limit["whenUnsatisfiable"]),
        (&json!(1), &json!("DoNotSchedule"))
    );
    world.edit(|cluster| merge(cluster, &json!({ "profile": "Lab" })));
    world.reconcile(ReconcileFault::None);
    assert_has(
        &condition(&world.status(), "UpToDate"),
        "has 0 maxPerHost slots free",
    );
}
