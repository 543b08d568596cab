//! Reads warning events, the only place where some controllers report their errors.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::error::Error as CallError;
use k8s_openapi::api::core::v1::Event;
use kube::api::ListParams;
use kube::{Api, Client};

use crate::mutex::lock;

const MAX_EVENTS: u32 = 500;
const MAX_AGE: Duration = Duration::from_secs(5);

type Listing = (Instant, Arc<[Event]>);

/// Shares one list among the guests of a namespace. The API server has no cache of Events, so each
/// list decodes all of the namespace's.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecentWarnings(Arc<Mutex<BTreeMap<String, Listing>>>);

impl RecentWarnings {
    /// Returns the namespace's recent list, or else the result of `list`.
    pub(crate) async fn get_or_list(
        &self,
        namespace: &str,
        list: impl Future<Output = Result<Vec<Event>, CallError>>,
    ) -> Result<Arc<[Event]>, CallError> {
        self.expire();
        if let Some((_, events)) = lock(&self.0).get(namespace) {
            return Ok(Arc::clone(events));
        }
        let events: Arc<[Event]> = list.await?.into();
        lock(&self.0).insert(namespace.to_owned(), (monotonic(), Arc::clone(&events)));
        Ok(events)
    }

    /// Drops the lists that are no longer recent.
    pub(crate) fn expire(&self) {
        let now = monotonic();
        lock(&self.0).retain(|_, (listed, _)| now.saturating_duration_since(*listed) < MAX_AGE);
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn shares_a_recent_list_within_its_namespace() {
        let recent = RecentWarnings::default();
        let count = async |namespace, listed| {
            let list = std::future::ready(Ok(vec![Event::default(); listed]));
            recent.get_or_list(namespace, list).await.unwrap().len()
        };
        assert_eq!(count("a", 1).await, 1);
        assert_eq!(count("a", 2).await, 1);
        assert_eq!(count("b", 3).await, 3);
        tokio::time::advance(MAX_AGE).await;
        assert_eq!(count("a", 4).await, 4);
    }
}
