//! External infrastructure clusters.

use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::action::Action;
use guestcluster_cluster_api::serve::observed::{Infra, Schema};
use guestcluster_external_apis::capk::SecretReference;

use super::kinds;
use super::world::{World, condition};

fn secret() -> SecretReference {
    SecretReference {
        api_version: Some("v1".to_owned()),
        kind: Some("Secret".to_owned()),
        namespace: "keys".to_owned(),
        name: "elsewhere".to_owned(),
    }
}

fn use_external_infra(world: &mut World) {
    let infra = world.observed.infra.as_mut().unwrap();
    infra.spec.infra_cluster_secret_ref = Some(secret());
    world.observed.infra_cluster = Infra::Elsewhere("machines".to_owned());
}

#[test]
fn machine_inherits_infra_secret() {
    let mut world = World::new(Schema::V1Beta1);
    use_external_infra(&mut world);
    world.step();
    assert_eq!(world.applied["metadata"]["namespace"], "machines");
    world.load_balancer("10.9.9.9");
    world.step();
    world.step();
    world.set_provisioned();
    world.add_machine("c-w-1", false);
    world
        .observed
        .machines
        .get_mut("c-w-1")
        .unwrap()
        .infra_cluster = world.observed.infra_cluster.clone();
    world.set_bootstrap_data("c-w-1");
    let done = world.step();
    assert_eq!(
        kinds(&done),
        [
            "SetInfraSecret",
            "AddFinalizer",
            "WriteUserData",
            "CreateVm"
        ]
    );
    assert!(
        matches!(&done[0], Action::SetInfraSecret { secret: written, .. } if *written == secret())
    );
    assert_eq!(world.vm("c-w-1")["metadata"]["namespace"], "machines");
}

#[test]
fn unreachable_infra_causes_no_actions() {
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        let mut world = World::settled(schema, 1, 2);
        let unreachable = Infra::Unknown("timeout".to_owned());
        world.observed.infra_cluster = unreachable.clone();
        for (name, machine) in &mut world.observed.machines {
            machine.infra_cluster = unreachable.clone();
            // Nothing can be observed.
            machine.vm = None;
            machine.vmi = None;
            assert!(machine.object.status.as_ref().unwrap().ready, "{name}");
        }
        world.delete("c-w-2");
        assert_eq!(world.step(), [], "{schema:?}");
        let status = world.status("c-w-1");
        let reported = condition(Some(&status), "InfraClusterAvailable").unwrap();
        assert_eq!(reported["message"], "timeout");
        let ready = condition(Some(&status), "Ready").unwrap();
        assert_eq!(ready["status"], "True", "must not trigger remediation");
        assert!(status.ready && status.failure_reason.is_none());
    }
}

#[test]
fn existing_machine_keeps_its_infra() {
    let mut world = World::settled(Schema::V1Beta1, 1, 1);
    use_external_infra(&mut world);
    let machine = &world.observed.machines["c-w-1"].object;
    let reference = guestcluster_cluster_api::serve::observed::infra_secret(
        world.observed.infra.as_ref(),
        machine,
    );
    assert_eq!(reference, None);
}

/// CAPK adds its finalizer before it sets `infraClusterSecretRef`.
#[test]
fn half_initialized_capk_machine_inherits_infra_secret() {
    let mut world = World::settled(Schema::V1Beta1, 1, 0);
    use_external_infra(&mut world);
    world.add_machine("c-w-1", false);
    world.set_bootstrap_data("c-w-1");
    let machine = world.observed.machines.get_mut("c-w-1").unwrap();
    machine.object.metadata.finalizers = Some(vec![capi::MACHINE_FINALIZER.to_owned()]);
    assert_eq!(kinds(&world.step()), ["SetInfraSecret"]);
    let written = &world.observed.machines["c-w-1"].object.spec;
    assert_eq!(written.infra_cluster_secret_ref, Some(secret()));
}
