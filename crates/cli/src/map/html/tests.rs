//! Tests of the page on generated fleets.

mod browser;

use guestcluster_api::labels;
use guestcluster_capacity::{Host, Quantity, Requests, Usage};
use guestcluster_planner::facts::inventory::{Link, State};
use guestcluster_planner::model::n_plus_one::{Fleet, FleetMachine};
use kube::ResourceExt;
use serde_json::json;

use super::*;
use crate::map::SortBy;
use crate::map::rows::rows;

/// Hosts with 32 CPUs and 128Gi, and the machines on them.
#[derive(Default)]
struct Site {
    nodes: Vec<HostNode>,
    links: Vec<Link>,
    fleet: Fleet,
    usage: Usage,
}

fn resources(cpus: u64, gibibytes: u64) -> Requests {
    Requests::new()
        .with("cpu", Quantity::units(cpus))
        .with("memory", Quantity::units(gibibytes << 30))
}

impl Site {
    fn new(zones: &[&str], hosts_per_zone: usize) -> Self {
        let node = |index: usize| {
            let zone = zones[index / hosts_per_zone];
            let labels = json!({ labels::ZONE: zone, "kubevirt.io/schedulable": "true", "kubevirt.io/cpumanager": "true" });
            let node = json!({
                "metadata": { "name": format!("host-{}", index + 1), "labels": labels },
                "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
            });
            serde_json::from_value(node).unwrap()
        };
        Self {
            nodes: (0..zones.len() * hosts_per_zone).map(node).collect(),
            ..Self::default()
        }
    }

    /// Host 2 runs a lone control-plane machine, and a worker too large for the other hosts.
    fn small() -> Self {
        let mut site = Self::new(&["zone-a", "zone-b"], 2);
        site.add_pool("shop/prod", "cp", 8, &[1, 2, 3]);
        site.add_pool("shop/prod", "web", 16, &[1, 1, 3, 4, 4]);
        site.add_pool("data/etl", "cp", 8, &[1, 3, 4]);
        site.add_pool("data/etl", "big", 96, &[2]);
        site.add_pool("shop/dev", "cp", 4, &[2]);
        site.add_pool("shop/dev", "web", 8, &[3, 4]);
        site
    }

    /// Adds one machine for each host number.
    fn add_pool(&mut self, guest: &str, pool: &str, gibibytes: u64, hosts: &[usize]) {
        let (namespace, cluster) = guest.split_once('/').unwrap();
        for (index, host) in hosts.iter().enumerate() {
            let (machine, host) = (
                format!("{cluster}-{pool}-{}", index + 1),
                format!("host-{host}"),
            );
            let requests = resources(4, gibibytes);
            self.usage.allocate(&host, &requests);
            self.fleet.machines.push(FleetMachine {
                name: format!("{namespace}/{machine}"),
                guest: guest.to_owned(),
                hosts: vec![host.clone()],
                requests,
                apart: (pool == "cp").then(|| guest.to_owned()),
                ..FleetMachine::default()
            });
            self.links.push(Link {
                namespace: namespace.to_owned(),
                cluster: cluster.to_owned(),
                role: if pool == "cp" {
                    "control-plane"
                } else {
                    "worker"
                }
                .to_owned(),
                vm: Some(machine.clone()),
                vmi: Some("Running".to_owned()),
                host: Some(host),
                state: State::Running,
                machine,
                ..Link::default()
            });
        }
    }

    fn with_map<T>(&self, read: impl FnOnce(&Map<'_>) -> T) -> T {
        let allocatable = resources(32, 128);
        let host = |node: &HostNode| Host {
            name: node.name_any(),
            labels: node.labels().clone(),
            taints: Vec::new(),
            unschedulable: node.spec.unschedulable,
            ready: node.is_ready(),
            ready_since: None,
            allocatable: allocatable
                .iter()
                .map(|(name, amount)| (name.to_owned(), amount))
                .collect(),
        };
        let hosts = self.nodes.iter().map(host).collect();
        let capacity = Capacity::new(self.fleet.clone(), hosts, self.usage.clone());
        let rows = rows(&self.links, Some(&self.nodes), SortBy::Guest);
        read(&Map::new(&rows, Some(&self.nodes), Some(&capacity)))
    }
}

fn html(map: &Map<'_>) -> String {
    render(
        map,
        "all namespaces",
        "2026-05-04T09:00:00Z".parse().unwrap(),
    )
    .unwrap()
}

#[test]
fn reports_quorum_and_capacity_per_guest() {
    Site::small().with_map(|map| {
        let at_risk: Vec<_> = map.hosts.iter().map(|host| host.at_risk).collect();
        assert_eq!(at_risk, [false, true, false, false]);
        let impacts = map.hosts[1].impacts.iter();
        let impacts: Vec<_> = impacts
            .map(|impact| (impact.loses_quorum, impact.machines[0].fits_elsewhere))
            .collect();
        assert_eq!(
            impacts,
            [
                (false, Some(false)),
                (true, Some(true)),
                (false, Some(true))
            ]
        );
        assert!(html(map).contains("20Gi free"));
    });
}

#[test]
fn members_that_are_already_down_do_not_keep_quorum() {
    let faults: [fn(&mut Site); 3] = [
        |site| site.nodes[2].status.conditions.clear(),
        |site| drop(site.nodes.remove(2)),
        |site| site.links[2].vmi = Some("Scheduled".to_owned()),
    ];
    for fault in faults {
        let mut site = Site::small();
        fault(&mut site);
        assert!(site.with_map(|map| map.hosts[0].impacts[1].loses_quorum));
    }
}

#[test]
fn counts_machines_of_other_namespaces() {
    let mut site = Site::small();
    site.links.retain(|link| link.namespace == "shop");
    site.with_map(|map| {
        assert_eq!(map.hosts[1].capacity.fits, Some(false));
        assert_eq!(map.hosts[1].hidden_machines, 1);
    });
}

#[test]
fn makes_no_capacity_claim_without_permission() {
    let rows = rows(&Site::small().links, None, SortBy::Guest);
    let page = html(&Map::new(&rows, None, None));
    assert_eq!(page.matches("N+1 is unknown").count(), 4);
    assert!(page.contains("Unknown zone") && page.contains("Loses etcd quorum"));
    assert!(!page.contains("fits ") && !page.contains("deleted"));
}

#[test]
fn renders_an_empty_cluster() {
    assert!(
        Site::default()
            .with_map(html)
            .contains("No guest machines found")
    );
}

#[test]
fn escapes_names() {
    let name = r#""><img>"#;
    let mut site = Site::new(&[name], 1);
    site.add_pool(&format!("{name}/{name}"), name, 1, &[1, 1]);
    site.links[0].host = Some(name.to_owned());
    site.links[0].role = name.to_owned();
    site.links[0].state = State::MigratingTo(name.to_owned());
    let page = site.with_map(html);
    assert!(!page.contains("<img") && page.contains("&quot;&gt;&lt;img&gt;"));
}
