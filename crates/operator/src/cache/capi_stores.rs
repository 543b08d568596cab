//! Watches and stores for Cluster API objects.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use guestcluster_api::labels;
use guestcluster_cluster_api::capi as names;
use guestcluster_external_apis::capi::{Cluster, Machine};
use guestcluster_external_apis::capk::{KubevirtCluster, KubevirtMachine, KubevirtMachineTemplate};
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::store::{NamespacedName, Store, Watch};
use k8s_openapi::api::core::v1::Secret;
use kube::core::{NamespaceResourceScope, PartialObjectMeta};
use kube::{Api, Client, Resource, ResourceExt};

use crate::cache::stores::describe_unreadable;
use crate::cache::sync::SyncGate;
use crate::infra_api::Namespaced;

/// Cluster API and CAPK objects, indexed by Cluster name. Lookups also filter by namespace.
#[derive(Clone, Debug, Default)]
pub struct Stores {
    pub clusters: Store<Cluster>,
    pub machines: Store<Machine>,
    pub infra_clusters: Store<KubevirtCluster>,
    pub infra_machines: Store<KubevirtMachine>,
    pub templates: Store<KubevirtMachineTemplate>,
    pub secrets: Store<PartialObjectMeta<Secret>>,
}

/// The provider's work queues.
#[derive(Clone, Debug)]
pub struct Queues {
    pub clusters: Queue<NamespacedName>,
    pub templates: Queue<NamespacedName>,
}

impl Queues {
    pub fn new(debounce: Duration) -> Self {
        Self {
            clusters: Queue::new(debounce),
            templates: Queue::new(debounce),
        }
    }
}

impl Stores {
    pub fn new(watches: &mut Watches) -> Self {
        Self {
            clusters: watches.add(Watch::new, |q, c: &Cluster| {
                q.clusters.add(NamespacedName::of(c));
            }),
            machines: watches.owned(|w| w),
            infra_clusters: watches.owned(|w| w),
            infra_machines: watches.owned(|w| w),
            templates: watches.add(Watch::new, |q, t: &KubevirtMachineTemplate| {
                q.templates.add(NamespacedName::of(t));
            }),
            secrets: watches.owned(|w| w.labels(labels::CAPI_CLUSTER)),
        }
    }

    /// Describes the first object of a Cluster that failed to deserialize, and so would look
    /// deleted.
    pub fn unreadable(&self, cluster: &NamespacedName) -> Option<String> {
        unreadable(&self.machines, cluster)
            .or_else(|| unreadable(&self.infra_clusters, cluster))
            .or_else(|| unreadable(&self.infra_machines, cluster))
    }

    /// Tracks our writes until these stores reflect them.
    pub fn expectations(&self) -> Expectations {
        Expectations::new()
            .with(&self.infra_clusters)
            .with(&self.infra_machines)
    }
}

/// Builds a set of watches.
pub struct Watches {
    client: Client,
    /// `None` watches all namespaces.
    namespace: Option<String>,
    queues: Queues,
    /// Futures that the caller must poll.
    pub feeds: Vec<BoxFuture<'static, ()>>,
    /// Stores that must sync before reconciling.
    pub gates: Vec<SyncGate>,
}

impl Watches {
    pub fn new(client: &Client, namespace: Option<&str>, queues: &Queues) -> Self {
        Self {
            client: client.clone(),
            namespace: namespace.map(str::to_owned),
            queues: queues.clone(),
            feeds: Vec::new(),
            gates: Vec::new(),
        }
    }

    /// Watches a kind and enqueues the Cluster of each changed object.
    pub fn owned<K: Namespaced>(&mut self, filter: fn(Watch<K>) -> Watch<K>) -> Store<K> {
        let watch = move |api| filter(Watch::new(api)).indexed_by(labels::CAPI_CLUSTER);
        self.add(watch, |queues, object: &K| {
            if let Some(cluster) = cluster_of(object) {
                queues.clusters.add(cluster);
            }
        })
    }

    /// Returns a store without a watch, for a kind that we may not list.
    pub fn empty_store<K: Namespaced>(&self) -> Store<K> {
        Watch::new(self.api()).split().0
    }

    fn add<K: Namespaced>(
        &mut self,
        watch: impl FnOnce(Api<K>) -> Watch<K>,
        enqueue: fn(&Queues, &K),
    ) -> Store<K> {
        let (store, feed) = watch(self.api()).split();
        self.gates.push(SyncGate {
            kind: K::kind(&()).into_owned(),
            store: Arc::new(store.clone()),
        });
        let queues = self.queues.clone();
        self.feeds
            .push(feed.run(move |object: &K| enqueue(&queues, object)).boxed());
        store
    }

    fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        match &self.namespace {
            Some(namespace) => Api::namespaced(self.client.clone(), namespace),
            None => Api::all(self.client.clone()),
        }
    }
}

/// Returns an object's Cluster, from its labels or owner reference.
pub fn cluster_of<K: Resource>(object: &K) -> Option<NamespacedName> {
    let all = object.labels();
    let labelled = all
        .get(names::MACHINE_NAMESPACE)
        .or_else(|| all.get(labels::NAMESPACE));
    let namespace = labelled.or(object.meta().namespace.as_ref())?;
    let name = all.get(labels::CAPI_CLUSTER).map(String::as_str);
    let name = name.or_else(|| owner(object, "Cluster"))?;
    Some(NamespacedName::new(namespace, name))
}

/// Returns the name of the Cluster API owner of the given kind.
pub fn owner<'a, K: Resource>(object: &'a K, kind: &str) -> Option<&'a str> {
    let mut owners = object.owner_references().iter();
    let group = format!("{}/", names::CORE);
    let owner = owners.find(|o| o.kind == kind && o.api_version.starts_with(&group));
    owner.map(|owner| owner.name.as_str())
}

/// Describes the first object of a Cluster that failed to deserialize.
pub fn unreadable<K: Resource<DynamicType = ()>>(
    store: &Store<K>,
    cluster: &NamespacedName,
) -> Option<String> {
    let all = store.unreadable(&cluster.name);
    let mut all = all.iter();
    let in_cluster = |object| cluster_of(object).as_ref() == Some(cluster);
    let (object, reason) = all.find(|(object, _)| in_cluster(object))?;
    Some(describe_unreadable(object, reason))
}

/// Returns a Cluster's objects by namespace and name.
pub fn of_cluster<K: Resource>(
    store: &Store<K>,
    cluster: &NamespacedName,
) -> BTreeMap<(String, String), Arc<K>> {
    let mut all = store.labelled(&cluster.name);
    all.retain(|object| cluster_of(object.as_ref()).as_ref() == Some(cluster));
    let keyed = all.into_iter().map(|object| {
        let namespace = object.meta().namespace.clone().unwrap_or_default();
        ((namespace, object.name_any()), object)
    });
    keyed.collect()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn unreadable_object_blocks_only_its_own_cluster() {
        let response = json!({ "metadata": { "resourceVersion": "1" }, "items": [{
            "metadata": { "namespace": "a", "name": "c", "labels": { labels::CAPI_CLUSTER: "c" } },
            "spec": 7,
        }]});
        let server = tower::service_fn(move |_: Request<Body>| {
            let body = Body::from(response.to_string().into_bytes());
            async { Ok::<_, Infallible>(Response::new(body)) }
        });
        let api = Api::<KubevirtCluster>::all(Client::new(server, "default"));
        let (store, feed) = Watch::new(api).indexed_by(labels::CAPI_CLUSTER).split();
        tokio::select! {
            () = feed.run(|_| ()) => {}
            _ = store.wait_until_ready() => {}
        }
        let reason = unreadable(&store, &NamespacedName::new("a", "c")).unwrap();
        assert!(reason.contains("KubevirtCluster a/c"), "{reason}");
        assert_eq!(unreadable(&store, &NamespacedName::new("b", "c")), None);
    }
}
