//! Sets, changes and removes every field of the CRD, and checks the effect that the reference gives.
//!
//! A real API server decides whether an edit is refused, and the simulator shows what it does.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use guestcluster_api::conditions::Reason;
use guestcluster_api::defaults::Defaults;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::{Effect, KUBE_PROXY, immutable_values, refused};
use guestcluster_envtest::{Server, tools};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::schema::{Field, Samples, offering_samples};
use guestcluster_simulator::world::World;
use kube::api::{ApiResource, DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, CustomResourceExt, ResourceExt};
use serde_json::{Value, json};

#[tokio::test]
#[ignore = "needs tools"]
async fn every_field_has_its_documented_effect() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let crds = Api::all(server.admin());
    crds.create(&PostParams::default(), &GuestCluster::crd())
        .await
        .unwrap();
    let api = Api::namespaced_with(
        server.admin(),
        "default",
        &ApiResource::erase::<GuestCluster>(&()),
    );
    let served = async {
        while api.list(&ListParams::default()).await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(300), served)
        .await
        .unwrap();

    let (samples, mut failures) = (Samples::load(), Vec::new());
    let fields = samples.spec_fields("minimal");
    // These only select values for the other fields. The planner never sees them.
    let selects = |path: &str| path.starts_with("spec.classRef") || path == "spec.workers[].size";
    for field in fields.iter().filter(|field| !selects(&field.path)) {
        if samples.is_forbidden(field) {
            assert!(
                create(&api, &field.variants[1]).await.is_err(),
                "{}",
                field.path
            );
        } else if let Err(error) = Box::pin(check(&api, field)).await {
            failures.push(format!("{}: {error:#}", field.path));
        }
    }
    for listed in Effect::ALL.into_iter().flat_map(Effect::fields) {
        if !fields
            .iter()
            .any(|field| field.path.starts_with(&format!("spec.{listed}")))
        {
            failures.push(format!("spec.{listed} is not in the CRD"));
        }
    }
    println!("{} fields", fields.len());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

async fn check(api: &Api<DynamicObject>, field: &Field) -> Result<()> {
    let expected =
        Effect::of(field.path.trim_start_matches("spec.")).context("not listed in updates.rs")?;
    let [unset, first, second] = &field.variants;
    let first = create(api, first).await.context("see samples.yaml")?;
    let second = create(api, second).await.context("see samples.yaml")?;
    let mut edits = vec![("change", &first, &second)];
    // Removing a required field is refused.
    let unset = create(api, unset).await;
    if let Ok(unset) = &unset {
        edits.extend([("set", unset, &first), ("remove", &first, unset)]);
    }
    let filled = |object| Defaults::for_new_guest(&spec(object)).filled(&spec(object));
    edits.retain(|(_, before, after)| filled(before) != filled(after));
    ensure!(!edits.is_empty(), "the samples are equal");
    for (verb, before, after) in edits {
        let edited = before.clone().data(after.data.clone());
        let dry_run = PostParams {
            dry_run: true,
            ..PostParams::default()
        };
        let name = before.metadata.name.as_ref().unwrap();
        let [old, new] = [before, after].map(|object| immutable_values(&filled(object), ""));
        let expected = match expected {
            Effect::OneWay if refused(&old, &new, &running()).is_some() => Effect::Immutable,
            Effect::OneWay if field.path.ends_with(KUBE_PROXY) => Effect::InPlace,
            Effect::OneWay => Effect::Rollout,
            other => other,
        };
        let actual = match api.replace(name, &dry_run, &edited).await {
            Ok(_) => simulate(spec(before), spec(after), expected).context(verb)?,
            Err(kube::Error::Api(status)) if status.code == 422 => Effect::Immutable,
            Err(error) => bail!(error),
        };
        ensure!(
            actual == expected,
            "{verb}: {actual:?}, expected {expected:?}"
        );
    }
    Ok(())
}

async fn create(api: &Api<DynamicObject>, spec: &Value) -> Result<DynamicObject> {
    let object = serde_json::from_value(json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "generateName": "g" }, "spec": spec,
    }))?;
    let name = api
        .create(&PostParams::default(), &object)
        .await?
        .name_any();
    let running = Patch::Merge(json!({ "status": running() }));
    Ok(api
        .patch_status(&name, &PatchParams::default(), &running)
        .await?)
}

fn running() -> GuestClusterStatus {
    GuestClusterStatus {
        initialised: true,
        defaults: Defaults::named(|_| true).entries(),
        revision: Some(Box::default()),
        ..GuestClusterStatus::default()
    }
}

fn spec(object: &DynamicObject) -> GuestClusterSpec {
    serde_json::from_value(object.data["spec"].clone()).unwrap()
}

/// Returns the effect of an edit on a settled guest.
fn simulate(before: GuestClusterSpec, after: GuestClusterSpec, expected: Effect) -> Result<Effect> {
    let [before, after] =
        [before, after].map(|new| cluster("prod").with(|spec| *spec = new).build());
    let parse = |cluster| Desired::parse(cluster, &Settings::default());
    ensure!(
        parse(&before)? != parse(&after)?,
        "the planner ignores the field"
    );
    let renames_pool = before.spec.workers[0].name != after.spec.workers[0].name;
    let mut world = settled(before)?;
    let addons = world.dry_run().0.addons;
    world.edit(|cluster| cluster.spec = after.spec);
    let (plan, status) = world.dry_run();
    // The old pool goes only once the new one is usable, and a new image is imported first.
    let waits = status.revision.is_some_and(|own| !own.waiting.is_empty());
    let machines = world.running();
    let replaces_pool = (renames_pool || waits)
        && world.run_until_settled(200)
        && world.running().len() == machines.len()
        && world.running() != machines;
    if plan
        .blockers
        .iter()
        .any(|blocker| blocker.reason == Reason::Outdated)
        || replaces_pool
    {
        Ok(Effect::Rollout)
    } else if matches!(expected, Effect::Policy | Effect::Request) {
        // These need not act right away. Their own tests cover what follows.
        Ok(expected)
    } else if plan.actions.is_empty() && plan.addons == addons {
        Ok(Effect::Policy)
    } else {
        Ok(Effect::InPlace)
    }
}

fn settled(mut cluster: GuestCluster) -> Result<World> {
    cluster.spec.paused = false;
    cluster.spec.restore = None;
    let sleeps = cluster.spec.hibernated;
    let mut world = offering_samples(cluster);
    ensure!(
        world.run_until_settled(200) || (sleeps && world.running().is_empty()),
        "not settled: {:?}",
        world.status().conditions.first()
    );
    Ok(world)
}
