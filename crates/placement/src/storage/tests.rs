use super::*;

const HOSTNAME: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";

/// Builds hosts `host-1`, `host-2`, … in these zones. An empty string means no zone.
fn hosts(zones: &[&str]) -> Vec<Host> {
    let host = |(at, zone): (usize, &&str)| {
        let name = format!("host-{}", at + 1);
        let mut labels = BTreeMap::from([(HOSTNAME.to_owned(), name.clone())]);
        if !zone.is_empty() {
            labels.insert(ZONE.to_owned(), (*zone).to_owned());
        }
        Host {
            name,
            labels,
            ..Host::default()
        }
    };
    zones.iter().enumerate().map(host).collect()
}

fn requirement(key: &str, test: SelectorOperator) -> SelectorRequirement {
    let of = SelectorKey::Label(key.to_owned());
    SelectorRequirement { of, operator: test }
}

/// Builds a node affinity for `key=value`, or `None` if the value is empty.
fn only(key: &str, value: &str) -> Option<VolumeAffinity> {
    let requirement = || requirement(key, SelectorOperator::In(vec![value.to_owned()]));
    (!value.is_empty()).then(|| VolumeAffinity {
        terms: vec![vec![requirement()]],
    })
}

fn on(host: &str) -> Option<VolumeAffinity> {
    only(HOSTNAME, host)
}

/// Summarizes the spread as `apart`, `unknown`, or `host-1: a b` per shared domain.
fn summary(zones: &[&str], members: usize, affinities: &[Option<VolumeAffinity>]) -> String {
    let hosts = hosts(zones);
    let names = ["a", "b", "c", "d", "e"];
    let disks: Vec<_> = affinities
        .iter()
        .zip(names)
        .map(|(reach, pvc)| EtcdDisk {
            claim: pvc,
            volume: "pv",
            affinity: reach.as_ref(),
        })
        .collect();
    let eligible = zones
        .iter()
        .copied()
        .filter(|zone| !zone.is_empty())
        .collect();
    match disk_spread(&disks, members, &eligible, &hosts, ZONE) {
        Spread::Apart => "apart".to_owned(),
        Spread::Unknown => "unknown".to_owned(),
        Spread::Shared(found) => {
            let describe = |shared: &SharedDomain<'_>| {
                let (Domain::Host(name) | Domain::Zone(name)) = shared.domain;
                let disks: Vec<_> = shared.disks.iter().map(|disk| disk.claim).collect();
                format!("{name}: {}", disks.join(" "))
            };
            found.iter().map(describe).collect::<Vec<_>>().join(", ")
        }
    }
}

#[test]
fn detects_shared_storage_host() {
    let zones = ["", "", ""];
    let apart = [on("host-1"), on("host-2"), on("host-3")];
    assert_eq!(summary(&zones, 3, &apart), "apart");
    let pair = [on("host-1"), on("host-2"), on("host-1")];
    assert_eq!(summary(&zones, 3, &pair), "host-1: a c");
    let pairs = [
        on("host-2"),
        on("host-2"),
        on("host-1"),
        on("host-1"),
        on("host-1"),
    ];
    assert_eq!(summary(&zones, 5, &pairs), "host-1: c d e, host-2: a b");
}

#[test]
fn volume_without_affinity_is_unknown() {
    let zones = ["", ""];
    assert_eq!(summary(&zones, 3, &[on(""), on(""), on("")]), "unknown");
    assert_eq!(
        summary(&zones, 3, &[on("host-1"), on("host-2"), on("")]),
        "unknown"
    );
    let gone = [on("host-1"), on("host-2"), on("host-9")];
    assert_eq!(summary(&zones, 3, &gone), "unknown");
    let known = [on("host-1"), on("host-1"), on("")];
    assert_eq!(summary(&zones, 3, &known), "host-1: a b");
}

#[test]
fn replicated_volume_survives_host_loss() {
    let copies = || {
        let on = |host: &str| {
            vec![requirement(
                "linbit.com/hostname",
                SelectorOperator::In(vec![host.to_owned()]),
            )]
        };
        Some(VolumeAffinity {
            terms: vec![on("host-1"), on("host-2")],
        })
    };
    let mut hosts = hosts(&["", "", ""]);
    for host in &mut hosts {
        let name = host.name.clone();
        host.labels.insert("linbit.com/hostname".to_owned(), name);
    }
    let affinities = [copies(), copies(), copies()];
    let disks = affinities.each_ref().map(|reach| EtcdDisk {
        claim: "a",
        volume: "pv",
        affinity: reach.as_ref(),
    });
    let zones = BTreeSet::new();
    assert_eq!(disk_spread(&disks, 3, &zones, &hosts, ZONE), Spread::Apart);
}

#[test]
fn detects_quorum_in_one_zone() {
    let zones = ["a", "a", "b", "b", "c", "c"];
    let z = |zone| only(ZONE, zone);
    assert_eq!(summary(&zones, 3, &[z("a"), z("a"), z("c")]), "a: a b");
    assert_eq!(summary(&zones, 3, &[z("a"), z("b"), z("c")]), "apart");
    let five = [z("a"), z("a"), z("b"), z("b"), z("c")];
    assert_eq!(summary(&zones, 5, &five), "apart");
}

#[test]
fn ignores_unavoidable_zone_sharing() {
    let z = |zone| only(ZONE, zone);
    let two = ["a", "a", "b", "b"];
    assert_eq!(summary(&two, 3, &[z("a"), z("a"), z("b")]), "apart");
    assert_eq!(summary(&two, 3, &[z("a"), z("a"), z("a")]), "a: a b c");
    let one = ["a", "a", "a"];
    assert_eq!(summary(&one, 3, &[z("a"), z("a"), z("a")]), "apart");
}

/// While machines boot, there are fewer disks than desired members.
#[test]
fn counts_members_without_disks() {
    let z = |zone| only(ZONE, zone);
    assert_eq!(
        summary(&["a", "a", "b", "b"], 3, &[z("a"), z("a")]),
        "apart"
    );
}

#[test]
fn infers_zone_from_matching_hosts() {
    let zones = ["a", "b", "a", "b", "c", "c"];
    let either = |one: &str, other: &str| {
        let names = vec![one.to_owned(), other.to_owned()];
        Some(VolumeAffinity {
            terms: vec![vec![requirement(HOSTNAME, SelectorOperator::In(names))]],
        })
    };
    let affinities = [on("host-1"), on("host-3"), on("host-2")];
    assert_eq!(summary(&zones, 3, &affinities), "a: a b");
    let affinities = [
        either("host-1", "host-3"),
        either("host-1", "host-2"),
        on("host-5"),
    ];
    assert_eq!(summary(&zones, 3, &affinities), "apart");
    assert_eq!(
        summary(
            &["", "", ""],
            3,
            &[on("host-1"), on("host-2"), on("host-3")]
        ),
        "apart"
    );
}

#[test]
fn terms_match_like_node_selectors() {
    let host = &hosts(&["a"])[0];
    let matches =
        |term: Vec<SelectorRequirement>| VolumeAffinity { terms: vec![term] }.matches(host);
    let text = |value: &str| vec![value.to_owned()];
    let named = |test| SelectorRequirement {
        of: SelectorKey::Name,
        operator: test,
    };
    assert!(!matches(vec![]), "an empty term matches no host");
    assert!(matches(vec![named(SelectorOperator::In(text("host-1")))]));
    assert!(matches(vec![requirement(
        ZONE,
        SelectorOperator::NotIn(text("b"))
    )]));
    assert!(matches(vec![requirement(
        "none",
        SelectorOperator::NotIn(text("b"))
    )]));
    assert!(matches(vec![
        requirement(ZONE, SelectorOperator::Exists),
        requirement("none", SelectorOperator::DoesNotExist)
    ]));
    assert!(!matches(vec![
        requirement(ZONE, SelectorOperator::Exists),
        requirement("none", SelectorOperator::Exists)
    ]));
    assert!(
        !matches(vec![requirement(ZONE, SelectorOperator::Above(1))]),
        "a zone name is not an integer"
    );
    let mut numbered = host.clone();
    numbered.labels.insert("rack".to_owned(), "7".to_owned());
    let within = vec![
        requirement("rack", SelectorOperator::Above(6)),
        requirement("rack", SelectorOperator::Below(8)),
    ];
    assert!(
        VolumeAffinity {
            terms: vec![within]
        }
        .matches(&numbered)
    );
}
