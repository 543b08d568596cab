//! Lists the guest Nodes that belong to machines.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels;
use guestcluster_planner::model::observed::GuestNode;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

use super::GuestApi;
use super::list::Lister;
use super::slim::{SlimNode, guest_node};
use crate::error::Error;

/// A Node is 10 to 20 KB, mostly its image list, so a page uses half the response limit.
const PAGE_SIZE: u32 = 100;

/// Selects the Nodes of a guest's machines. Users may join any number of other Nodes.
#[derive(Debug, Default)]
pub struct NodeFilter {
    /// Every Node counts as a machine.
    pub all: bool,
    /// Names of the machines, and of their Nodes if those differ.
    pub names: BTreeSet<String>,
    /// Name prefix of Nodes that may have outlived their machine.
    pub prefix: Option<String>,
}

impl NodeFilter {
    /// Selects every Node.
    pub fn all() -> Self {
        Self {
            all: true,
            ..Self::default()
        }
    }

    pub(super) fn machines(&self) -> usize {
        if self.all {
            usize::MAX
        } else {
            self.names.len()
        }
    }

    pub(super) fn has_machine(&self, name: &str, node: &GuestNode) -> bool {
        let vm = node
            .provider_id
            .as_ref()
            .and_then(|id| id.strip_prefix("kubevirt://"));
        self.all || self.names.contains(name) || vm.is_some_and(|vm| self.names.contains(vm))
    }

    fn matches(&self, name: &str, node: &GuestNode) -> bool {
        self.has_machine(name, node)
            || self
                .prefix
                .as_ref()
                .is_some_and(|prefix| name.starts_with(prefix))
            || node.labels.contains_key(labels::ADOPTED)
    }
}

impl GuestApi<'_> {
    /// Lists the matching Nodes by name.
    pub(super) async fn nodes(
        &self,
        client: &Client,
        filter: &NodeFilter,
    ) -> Result<BTreeMap<String, GuestNode>, Error> {
        let api = &Api::<SlimNode>::all(client.clone());
        let fetch = |params| async move {
            let page = api.list(&params).await?;
            let nodes = page.items.into_iter();
            let items = nodes.map(|node| (node.name_any(), guest_node(node)));
            let items = items.filter(|(name, node)| filter.matches(name, node));
            Ok((items.collect(), page.metadata))
        };
        let lister = Lister::new(self.calls, filter.machines());
        let params = ListParams::default().limit(PAGE_SIZE);
        let nodes = lister.list_all("list Nodes", params, fetch).await?;
        Ok(nodes.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use guestcluster_runtime::apply::Writer;
    use http::{Request, Response};
    use k8s_openapi::jiff::Timestamp;
    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;
    use crate::guest::api::Connection;
    use crate::guest::api::list::with_probe_timeout;

    /// Each response takes a second.
    fn client(respond: impl Fn(&str) -> Value + Send + 'static) -> Client {
        let service = tower::service_fn(move |request: Request<Body>| {
            let list = respond(request.uri().query().unwrap_or_default());
            let body = Body::from(serde_json::to_vec(&list).unwrap());
            async move {
                tokio::time::sleep(Duration::from_secs(1)).await;
                Ok::<_, Infallible>(Response::new(http_body_util::Limited::new(body, 4 << 20)))
            }
        });
        Client::new(service, "default")
    }

    fn guest<'a>(client: &Client, calls: &'a Writer) -> GuestApi<'a> {
        let way = Connection::Client(client.clone());
        GuestApi {
            connection: way,
            calls,
        }
    }

    fn calls() -> Writer {
        Writer::new("test", Duration::from_secs(2))
    }

    fn filter() -> NodeFilter {
        NodeFilter {
            all: false,
            names: ["a", "b", "n"].map(str::to_owned).into(),
            prefix: Some("prod-".to_owned()),
        }
    }

    async fn names(respond: impl Fn(&str) -> Value + Send + 'static) -> Result<Vec<String>, Error> {
        let client = client(respond);
        let nodes = with_probe_timeout(guest(&client, &calls()).nodes(&client, &filter())).await?;
        Ok(nodes.into_keys().collect())
    }

    #[tokio::test(start_paused = true)]
    async fn unfiltered_list_keeps_foreign_nodes() {
        let client = client(|_| page("foreign", &"x".repeat(2 << 20), ""));
        let nodes = guest(&client, &calls())
            .nodes(&client, &NodeFilter::all())
            .await;
        assert!(nodes.unwrap().contains_key("foreign"));
    }

    /// Builds a page with one Node and a continue token.
    fn page(name: &str, label: &str, next: &str) -> Value {
        json!({
            "kind": "NodeList", "apiVersion": "v1", "metadata": { "continue": next },
            "items": [{ "metadata": { "name": name, "labels": { "l": label } } }],
        })
    }

    #[tokio::test(start_paused = true)]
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

    #[tokio::test(start_paused = true)]
    async fn paginates_pods() {
        let client = client(|query| {
            assert!(
                query.split('&').any(|param| param == "limit=256"),
                "{query}"
            );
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
        let nodes = ["n", "prod-gone-1"]
            .map(|name| (name.to_owned(), node.clone()))
            .into();
        let calls = calls();
        let guest = guest(&client, &calls);
        let pods = guest
            .pods_to_evict(&client, &nodes, &filter())
            .await
            .unwrap();
        assert_eq!(pods.len(), 1, "only machines are drained");
        let names: Vec<_> = pods["n"].iter().map(|pod| pod.name.as_str()).collect();
        assert_eq!(names, ["a", "b"]);
    }

    #[tokio::test(start_paused = true)]
    async fn drain_skips_pods_that_return() {
        let client = client(|_| {
            let pod = |name: &str, second: u8, toleration: Value| {
                let owner = json!({ "apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "o", "uid": "o", "controller": true });
                json!({ "spec": { "tolerations": [toleration] }, "metadata": {
                    "name": name, "uid": name, "ownerReferences": [owner],
                    "creationTimestamp": format!("2026-12-01T00:00:{second}Z"),
                }})
            };
            let all = || json!({ "operator": "Exists" });
            let usual = || json!({ "key": "node.kubernetes.io/not-ready", "operator": "Exists" });
            let (mut pinned, mut bare) = (pod("pinned", 11, usual()), pod("bare", 11, all()));
            pinned["metadata"]["managedFields"] =
                json!([{ "fieldsV1": { "f:spec": { "f:nodeName": {} } } }]);
            bare["metadata"]["ownerReferences"] = json!([]);
            json!({ "metadata": {}, "items": [
                pod("original", 10, all()), pod("returned", 11, all()), pod("just-scheduled", 11, usual()),
                pinned, bare,
            ]})
        });
        let node = GuestNode {
            drained_since: "2026-12-01T00:00:11.5Z".parse().ok(),
            ..GuestNode::default()
        };
        let (nodes, calls) = ([("n".to_owned(), node)].into(), calls());
        let pods = guest(&client, &calls)
            .pods_to_evict(&client, &nodes, &filter())
            .await
            .unwrap();
        let names: Vec<_> = pods["n"].iter().map(|pod| pod.name.as_str()).collect();
        assert_eq!(names, ["original", "just-scheduled", "bare"]);
    }

    #[tokio::test(start_paused = true)]
    async fn lists_slow_guest_with_many_foreign_nodes() {
        let label = "x".repeat(1 << 20);
        let names = names(move |query| match query.matches('X').count() {
            17 => page("prod-gone-1", "", ""),
            pages => page("foreign", &label, &"X".repeat(pages + 1)),
        });
        assert_eq!(names.await.unwrap(), ["prod-gone-1"]);
    }

    #[tokio::test(start_paused = true)]
    async fn halves_oversized_pages() {
        let names = names(|query| {
            let size = if query.contains("limit=25") {
                1
            } else {
                4 << 20
            };
            page("a", &"x".repeat(size), "")
        });
        assert_eq!(names.await.unwrap(), ["a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn endless_pagination_times_out() {
        let error = names(|_| page("foreign", "", "more")).await.unwrap_err();
        assert!(error.to_string().contains("probe the guest"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn rejects_endless_list() {
        let label = "x".repeat(1 << 20);
        let names = names(move |_| page("a", &label, "more"));
        let error = names.await.unwrap_err().to_string();
        assert!(error.contains("exceeds the size limit"), "{error}");
    }
}
