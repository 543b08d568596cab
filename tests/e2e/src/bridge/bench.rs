//! Benchmark group `bridge`: Cluster API with CAPK against the operator, on the same hosts.

pub mod fleet;
pub mod guest;
pub mod replay;
mod stack;

use std::collections::BTreeMap;

use anyhow::Context as _;
use k8s_openapi::api::authentication::v1::SelfSubjectReview;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::PostParams;
use serde_json::{Value, json};

use crate::audit::Mark;
use crate::cluster::merge;
use crate::env::TestEnv;
pub use stack::Stack;

/// Control-plane machines and workers of each guest.
const SIZE: (u32, u32) = (3, 3);

/// Sets the replica counts of a Cluster API guest and drops the `excluded` kinds.
fn with_replicas(objects: Vec<Value>, excluded: &[&str]) -> Vec<Value> {
    let keep = |object: &Value| excluded.iter().all(|kind| object["kind"] != *kind);
    let mut objects: Vec<_> = objects.into_iter().filter(keep).collect();
    for object in &mut objects {
        let replicas = match object["kind"].as_str() {
            Some("KubeadmControlPlane") => SIZE.0,
            Some("MachineDeployment") => SIZE.1,
            _ => continue,
        };
        merge(object, &json!({ "spec": { "replicas": replicas } }));
    }
    objects
}

/// Returns the sorted seconds from the user's first write in a namespace to each VM's creation.
async fn vm_creation_times(env: &TestEnv, mark: Mark, namespace: &str) -> anyhow::Result<Vec<f64>> {
    let user = current_user(env).await?;
    let mut started = None;
    let mut created = BTreeMap::<String, Timestamp>::new();
    for write in mark.all_writes(env)? {
        if write.namespace() != namespace {
            continue;
        }
        if write.user() == user {
            started = started.or(Some(write.timestamp()));
        }
        if write.resource() == "virtualmachines" {
            created
                .entry(write.name().to_owned())
                .or_insert(write.timestamp());
        }
    }
    let started = started.context("the user wrote nothing")?;
    let mut seconds: Vec<_> = created
        .values()
        .map(|at| at.duration_since(started).as_secs_f64())
        .collect();
    seconds.sort_by(f64::total_cmp);
    Ok(seconds)
}

async fn current_user(env: &TestEnv) -> anyhow::Result<String> {
    let reviews = Api::<SelfSubjectReview>::all(env.client());
    let request = SelfSubjectReview::default();
    let review = reviews.create(&PostParams::default(), &request).await?;
    let user = review.status.and_then(|status| status.user_info);
    let name = user.and_then(|user| user.username);
    name.context("the SelfSubjectReview has no user name")
}

fn to_f64(count: usize) -> anyhow::Result<f64> {
    Ok(f64::from(u32::try_from(count)?))
}
