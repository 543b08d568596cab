//! The guest's NetworkPolicy. The e2e group `services` tests what it lets through.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use guestcluster_planner::manifests;
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::cidr::Cidr;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::world::{ReconcileFault, World};
use k8s_openapi::api::networking::v1::NetworkPolicySpec;
use rstest::rstest;
use serde_json::{Value, json};

use super::load_balancers::{two_workers, with_service};
use super::spec::{assert_has, condition, guest, merge, run};
use super::{settled, until_planned, world};

const POD: &str = "10.244.7.7";
const HOST: &str = "192.0.2.1";
/// A host's address in the pod network.
const TUNNEL: &str = "10.244.3.0";
const OUTSIDE: &str = "203.0.113.9";
const METADATA: &str = "169.254.169.254";

fn isolation(settings: &Value) -> Value {
    json!({ "network": { "isolation": settings } })
}

fn endpoint(settings: &Value) -> Value {
    json!({ "controlPlane": { "endpoint": settings } })
}

fn address(ip: &str) -> Cidr {
    format!("{ip}/32").parse().unwrap()
}

fn observe(world: &World) -> Observed {
    let mut observed = world.observe();
    observed.infra.pod_cidrs = vec!["10.244.0.0/16".parse().unwrap()];
    observed.isolation.hosts = Arc::new([TUNNEL, HOST].map(address).into());
    observed
}

/// Returns the policy's spec under the chart value `isolation`.
fn policy(world: &World, observed: &Observed, chart: &Value) -> Value {
    let settings = Settings {
        isolation: Arc::new(chart.to_string().parse().unwrap()),
        ..Settings::default()
    };
    let desired = Desired::parse(world.cluster().unwrap(), &settings).unwrap();
    manifests::network_policy::network_policy(&desired, observed)
        .map_or(Value::Null, |own| own.body["spec"].clone())
}

fn policy_of(spec: &Value) -> Value {
    let world = settled(guest(spec));
    policy(&world, &observe(&world), &json!({}))
}

/// Evaluates rules for a peer that no selector matches.
fn admits(rules: &Value, ip: &str, port: u16) -> bool {
    let has = |cidr: &Value| {
        let cidr = cidr.as_str().map(|text| text.parse::<Cidr>().unwrap());
        cidr.is_some_and(|cidr| cidr.overlaps(address(ip)))
    };
    let is_peer = |peer: &Value| {
        let mut exceptions = peer["ipBlock"]["except"].as_array().into_iter().flatten();
        has(&peer["ipBlock"]["cidr"]) && !exceptions.any(has)
    };
    rules.as_array().unwrap().iter().any(|rule| {
        let (peers, ports) = (rule.get("from").or(rule.get("to")), rule.get("ports"));
        let is_port = |own: &Value| own["port"] == port;
        peers.is_none_or(|peers| peers.as_array().unwrap().iter().any(is_peer))
            && ports.is_none_or(|ports| ports.as_array().unwrap().iter().any(is_port))
    })
}

#[test]
fn stored_guest_gets_only_a_policy() {
    let world = settled(guest(&json!({})));
    let mut observed = world.observe();
    observed.network_policies.clear();
    let actions = world.dry_run_with(&observed).0.actions;
    let actions: Vec<_> = actions.iter().map(Action::id).collect();
    assert_eq!(actions, ["Apply NetworkPolicy prod-isolation"]);
}

#[test]
fn switching_isolation_writes_only_the_policy_and_the_record() {
    let mut world = settled(guest(&json!({})));
    for settings in [
        json!({}),
        json!({ "restrictEgress": true }),
        json!({ "enabled": false }),
        Value::Null,
    ] {
        world.edit(|guest| merge(guest, &isolation(&settings)));
        let actions = world.reconcile(ReconcileFault::None).actions;
        let actions: Vec<_> = actions.iter().map(Action::id).collect();
        assert_eq!(actions, ["Apply NetworkPolicy prod-isolation"]);
        let actions = world.reconcile(ReconcileFault::None).actions;
        assert!(
            actions.iter().map(Action::id).eq(super::RECORD),
            "{actions:?}"
        );
        assert_eq!(world.dry_run().0.actions, []);
    }
}

#[test]
fn policy_outlasts_the_machines() {
    let mut world = settled(guest(&json!({})));
    world.delete_cluster();
    until_planned(
        &mut world,
        |action| matches!(action, Action::Delete { object, .. } if object.kind == Kind::NetworkPolicy),
    );
    assert!(world.observe().vmis.is_empty());
    until_planned(&mut world, |action| *action == Action::RemoveFinalizer);
    assert_eq!(world.object_names(), Vec::<String>::new());
}

#[test]
fn new_guest_waits_for_its_policy() {
    let mut taken = world(guest(&json!({})));
    taken.take_name("prod-isolation", "nobody");
    assert_eq!(
        run(&mut taken, "VirtualMachine"),
        [] as [serde_json::Value; 0]
    );
    assert_has(&condition(&taken.dry_run().1, "Stalled"), "prod-isolation");

    let boots = |action: &Action| matches!(action, Action::WriteUserData(_));
    let mut world = world(guest(&json!({})));
    until_planned(&mut world, boots);
    world.edit(|guest| merge(guest, &isolation(&json!({}))));
    let actions = world.dry_run().0.actions;
    let mut actions = actions.iter();
    let apply = actions
        .find(|action| action.id().contains("NetworkPolicy"))
        .unwrap();
    assert!(actions.any(|action| boots(action) && action.depends_on(apply)));
}

#[test]
fn pods_reach_only_ports_that_demand_certificates() {
    let ingress = &policy_of(&json!({}))["ingress"];
    let open = [22, 2379, 2380, 6443, 8572, 10250, 30080].map(|port| admits(ingress, POD, port));
    assert_eq!(open, [false, true, true, true, false, false, false]);
}

/// With kube-proxy's `masqueradeAll`, machines see each other as hosts.
#[test]
fn hosts_reach_the_ports_of_address_services() {
    let mut spec = isolation(&json!({}));
    spec["network"]["machine"] = json!({ "binding": "Masquerade" });
    let ingress = &policy_of(&spec)["ingress"];
    for port in [2379, 2380, 8572, 10250] {
        let open = [HOST, TUNNEL, POD].map(|peer| admits(ingress, peer, port));
        assert_eq!(open, [true, true, false], "{port}");
    }
}

#[rstest]
#[case(&[], true)]
#[case(&["203.0.113.0/24"], false)]
#[case(&["203.0.113.0/24", "10.244.7.0/24"], true)]
#[case(&["0.0.0.0/0"], true)]
fn source_ranges_refuse_pods(#[case] ranges: &[&str], #[case] expected: bool) {
    let service = json!({ "spec": { "loadBalancerSourceRanges": ranges } });
    let mut world = with_service(two_workers(), &service);
    world.edit(|guest| merge(guest, &endpoint(&json!({ "sourceRanges": ranges }))));
    super::load_balancers::run(&mut world);
    let ingress = &policy(&world, &observe(&world), &json!({}))["ingress"];
    for port in [6443, 30080] {
        let open = [POD, OUTSIDE, HOST, TUNNEL].map(|peer| admits(ingress, peer, port));
        assert_eq!(open, [expected, true, true, true], "{port}");
    }
}

#[rstest]
#[case::default(json!({}))]
#[case::disabled(isolation(&json!({ "enabled": false, "restrictEgress": true })))]
#[case::name(endpoint(&json!({ "type": "External", "host": "a.example.com", "port": 80 })))]
#[case::pod(endpoint(&json!({ "type": "External", "host": POD, "port": 80 })))]
#[case::host(endpoint(&json!({ "type": "External", "host": HOST, "port": 80 })))]
#[case::metadata(endpoint(&json!({ "type": "External", "host": METADATA, "port": 80 })))]
fn no_setting_of_a_tenant_opens_the_infrastructure(#[case] spec: Value) {
    let egress = &policy_of(&spec)["egress"];
    for peer in [POD, HOST, METADATA] {
        assert!(!admits(egress, peer, 80), "{peer}");
        assert!(admits(egress, peer, 53), "{peer}");
    }
    assert!(admits(egress, OUTSIDE, 80));
}

#[test]
fn chart_adds_rules_or_turns_isolation_off() {
    let mut world = settled(guest(&json!({})));
    let (observed, rule) = (
        observe(&world),
        json!([{ "cidr": "10.244.7.0/24", "ports": [{ "port": 5000 }] }]),
    );
    let chart = json!({ "allowFrom": rule, "allowTo": rule });
    let spec = policy(&world, &observed, &chart);
    for rules in [&spec["ingress"], &spec["egress"]] {
        assert!(admits(rules, POD, 5000) && !admits(rules, POD, 5001));
    }
    let off = json!({ "enabled": false });
    assert_eq!(policy(&world, &observed, &off), Value::Null);
    world.edit(|guest| merge(guest, &isolation(&json!({}))));
    assert_eq!(
        policy(&world, &observed, &off)["policyTypes"],
        json!(["Ingress"])
    );
}

#[rstest]
#[case::deny_all(json!({ "policyTypes": ["Ingress", "Egress"] }), true, Value::Null)]
#[case::deny_egress(json!({ "policyTypes": ["Egress"] }), true, json!(["Ingress"]))]
#[case::was_first(json!({ "policyTypes": ["Ingress"], "ingress": [{}] }), false, json!(["Egress"]))]
#[case::adds_to_ours(json!({ "policyTypes": ["Ingress"], "ingress": [{}] }), true, json!(["Ingress", "Egress"]))]
#[case::launchers(json!({ "policyTypes": ["Ingress"], "podSelector": { "matchLabels": { "kubevirt.io": "virt-launcher" } } }), true, json!(["Egress"]))]
#[case::other_pods(json!({ "policyTypes": ["Ingress"], "podSelector": { "matchLabels": { "app": "db" } } }), false, json!(["Ingress", "Egress"]))]
fn policy_of_the_site_is_not_opened(
    #[case] site: Value,
    #[case] has_policy: bool,
    #[case] expected: Value,
) {
    let world = settled(guest(&json!({})));
    let mut observed = observe(&world);
    observed.network_policies.retain(|_, _| has_policy);
    let site: NetworkPolicySpec = serde_json::from_value(site).unwrap();
    observed.isolation.site_policies = [("site".to_owned(), site.into())].into();
    assert_eq!(
        policy(&world, &observed, &json!({}))["policyTypes"],
        expected
    );
}

#[test]
fn running_workers_keep_their_external_endpoint() {
    let external = json!({ "type": "External", "host": "a.example.com" });
    let world = settled(guest(&endpoint(&external)));
    let mut observed = observe(&world);
    observed.network_policies.clear();
    let types = |chart| policy(&world, &observed, &chart)["policyTypes"].clone();
    assert_eq!(types(json!({})), json!(["Ingress"]));
    let found = condition(&world.dry_run_with(&observed).1, "NetworkIsolated");
    assert_has(&found, "False IsolationIncomplete");
    assert_eq!(
        types(json!({ "allowTo": [{ "namespaceName": "edge" }] })),
        json!(["Ingress", "Egress"])
    );
}

#[rstest]
#[case(Probe::Known(true), "0.0.0.0/1", "True IsolationEnforced")]
#[case(Probe::Known(true), "198.18.0.0/16", "Unknown IsolationIncomplete")]
#[case(Probe::Known(false), "0.0.0.0/1", "False IsolationNotEnforced")]
#[case(Probe::Unreachable(String::new()), "0.0.0.0/1", "Unknown")]
fn condition_reports_enforcement(
    #[case] probe: Probe<bool>,
    #[case] pods: &str,
    #[case] expected: &str,
) {
    let mut world = settled(guest(&json!({})));
    let mut observed = world.observe();
    observed.isolation.is_enforced = probe;
    observed.infra.pod_cidrs = vec![pods.parse().unwrap()];
    let found = condition(&world.dry_run_with(&observed).1, "NetworkIsolated");
    assert!(found.starts_with(expected), "{found}");
    observed.infra = world.observe().infra;
    let status = world.dry_run_with(&observed).1;
    assert!(condition(&status, "Ready").starts_with("True"));

    // A restarted operator has no result yet, and writes nothing.
    world.edit(|guest| guest.status = Some(status.clone()));
    assert_eq!(
        condition(&world.dry_run().1, "NetworkIsolated"),
        condition(&status, "NetworkIsolated")
    );
}

/// Expects whether the endpoint's port is open at the endpoint's address, and at another outside.
#[rstest]
#[case::load_balancer("LoadBalancer", "api.example.com", &["192.0.2.7"], [true, false])]
#[case::load_balancer_name("LoadBalancer", "api.example.com", &["lb.example.com"], [true, true])]
#[case::no_address("LoadBalancer", "api.example.com", &[], [false, false])]
#[case::external("External", "192.0.2.7", &[], [true, false])]
#[case::external_name("External", "api.example.com", &[], [true, true])]
#[case::cluster_ip("ClusterIP", "api.example.com", &[], [false, false])]
fn restricted_egress_reaches_the_endpoint(
    #[case] type_: &str,
    #[case] host: &str,
    #[case] addresses: &[&str],
    #[case] expected: [bool; 2],
) {
    let mut guest = guest(&isolation(&json!({ "restrictEgress": true })));
    merge(
        &mut guest,
        &endpoint(&json!({ "type": type_, "host": host })),
    );
    let world = settled(guest);
    let mut observed = observe(&world);
    observed.services.get_mut("prod-api").unwrap().load_balancer =
        addresses.iter().map(ToString::to_string).collect();
    let egress = &policy(&world, &observed, &json!({}))["egress"];
    let open = ["192.0.2.7", OUTSIDE].map(|peer| admits(egress, peer, 6443));
    assert_eq!(open, expected);
    assert!(!admits(egress, HOST, 6443));
}
