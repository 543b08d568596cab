//! Checks the choice of surge or delete-first against a brute-force oracle.

use guestcluster_capacity::{Allocation, Host, Quantity, Requests, Usage};
use guestcluster_placement::{Refusal, Replacement, Requirements, Rollout, rollout};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// CPUs and GiB of memory.
type Size = (u64, u64);

#[derive(Clone, Debug)]
struct Case {
    hosts: Vec<TestHost>,
    /// The size and host of each machine in the pool. The first is being replaced.
    machines: Vec<(Size, Option<usize>)>,
    replacement: Size,
    apart: bool,
}

#[derive(Clone, Debug)]
struct TestHost {
    size: Size,
    /// Requests of other Pods, which may exceed `size`.
    others: Size,
    cordoned: bool,
}

fn cases() -> impl Strategy<Value = Case> {
    let size = || (2..5_u64, 2..5_u64);
    let host = (
        (2..8_u64, 2..8_u64),
        (0..3_u64, 0..3_u64),
        prop::bool::weighted(0.1),
    );
    let host = host.prop_map(|(size, others, cordoned)| TestHost {
        size,
        others,
        cordoned,
    });
    let place = prop::option::weighted(0.85, 0..6_usize);
    (
        prop::collection::vec(host, 0..=6),
        prop::collection::vec((size(), place), 1..=4),
        size(),
        any::<bool>(),
    )
        .prop_map(|(hosts, machines, replacement, apart)| {
            let place = |at: Option<usize>| at.filter(|at| *at < hosts.len());
            let machines = machines.into_iter().map(|(size, at)| (size, place(at)));
            Case {
                machines: machines.collect(),
                hosts,
                replacement,
                apart,
            }
        })
}

/// Whether `count` machines of the replacement's size fit alongside `placed`, with one of them on
/// host `last` if given. Tries every placement.
fn can_place(
    case: &Case,
    placed: &[(Size, Option<usize>)],
    count: usize,
    last: Option<usize>,
) -> bool {
    if count == 0 {
        return true;
    }
    (0..case.hosts.len())
        .filter(|at| last.is_none_or(|last| last == *at))
        .any(|at| {
            let mut placed = placed.to_vec();
            let alone = !placed.iter().any(|(_, other)| *other == Some(at));
            placed.push((case.replacement, Some(at)));
            let host = &case.hosts[at];
            let sum = |part: fn(Size) -> u64| {
                let here = placed.iter().filter(|(_, other)| *other == Some(at));
                part(host.others) + here.map(|(size, _)| part(*size)).sum::<u64>()
            };
            !host.cordoned
                && (alone || !case.apart)
                && sum(|size| size.0) <= host.size.0
                && sum(|size| size.1) <= host.size.1
                && can_place(case, &placed, count - 1, None)
        })
}

/// Whether the replacement (on `host`, if given) and all pending machines fit together.
fn oracle(case: &Case, machines: &[(Size, Option<usize>)], host: Option<usize>) -> bool {
    let waiting = machines.iter().filter(|(_, at)| at.is_none()).count();
    can_place(case, machines, waiting + 1, host)
}

fn requests((cpu, memory): Size) -> Requests {
    Requests::new()
        .with("cpu", Quantity::units(cpu))
        .with("memory", Quantity::units(memory << 30))
}

fn host(at: usize, host: &TestHost) -> Host {
    let label = |key: &str| (key.to_owned(), "true".to_owned());
    let allocatable = requests(host.size);
    Host {
        name: format!("host-{at}"),
        labels: [
            label("kubevirt.io/schedulable"),
            label("kubevirt.io/cpumanager"),
        ]
        .into(),
        ready: true,
        unschedulable: host.cordoned,
        allocatable: allocatable.iter().map(|(n, q)| (n.to_owned(), q)).collect(),
        ..Host::default()
    }
}

/// Runs [`rollout`], optionally with the hosts reversed.
fn solve(case: &Case, reversed: bool) -> Rollout {
    let mut hosts: Vec<Host> = (0..).zip(&case.hosts).map(|(at, h)| host(at, h)).collect();
    if reversed {
        hosts.reverse();
    }
    let mut usage = Usage::default();
    for (at, spec) in case.hosts.iter().enumerate() {
        usage.allocate(&format!("host-{at}"), &requests(spec.others));
    }
    let mut held = Vec::new();
    let mut waiting = Vec::new();
    for (number, (size, at)) in case.machines.iter().enumerate() {
        let machine = format!("machine-{number}");
        let Some(at) = at else {
            waiting.push(machine);
            continue;
        };
        let allocation = Allocation {
            machine,
            host: format!("host-{at}"),
            requests: requests(*size),
        };
        usage.allocate(&allocation.host, &allocation.requests);
        held.push(allocation);
    }
    rollout(&Replacement {
        hosts: &hosts,
        usage: &usage,
        requirements: &Requirements::default(),
        requests: &requests(case.replacement),
        held: &held,
        apart: case.apart,
        waiting: &waiting,
        leaving: "machine-0",
    })
}

/// Parses a name's numeric suffix.
fn number(name: &str) -> Option<usize> {
    name.rsplit_once('-')?.1.parse().ok()
}

/// Checks that each host is rejected once, in order, and for a valid reason.
fn check_reasons(case: &Case, refusals: &[(String, Refusal)]) -> Result<(), TestCaseError> {
    let hosts = refusals
        .iter()
        .map(|(host, _)| number(host))
        .collect::<Vec<_>>();
    let all = (0..case.hosts.len()).map(Some).collect::<Vec<_>>();
    prop_assert_eq!(hosts, all);
    for (at, (_, refusal)) in refusals.iter().enumerate() {
        let host = &case.hosts[at];
        let machine = |name: &str| case.machines[number(name).unwrap_or(usize::MAX)].1;
        match refusal {
            Refusal::Cordoned => prop_assert!(host.cordoned),
            Refusal::Carries(name) => prop_assert!(case.apart && machine(name) == Some(at)),
            Refusal::KeptFor(name) => prop_assert_eq!(machine(name), None),
            Refusal::TooSmall { has, needs, .. } => prop_assert!(has < needs),
            Refusal::Full { free, needs, .. } => prop_assert!(free < needs && free.milli() >= 0),
            other => prop_assert!(false, "{other}"),
        }
    }
    Ok(())
}

fn config() -> ProptestConfig {
    let defaults = ProptestConfig::default();
    ProptestConfig {
        // Few cases are tight, so run more than 5,000. PROPTEST_CASES scales this.
        cases: defaults.cases * 20,
        // Deterministic unless PROPTEST_RNG_SEED is set.
        rng_seed: match defaults.rng_seed {
            RngSeed::Random => RngSeed::Fixed(1),
            fixed @ RngSeed::Fixed(_) => fixed,
        },
        ..defaults
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn matches_brute_force(case in cases()) {
        let after = &case.machines[1..];
        match solve(&case, false) {
            Rollout::Surge { host } => {
                prop_assert!(oracle(&case, &case.machines, number(&host)));
            }
            Rollout::DeleteFirst { host, why: refusals } => {
                prop_assert!(!oracle(&case, &case.machines, None));
                prop_assert!(oracle(&case, after, number(&host)));
                check_reasons(&case, &refusals)?;
            }
            Rollout::Neither { why: refusals } => {
                prop_assert!(!oracle(&case, &case.machines, None));
                prop_assert!(!oracle(&case, after, None));
                check_reasons(&case, &refusals)?;
            }
        }
    }

    #[test]
    fn ignores_host_order(case in cases()) {
        prop_assert_eq!(solve(&case, false), solve(&case, true));
    }
}

#[test]
fn generator_covers_all_outcomes() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    let mut runner = TestRunner::deterministic();
    let mut counts = [0; 3];
    for _ in 0..1000 {
        let Ok(case) = cases().new_tree(&mut runner).map(|tree| tree.current()) else {
            continue;
        };
        counts[match solve(&case, false) {
            Rollout::Surge { .. } => 0,
            Rollout::DeleteFirst { .. } => 1,
            Rollout::Neither { .. } => 2,
        }] += 1;
    }
    assert!(counts.iter().all(|count| *count > 50), "{counts:?}");
}
