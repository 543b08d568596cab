//! Recognizes the Pods that a controller puts back on a cordoned Node after each eviction.
//!
//! Their age alone does not tell: a Pod that was scheduled just before the cordon must be evicted.

use k8s_openapi::api::core::v1::{Pod, Toleration};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListMeta, ListParams, ObjectMeta};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Deserialize;

const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";

#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = Pod)]
struct SlimPod {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: SlimPodSpec,
}

#[derive(Deserialize, Clone, Debug, Default)]
struct SlimPodSpec {
    #[serde(default)]
    tolerations: Vec<Toleration>,
}

/// Returns whether a controller has created the Pod since the drain began.
pub(super) fn may_be_one(pod: &ObjectMeta, since: Timestamp) -> bool {
    let (created, mut owners) = (
        pod.creation_timestamp.as_ref(),
        pod.owner_references.iter().flatten(),
    );
    created.is_some_and(|created| created.0.as_second() >= since.as_second())
        && owners.any(|owner| owner.controller == Some(true))
}

/// Lists the UIDs of the Pods that a cordon does not keep away.
pub(super) async fn page(
    client: &Client,
    params: ListParams,
) -> kube::Result<(Vec<String>, ListMeta)> {
    let page = Api::<SlimPod>::all(client.clone()).list(&params).await?;
    let evades =
        |pod: &&SlimPod| pod.spec.tolerations.iter().any(tolerates_cordon) || names_its_node(pod);
    let uids = page
        .items
        .iter()
        .filter(evades)
        .filter_map(ResourceExt::uid);
    Ok((uids.collect(), page.metadata))
}

fn tolerates_cordon(toleration: &Toleration) -> bool {
    let is_unset_or = |field: Option<&str>, value| ["", value].contains(&field.unwrap_or_default());
    is_unset_or(toleration.key.as_deref(), CORDON_TAINT)
        && is_unset_or(toleration.effect.as_deref(), "NoSchedule")
        && is_unset_or(toleration.value.as_deref(), "")
}

/// A scheduler's binding leaves `spec.nodeName` without a field manager.
fn names_its_node(pod: &SlimPod) -> bool {
    let mut managed = pod
        .managed_fields()
        .iter()
        .filter_map(|entry| entry.fields_v1.as_ref());
    managed.any(|fields| fields.0.pointer("/f:spec/f:nodeName").is_some())
}
