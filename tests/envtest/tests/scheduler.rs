//! Differential test of host feasibility against the real kube-scheduler.
//!
//! Each host gets its own launcher Pod, pinned to it so that Pods do not compete for capacity. All
//! Pods are created before the scheduler starts. Requires `GUESTCLUSTER_TOOLS`.
//!
//! One difference is intended: we reject a NotReady host even if the machine tolerates its taints.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod objects;
mod pods;
mod scenarios;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use guestcluster_capacity::{Host, Requests, Usage};
use guestcluster_envtest::Server;
use guestcluster_placement::{
    Fleet, Machine, Needs, Outcome, Refusal, Requirements, WhatIf, fit, refusal,
};
use scenarios::{Candidate, Scenario};

/// This seed covers every rejection reason.
const SEED: u64 = 5;
const SCENARIOS: usize = 50;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tools"]
async fn feasibility_matches_kube_scheduler() {
    let tools = guestcluster_envtest::tools();
    let scenarios = scenarios::random(SEED, SCENARIOS);
    let mut server = Server::start(&tools, Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    objects::create_all(&server.admin(), &scenarios).await;
    server.run_scheduler();
    let decisions = objects::decisions(&server.admin(), &scenarios).await;
    let differences = scenarios.iter().flat_map(|scenario| {
        let candidates = scenario.candidates.iter();
        candidates.filter_map(|candidate| {
            difference(scenario, candidate, &decisions[&candidate.host.name])
        })
    });
    let differences = differences.collect::<Vec<_>>();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Guards against scenarios in which everything or nothing fits. Needs no binaries.
#[test]
fn scenarios_cover_every_rejection() {
    let mut reasons = BTreeMap::<_, usize>::new();
    for scenario in scenarios::random(SEED, SCENARIOS) {
        for candidate in &scenario.candidates {
            let reason = match check_fit(&scenario, candidate) {
                Ok(()) => "fits".to_owned(),
                Err(Refusal::Full { resource, .. }) => format!("full of {resource}"),
                Err(refusal) => kind(&refusal).to_owned(),
            };
            *reasons.entry(reason).or_default() += 1;
        }
    }
    let expected = [
        "fits",
        "not ready",
        "cordoned",
        "no VMs",
        "label",
        "taint",
        "too small",
        "anti-affinity",
        "full of cpu",
        "full of memory",
        "full of ephemeral-storage",
        "full of pods",
        "full of example.com/gpu",
        "full of hugepages-2Mi",
    ];
    let found = reasons.keys().map(String::as_str).collect::<BTreeSet<_>>();
    assert!(found.is_superset(&expected.into()), "{reasons:?}");
    assert!(reasons["fits"] > 50, "{reasons:?}");
}

fn kind(refusal: &Refusal) -> &'static str {
    match refusal {
        Refusal::NotReady => "not ready",
        Refusal::Cordoned => "cordoned",
        Refusal::NotForVms(_) => "no VMs",
        Refusal::Label(_) => "label",
        Refusal::Taint(_) => "taint",
        Refusal::Volume => "volume",
        Refusal::TooSmall { .. } => "too small",
        Refusal::Carries(_) => "anti-affinity",
        Refusal::Full { .. } | Refusal::KeptFor(_) | Refusal::TenantCap { .. } => "others",
    }
}

fn difference(
    scenario: &Scenario,
    candidate: &Candidate,
    decision: &Result<(), String>,
) -> Option<String> {
    let ours = check_fit(scenario, candidate);
    let host_name = &candidate.host.name;
    if ours.is_ok() != what_if(scenario, candidate) {
        return Some(format!("{host_name}: fit and what-if differ: {ours:?}"));
    }
    let is_intended = ours == Err(Refusal::NotReady) && {
        let ready = Host {
            ready: true,
            ..candidate.host.clone()
        };
        refusal(&ready, &without_resources(&scenario.machine.requirements)).is_none()
    };
    let differs = ours.is_ok() != decision.is_ok() && !is_intended;
    differs.then(|| {
        format!(
            "{host_name}: ours {ours:?}, scheduler {decision:?}: {:?} {:?}",
            scenario.machine, candidate.host
        )
    })
}

fn without_resources(needs: &Requirements) -> Requirements {
    Requirements {
        node_selector: needs.node_selector.clone(),
        tolerations: needs.tolerations.clone(),
        ..Requirements::default()
    }
}

fn usage(candidate: &Candidate) -> Usage {
    let mut usage = Usage::default();
    for pod in candidate.pods.iter().filter(|pod| !pod.failed) {
        usage.allocate(&candidate.host.name, &pod.shape.requests());
    }
    usage
}

fn check_fit(scenario: &Scenario, candidate: &Candidate) -> Result<(), Refusal> {
    let free: Requests = usage(candidate).free(&candidate.host);
    let apart_from = if scenario.machine.anti_affine {
        candidate.peers().collect()
    } else {
        Vec::new()
    };
    let needs = Needs {
        requirements: &scenario.machine.requirements,
        requests: &scenario.machine.launcher.requests(),
        apart_from: &apart_from,
    };
    fit(&candidate.host, &needs, &free)
}

/// Returns whether the what-if analysis places the machine when this is the only host.
fn what_if(scenario: &Scenario, candidate: &Candidate) -> bool {
    let requests = scenario.machine.launcher.requests();
    let peers = candidate.peers().collect::<Vec<_>>();
    let apart = scenario.machine.anti_affine.then_some("guest");
    let machine = |name, hosts| Machine {
        name,
        hosts,
        requests: &requests,
        requirements: &scenario.machine.requirements,
        apart,
        tenant: None,
    };
    let mut machines = vec![machine("probe", Vec::new())];
    machines.extend(
        peers
            .iter()
            .map(|peer| machine(&peer.machine, vec![&peer.host])),
    );
    let fleet = Fleet {
        hosts: std::slice::from_ref(&candidate.host),
        usage: &usage(candidate),
        machines: &machines,
        caps: &BTreeMap::new(),
    };
    let outcome = WhatIf::new(&fleet).without(&[]);
    matches!(outcome, Ok(Outcome::Fits { .. }))
}
