//! Benchmarks the N+1 analysis. Timings depend on the hardware, so nothing is asserted.
//!
//! Run with `cargo run --release -p guestcluster-placement --example what_if`.
#![allow(clippy::disallowed_methods, reason = "a benchmark needs the clock")]

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fastrand::Rng;
use guestcluster_capacity::{Host, Launcher, Quantity, Requests, Usage};
use guestcluster_placement::{Fleet, Machine, Outcome, Requirements, WhatIf};

const GIB: u64 = 1 << 30;
/// Machine sizes: CPUs, GiB and weight out of 15.
const SIZES: [(u64, u64, usize); 4] = [(2, 8, 8), (4, 16, 4), (8, 32, 2), (16, 64, 1)];
const ZONE: &str = "topology.kubernetes.io/zone";
const ZONES: usize = 3;

/// How many CPUs are free on each host.
#[derive(Clone, Copy)]
enum Scenario {
    /// 80, enough to lose a zone.
    Vast,
    /// 24.
    Roomy,
    /// A few at most: the machines of a failed host barely fit, or do not.
    Tight,
    /// Like `Tight`, but every machine has a different size.
    Odd,
    /// None, except on ten hosts that together just cover one host: a hard packing problem.
    Puzzle,
}

struct Fixture {
    hosts: Vec<Host>,
    usage: Usage,
    sizes: Vec<(Requests, Requirements)>,
    machines: Vec<TestMachine>,
    caps: BTreeMap<String, usize>,
}

struct TestMachine {
    name: String,
    size: usize,
    places: Vec<String>,
    group: Option<String>,
    tenant: String,
}

fn host(number: usize, cpus: u64) -> Host {
    let label = |key: &str, value: String| (key.to_owned(), value);
    let amount = |name: &str, units| (name.to_owned(), Quantity::units(units));
    let zone = format!("zone-{}", number % ZONES);
    Host {
        name: format!("host-{number:04}"),
        labels: [
            label("kubevirt.io/schedulable", "true".into()),
            label("kubevirt.io/cpumanager", "true".into()),
            label(ZONE, zone),
        ]
        .into(),
        ready: true,
        allocatable: [
            amount("cpu", cpus),
            amount("memory", cpus * 5 * GIB),
            amount("ephemeral-storage", 1000 * GIB),
            amount("pods", 250),
        ]
        .into(),
        ..Host::default()
    }
}

/// Returns the requests for a machine size. `extra` perturbs the memory to make it unique.
fn size((cpus, gib, _): (u64, u64, usize), extra: usize) -> (Requests, Requirements) {
    let memory = Quantity::units(gib * GIB + ((extra as u64) << 16));
    let requirements = Requirements {
        cpu: Quantity::units(cpus),
        memory,
        ..Requirements::default()
    };
    (Launcher::new(cpus, memory).requests(), requirements)
}

/// Generates guests with three anti-affine control-plane machines and two workers. One machine in a
/// hundred is migrating.
fn fixture(hosts: usize, machines: usize, scenario: Scenario) -> Fixture {
    let mut rng = Rng::with_seed(1);
    let mut fixture = Fixture {
        hosts: Vec::new(),
        usage: Usage::default(),
        sizes: SIZES.map(|spec| size(spec, 0)).into(),
        machines: Vec::new(),
        caps: BTreeMap::new(),
    };
    let kinds = SIZES
        .iter()
        .zip(0..)
        .flat_map(|((_, _, times), at)| vec![at; *times]);
    let kinds = kinds.collect::<Vec<usize>>();
    for number in 0..machines {
        let (guest, role) = (number / 5, number % 5);
        let mut class = if role < 3 {
            guest % 2
        } else {
            kinds[rng.usize(..kinds.len())]
        };
        if let Scenario::Odd = scenario {
            fixture.sizes.push(size(SIZES[class], number));
            class = fixture.sizes.len() - 1;
        }
        // Put the machines of a guest on different hosts.
        let at = (rng.usize(..hosts / 5) * 5 + role) % hosts;
        let mut places = vec![format!("host-{at:04}")];
        if rng.usize(..100) == 0 {
            places.push(format!("host-{:04}", (at + 5) % hosts));
        }
        for place in &places {
            fixture.usage.allocate(place, &fixture.sizes[class].0);
        }
        let group = (role < 3).then(|| format!("guest-{guest}"));
        let tenant = format!("tenant-{}", guest % 50);
        fixture.caps.insert(tenant.clone(), 20);
        fixture.machines.push(TestMachine {
            name: format!("machine-{number:05}"),
            size: class,
            places,
            group,
            tenant,
        });
    }
    add_hosts(&mut fixture, hosts, scenario, &mut rng);
    fixture
}

/// Adds hosts sized to their machines plus the scenario's free capacity.
fn add_hosts(fixture: &mut Fixture, hosts: usize, scenario: Scenario, rng: &mut Rng) {
    let cpus = |requests: &Requests| u64::try_from(requests.of("cpu").ceil()).unwrap_or_default();
    let machines = fixture
        .machines
        .iter()
        .map(|guest| cpus(&fixture.sizes[guest.size].0));
    // A tenth of the average host's CPU requests.
    let share = machines.sum::<u64>() / hosts as u64 / 10;
    for number in 0..hosts {
        let free = match scenario {
            Scenario::Vast => 80,
            Scenario::Roomy => 24,
            // A host runs about 100 CPUs, and roughly that many are free across the others.
            Scenario::Tight | Scenario::Odd => {
                [0, 1, 3, 5, 9][rng.usize(..5)] * 100 / hosts.min(100) as u64
            }
            Scenario::Puzzle if number % (hosts / 10) == 0 => share + rng.usize(..5) as u64,
            Scenario::Puzzle => 0,
        };
        let used = fixture
            .usage
            .of(&format!("host-{number:04}"))
            .map_or(0, cpus);
        fixture.hosts.push(host(number, used + free));
    }
}

fn measure(hosts: usize, machines: usize, scenario: Scenario) {
    let fixture = fixture(hosts, machines, scenario);
    let machines = fixture.machines.iter().map(|guest| Machine {
        name: &guest.name,
        hosts: guest.places.iter().map(String::as_str).collect(),
        requests: &fixture.sizes[guest.size].0,
        requirements: &fixture.sizes[guest.size].1,
        apart: guest.group.as_deref(),
        tenant: Some(&guest.tenant),
    });
    let machines = machines.collect::<Vec<_>>();
    let fleet = Fleet {
        hosts: &fixture.hosts,
        usage: &fixture.usage,
        machines: &machines,
        caps: &fixture.caps,
    };
    let (what_if, prepare) = fastest(|| WhatIf::new(&fleet));
    let (outcomes, each_host) = fastest(|| what_if.each_host().collect::<Vec<_>>());
    let (zones, each_zone) = fastest(|| what_if.each_zone(ZONE).collect::<Vec<_>>());
    let worst = outcomes
        .iter()
        .map(|(host, _)| fastest(|| what_if.without(&[host]).is_ok()).1);
    let worst = worst.max().unwrap_or_default();
    let count = |outcomes: &[(&str, Outcome<'_>)]| {
        let mut counts = [0; 3];
        for (_, outcome) in outcomes {
            counts[match outcome {
                Outcome::Fits { .. } => 0,
                Outcome::Short(_) => 1,
                Outcome::Inconclusive(_) => 2,
            }] += 1;
        }
        format!("{}/{}/{}", counts[0], counts[1], counts[2])
    };
    let scenario = match scenario {
        Scenario::Vast => "vast",
        Scenario::Roomy => "roomy",
        Scenario::Tight => "tight",
        Scenario::Odd => "odd",
        Scenario::Puzzle => "puzzle",
    };
    println!(
        "{hosts:>5} {:>8} {scenario:>6} {:>10} {:>10} {:>12} {:>10} {:>10} {:>8}",
        machines.len(),
        ms(prepare),
        ms(each_host),
        count(&outcomes),
        ms(worst),
        ms(each_zone),
        count(&zones),
    );
    let short = outcomes.iter().find_map(|(host, outcome)| match outcome {
        Outcome::Short(short) => Some((host, short)),
        Outcome::Fits { .. } | Outcome::Inconclusive(_) => None,
    });
    if let Some((host, short)) = short {
        let (advice, time) = fastest(|| what_if.recommend(short));
        println!("      without {host}: {advice}; found in {} ms", ms(time));
    }
}

/// Returns the fastest of five runs, to reduce noise.
fn fastest<T>(work: impl Fn() -> T) -> (T, Duration) {
    let once = || {
        let started = Instant::now();
        let done = work();
        (done, started.elapsed())
    };
    (0..4).fold(once(), |fastest, _| {
        let next = once();
        if next.1 < fastest.1 { next } else { fastest }
    })
}

fn ms(time: Duration) -> String {
    format!("{:.3}", time.as_secs_f64() * 1000.0)
}

fn main() {
    println!("times in ms, best of five; results: fits/short/unknown");
    println!(
        "{:>5} {:>8} {:>6} {:>10} {:>10} {:>12} {:>10} {:>10} {:>8}",
        "hosts",
        "machines",
        "case",
        "prepare",
        "each host",
        "results",
        "worst",
        "each zone",
        "results"
    );
    for scenario in [
        Scenario::Vast,
        Scenario::Roomy,
        Scenario::Tight,
        Scenario::Odd,
        Scenario::Puzzle,
    ] {
        for (hosts, machines) in [
            (10, 100),
            (100, 2000),
            (250, 5000),
            (500, 10_000),
            (1000, 20_000),
        ] {
            measure(hosts, machines, scenario);
        }
    }
}
