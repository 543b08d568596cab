//! Settings that a running guest gets with one edit.

use guestcluster_api::spec::{
    Cni, EndpointType, GuestClusterSpec, KubeletCertificates, RotationStep,
};
use guestcluster_simulator::pairs::{self, Depth, Operation, settle};
use guestcluster_simulator::world::{Fault, Feature, RestoreKind, Step, World};
use rstest::rstest;
use serde_json::{from_value, json};

use super::{
    assert_waits, created, finish, guest, names, ordinals, planned, running, stages,
    survives_faults,
};
use crate::situations::spec::{assert_has, condition};

type Edit = fn(&mut GuestClusterSpec);

/// As release 0.3.0 made it.
const PLAIN: Edit = |spec| {
    spec.control_plane.encryption_at_rest = Some(false);
    spec.security.kubelet_certificates = Some(KubeletCertificates::SelfSigned);
};
const ENCRYPT: Edit = |spec| spec.control_plane.encryption_at_rest = Some(true);
const HARDEN: Edit =
    |spec| (spec.security.hardened, spec.security.kubelet_certificates) = (true, None);
const ISSUER: Edit =
    |spec| spec.security.service_account_issuer = Some("https://id.example.com".to_owned());

fn edit(world: &mut World, edit: Edit) {
    world.edit(|guest| edit(&mut guest.spec));
}

#[rstest]
#[case::encryption(ENCRYPT, "encryption", 0)]
#[case::issuer(ISSUER, "issuer", 0)]
#[case::hardening(HARDEN, "encryption, kubelet-certificates", 2)]
fn every_server_accepts_a_setting_before_any_uses_it(
    #[case] change: Edit,
    #[case] accepted: &str,
    #[case] workers: u32,
) {
    let mut world = guest(3, PLAIN);
    world.step(Step::Backup);
    assert_eq!(
        created(&planned(&world, change)),
        (6, workers.try_into().unwrap())
    );
    edit(&mut world, change);
    let stages = stages(&mut world);
    assert_eq!(
        names(&stages),
        [&*format!("v1.36.3 (preparing {accepted})"), "v1.36.3"]
    );
    assert_eq!(ordinals(&world), (9, 2 + workers));

    // The backup is from before the edit, or from the step.
    let all = stages.into_iter().map(|(_, world)| world).chain([world]);
    let all = Vec::from_iter(all);
    for (world, takes_backup) in all.iter().flat_map(|world| [(world, false), (world, true)]) {
        let mut restored = world.clone();
        if takes_backup {
            survives_faults(world);
            restored.step(Step::Backup);
        }
        restored.step(Step::Restore(RestoreKind::Plain));
        super::super::until(&mut restored, |world| world.completed_restores() == 1);
        finish(&mut restored);
    }
}

#[test]
fn securing_an_old_guest_is_crossed_with_every_operation() {
    let mut guest = pairs::guest_with(1, true, |spec| {
        spec.control_plane.encryption_at_rest = Some(false);
    });
    guest.set_logging(true);
    for other in Operation::ALL {
        for (first, second) in [(Operation::Secure, *other), (*other, Operation::Secure)] {
            for point in pairs::points(&guest, first, Depth::Phases)
                .iter()
                .step_by(2)
            {
                if let Err((error, log)) = point.cross(Some(second), false) {
                    panic!("{log}\n{first:?} {second:?}: {error}");
                }
            }
        }
    }
}

#[test]
fn an_unmanaged_member_holds_the_step_that_encrypts() {
    let mut world = guest(3, PLAIN);
    edit(&mut world, ENCRYPT);
    world.set_strategy("prod-cp-3", "Halted");
    assert_waits(&mut world, "Stalled", "True");
    assert_eq!(running(&world), "v1.36.3 (preparing encryption)");
    world.heal();
    finish(&mut world);
}

#[test]
fn hardening_names_the_pods_that_it_would_refuse_and_can_be_withdrawn() {
    let mut world = guest(1, PLAIN);
    world.refused_pods = vec!["monitoring/agent-x: host namespaces".to_owned()];
    world.lacks_check_label = true;
    edit(&mut world, HARDEN);
    assert_waits(&mut world, "Stalled", "StepBlocked");
    assert_has(
        &condition(&world.status(), "UpToDate"),
        "monitoring/agent-x: host namespaces",
    );
    assert_eq!(ordinals(&world), (1, 2));
    assert!(!world.object_names().concat().contains("encryption"));

    let mut withdrawn = world.clone();
    edit(&mut withdrawn, |spec| spec.security.hardened = false);
    edit(&mut withdrawn, PLAIN);
    finish(&mut withdrawn);
    assert_eq!(ordinals(&withdrawn), (1, 2));

    world.refused_pods.clear();
    finish(&mut world);
}

#[test]
fn encryption_waits_for_a_rotation() {
    let mut world = guest(1, PLAIN);
    world.step(Step::Rotate(Some(RotationStep::Trust)));
    settle(&mut world);
    edit(&mut world, ENCRYPT);
    assert_waits(&mut world, "UpToDate", "the end of the rotation");
    world.step(Step::Rotate(Some(RotationStep::Drop)));
    finish(&mut world);
}

/// Admission refuses the first. Two edits, of which one waits, get the others past it.
#[rstest]
#[case::off(ENCRYPT, PLAIN, "which it cannot change")]
#[case::own_provider(|spec: &mut GuestClusterSpec| {
    spec.control_plane.api_server.extra_args.insert("encryption-provider-config".to_owned(), "/a".to_owned());
}, |spec: &mut GuestClusterSpec| {
    spec.control_plane.api_server.extra_args.clear();
    ENCRYPT(spec);
}, "would become unreadable")]
#[case::same_host(NODE_PORT, |spec: &mut GuestClusterSpec| spec.control_plane.endpoint.type_ = EndpointType::LoadBalancer, "must keep working")]
fn an_edit_that_would_break_the_guest_is_held(
    #[case] before: Edit,
    #[case] after: Edit,
    #[case] text: &str,
) {
    let mut world = guest(1, |spec| {
        PLAIN(spec);
        before(spec);
    });
    let endpoint = world.status().endpoint;
    edit(&mut world, after);
    assert_waits(&mut world, "Stalled", text);
    assert_eq!(
        (ordinals(&world), world.status().endpoint),
        ((1, 2), endpoint)
    );
}

#[test]
fn a_step_stops_an_operator_without_steps() {
    let mut world = guest(1, PLAIN);
    edit(&mut world, ENCRYPT);
    let has_mark = |world: &World| {
        json!(world.status().newer_settings)
            .to_string()
            .contains("status.revision.steps")
    };
    assert!(has_mark(&stages(&mut world)[0].1));
    assert!(!has_mark(&world));
}

const NODE_PORT: Edit = |spec| {
    spec.control_plane.endpoint.type_ = EndpointType::NodePort;
    spec.control_plane.endpoint.host = Some("hosts.example.com".to_owned());
};

#[rstest]
#[case(NODE_PORT)]
#[case(|spec: &mut GuestClusterSpec| spec.control_plane.endpoint.type_ = EndpointType::ClusterIp)]
fn the_old_endpoint_serves_until_the_machines_have_moved(#[case] before: Edit) {
    let mut world = guest(1, before);
    let old = world.status().endpoint.unwrap();
    let change: Edit = |spec| {
        (
            spec.control_plane.endpoint.type_,
            spec.control_plane.endpoint.host,
        ) = (EndpointType::LoadBalancer, None);
    };
    assert_eq!(created(&planned(&world, change)), (1, 2));
    world.set(Fault::NoLoadBalancer, true);
    edit(&mut world, change);
    assert_waits(
        &mut world,
        "UpToDate",
        &format!("no load balancer address yet, so the endpoint stays {old}"),
    );
    assert!(world.is_ready());
    world.hang("prod-general-1");
    super::super::until(&mut world, |world| world.has_node("prod-general-3"));

    world.set(Fault::NoLoadBalancer, false);
    super::super::until(&mut world, |world| {
        world.status().endpoint.as_ref() != Some(&old)
    });
    let policy = |world: &World| format!("{:?}", world.contents()).contains("30443");
    assert_eq!(policy(&world), old.ends_with(":30443"));
    finish(&mut world);
    assert_eq!(world.status().endpoint.as_deref(), Some("10.79.0.1:6443"));
    assert_eq!(ordinals(&world), (2, 5));
}

#[test]
fn kube_proxy_stops_once_the_add_ons_are_ready_and_can_return() {
    let mut world = guest(1, |_| {});
    let is_stopped =
        |world: &World| world.observe().guest.known().unwrap().is_kube_proxy_stopped == Some(true);
    world.step(Step::Switch(Feature::Addons, true));
    world.edit(|guest| {
        let addons = &mut guest.spec.addons;
        (addons.cni, addons.kube_proxy) = (Cni::None, Some(false));
        addons
            .manifests
            .push(from_value(json!({ "name": "cilium", "secret": "missing" })).unwrap());
    });
    assert_has(
        &condition(&world.dry_run().1, "UpToDate"),
        "kube-proxy keeps running until the add-on",
    );
    edit(&mut world, |spec| spec.addons.manifests.truncate(1));
    finish(&mut world);
    assert!(is_stopped(&world) && world.status().keeps_kube_proxy);

    edit(&mut world, |spec| spec.addons.kube_proxy = None);
    finish(&mut world);
    assert!(!is_stopped(&world) && !world.status().keeps_kube_proxy);
    assert_eq!(ordinals(&world), (1, 2));
}
