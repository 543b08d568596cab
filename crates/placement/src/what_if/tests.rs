use guestcluster_capacity::{Quantity, Requests, Taint};

use super::Outcome;
use crate::Toleration;
use rack::{Rack, TestVm, describe, rack, vm};

mod rack;

const ZONE: &str = "topology.kubernetes.io/zone";

#[test]
fn moves_machine_to_feasible_host() {
    let rack = rack(&[8, 8]).with(vm("a", &["host-1"], 4));
    assert_eq!(rack.without(&["host-1"]), "fits: a to host-2");
    assert_eq!(rack.without(&["host-2"]), "fits: ");
}

#[test]
fn reports_unplaced_machine_with_recommendation() {
    let rack = rack(&[16, 9, 5])
        .with(vm("a", &["host-1"], 8))
        .with(vm("b", &["host-1"], 4))
        .with(vm("c", &["host-2"], 4));
    assert_eq!(
        rack.without(&["host-1"]),
        "a: host-2 has 4.985 cpu free, the machine needs 8.015; host-3 has 5 cpu allocatable, the \
         machine needs 8.015 => one more host with 8.015 cpu, 16.47Gi memory free for a"
    );
}

#[test]
fn reports_capacity_taken_by_displaced_machine() {
    let rack = rack(&[10, 5])
        .with(vm("a", &["host-1"], 4))
        .with(vm("b", &["host-1"], 4));
    assert_eq!(
        rack.without(&["host-1"]),
        "b: host-2 has capacity only for a, which also needs a host => one more host with 4.015 \
         cpu, 8.43Gi memory free for b"
    );
}

#[test]
fn migrating_machine_stays_on_surviving_host() {
    let rack = rack(&[8, 8, 5]).with(vm("a", &["host-1", "host-2"], 4));
    assert_eq!(rack.without(&["host-1"]), "fits: ");
    assert_eq!(rack.without(&["host-2"]), "fits: ");
    assert_eq!(rack.without(&["host-1", "host-2"]), "fits: a to host-3");
}

#[test]
fn migrating_machine_keeps_its_allocation() {
    let rack = rack(&[10, 6])
        .with(vm("a", &["host-1", "host-2"], 4))
        .with(vm("b", &["host-1"], 4));
    let result = rack.without(&["host-1"]);
    assert!(
        result.starts_with("b: host-2 has 1.985 cpu free"),
        "{result}"
    );
}

#[test]
fn migrating_machine_keeps_its_anti_affinity() {
    let rack = rack(&[32, 32, 5])
        .with(vm("cp-1", &["host-1", "host-2"], 4).apart("cp"))
        .with(vm("cp-2", &["host-1"], 4).apart("cp"));
    assert_eq!(rack.without(&["host-1"]), "fits: cp-2 to host-3");
    assert_eq!(
        rack.without(&["host-1", "host-3"]),
        "cp-2: host-2 already runs cp-1 => one more host with 4.015 cpu, 8.43Gi memory free for \
         cp-2"
    );
}

#[test]
fn anti_affine_machines_need_separate_new_hosts() {
    let rack = rack(&[32, 32])
        .with(vm("cp-1", &["host-1"], 4).apart("cp"))
        .with(vm("cp-2", &["host-1"], 4).apart("cp"))
        .with(vm("cp-3", &["host-2"], 4).apart("cp"))
        .with(vm("w-1", &["host-1"], 2));
    let result = rack.without(&["host-1"]);
    assert!(
        result.ends_with(
            "=> one more host with 4.015 cpu, 8.43Gi memory free for cp-1; one more host with \
             4.015 cpu, 8.43Gi memory free for cp-2"
        ),
        "{result}"
    );
}

/// Greedy placement packs 5+4 and 3+3+3, which leaves no host for 2. Only 5+3+2 and 4+3+3 fit.
fn puzzle() -> Rack {
    let sizes = [("a", 5), ("b", 4), ("c", 3), ("d", 3), ("e", 3), ("f", 2)];
    let mut rack = rack(&[64, 10, 10]);
    for (name, cpus) in sizes {
        rack.vms.push(TestVm {
            requests: Requests::new().with("cpu", Quantity::units(cpus)),
            ..vm(name, &["host-1"], 0)
        });
    }
    rack
}

#[test]
fn search_succeeds_where_greedy_fails() {
    assert_eq!(
        puzzle().without(&["host-1"]),
        "fits: a to host-2, b to host-3, c to host-2, d to host-3, e to host-3, f to host-2"
    );
}

#[test]
fn respects_selectors_and_taints() {
    let taint = Taint {
        key: "gpu".into(),
        value: "yes".into(),
        effect: "NoSchedule".into(),
    };
    let mut tolerant = vm("t", &["host-1"], 4);
    tolerant.requirements.tolerations.push(Toleration {
        exists: true,
        ..Toleration::default()
    });
    let rack = rack(&[32, 32])
        .host(2, |host| host.taints.push(taint))
        .with(tolerant)
        .with(vm("n", &["host-1"], 4).only_on("disk", "fast"));
    assert_eq!(
        rack.without(&["host-1"]),
        "n: host-2 lacks the label disk=fast => one more host with 4.015 cpu, 8.43Gi memory free \
         and the labels disk=fast for n"
    );
    let rack = rack.label(2, "disk", "fast");
    let result = rack.without(&["host-1"]);
    assert!(
        result.contains("n: host-2 has the taint gpu=yes:NoSchedule"),
        "{result}"
    );
}

#[test]
fn conflicting_selectors_need_two_hosts() {
    let rack = rack(&[32])
        .with(vm("a", &["host-1"], 4).only_on("disk", "fast"))
        .with(vm("b", &["host-1"], 4).only_on("disk", "large"));
    let result = rack.without(&["host-1"]);
    assert!(result.starts_with("a: there are no hosts"), "{result}");
    assert_eq!(result.matches("one more host").count(), 2, "{result}");
}

#[test]
fn tenant_cap_counts_existing_and_moved_machines() {
    let mut rack = rack(&[32, 32])
        .with(vm("a", &["host-1"], 2).tenant("acme"))
        .with(vm("b", &["host-1"], 2).tenant("acme"))
        .with(vm("c", &["host-2"], 2).tenant("acme"));
    assert_eq!(rack.without(&["host-1"]), "fits: a to host-2, b to host-2");
    rack.caps.insert("acme".into(), 2);
    let result = rack.without(&["host-1"]);
    assert!(
        result.starts_with("b: host-2 has capacity only for a"),
        "{result}"
    );
    rack.caps.insert("acme".into(), 1);
    assert_eq!(
        rack.without(&["host-1"]),
        "a: host-2 has reached maxPerHost (1) for tenant acme | b: host-2 has reached maxPerHost \
         (1) for tenant acme => one more host with 2.015 cpu, 4.4Gi memory free for a; one more \
         host with 2.015 cpu, 4.4Gi memory free for b"
    );
    rack.caps.insert("acme".into(), 0);
    let result = rack.without(&["host-1"]);
    assert!(
        result.ends_with("=> a higher maxPerHost for a, b"),
        "{result}"
    );
}

#[test]
fn simulates_zone_failure() {
    let rack = rack(&[8, 8, 8, 20])
        .label(1, ZONE, "east")
        .label(2, ZONE, "east")
        .label(3, ZONE, "west")
        .with(vm("a", &["host-1"], 4))
        .with(vm("b", &["host-2", "host-1"], 4))
        .with(vm("c", &["host-3"], 7));
    let zones = rack.query(|what_if| {
        let zones = what_if.each_zone(ZONE);
        zones
            .map(|(zone, outcome)| (zone.to_owned(), describe(what_if, &outcome)))
            .collect::<Vec<_>>()
    });
    let zone = |zone: &str, result: &str| (zone.to_owned(), result.to_owned());
    assert_eq!(
        zones,
        [
            zone("east", "fits: a to host-4, b to host-4"),
            zone("west", "fits: c to host-4"),
        ],
        "host-4 has no zone"
    );
}

#[test]
fn simulates_each_host_in_name_order() {
    let rack = rack(&[8, 3]).with(vm("a", &["host-1"], 4));
    let results = rack.query(|what_if| {
        let each = what_if.each_host();
        let fits =
            each.map(|(host, result)| (host.to_owned(), matches!(result, Outcome::Fits { .. })));
        fits.collect::<Vec<_>>()
    });
    assert_eq!(
        results,
        [("host-1".to_owned(), false), ("host-2".to_owned(), true)]
    );
}

#[test]
fn rejects_unknown_host() {
    let rack = rack(&[8]).with(vm("a", &["lost"], 4));
    assert_eq!(rack.without(&["host-7"]), "there is no host host-7");
    assert_eq!(
        rack.without(&[]),
        "fits: ",
        "an unknown host is not assumed to have failed"
    );
    assert_eq!(rack.without(&["lost"]), "fits: a to host-1");
}

#[test]
fn places_pending_machines() {
    let rack = rack(&[5, 5])
        .with(vm("a", &["host-1"], 4))
        .with(vm("b", &[], 4));
    assert_eq!(rack.without(&[]), "fits: b to host-2");
    let result = rack.without(&["host-1"]);
    assert!(
        result.starts_with("b: host-2 has capacity only for a"),
        "{result}"
    );
}

#[test]
fn accounts_for_huge_pages_and_devices() {
    let rack = rack(&[32, 32, 32])
        .offering(2, "hugepages-1Gi", 8 << 30)
        .offering(3, "gpu.example/card", 1)
        .with(vm("h", &["host-1"], 4).requesting("hugepages-1Gi", 8 << 30))
        .with(vm("g", &["host-1"], 4).requesting("gpu.example/card", 1));
    assert_eq!(rack.without(&["host-1"]), "fits: g to host-3, h to host-2");
    let rack = rack
        .with(vm("g-2", &["host-1"], 4).requesting("gpu.example/card", 1))
        .with(vm("h-2", &["host-3"], 4).requesting("hugepages-1Gi", 4 << 30));
    assert_eq!(
        rack.without(&["host-1"]),
        "g-2: host-2 has 0 gpu.example/card allocatable, the machine needs 1; host-3 has capacity \
         only for g, which also needs a host => one more host with 4.015 cpu, 1 gpu.example/card, \
         8.43Gi memory free for g-2"
    );
}

#[test]
fn ignores_overcommit_of_unrequested_resources() {
    let mut rack = rack(&[8, 8]).with(vm("a", &["host-1"], 4));
    rack.vms
        .push(vm("odd", &["host-2"], 1).requesting("gone.example/card", 1));
    assert_eq!(rack.without(&["host-1"]), "fits: a to host-2");
}

#[test]
fn exhausted_budget_yields_unknown() {
    puzzle().query(|what_if| {
        let limited = what_if.clone().with_effort(0);
        let Ok(Outcome::Inconclusive(short)) = limited.without(&["host-1"]) else {
            panic!("expected greedy placement to fail");
        };
        assert_eq!((&*short.unplaced, short.at_least), (&["f"][..], 0));
        assert_eq!(
            limited.recommend(&short).to_string(),
            "one more host with 2 cpu free for f (sufficient, but possibly not minimal)"
        );
        assert_eq!(
            what_if.recommend(&short).to_string(),
            "no additional capacity"
        );
    });
}
