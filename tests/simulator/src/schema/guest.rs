//! Creates, edits and settles the guests of the generated tests.

use guestcluster_api::class::UNMERGED_FIELDS;
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_capacity::Quantity;
use guestcluster_planner::model::desired::{Desired, Settings};
use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, from_value, json};

use crate::build::cluster;
use crate::pairs::settle;
use crate::world::{Step, World};

pub(super) fn spec(json: &Value) -> GuestClusterSpec {
    from_value(json.clone()).unwrap()
}

/// Returns the spec if the planner accepts it.
pub(super) fn parse(json: &Value) -> Option<GuestClusterSpec> {
    let spec: GuestClusterSpec = from_value(json.clone()).ok()?;
    let mut guest = named(spec.clone());
    guest.spec.class_ref = None;
    for pool in &mut guest.spec.workers {
        pool.size = None;
    }
    Desired::parse(&guest, &Settings::default()).ok()?;
    has_sources(&spec).then_some(spec)
}

/// The CRD requires one of several sources in these sections, and the planner relies on that.
fn has_sources(spec: &GuestClusterSpec) -> bool {
    let mut images = spec.workers.iter().flat_map(|pool| &pool.image);
    let mut destinations = spec.backup.iter().map(|policy| &policy.destination);
    images.all(|image| !image.is_baked())
        && destinations.all(|to| to.pvc.is_some() || to.s3.is_some())
        && spec
            .addons
            .manifests
            .iter()
            .all(|addon| addon.config_map.is_some() != addon.secret.is_some())
}

fn named(spec: GuestClusterSpec) -> GuestCluster {
    cluster("prod").with(|own| *own = spec).build()
}

/// Returns the spec without what keeps a guest from running.
pub(super) fn running(json: &Value) -> GuestClusterSpec {
    GuestClusterSpec {
        paused: false,
        hibernated: false,
        restore: None,
        ..spec(json)
    }
}

/// Splits a spec into what only a tenant can set, and a class's templates for the rest.
pub(super) fn split(json: &Value) -> [Value; 3] {
    let take = |from: &Value, names: &[&str]| {
        let mut rest = from.as_object().cloned().unwrap_or_default();
        let taken: Value = names
            .iter()
            .filter_map(|name| rest.remove_entry(*name))
            .collect();
        (taken, Value::Object(rest))
    };
    let (mut tenant, template) = take(json, &[&UNMERGED_FIELDS[..], &["hibernated"]].concat());
    let (pool, worker) = take(&json["workers"][0], &["name", "replicas", "size"]);
    tenant["workers"] = json!([pool]);
    tenant["classRef"]["name"] = json["classRef"]["name"]
        .as_str()
        .unwrap_or("standard")
        .into();
    [tenant, template, worker]
}

/// Returns an infrastructure that offers everything that the samples ask for.
pub fn offering_samples(cluster: GuestCluster) -> World {
    let mut world = World::new(7, cluster);
    for name in ["a", "b"] {
        world.set_attachment(name, "192.0.2.10-192.0.2.99/24");
    }
    let infra = world.infra_mut();
    infra.image_namespace_shared = true;
    infra.storage_classes.extend(["a", "b"].map(str::to_owned));
    for host in &mut infra.hosts {
        let resources = [
            "hugepages-2Mi",
            "hugepages-1Gi",
            "example.com/a",
            "example.com/b",
        ];
        host.allocatable
            .extend(resources.map(|name| (name.to_owned(), Quantity::units(64 << 30))));
    }
    world
}

/// Returns a running guest with a LoadBalancer Service and a backup.
pub(super) fn fresh(json: &Value) -> World {
    let mut world = offering_samples(named(running(json)))
        .single_step()
        .with_controllers();
    world.set_logging(false);
    world.offer_named_class();
    settle(&mut world);
    world.expose(true);
    finish(&mut world);
    world.step(Step::Backup);
    world
}

/// Returns whether the spec was another.
pub(super) fn apply(world: &mut World, spec: GuestClusterSpec) -> bool {
    let differs = world.cluster().is_some_and(|cluster| cluster.spec != spec);
    if differs {
        world.edit(|cluster| cluster.spec = spec);
        world.offer_named_class();
    }
    differs
}

pub(super) fn is_finished(world: &World) -> bool {
    world.is_ready()
        && world.is_up_to_date()
        && !world.is_true(ConditionType::Reconciling)
        && world.is_idle()
}

/// Runs until nothing is left to do, also across waits for a timer.
pub(super) fn finish(world: &mut World) {
    for _ in 0..8 {
        settle(world);
        if is_finished(world) && world.unfinished_commands().is_empty() {
            return;
        }
        world.skip(SignedDuration::from_mins(1));
    }
}
