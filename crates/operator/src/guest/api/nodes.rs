//! Lists guest Nodes, with pagination and a size limit.
//!
//! The limit keeps one guest from exhausting the operator's memory.

use std::collections::BTreeMap;
use std::fmt::Debug;

use guestcluster_planner::observed::GuestNode;
use kube::api::{ListMeta, ListParams};
use kube::{Api, Client, ResourceExt};

use super::GuestApi;
use super::slim::{SlimNode, guest_node};
use crate::error::Error;

/// A Node is 10 to 20 KB, mostly its image list, so a page uses half the response limit.
const PAGE_SIZE: u32 = 100;
/// Twice the size of 5,000 Nodes, the most that Kubernetes supports.
const MAX_LIST_BYTES: usize = 16 << 20;

/// Counts the bytes retained from list responses.
#[derive(Default)]
pub(super) struct ListBudget(usize);

impl ListBudget {
    /// Collects the items that `fetch` returns for each page.
    pub(super) async fn list_all<T: Debug, F>(
        &mut self,
        mut params: ListParams,
        fetch: impl Fn(ListParams) -> F,
    ) -> kube::Result<Vec<T>>
    where
        F: Future<Output = kube::Result<(Vec<T>, ListMeta)>>,
    {
        let mut all = Vec::new();
        loop {
            let (items, page) = fetch(params.clone()).await?;
            self.add(&items)?;
            all.extend(items);
            let next = page.continue_.filter(|next| !next.is_empty());
            let Some(next) = next else {
                return Ok(all);
            };
            params = params.continue_token(&next);
        }
    }

    fn add(&mut self, items: &impl Debug) -> kube::Result<()> {
        // The debug text approximates the size in memory.
        self.0 += format!("{items:?}").len();
        if self.0 <= MAX_LIST_BYTES {
            return Ok(());
        }
        let reason = "list exceeds the size limit";
        Err(kube::Error::Service(reason.into()))
    }
}

impl GuestApi<'_> {
    /// Lists Nodes by name. One timeout covers all pages, since a guest could paginate forever.
    pub(super) async fn nodes(
        &self,
        client: &Client,
    ) -> Result<BTreeMap<String, GuestNode>, Error> {
        let api = &Api::<SlimNode>::all(client.clone());
        let fetch = |params| async move {
            let page = api.list(&params).await?;
            let nodes = page.items.into_iter();
            let items = nodes.map(|node| (node.name_any(), guest_node(node)));
            Ok((items.collect(), page.metadata))
        };
        let mut budget = ListBudget::default();
        let nodes = Box::pin(budget.list_all(ListParams::default().limit(PAGE_SIZE), fetch));
        let nodes = self
            .calls
            .with_timeout("list Nodes".to_owned(), nodes)
            .await;
        Ok(nodes.map_err(Error::Guest)?.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use guestcluster_shell::apply::Writer;
    use http::{Request, Response};
    use k8s_openapi::jiff::Timestamp;
    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;
    use crate::guest::api::Connection;

    fn client(respond: impl Fn(&str) -> Value + Send + 'static) -> Client {
        let service = tower::service_fn(move |request: Request<Body>| {
            let list = respond(request.uri().query().unwrap_or_default());
            let body = Body::from(serde_json::to_vec(&list).unwrap());
            async move { Ok::<_, Infallible>(Response::new(body)) }
        });
        Client::new(service, "default")
    }

    fn guest<'a>(client: &Client, calls: &'a Writer) -> GuestApi<'a> {
        let way = Connection::Client(client.clone());
        GuestApi { way, calls }
    }

    fn calls() -> Writer {
        Writer::new("test", Duration::from_secs(60))
    }

    async fn names(respond: impl Fn(&str) -> Value + Send + 'static) -> Result<Vec<String>, Error> {
        let client = client(respond);
        let nodes = guest(&client, &calls()).nodes(&client).await?;
        Ok(nodes.into_keys().collect())
    }

    /// Builds a page with one Node and a continue token.
    fn page(name: &str, label: &str, next: &str) -> Value {
        json!({
            "kind": "NodeList", "apiVersion": "v1", "metadata": { "continue": next },
            "items": [{ "metadata": { "name": name, "labels": { "l": label } } }],
        })
    }

    #[tokio::test]
    async fn paginates_nodes() {
        let names = names(|query| {
            assert!(query.contains("limit=100"), "{query}");
            if query.contains("continue=more") {
                page("b", "", "")
            } else {
                page("a", "", "more")
            }
        });
        assert_eq!(names.await.unwrap(), ["a", "b"]);
    }

    #[tokio::test]
    async fn paginates_pods() {
        let client = client(|query| {
            assert!(query.split('&').any(|param| param == "limit=10"), "{query}");
            let is_second = query.contains("continue=more");
            let (name, next) = if is_second { ("b", "") } else { ("a", "more") };
            json!({
                "kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1",
                "metadata": { "continue": next }, "items": [{ "metadata": { "name": name } }],
            })
        });
        let node = GuestNode {
            drained_since: Some(Timestamp::UNIX_EPOCH),
            ..GuestNode::default()
        };
        let nodes = [("n".to_owned(), node)].into();
        let calls = calls();
        let guest = guest(&client, &calls);
        let pods = guest.pods_to_evict(&client, &nodes).await.unwrap();
        let names: Vec<_> = pods["n"].iter().map(|pod| pod.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
    }

    #[tokio::test]
    async fn rejects_endless_list() {
        let label = "x".repeat(1 << 20);
        let names = names(move |_| page("a", &label, "more"));
        let error = names.await.unwrap_err().to_string();
        assert!(error.contains("exceeds the size limit"), "{error}");
    }
}
