//! Checks the host failure solver against a brute-force oracle.

use guestcluster_placement::{Outcome, Refusal, Shortfall, WhatIf};
use oracle::{Case, TestHost, ZONES, cases, number, sizes, with_solver};
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestCaseResult};

mod oracle;

/// Checks that each move is feasible, and that every displaced machine is moved or unplaced.
fn check_moves(case: &Case, moves: &[(&str, &str)], unplaced: &[&str]) -> TestCaseResult {
    let mut placed = Vec::new();
    for (machine, to) in moves {
        let (machine, to) = (number(machine), number(to));
        prop_assert!(!case.failed[to]);
        prop_assert_eq!(case.refusal(&case.vms[machine], to, &placed), None);
        placed.push((machine, to));
    }
    let all = moves.iter().map(|(machine, _)| machine).chain(unplaced);
    let mut all = all.map(|machine| number(machine)).collect::<Vec<_>>();
    all.sort_unstable();
    prop_assert_eq!(all, case.displaced());
    Ok(())
}

/// Checks that every surviving host is rejected for the right reason.
fn check_refusals(case: &Case, what_if: &WhatIf<'_>, short: &Shortfall<'_>) -> TestCaseResult {
    let moves = short
        .moves
        .iter()
        .map(|(machine, to)| (number(machine), number(to)));
    let moves = moves.collect::<Vec<_>>();
    for machine in &short.unplaced {
        let refusals = what_if.explain(short, machine);
        let hosts = refusals
            .iter()
            .map(|(host, _)| number(host))
            .collect::<Vec<_>>();
        let surviving = (0..case.hosts.len()).filter(|at| !case.failed[*at]);
        prop_assert_eq!(&hosts, &surviving.collect::<Vec<_>>());
        let vm = &case.vms[number(machine)];
        for (host, refusal) in &refusals {
            let at = number(host);
            prop_assert!(case.refusal(vm, at, &moves).is_some());
            let before = case.refusal(vm, at, &[]);
            match (refusal, before) {
                (Refusal::KeptFor(other), None) => {
                    prop_assert!(moves.contains(&(number(other), at)));
                }
                (Refusal::TooSmall { .. }, Some(Refusal::Full { .. })) => {}
                (actual, Some(expected)) => {
                    let kind = std::mem::discriminant;
                    prop_assert_eq!(kind(actual), kind(&expected));
                }
                (actual, None) => prop_assert!(false, "{host} {actual}"),
            }
        }
    }
    Ok(())
}

/// Checks that the recommendation is sufficient and minimal.
fn check_recommendation(
    case: &Case,
    what_if: &WhatIf<'_>,
    short: &Shortfall<'_>,
) -> TestCaseResult {
    let advice = what_if.recommend(short);
    let taken = advice.hosts.iter().flat_map(|host| &host.takes);
    let unplaced = taken.chain(&advice.capped).copied().collect::<Vec<_>>();
    check_moves(case, &advice.moves, &unplaced)?;
    let mut extended = case.clone();
    let first = case.hosts.len();
    extended.failed.truncate(first);
    for host in &advice.hosts {
        let zone = host.labels.get("zone");
        extended.hosts.push(TestHost {
            size: sizes(&host.free),
            others: [0; 3],
            zone: zone.and_then(|zone| ZONES.iter().position(|z| z == zone)),
            cordoned: false,
            tainted: false,
        });
        extended.failed.push(false);
    }
    prop_assert_eq!(extended.oracle(), advice.capped.len(), "{}", &advice);
    prop_assert!(advice.least);
    for host in first..extended.hosts.len() {
        for resource in 0..3 {
            let mut less = extended.clone();
            if less.hosts[host].size[resource] > 0 {
                less.hosts[host].size[resource] -= 1;
                prop_assert!(less.oracle() > advice.capped.len(), "less than {}", &advice);
            }
        }
    }
    Ok(())
}

/// Runs `times` × PROPTEST_CASES (default 256) cases. Seeds are not persisted: turn a failure into
/// a named test.
fn config(times: u32) -> ProptestConfig {
    let defaults = ProptestConfig::default();
    // Deterministic unless PROPTEST_RNG_SEED is set.
    let rng_seed = match defaults.rng_seed {
        RngSeed::Random => RngSeed::Fixed(1),
        fixed @ RngSeed::Fixed(_) => fixed,
    };
    ProptestConfig {
        cases: defaults.cases * times,
        rng_seed,
        failure_persistence: None,
        ..defaults
    }
}

proptest! {
    // Few cases are tight, so run more than 5,000.
    #![proptest_config(config(20))]

    #[test]
    fn matches_brute_force(case in cases()) {
        with_solver(&case, false, |what_if, failed| {
            let fewest = case.oracle();
            match what_if.without(failed).unwrap() {
                Outcome::Fits { moves } => {
                    prop_assert_eq!(fewest, 0);
                    check_moves(&case, &moves, &[])?;
                }
                Outcome::Short(short) => {
                    prop_assert_eq!(fewest, short.unplaced.len());
                    prop_assert_eq!(fewest, short.at_least);
                    check_moves(&case, &short.moves, &short.unplaced)?;
                    check_refusals(&case, what_if, &short)?;
                }
                Outcome::Inconclusive(_) => prop_assert!(false, "search budget exhausted"),
            }
            Ok(())
        })?;
    }

}

proptest! {
    #![proptest_config(config(2))]

    #[test]
    fn recommendation_is_sufficient_and_minimal(case in cases()) {
        with_solver(&case, false, |what_if, failed| {
            match what_if.without(failed).unwrap() {
                Outcome::Short(short) => check_recommendation(&case, what_if, &short),
                Outcome::Fits { .. } | Outcome::Inconclusive(_) => Ok(()),
            }
        })?;
    }

    #[test]
    fn small_budget_is_sound(case in cases(), effort in 0..60_u64) {
        with_solver(&case, false, |what_if, failed| {
            let exact = what_if.without(failed).unwrap();
            let fewest = case.oracle();
            let limited = what_if.clone().with_effort(effort);
            match limited.without(failed).unwrap() {
                Outcome::Fits { .. } => prop_assert_eq!(fewest, 0),
                Outcome::Short(short) | Outcome::Inconclusive(short) => {
                    prop_assert!(short.at_least <= fewest && fewest <= short.unplaced.len());
                    check_moves(&case, &short.moves, &short.unplaced)?;
                }
            }
            prop_assert_eq!(matches!(exact, Outcome::Fits { .. }), fewest == 0);
            Ok(())
        })?;
    }

    #[test]
    fn ignores_input_order(case in cases()) {
        let query = |what_if: &WhatIf<'_>, failed: &[&str]| {
            let outcome = what_if.without(failed).unwrap();
            let advice = match &outcome {
                Outcome::Short(short) => what_if.recommend(short).to_string(),
                Outcome::Fits { .. } | Outcome::Inconclusive(_) => String::new(),
            };
            format!("{outcome:?} {advice}")
        };
        prop_assert_eq!(with_solver(&case, false, query), with_solver(&case, true, query));
    }
}

#[test]
fn generator_covers_all_outcomes() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    let mut runner = TestRunner::deterministic();
    let (mut fits, mut short, mut searched) = (0, 0, 0);
    for _ in 0..1000 {
        let Ok(case) = cases().new_tree(&mut runner).map(|tree| tree.current()) else {
            continue;
        };
        with_solver(&case, false, |what_if, failed| {
            let exact = what_if.without(failed).unwrap();
            match &exact {
                Outcome::Fits { moves } => fits += usize::from(moves.len() > 1),
                Outcome::Short(_) => short += 1,
                Outcome::Inconclusive(_) => {}
            }
            let limited = what_if.clone().with_effort(0).without(failed).unwrap();
            searched += usize::from(limited != exact);
        });
    }
    println!("fits {fits}, short {short}, by search alone {searched}");
    assert!(
        fits > 200 && short > 200 && searched > 3,
        "{fits} {short} {searched}"
    );
}
