//! `--cascade=orphan`, and taking a guest back.

use guestcluster_api::labels;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::manifests;
use guestcluster_planner::model::action::{Action, Plan};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{Observed, Predecessor, Probe};
use guestcluster_simulator::world::World;

use super::{prod, settled, world};

const RELEASE: [&str; 3] = ["Annotate", "Annotate", "RemoveFinalizer"];

fn kinds(world: &World, observed: &Observed) -> Vec<&'static str> {
    let (plan, _) = world.dry_run_with(observed);
    plan.actions.iter().map(Action::kind).collect()
}

fn deleted() -> World {
    let mut world = settled(prod().build());
    world.delete_cluster();
    world
}

fn without_owners(world: &World) -> Observed {
    let mut observed = world.observe();
    let secrets = observed.secrets.values_mut().map(|o| &mut o.meta);
    let services = observed.services.values_mut().map(|o| &mut o.meta);
    let slices = observed.slices.values_mut().map(|o| &mut o.meta);
    let disks = observed.disks.values_mut().map(|o| &mut o.meta);
    let vms = observed.vms.values_mut().map(|o| &mut o.meta);
    for meta in secrets
        .chain(services)
        .chain(slices)
        .chain(disks)
        .chain(vms)
    {
        meta.ownerless = true;
    }
    observed
}

#[test]
fn orphan_finalizer_keeps_everything() {
    let mut world = deleted();
    world.edit(|c| {
        c.metadata
            .finalizers
            .get_or_insert_default()
            .push("orphan".to_owned());
    });
    assert_eq!(kinds(&world, &world.observe()), RELEASE);
}

#[test]
fn orphans_after_garbage_collector_has_finished() {
    let world = deleted();
    let with = |orphaned| {
        kinds(
            &world,
            &Observed {
                orphaned,
                ..world.observe()
            },
        )
    };
    assert_eq!(with(Probe::Known(true)), RELEASE);
    // Four VMs, and the objects of the CSI controller.
    assert_eq!(with(Probe::Known(false)), ["Delete"; 8]);
    assert_eq!(with(Probe::Unreachable("timed out".to_owned())), [""; 0]);
    let mut without_cas = without_owners(&world);
    without_cas.secrets.clear();
    assert_eq!(kinds(&world, &without_cas), ["RemoveFinalizer"]);
}

/// Orphans a guest, then plans for a new GuestCluster of its name.
fn reapply(encryption_at_rest: bool) -> (Plan, GuestClusterStatus) {
    let old = deleted();
    let (plan, _) = old.dry_run_with(&without_owners(&old));
    let immutable_spec = plan.actions.iter().find_map(|action| match action {
        Action::Annotate { annotations, .. } => annotations.get(labels::IMMUTABLE_SPEC).cloned(),
        _ => None,
    });
    let cluster =
        prod().with(|spec| spec.control_plane.encryption_at_rest = Some(encryption_at_rest));
    let new = world(cluster.with_finalizer().build());
    let predecessor = Some(Predecessor {
        uid: "old".to_owned(),
        immutable_spec,
        ..Predecessor::default()
    });
    new.dry_run_with(&Observed {
        predecessor,
        ..new.observe()
    })
}

#[test]
fn takes_back_before_creating_anything() {
    let (plan, status) = reapply(true);
    assert_eq!(plan.actions, [Action::RecordTakeBack("old".to_owned())]);
    assert_eq!(status.original_uid.as_deref(), Some("old"));
}

#[test]
fn take_back_requires_same_immutable_fields() {
    let (plan, status) = reapply(false);
    assert_eq!((plan.actions, status.original_uid), (vec![], None));
    let message = &plan.blockers[0].message;
    assert!(
        message.contains("with spec.controlPlane.encryptionAtRest: true"),
        "{message}"
    );
}

#[test]
fn take_back_changes_only_owners() {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        let original_uid = cluster.metadata.uid.replace("new".to_owned());
        let old = cluster.status.take().unwrap();
        cluster.status = Some(GuestClusterStatus {
            original_uid,
            defaults: old.defaults,
            newer_settings: old.newer_settings,
            ..GuestClusterStatus::default()
        });
    });
    // Eleven Secrets, four Services and four VMs. The CSI controller's manifests name their owner.
    let expected = [["SetOwner"; 19].as_slice(), &["Apply"; 4]].concat();
    assert_eq!(kinds(&world, &without_owners(&world)), expected);
    assert_eq!(
        world.dry_run().1.original_uid.as_deref(),
        Some("uid-of-prod")
    );
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let service = manifests::endpoint_service(&desired).body;
    assert_eq!(
        service["spec"]["selector"][labels::CLUSTER_UID],
        "uid-of-prod"
    );
    assert_eq!(service["metadata"]["ownerReferences"][0]["uid"], "new");
}

/// Otherwise a plain deletion of an adopted guest would look like orphaning.
#[test]
fn ca_secrets_always_get_an_owner() {
    let world = settled(prod().build());
    assert_eq!(kinds(&world, &without_owners(&world)), ["SetOwner"; 4]);
}

/// Velero brings a guest back without a release, and its class may have changed by then.
#[test]
fn classed_guest_records_its_immutable_fields_once() {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        let class = cluster
            .status
            .as_mut()
            .unwrap()
            .class
            .get_or_insert_default();
        class.effective_spec = serde_json::to_string(&cluster.spec).ok();
    });
    assert_eq!(kinds(&world, &world.observe()), ["Annotate"; 2]);
    world.reconcile(guestcluster_simulator::world::ReconcileFault::None);
    assert_eq!(kinds(&world, &world.observe()), [""; 0]);
}
