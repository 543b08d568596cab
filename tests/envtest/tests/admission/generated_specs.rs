//! A seeded property test: the planner accepts every spec that the API server admits.
//!
//! Specs are generated from the CRD's schema, so new fields are covered automatically.

use std::collections::BTreeSet;

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::world::World;
use rand::rngs::StdRng;
use rand::seq::{IndexedMutRandom, IndexedRandom, IteratorRandom};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, GUESTS, crd, guest, schema};

const SEEDS: u64 = 20;
const EDITS_PER_SEED: usize = 40;

/// Valid and almost valid values of many fields.
const WORDS: &str = "|a b|A|-a|a.b|a/b/c|example.com/a|kubevirt.io/a|é|a\nb|cp|etcd|cpu|memory.available|node-ip|\
    0|2|-1|25%|100%|101%|2Mi|1Gi|+8Gi|2.5Gi|4Ti|8e9|1e99|2m|87600h|0644|/a|Exists|NoExecute|v1.31.0|v1.37.99|\
    10.0.0.0/12|10.8.0.0/20|192.0.2.1|::1|*.a|*.1|https://example.com/a|example.com/a:b|\
    0000-01-01T00:00:00Z|2027-01-15T08:00:30Z|9999-12-31T23:59:59Z";

fn word(rng: &mut StdRng) -> String {
    match rng.random_range(0..10) {
        0..3 => "a".to_owned(),
        3 => "a".repeat(*[20, 63, 64, 253, 5000].choose(rng).unwrap()),
        _ => WORDS.split('|').choose(rng).unwrap().to_owned(),
    }
}

/// Changes one random leaf below `value`, and adds the required fields on the way.
fn mutate(rng: &mut StdRng, schema: &Value, value: &mut Value) {
    if let Some(properties) = schema["properties"].as_object() {
        let required = schema["required"].as_array().into_iter().flatten();
        for name in required.filter_map(Value::as_str) {
            if value[name].is_null() {
                mutate(rng, &properties[name], &mut value[name]);
            }
        }
        let fields: Vec<_> = properties.iter().collect();
        let (name, field) = *fields
            .choose_weighted(rng, |(_, field)| leaves(field))
            .unwrap();
        mutate(rng, field, &mut value[name]);
    } else if let Some(item) = schema.get("items") {
        let mut items = value.as_array().cloned().unwrap_or_default();
        if items.is_empty() || rng.random_ratio(1, 8) {
            items.push(Value::Null);
        }
        let chosen = items.choose_mut(rng).unwrap();
        mutate(rng, item, chosen);
        *value = items.into();
    } else if let Some(entry) = schema.get("additionalProperties") {
        let key = word(rng);
        mutate(rng, entry, &mut value[key]);
    } else if let Some(variants) = schema["enum"].as_array() {
        value.clone_from(variants.choose(rng).unwrap());
    } else {
        *value = match schema["type"].as_str() {
            Some("boolean") => json!(rng.random_bool(0.5)),
            Some("string") => json!(word(rng)),
            None if rng.random_bool(0.5) => json!(word(rng)),
            _ => json!([-1, 0, 1, 2, 3, 5, 16, 256, 86_400, 1_i64 << 31].choose(rng)),
        };
    }
}

fn leaves(schema: &Value) -> usize {
    let properties = schema.get("items").unwrap_or(schema)["properties"].as_object();
    properties.map_or(1, |fields| fields.values().map(leaves).sum())
}

fn parse(admitted: Value) -> Result<GuestCluster, String> {
    let guest = serde_json::from_value(admitted).map_err(|error| error.to_string())?;
    Desired::parse(&guest, &Settings::default()).map_err(|error| error.to_string())?;
    Ok(guest)
}

#[tokio::test]
#[ignore = "needs tools"]
async fn every_admitted_spec_plans() {
    let (cluster, crd) = (Cluster::start(&[]).await, crd());
    cluster.install(&crd.to_string()).await;
    let admin = cluster.admin();
    let (mut admitted, mut rejected, mut failures) = (0, 0, BTreeSet::new());
    for seed in 0..SEEDS {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut object = guest(
            "prod",
            &json!({ "workers": [{ "name": "w", "replicas": 1 }] }),
        );
        for _ in 0..EDITS_PER_SEED {
            let mut edited = object.clone();
            mutate(
                &mut rng,
                &schema(&crd)["properties"]["spec"],
                &mut edited["spec"],
            );
            match admin.dry_run(GUESTS, &edited).await.map(parse) {
                Err(error) => {
                    assert!(error.contains("is invalid"), "seed {seed}: {error}");
                    rejected += 1;
                }
                // The planner gets the effective spec instead.
                Ok(Err(error)) if error.contains("spec.classRef") => rejected += 1,
                // Only the planner knows the default reservations.
                Ok(Err(error)) if error.contains("the kubelet reserves") => rejected += 1,
                Ok(Err(error)) => drop(failures.insert(format!("seed {seed}: {error:.200}"))),
                Ok(Ok(guest)) => {
                    println!("seed {seed}, admitted spec {admitted}");
                    let mut world = World::new(seed, guest);
                    world.set_n_plus_one(true);
                    world.run_until(40, |world, _| world.is_ready());
                    failures.extend(
                        world
                            .violations()
                            .iter()
                            .map(|violation| format!("seed {seed}: {violation}")),
                    );
                    (object, admitted) = (edited, admitted + 1);
                }
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    assert!(
        admitted > 100 && rejected > 100,
        "{admitted} admitted, {rejected} rejected"
    );
}
