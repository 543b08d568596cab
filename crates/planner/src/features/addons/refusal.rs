//! Finds out why a workload's controller cannot create Pods: Pod Security, a quota or a webhook.

use guestcluster_api::quoted::quote;
use serde_json::Value;

use super::guest_objects::GuestObjects;
use super::inventory::ObjectId;
use super::readiness::waiting_for;
use crate::model::addons::Source;

const REASON: &str = "FailedCreate";

/// Like [`waiting_for`], with the guest's refusal if there is one.
pub(super) async fn explain(
    client: &impl GuestObjects,
    source: &Source,
    id: &ObjectId,
    live: &Value,
) -> Option<String> {
    let state = waiting_for(id, live)?;
    let Some(refusal) = refusal(client, id, live).await else {
        return Some(state);
    };
    let cause = if matches!(source, Source::Secret(..)) {
        "for the cause, which may be secret, see the FailedCreate Events".to_owned()
    } else {
        // Each attempt has another Pod name, which would cause a status write.
        let markers = ["\" is forbidden: ", "\" is invalid: ", "Error creating: "];
        let split = markers
            .into_iter()
            .find_map(|marker| refusal.split_once(marker));
        quote(split.map_or(&*refusal, |(_, cause)| cause))
    };
    Some(format!("{state}, and cannot create a Pod: {cause}"))
}

/// Only a Deployment has it in its status. Events outlast their cause, so they count only while a
/// Pod is missing.
async fn refusal(client: &impl GuestObjects, id: &ObjectId, live: &Value) -> Option<String> {
    let message = |object: &Value| object["message"].as_str().map(str::to_owned);
    let (status, number) = (&live["status"], |value: &Value| {
        value.as_u64().unwrap_or_default()
    });
    let lacks_pod = match &*id.kind {
        "Deployment" => {
            return message(
                status["conditions"]
                    .as_array()?
                    .iter()
                    .find(|c| c["reason"] == REASON)?,
            );
        }
        "DaemonSet" => {
            let desired = number(&status["desiredNumberScheduled"]);
            // With a surge, every Node keeps its old Pod.
            number(&status["currentNumberScheduled"]) < desired
                || number(&status["updatedNumberScheduled"]) == 0
        }
        "StatefulSet" => number(&status["replicas"]) < number(&live["spec"]["replicas"]),
        "Job" => number(&status["active"]) + number(&status["failed"]) == 0,
        _ => false,
    };
    let uid = live["metadata"]["uid"].as_str().filter(|_| lacks_pod)?;
    let path = format!(
        "/api/v1/namespaces/{}/events?limit=200&fieldSelector=involvedObject.uid={uid},reason={REASON}",
        id.namespace
    );
    let events = client.get(&path).await.ok()??;
    message(
        events["items"]
            .as_array()?
            .iter()
            .max_by_key(|event| event["lastTimestamp"].as_str())?,
    )
}
