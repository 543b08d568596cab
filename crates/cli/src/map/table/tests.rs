//! Snapshot tests of the table.

use guestcluster_external_apis::core::HostNode;
use guestcluster_planner::facts::inventory::{Link, State};
use serde_json::json;

use super::super::rows::rows;
use super::*;

fn link(guest: &str, pool: &str, ordinal: u32, host: Option<&str>) -> Link {
    let machine = format!("{guest}-{pool}-{ordinal}");
    let role = if pool == "cp" {
        "control-plane"
    } else {
        "worker"
    };
    Link {
        tenant: "acme".to_owned(),
        namespace: "tenant-a".to_owned(),
        cluster: guest.to_owned(),
        role: role.to_owned(),
        pool: pool.to_owned(),
        vm: Some(machine.clone()),
        vmi: Some("Running".to_owned()),
        pod: Some(format!("virt-launcher-{machine}-x7k2p")),
        host: host.map(str::to_owned),
        state: State::Running,
        machine,
    }
}

/// Builds two guests. `dev` has co-located control-plane machines and a worker in each state.
fn links() -> Vec<Link> {
    let mut links = vec![
        link("prod", "general", 10, Some("host-3")),
        link("prod", "general", 9, Some("host-1")),
        link("prod", "cp", 1, Some("host-1")),
        link("prod", "cp", 2, Some("host-2")),
        link("dev", "cp", 1, Some("host-2")),
        link("dev", "cp", 3, Some("host-2")),
        link("dev", "w", 1, Some("host-1")),
        link("dev", "w", 2, None),
        link("dev", "w", 3, None),
        link("dev", "w", 4, Some("host-9")),
    ];
    links[6].state = State::MigratingTo("host-3".to_owned());
    links[7].state = State::Pending;
    links[7].vmi = Some("Scheduling".to_owned());
    links[8].state = State::Off;
    (links[8].vmi, links[8].pod) = (None, None);
    links[9].vm = None;
    links
}

fn host(name: &str, zone: Option<&str>, cordoned: bool, ready: &str) -> HostNode {
    let labels = zone.map(|zone| json!({ "topology.kubernetes.io/zone": zone }));
    serde_json::from_value(json!({
        "metadata": { "name": name, "labels": labels },
        "spec": { "unschedulable": cordoned },
        "status": { "conditions": [{ "type": "Ready", "status": ready }] },
    }))
    .unwrap()
}

fn hosts() -> Vec<HostNode> {
    vec![
        host("host-1", Some("zone-a"), false, "True"),
        host("host-2", Some("zone-b"), true, "True"),
        host("host-3", None, false, "Unknown"),
    ]
}

fn text(links: &[Link], layout: Layout) -> String {
    table(&rows(links, Some(&hosts()), layout.by), layout)
}

const BY_GUEST: Layout = Layout {
    by: SortBy::Guest,
    wide: false,
    namespaces: false,
};

#[test]
fn sorts_by_guest() {
    insta::assert_snapshot!(text(&links(), BY_GUEST));
}

#[test]
fn sorts_by_host() {
    let layout = Layout {
        by: SortBy::Host,
        ..BY_GUEST
    };
    insta::assert_snapshot!(text(&links(), layout));
}

#[test]
fn wide_with_all_namespaces() {
    let layout = Layout {
        wide: true,
        namespaces: true,
        ..BY_GUEST
    };
    insta::assert_snapshot!(text(&links(), layout));
}

#[test]
fn zones_unknown_without_node_access() {
    let rows = rows(&links(), None, SortBy::Guest);
    insta::assert_snapshot!(table(&rows, BY_GUEST));
}

#[test]
fn json_distinguishes_none_from_unknown() {
    let two = || {
        vec![
            link("prod", "cp", 1, Some("host-3")),
            link("prod", "cp", 2, None),
        ]
    };
    let known = serde_json::to_value(rows(&two(), Some(&hosts()), SortBy::Guest)).unwrap();
    let unknown = serde_json::to_value(rows(&two(), None, SortBy::Guest)).unwrap();
    assert_eq!(
        (&known[0]["zone"], &known[0]["zoneKnown"]),
        (&json!(null), &json!(true))
    );
    assert_eq!(unknown[0]["zoneKnown"], json!(false));
    assert_eq!(known[1]["host"], json!(null));
}

#[test]
fn ignores_input_order() {
    let backwards: Vec<_> = links().into_iter().rev().collect();
    assert_eq!(text(&links(), BY_GUEST), text(&backwards, BY_GUEST));
}

#[test]
fn prints_nothing_without_machines() {
    assert_eq!(text(&[], BY_GUEST), "");
}
