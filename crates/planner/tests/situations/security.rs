//! Certificate requests, and the issuer's part in a rotation.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::names;
use guestcluster_api::spec::{KubeletCertificates, Rotation, RotationStep};
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::security::SecurityAction;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::World;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

fn guest() -> World {
    let cluster = cluster("g").control_plane(1).workers("w", 1).with(|spec| {
        spec.security.kubelet_certificates = Some(KubeletCertificates::Verified);
        spec.security.service_account_issuer = Some("https://oidc.example/{name}".to_owned());
    });
    let mut world = World::new(1, cluster.build());
    settle(&mut world);
    assert!(world.is_ready() && !world.has_pending_request());
    world
}

fn actions(world: &World, observed: &Observed) -> Vec<Action> {
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    guestcluster_planner::plan::plan(&desired, observed, &world.status(), world.now()).actions
}

#[rstest]
#[case::own(Some("g-w-1"), "g-w-1", "g-w-1", "ApproveCertificate")]
#[case::other_name(Some("g-w-1"), "g-w-1", "g-cp-1", "DenyCertificate")]
#[case::api_server(Some("g-w-1"), "g-w-1", "kubernetes", "DenyCertificate")]
#[case::other_address(Some("g-w-1"), "g-w-1", "192.0.2.1", "DenyCertificate")]
#[case::other_subject(Some("g-w-1"), "g-cp-1", "g-w-1", "DenyCertificate")]
#[case::not_a_node(None, "g-w-1", "g-w-1", "DenyCertificate")]
#[case::users_own_node(Some("edge"), "edge", "edge", "")]
fn approves_only_what_is_the_machines(
    #[case] sender: Option<&str>,
    #[case] subject: &str,
    #[case] san: &str,
    #[case] expected: &str,
) {
    let world = guest();
    let mut observed = world.observe();
    let request = &mut observed.security.requests.as_mut().unwrap()[0];
    (request.approved, request.node) = (false, sender.map(str::to_owned));
    let identity = request.identity.as_mut().unwrap();
    identity.subject.common_name = format!("system:node:{subject}");
    identity.names = vec![san.parse().unwrap()];
    assert_eq!(
        actions(&world, &observed)
            .iter()
            .map(Action::kind)
            .collect::<String>(),
        expected
    );
}

#[test]
fn key_signs_only_after_it_was_published() {
    let mut world = guest();
    world.edit(|cluster| {
        cluster.spec.credentials.rotation = Some(Rotation::new(2, RotationStep::Sign));
    });
    settle(&mut world);
    let credentials = world.status().credentials.unwrap();
    assert_eq!(
        (credentials.generation, credentials.also_trusted),
        (1, Some(2))
    );

    let mut observed = world.observe();
    observed.security.keys = Some(
        ["old", "new"]
            .map(|id| [("kid", id.to_owned())].into())
            .into(),
    );
    observed.security.published = Some(Box::default());
    let [Action::Security(SecurityAction::PublishIssuer(map))] = &actions(&world, &observed)[..]
    else {
        panic!("the keys are not published");
    };
    let discovery = map["data"]["openid-configuration"].as_str().unwrap();
    assert!(discovery.contains("claims_supported") && discovery.contains("authorization_endpoint"));
    observed.security.published = serde_json::from_value(map.clone()).unwrap();
    assert_eq!(actions(&world, &observed), []);
    world.skip(SignedDuration::from_mins(2));
    assert_eq!(actions(&world, &observed)[0].kind(), "RotateKeys");
}

#[test]
fn policy_engine_fails_closed_with_any_image() {
    let cluster = cluster("g").with(|spec| {
        spec.security.network_policies = Some(true);
        spec.addons.network_policies_image = Some("mirror.example/engine:v1.2.0".to_owned());
    });
    let desired = Desired::parse(&cluster.build(), &Settings::default()).unwrap();
    let addons = guestcluster_planner::features::addons::built_in(&desired, &Observed::default());
    assert!(format!("{addons:?}").contains("--fail-open=false"));
}

#[test]
fn kubelets_of_an_earlier_release_are_answered_until_they_are_replaced() {
    let mut world = guest();
    for machine in world.running() {
        let secret = world.secret_mut(&names::user_data_secret(&machine));
        secret.unwrap().signed_kubelet = false;
    }
    settle(&mut world);
    world.edit(|cluster| {
        cluster.spec.security.kubelet_certificates = Some(KubeletCertificates::SelfSigned);
    });
    assert!(world.observe().security.requests.is_some());
    settle(&mut world);
    assert!(world.observe().security.requests.is_none());
}

#[test]
fn hibernated_guest_owns_its_issuer_again_and_publishes_nothing_new() {
    let mut world = guest();
    let mut observed = world.observe();
    observed.security.keys = Some(vec![[("kid", "old".to_owned())].into()]);
    observed.security.published = Some(Box::default());
    let [Action::Security(SecurityAction::PublishIssuer(map))] = &actions(&world, &observed)[..]
    else {
        panic!("the keys are not published");
    };
    world.edit(|cluster| cluster.spec.hibernated = true);
    settle(&mut world);
    let (mut observed, mut orphaned) = (world.observe(), map.clone());
    observed.security.keys = Some(vec![[("kid", "new".to_owned())].into()]);
    orphaned["metadata"]["ownerReferences"].take();
    observed.security.published = serde_json::from_value(orphaned).unwrap();
    let expected = Action::Security(SecurityAction::PublishIssuer(map.clone()));
    assert_eq!(actions(&world, &observed), [expected]);
    observed.security.published = serde_json::from_value(map.clone()).unwrap();
    assert_eq!(actions(&world, &observed), []);
}

#[test]
fn engine_starts_with_the_first_policy_unless_turned_off() {
    let mut world = guest().with_controllers();
    let dry_run = |world: &World, has_policies| {
        let mut observed = world.observe();
        observed.security.has_policies = has_policies;
        let (plan, status) = world.dry_run_with(&observed);
        let is_requested = format!("{:?}", plan.addons).contains("builtin.network-policies");
        (is_requested, status)
    };
    assert!(!dry_run(&world, Some(false)).0);
    let (is_requested, status) = dry_run(&world, Some(true));
    assert!(is_requested);
    // Neither an operator's restart nor the gap between two policies stops it.
    world.edit(|cluster| cluster.status = Some(status));
    assert!(dry_run(&world, None).0 && dry_run(&world, Some(false)).0);
    world.edit(|cluster| cluster.spec.security.network_policies = Some(false));
    settle(&mut world);
    assert!(!dry_run(&world, Some(true)).0);
}

#[test]
fn policies_are_not_called_unenforced_while_the_engine_runs() {
    let mut world = guest().with_controllers();
    let enforced = |world: &World| {
        let mut observed = world.observe();
        observed.security.has_policies = Some(true);
        super::spec::condition(&world.dry_run_with(&observed).1, "NetworkPoliciesEnforced")
    };
    world.edit(|cluster| cluster.spec.security.network_policies = Some(true));
    settle(&mut world);
    world.edit(|cluster| cluster.spec.security.network_policies = Some(false));
    let found = enforced(&world);
    assert!(found.starts_with("Unknown AddonProgressing"), "{found}");
    settle(&mut world);
    assert!(enforced(&world).starts_with("False PoliciesNotEnforced"));
}

/// The guest's owner has set `serverTLSBootstrap`, and may have an approver for other names.
#[test]
fn requests_that_the_spec_does_not_ask_for_are_approved_but_never_denied() {
    let mut world = guest();
    let mut requests = world.observe().security.requests.unwrap();
    world.edit(|guest| {
        guest.spec.security.kubelet_certificates = Some(KubeletCertificates::SelfSigned);
    });
    settle(&mut world);
    let mut observed = world.observe();
    let mut valid = requests.remove(0);
    let machine = observed.vmis.keys().next().unwrap().clone();
    let identity = valid.identity.as_mut().unwrap();
    (identity.subject.common_name, identity.names) = (
        format!("system:node:{machine}"),
        vec![machine.parse().unwrap()],
    );
    (valid.node, valid.approved) = (Some(machine), false);
    let mut other = valid.clone();
    other
        .identity
        .as_mut()
        .unwrap()
        .names
        .push("node.example.com".parse().unwrap());
    observed.security.requests = Some(vec![valid.clone(), other]);
    assert_eq!(
        actions(&world, &observed),
        [Action::Security(SecurityAction::Approve(valid))]
    );
}
