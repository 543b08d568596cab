//! Recognizes the Pods that a controller puts back on a cordoned Node after each eviction.
//!
//! Their age alone does not tell: a Pod that was scheduled just before the cordon must be evicted.

use guestcluster_api::spec::Taint;
use k8s_openapi::api::core::v1::{Pod, PodCondition, Toleration};
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListMeta, ListParams, ObjectMeta};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Deserialize;

pub(super) const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";

#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = Pod)]
pub(super) struct SlimPod {
    metadata: ObjectMeta,
    #[serde(default)]
    spec: SlimPodSpec,
    #[serde(default)]
    pub(super) status: SlimPodStatus,
}

#[derive(Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub(super) struct SlimPodStatus {
    pub(super) phase: String,
    pub(super) conditions: Vec<PodCondition>,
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
    let uids = page
        .items
        .iter()
        .filter(|pod| pod.evades_cordon())
        .filter_map(ResourceExt::uid);
    Ok((uids.collect(), page.metadata))
}

impl SlimPod {
    pub(super) fn evades_cordon(&self) -> bool {
        let cordon = Taint {
            key: CORDON_TAINT.to_owned(),
            value: None,
            effect: "NoSchedule".to_owned(),
        };
        self.tolerates(&cordon) || names_its_node(self)
    }

    pub(super) fn tolerates(&self, taint: &Taint) -> bool {
        let is =
            |field: Option<&str>, values: [&str; 2]| values.contains(&field.unwrap_or_default());
        let value = taint.value.as_deref().unwrap_or_default();
        self.spec.tolerations.iter().any(|own| {
            is(own.key.as_deref(), ["", &taint.key])
                && is(own.effect.as_deref(), ["", &taint.effect])
                && (!is(own.operator.as_deref(), ["", "Equal"])
                    || own.value.as_deref().unwrap_or_default() == value)
        })
    }
}

/// A scheduler's binding leaves `spec.nodeName` without a field manager.
fn names_its_node(pod: &SlimPod) -> bool {
    let mut managed = pod
        .managed_fields()
        .iter()
        .filter_map(|entry| entry.fields_v1.as_ref());
    managed.any(|fields| fields.0.pointer("/f:spec/f:nodeName").is_some())
}
