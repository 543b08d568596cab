//! Reads warning events, the only place where some controllers report their errors.

use guestcluster_shell::apply::Writer;
use guestcluster_shell::error::Error as CallError;
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Api, Client};

const MAX_EVENTS: u32 = 500;

/// Lists the warning events of a namespace, newest first.
pub(crate) async fn list(
    client: &Client,
    calls: &Writer,
    namespace: &str,
) -> Result<Vec<Event>, CallError> {
    let api = Api::<Event>::namespaced(client.clone(), namespace);
    // Readiness probes fail during every boot, and the scheduler also sets a condition.
    let selector = "type=Warning,reason!=Unhealthy,reason!=FailedScheduling";
    let params = ListParams::default().fields(selector).limit(MAX_EVENTS);
    let mut events = calls
        .with_timeout("list Events".to_owned(), api.list(&params))
        .await?
        .items;
    events.sort_by(|a, b| b.last_timestamp.cmp(&a.last_timestamp));
    Ok(events)
}
