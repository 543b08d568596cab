//! Takes a fleet through years of monthly images, minor upgrades, renewals, freezes and host drains.
//!
//! The clock jumps to each noon and midnight, UTC, and then runs until the guests rest. The
//! simulator checks quorum and the workers' budget at every action.

#![cfg(test)]

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::rollout::RolloutPhase;
use guestcluster_api::spec::Image;
use guestcluster_planner::facts::machines::recorded_pools;
use guestcluster_planner::model::action::{Action, Plan};
use guestcluster_simulator::build::{cluster, start};
use guestcluster_simulator::world::{Fleet, Step, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{from_value, json};

const MAX_TICKS: u32 = 1500;
const WORKERS: usize = 3;
const CERTIFICATE_DAYS: i64 = 60;

struct Guest {
    name: &'static str,
    members: usize,
    /// `maxSurge` and `maxUnavailable`.
    limits: (i32, i32),
    /// The schedule, its time zone, and its minutes.
    window: (&'static str, &'static str, u32),
    /// The same, worked out for UTC: weekdays from Monday as 1, and two times of day.
    open: (&'static str, &'static str, &'static str),
}

/// The first is the canary, and the third's window is too short for a rollout. The last has an
/// image of its own and no class, so it depends on renewals.
#[rustfmt::skip]
const GUESTS: [Guest; 4] = [
    Guest { name: "canary", members: 1, limits: (1, 0), window: ("0 9 * * *", "Asia/Tokyo", 60), open: ("1234567", "00:00", "01:00") },
    Guest { name: "shop", members: 3, limits: (0, 1), window: ("0 21 * * FRI", "America/Sao_Paulo", 240), open: ("6", "00:00", "04:00") },
    Guest { name: "short", members: 3, limits: (1, 0), window: ("30 17 * * 1,3,5", "Asia/Kolkata", 1), open: ("135", "12:00", "12:01") },
    Guest { name: "own", members: 3, limits: (2, 1), window: ("0 12 * * SUN", "UTC", 120), open: ("7", "12:00", "14:00") },
];

fn days(number: i64) -> SignedDuration {
    SignedDuration::from_hours(24 * number)
}

fn random(input: impl Hash, bound: usize) -> usize {
    let mut hasher = DefaultHasher::new();
    input.hash(&mut hasher);
    usize::try_from(hasher.finish()).unwrap() % bound
}

fn expiry(world: &World) -> Timestamp {
    world.status().control_plane.certificates_expire.unwrap().0
}

fn freeze(world: &mut World, number: i64) {
    let until = Time(world.now() + days(number));
    world.edit(|cluster| cluster.spec.maintenance.frozen_until = Some(until));
}

impl Guest {
    fn create(&self, seed: u64) -> World {
        let (schedule, zone, minutes) = self.window;
        let windows = json!([{ "schedule": schedule, "durationMinutes": minutes }]);
        let mut cluster = cluster(self.name)
            .control_plane(self.members.try_into().unwrap())
            .workers("general", WORKERS.try_into().unwrap())
            .without_cni()
            .build();
        let spec = &mut cluster.spec;
        spec.maintenance = from_value(json!({ "windows": windows, "timeZone": zone })).unwrap();
        spec.control_plane.certificate_validity_period = format!("{}h", 24 * CERTIFICATE_DAYS);
        let rollout = &mut spec.workers[0].rollout;
        (rollout.max_surge, rollout.max_unavailable) = self.limits;
        if self.name != "own" {
            spec.image = Image::default();
        }
        let mut world = World::new(seed, cluster);
        assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
        world
    }

    fn is_open(&self, world: &World) -> bool {
        let [day, time] = ["%u", "%R"].map(|format| world.now().strftime(format).to_string());
        let frozen = &world.cluster().unwrap().spec.maintenance.frozen_until;
        self.open.0.contains(&day)
            && (self.open.1..self.open.2).contains(&&*time)
            && frozen.iter().all(|until| until.0 <= world.now())
    }

    /// A replacement starts with a machine too many, or with a removal that leaves one too few.
    fn check_starts(&self, world: &World, plan: &Plan, is_urgent: bool) {
        for (pool, machines) in recorded_pools(&world.status()) {
            let replicas = if pool == "cp" { self.members } else { WORKERS };
            let staying = machines.iter().filter(|m| m.leaving.is_none()).count();
            let starts = plan.actions.iter().any(|action| match action {
                Action::RecordOrdinals(pools) => pools.contains_key(pool) && staying > replicas,
                Action::RecordDeparture { machine, .. } => {
                    machines.iter().any(|m| m.name == *machine) && staying < replicas
                }
                _ => false,
            });
            let is_allowed = self.is_open(world) || (is_urgent && pool == "cp");
            ensure(
                world,
                !starts || is_allowed,
                "a replacement began outside the window",
            );
        }
    }

    /// Runs until the guest rests, and returns what happened.
    fn run(&self, world: &mut World) -> &'static str {
        let (before, was_open) = (world.running(), self.is_open(world));
        let is_urgent = expiry(world)
            < world.now() + days(CERTIFICATE_DAYS / 6) + SignedDuration::from_hours(1);
        ensure(
            world,
            !world.has_expired_certificate(),
            "a certificate expired",
        );
        let rests = world.run_until(MAX_TICKS, |world, plan| {
            if !plan.actions.is_empty() {
                self.check_starts(world, plan, is_urgent);
            }
            ensure(
                world,
                world.usable_workers() >= WORKERS - 1,
                "too few workers are usable",
            );
            plan.actions.is_empty()
                && world.is_ready()
                && !world.is_true(ConditionType::Reconciling)
                && world.observe().vmis.values().all(|vmi| !vmi.meta.deleting)
        });
        ensure(
            world,
            rests && world.violations().is_empty(),
            "it does not rest, or broke an invariant",
        );
        match (before == world.running(), was_open) {
            (true, _) if world.awaits_window() => "waited",
            (true, _) => "idle",
            (false, true) if world.awaits_window() => "cut short",
            (false, true) => "rolled out",
            (false, false) => {
                ensure(
                    world,
                    is_urgent,
                    "a machine was replaced outside the window",
                );
                "renewed urgently"
            }
        }
    }
}

#[track_caller]
fn ensure(world: &World, holds: bool, error: &str) {
    assert!(
        holds,
        "{}\n{}: {error}\n{:?}\n{:?}",
        world.log(),
        world.now(),
        world.violations(),
        world.status().conditions
    );
}

fn upgrade(fleet: &mut Fleet, own: &mut World, version: &str) {
    let class = &mut fleet.class.spec;
    class.versions = from_value(json!([{ "version": version }])).unwrap();
    for field in [
        &mut class.default_version,
        &mut class.revision,
        &mut fleet.rollout.spec.revision,
    ] {
        version.clone_into(field);
    }
    own.edit(|cluster| {
        version.clone_into(&mut cluster.spec.version);
        cluster.spec.image.registry = Some(format!("registry.example.com/guest/node:{version}"));
    });
}

fn fleet(seed: u64) -> Fleet {
    let mut fleet = Fleet::new(
        GUESTS[..3].iter().map(|guest| guest.create(seed)).collect(),
        &json!({ "imageRefresh": { "maxAgeDays": 30 } }),
        &json!({
            "canarySelector": { "exclude": ["tenant-a/shop", "tenant-a/short"] },
            "waves": { "size": 2 },
        }),
    );
    for world in &mut fleet.guests {
        world.edit(|cluster| cluster.spec.version.clear());
    }
    fleet
}

/// A guest that the rollout has just released must run before the clock jumps past its deadline.
fn finish_stage(fleet: &mut Fleet) {
    if fleet.reconcile() == RolloutPhase::Updating {
        let now = fleet.guests.iter().map(World::now).max().unwrap();
        for (guest, world) in GUESTS.iter().zip(&mut fleet.guests) {
            world.skip(now.duration_since(world.now()));
            guest.run(world);
        }
        fleet.reconcile();
    }
    let status = fleet.rollout.status.as_ref().unwrap();
    assert!(!status.phase.is_stalled(), "{status:?}");
}

fn simulate(seed: u64, length: i64) {
    let (mut fleet, mut own) = (fleet(seed), GUESTS[3].create(seed));
    let (mut version, mut seen) = (String::new(), BTreeMap::<_, u32>::new());
    for half in 0..2 * length {
        let now = start() + SignedDuration::from_hours(4 + 12 * half);
        // A minor every four months, and a yearly freeze that outlasts the certificates.
        if half % 244 == 0 {
            version = format!("v1.{}.2", 37 + half / 244);
            upgrade(&mut fleet, &mut own, &version);
        }
        if half % 730 == 10 {
            freeze(&mut own, CERTIFICATE_DAYS);
        }
        if half % 730 == 100 + i64::try_from(random(seed, 400)).unwrap() {
            freeze(&mut fleet.guests[1], 21);
        }
        let drained = random((seed, half), 80);
        for world in fleet.guests.iter_mut().chain([&mut own]) {
            world.skip(now.duration_since(world.now()));
        }
        fleet.reconcile();
        for (guest, world) in GUESTS.iter().zip(fleet.guests.iter_mut().chain([&mut own])) {
            if drained < 4 {
                world.step(Step::StartMaintenance(drained, 1));
            }
            *seen.entry((guest.name, guest.run(world))).or_default() += 1;
            if drained < 4 {
                let observed = world.observe();
                let mut hosts = observed.vmis.values().flat_map(|vmi| &vmi.host);
                ensure(
                    world,
                    hosts.all(|host| !observed.infra.draining_hosts.contains_key(host)),
                    "a host drain waited",
                );
                world.step(Step::EndMaintenance(drained));
                *seen.entry((guest.name, "drained")).or_default() += 1;
            }
        }
        finish_stage(&mut fleet);
    }
    println!("seed {seed}: {seen:?}");
    for event in [
        ("own", "waited"),
        ("own", "renewed urgently"),
        ("short", "cut short"),
        ("shop", "drained"),
    ] {
        assert!(seen.contains_key(&event), "{event:?} never happened");
    }
    check_current(&fleet, &own, &version, length);
}

fn check_current(fleet: &Fleet, own: &World, version: &str, length: i64) {
    for world in fleet.guests.iter().chain([own]) {
        let status = world.status();
        let mut machines = recorded_pools(&status).flat_map(|(_, machines)| machines);
        ensure(
            world,
            machines.all(|m| m.version.as_deref() == Some(version)),
            "it missed an upgrade",
        );
    }
    for world in &fleet.guests {
        // The first image, and then one for each month and the wait for the windows.
        ensure(
            world,
            i64::try_from(world.bakes().0).unwrap() >= 2 + length / 45,
            "it missed images",
        );
    }
}

#[test]
fn two_months() {
    simulate(0, 60);
}

#[test]
#[ignore = "needs time"]
fn two_years() {
    simulate(1, 730);
}
