//! Reads from and writes to a guest's API server.
//!
//! # Guarantees
//! - A probe that fails in part reports the whole guest as unreachable.
//! - Bootstrap tokens created by users are ignored.
//! - Every call ends within the writer's timeout.

pub(crate) mod components;
mod credentials;
mod drain;
pub(crate) mod dry_run;
mod endpoint;
pub(crate) mod essentials;
mod finalizers;
mod groups;
mod join_access;
mod kubeadm;
pub(crate) mod leases;
pub(crate) mod list;
mod mtu;
mod node_update;
mod nodes;
mod pod_security;
mod returning_pods;
mod rewrite;
mod slim;
mod standalone_pods;
#[cfg(test)]
mod tenfold_tests;
mod unready_pods;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::TryFutureExt as _;
use guestcluster_api::labels;
use guestcluster_pki::{BOOTSTRAP_TOKEN_NAMESPACE, BOOTSTRAP_TOKEN_SECRET_TYPE, BootstrapToken};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::observed::{Guest, GuestNode, GuestPod, Probe};
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::monotonic;
use http::Request;
use k8s_openapi::ByteString;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Secret, Service};
use k8s_openapi::jiff::Timestamp;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams,
};
use kube::core::PartialObjectMeta;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::error::Error;
use crate::guest::client_cache::{ClientCache, ClientKey};
use crate::secrets::body::secret_body;
pub use drain::DrainPreview;
use list::{Lister, with_probe_timeout};
pub use nodes::NodeFilter;
use slim::{SlimNode, SlimToken, TOKEN_PREFIX, node_patch, own_token};

/// An annotation on this DaemonSet records the applied CNI manifests.
const CNI_DAEMON_SET: &str = "kube-flannel";
const CNI_NAMESPACE: &str = "kube-flannel";

/// The add-on that `kubeadm init` applies last.
const LAST_INIT_ADDON: &str = "kube-proxy";

const TOKEN_PAGE_SIZE: u32 = 500;

/// A client for one guest's API server.
#[derive(Debug)]
pub struct GuestApi<'a> {
    /// How to connect.
    pub connection: Connection<'a>,
    /// Applies a timeout to each call.
    pub calls: &'a Writer,
}

/// Retry interval for denied evictions, as in kubectl.
pub(crate) const EVICTION_RETRY: Duration = Duration::from_secs(5);

/// The source of a guest client.
pub enum Connection<'a> {
    /// The client cache, which uses a GuestCluster's CA.
    Cached(&'a ClientCache, &'a ClientKey),
    /// An existing client.
    Client(Client),
}

impl std::fmt::Debug for Connection<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Cached(_, target) => target.fmt(f),
            Self::Client(_) => f.write_str("Client"),
        }
    }
}

/// The guest's Nodes, the Pods to evict by Node, and the addresses of ready API servers.
pub type Drains = (
    BTreeMap<String, GuestNode>,
    BTreeMap<String, Vec<GuestPod>>,
    BTreeSet<String>,
);

impl GuestApi<'_> {
    /// Probes the guest. `known_tokens` lists our token IDs that kubeadm created without a label.
    pub async fn probe(
        &self,
        known_tokens: &BTreeSet<String>,
        filter: &NodeFilter,
    ) -> Probe<Guest> {
        self.timed_probe(known_tokens, filter).await.0
    }

    /// Also returns how long `/readyz` took, which does not depend on the guest's size.
    pub(crate) async fn timed_probe(
        &self,
        known_tokens: &BTreeSet<String>,
        filter: &NodeFilter,
    ) -> (Probe<Guest>, Option<Duration>) {
        // Boxed because the future is large.
        match with_probe_timeout(Box::pin(self.read_state(known_tokens, filter))).await {
            Ok((guest, latency)) => (Probe::Known(guest), Some(latency)),
            Err(error) => (Probe::Unreachable(error.explain()), None),
        }
    }

    /// Reads the state needed to drain Nodes.
    pub async fn probe_drains(&self, filter: &NodeFilter) -> Result<Drains, Error> {
        with_probe_timeout(Box::pin(self.read_drains(filter))).await
    }

    async fn read_drains(&self, filter: &NodeFilter) -> Result<Drains, Error> {
        let client = self.client().await?;
        let (nodes, servers) =
            futures::try_join!(self.nodes(&client, filter), self.servers(&client))?;
        let pods = self.pods_to_evict(&client, &nodes, filter).await?;
        Ok((nodes, pods, servers))
    }

    /// Sets a Node's `spec.providerID`, which is immutable once set.
    pub(crate) async fn set_provider_id(
        &self,
        name: &str,
        uid: &str,
        id: &str,
    ) -> Result<(), Error> {
        let api = Api::<SlimNode>::all(self.client().await?);
        let patch = json!([
            { "op": "test", "path": "/metadata/uid", "value": uid },
            { "op": "add", "path": "/spec/providerID", "value": id },
        ]);
        let patched = self.calls.patch(&api, name, patch).await;
        patched.map_err(Error::Guest).map(drop)
    }

    /// Returns whether `kubeadm init` has finished, or `false` if the guest is unreachable.
    pub(crate) async fn has_finished_init(&self) -> bool {
        let Ok(client) = self.client().await else {
            return false;
        };
        let addon = self.daemon_set(&client, "kube-system", LAST_INIT_ADDON);
        matches!(addon.await, Ok(Some(_)))
    }

    /// Returns whether CoreDNS has its Service, which `kubeadm init` creates last if it skips kube-proxy.
    pub(crate) async fn has_dns_service(&self) -> bool {
        let Ok(client) = self.client().await else {
            return false;
        };
        let api = Api::<PartialObjectMeta<Service>>::namespaced(client, "kube-system");
        matches!(self.calls.read(&api, "kube-dns").await, Ok(Some(_)))
    }

    async fn read_state(
        &self,
        known_tokens: &BTreeSet<String>,
        filter: &NodeFilter,
    ) -> Result<(Guest, Duration), Error> {
        let client = self.client().await?;
        // One request at a time, because each concurrent one costs both sides a TLS handshake.
        let started = monotonic();
        self.ready(&client).await?;
        let latency = monotonic().saturating_duration_since(started);
        let nodes = self.nodes(&client, filter).await?;
        let tokens = self.tokens(&client, known_tokens).await?;
        let cni = self.cni(&client).await?;
        let (configuration, addons) = self.configuration(&client).await?;
        let info = self.cluster_info(&client).await?;
        let admin_group = self.admin_group(&client).await?;
        let group_bindings = self.bound_groups(&client).await?;
        let (kube_proxy, is_kube_proxy_stopped) = self.kube_proxy(&client).await?;
        let nodes = self.with_drain_blockers(&client, nodes, filter).await;
        let pods = self.pods_to_evict(&client, &nodes, filter).await?;
        let guest = Guest {
            nodes,
            tokens,
            cni,
            configuration,
            server: endpoint::server(&info),
            admin_group,
            group_bindings,
            published_keys: credentials::keys(&info, labels::KEYS),
            retired_keys: credentials::keys(&info, labels::KEYS_RETIRED),
            addons,
            kube_proxy,
            is_kube_proxy_stopped,
            pods,
        };
        Ok((guest, latency))
    }

    async fn ready(&self, client: &Client) -> Result<(), Error> {
        let request = Request::get("/readyz")
            .body(Vec::new())
            .map_err(|error| Error::Malformed(error.to_string()))?;
        let response = client.request_text(request);
        self.calls
            .with_timeout("GET /readyz".to_owned(), response.map_err(failed_checks))
            .await
            .map_err(Error::Guest)
            .map(drop)
    }

    async fn tokens(
        &self,
        client: &Client,
        known: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, Option<Timestamp>>, Error> {
        let api = &Api::<SlimToken>::namespaced(client.clone(), BOOTSTRAP_TOKEN_NAMESPACE);
        let params = ListParams::default().fields(&format!("type={BOOTSTRAP_TOKEN_SECRET_TYPE}"));
        let fetch = |params| async move {
            let page = api.list(&params).await?;
            let own = page
                .items
                .iter()
                .filter_map(|token| own_token(token, known));
            Ok((own.collect(), page.metadata))
        };
        let lister = Lister::new(self.calls, known.len());
        let tokens = lister.list_all(
            "list bootstrap tokens",
            params.limit(TOKEN_PAGE_SIZE),
            fetch,
        );
        Ok(tokens.await?.into_iter().collect())
    }

    async fn cni(&self, client: &Client) -> Result<Option<String>, Error> {
        let daemon_set = self
            .daemon_set(client, CNI_NAMESPACE, CNI_DAEMON_SET)
            .await?;
        Ok(daemon_set.and_then(|found| found.annotations().get(RENDER).cloned()))
    }

    async fn daemon_set(
        &self,
        client: &Client,
        namespace: &str,
        name: &str,
    ) -> Result<Option<PartialObjectMeta<DaemonSet>>, Error> {
        let api = Api::namespaced(client.clone(), namespace);
        self.calls.read(&api, name).await.map_err(Error::Guest)
    }

    /// Creates a machine's bootstrap token, valid until `expires` (Unix seconds).
    pub(crate) async fn create_token(
        &self,
        token: &BootstrapToken,
        machine: &str,
        expires: i64,
    ) -> Result<(), Error> {
        let name = token.secret_name();
        let description = format!("lets machine {machine} join");
        let data = token
            .to_secret(expires, &description)
            .map_err(Error::Minting)?;
        let metadata = json!({
            "name": name,
            "namespace": BOOTSTRAP_TOKEN_NAMESPACE,
            "labels": { labels::MACHINE: machine, labels::MANAGED_BY: labels::OPERATOR },
        });
        let body = secret_body(metadata, BOOTSTRAP_TOKEN_SECRET_TYPE, &data);
        let created = self.calls.create(&self.token_api().await?, &body).await;
        let secret = created.map_err(Error::Guest)?.into_object();
        finalizers::ensure_not_held("Secret", &secret.metadata)
    }

    /// Extends a token until `expires` (Unix seconds).
    pub(crate) async fn extend_token(&self, id: &str, expires: i64) -> Result<(), Error> {
        let expiration = BootstrapToken::expiration(expires).map_err(Error::Minting)?;
        let expiration = json!(ByteString(expiration.into_bytes()));
        let patch = json!([{ "op": "replace", "path": "/data/expiration", "value": expiration }]);
        let api = self.token_api().await?;
        let name = format!("{TOKEN_PREFIX}{id}");
        let patched = self.calls.patch(&api, &name, patch).await;
        patched.map_err(Error::Guest).map(drop)
    }

    /// Deletes a token. Succeeds if it does not exist.
    pub(crate) async fn delete_token(&self, id: &str) -> Result<(), Error> {
        let name = format!("{TOKEN_PREFIX}{id}");
        let api = self.token_api().await?;
        // Token names are random and never reused, so no precondition is needed.
        let params = DeleteParams::default();
        let deletion = api.delete(&name, &params);
        match self
            .calls
            .with_timeout(format!("delete Secret {name}"), deletion)
            .await
        {
            Ok(_) => Ok(()),
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) => Err(Error::Guest(error)),
        }
    }

    /// Sets or removes Node labels, and optionally adds the control-plane taint.
    pub(crate) async fn label_node(
        &self,
        name: &str,
        labels: &BTreeMap<String, Option<String>>,
        taint_control_plane: bool,
    ) -> Result<(), Error> {
        let api = Api::<SlimNode>::all(self.client().await?);
        let node = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        let node = node.ok_or_else(|| Error::Gone(format!("the guest has no Node {name}")))?;
        let patch = node_patch(&node, labels, taint_control_plane);
        let patched = self.calls.patch(&api, name, patch).await;
        patched.map_err(Error::Guest).map(drop)
    }

    /// Applies objects of any kind, in order.
    pub async fn apply(&self, objects: &[Value]) -> Result<(), Error> {
        let client = self.client().await?;
        let params = PatchParams::apply(labels::managers::GUEST).force();
        for object in objects {
            let (api, name) = dynamic(&client, object)?;
            let call = format!("apply {name}");
            let patch = Patch::Apply(object);
            let applied = api.patch(&name, &params, &patch);
            self.calls
                .with_timeout(call, applied)
                .await
                .map_err(Error::Guest)?;
        }
        Ok(())
    }

    async fn token_api(&self) -> Result<Api<PartialObjectMeta<Secret>>, Error> {
        Ok(Api::namespaced(
            self.client().await?,
            BOOTSTRAP_TOKEN_NAMESPACE,
        ))
    }

    pub(crate) async fn client(&self) -> Result<Client, Error> {
        match &self.connection {
            Connection::Cached(clients, target) => clients.get(target).await,
            Connection::Client(client) => Ok(client.clone()),
        }
    }
}

/// Returns the dynamic API for an object, and the object's name.
pub(crate) fn dynamic(
    client: &Client,
    object: &Value,
) -> Result<(Api<DynamicObject>, String), Error> {
    let text = |path: &str| object.pointer(path).and_then(Value::as_str);
    let (Some(version), Some(kind), Some(name)) =
        (text("/apiVersion"), text("/kind"), text("/metadata/name"))
    else {
        return Err(Error::Malformed(
            "missing apiVersion, kind or name".to_owned(),
        ));
    };
    let (group, version) = version.split_once('/').unwrap_or(("", version));
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
    let api = match text("/metadata/namespace") {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    };
    Ok((api, name.to_owned()))
}

/// A server that is not ready lists all of its checks, which would fill a condition's message.
fn failed_checks(mut error: kube::Error) -> kube::Error {
    if let kube::Error::Api(status) = &mut error {
        let lines = status.message.lines();
        let failed: Vec<_> = lines.filter_map(|line| line.strip_prefix("[-]")).collect();
        if !failed.is_empty() {
            status.message = failed.join(", ");
        }
    }
    error
}

#[cfg(test)]
mod tests {
    use kube::client::Body;

    use super::*;

    #[tokio::test]
    async fn unready_api_server_gets_one_request_per_probe() {
        let (sender, paths) = std::sync::mpsc::channel();
        let service = tower::service_fn(move |request: Request<Body>| {
            sender.send(request.uri().path().to_owned()).unwrap();
            let checks = b"[+]ping ok\n[-]etcd failed: reason withheld\nreadyz check failed\n";
            let body = Body::from(checks.to_vec());
            async { http::Response::builder().status(500).body(body) }
        });
        let api = GuestApi {
            connection: Connection::Client(Client::new(service, "default")),
            calls: &Writer::new("test", Duration::from_secs(60)),
        };
        let probe = api.probe(&BTreeSet::new(), &NodeFilter::all()).await;
        let Probe::Unreachable(cause) = probe else {
            panic!("the guest counts as ready");
        };
        assert!(cause.contains("/readyz: etcd failed"), "{cause}");
        assert!(!cause.contains("ping"), "{cause}");
        assert_eq!(paths.try_iter().collect::<Vec<_>>(), ["/readyz"]);
    }
}
