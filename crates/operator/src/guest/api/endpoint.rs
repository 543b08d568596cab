//! Updates the API endpoint that `kubeadm join` and kube-proxy use.

use std::collections::BTreeSet;

use guestcluster_api::labels;
use guestcluster_runtime::kubeconfig::describe;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::config::Kubeconfig;
use kube::{Api, Client};
use serde_json::{Value, json};

use super::GuestApi;
use crate::error::Error;
use crate::json_pointer;

/// A ConfigMap key that holds a kubeconfig.
pub(super) struct KubeconfigRef {
    pub namespace: &'static str,
    pub name: &'static str,
    pub key: &'static str,
}

/// Read during join discovery. Written by kubeadm's `bootstrap-token` phase.
pub(super) const CLUSTER_INFO: KubeconfigRef = KubeconfigRef {
    namespace: "kube-public",
    name: "cluster-info",
    key: "kubeconfig",
};
const KUBE_PROXY: KubeconfigRef = KubeconfigRef {
    namespace: "kube-system",
    name: "kube-proxy",
    key: "kubeconfig.conf",
};
/// The EndpointSlice that the API servers maintain.
const API_SERVER_SLICE: (&str, &str) = ("default", "kubernetes");
const SCHEME: &str = "https://";

/// Returns the `host:port` in cluster-info, if any.
pub(super) fn server(cluster_info: &ConfigMap) -> Option<String> {
    server_of(&parse(cluster_info.data.as_ref()?.get(CLUSTER_INFO.key)?).ok()?)
}

impl GuestApi<'_> {
    /// Returns cluster-info, which is empty if it does not exist.
    pub(super) async fn cluster_info(&self, client: &Client) -> Result<ConfigMap, Error> {
        let api = Api::<ConfigMap>::namespaced(client.clone(), CLUSTER_INFO.namespace);
        let found = self.calls.read(&api, CLUSTER_INFO.name).await;
        Ok(found.map_err(Error::Guest)?.unwrap_or_default())
    }

    /// Returns the addresses that ready API servers advertise.
    pub(super) async fn servers(&self, client: &Client) -> Result<BTreeSet<String>, Error> {
        let (namespace, name) = API_SERVER_SLICE;
        let api = Api::<EndpointSlice>::namespaced(client.clone(), namespace);
        let found = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        let endpoints = found.into_iter().flat_map(|slice| slice.endpoints);
        Ok(endpoints.flat_map(|endpoint| endpoint.addresses).collect())
    }

    /// Points kube-proxy and cluster-info at `server`. cluster-info is last because it marks
    /// completion. A removed or custom kube-proxy is skipped.
    pub async fn move_endpoint(&self, server: &str) -> Result<(), Error> {
        let client = self.client().await?;
        self.update_kubeconfig(&client, &KUBE_PROXY, server).await?;
        self.restart_proxy(&client, server).await?;
        self.update_kubeconfig(&client, &CLUSTER_INFO, server).await
    }

    /// kube-proxy reads its kubeconfig only at startup.
    async fn restart_proxy(&self, client: &Client, server: &str) -> Result<(), Error> {
        self.restart(
            client,
            (KUBE_PROXY.namespace, KUBE_PROXY.name),
            labels::SERVER,
            server,
        )
        .await
    }

    /// Restarts flannel, unless that was already done for this restore.
    pub async fn restart_flannel(&self, restore: u32) -> Result<(), Error> {
        self.restart(
            &self.client().await?,
            (super::CNI_NAMESPACE, super::CNI_DAEMON_SET),
            labels::RESTORE,
            &restore.to_string(),
        )
        .await
    }

    async fn restart(
        &self,
        client: &Client,
        (namespace, name): (&str, &str),
        key: &str,
        value: &str,
    ) -> Result<(), Error> {
        let api = Api::<DaemonSet>::namespaced(client.clone(), namespace);
        let found = self.calls.read(&api, name).await;
        let Some(found) = found.map_err(Error::Guest)? else {
            return Ok(());
        };
        let template = found.spec.and_then(|spec| spec.template.metadata);
        let annotations = template.and_then(|meta| meta.annotations);
        let patch = restart_patch(annotations.is_some(), key, value);
        let patched = self.calls.patch(&api, name, patch).await;
        patched.map_err(Error::Guest).map(drop)
    }

    async fn read_kubeconfig(
        &self,
        client: &Client,
        source: &KubeconfigRef,
    ) -> Result<Option<(Api<ConfigMap>, String)>, Error> {
        let api = Api::<ConfigMap>::namespaced(client.clone(), source.namespace);
        let map = self.calls.read(&api, source.name).await;
        let text = map.map_err(Error::Guest)?.and_then(|map| {
            let mut data = map.data?;
            data.remove(source.key)
        });
        Ok(text.map(|text| (api, text)))
    }

    async fn update_kubeconfig(
        &self,
        client: &Client,
        source: &KubeconfigRef,
        server: &str,
    ) -> Result<(), Error> {
        let Some((api, text)) = self.read_kubeconfig(client, source).await? else {
            return Ok(());
        };
        let Some(updated) = with_server(&text, server)? else {
            return Ok(());
        };
        let key = format!("/data/{}", source.key);
        let patch = json!([
            { "op": "test", "path": key, "value": text },
            { "op": "replace", "path": key, "value": updated },
        ]);
        let patched = self.calls.patch(&api, source.name, patch).await;
        patched.map_err(Error::Guest).map(drop)
    }
}

/// Annotates the Pod template to trigger a rollout.
fn restart_patch(has_annotations: bool, key: &str, value: &str) -> Value {
    let path = "/spec/template/metadata/annotations";
    let entry = json_pointer::entry(path, key);
    let annotate = json!({ "op": "add", "path": entry, "value": value });
    if has_annotations {
        return json!([annotate]);
    }
    json!([{ "op": "add", "path": path, "value": {} }, annotate])
}

pub(super) fn parse(text: &str) -> Result<Kubeconfig, Error> {
    Kubeconfig::from_yaml(text)
        .map_err(|error| Error::Malformed(format!("in the guest, {}", describe(&error))))
}

fn server_of(config: &Kubeconfig) -> Option<String> {
    let cluster = config.clusters.first()?.cluster.as_ref()?;
    let server = cluster.server.as_ref()?.strip_prefix(SCHEME)?;
    Some(server.to_owned())
}

/// Returns the updated kubeconfig as JSON (valid YAML), or `None` if unchanged.
fn with_server(text: &str, server: &str) -> Result<Option<String>, Error> {
    let mut config = parse(text)?;
    if server_of(&config).as_deref() == Some(server) {
        return Ok(None);
    }
    for cluster in &mut config.clusters {
        if let Some(cluster) = &mut cluster.cluster {
            cluster.server = Some(format!("{SCHEME}{server}"));
        }
    }
    serde_json::to_string_pretty(&config)
        .map(Some)
        .map_err(|error| Error::Malformed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROXY: &str = "apiVersion: v1
kind: Config
clusters:
- cluster:
    certificate-authority: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
    server: https://10.79.0.5:6443
  name: default
contexts:
- context:
    cluster: default
    namespace: default
    user: default
  name: default
current-context: default
users:
- name: default
  user:
    tokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
";

    #[test]
    fn changes_only_the_server() {
        let updated = with_server(PROXY, "api.example.com:6443").unwrap().unwrap();
        let before: Value = serde_json::to_value(parse(PROXY).unwrap()).unwrap();
        let mut after: Value = serde_json::from_str(&updated).unwrap();
        let server = &mut after["clusters"][0]["cluster"]["server"];
        assert_eq!(*server, "https://api.example.com:6443");
        *server = json!("https://10.79.0.5:6443");
        assert_eq!(after, before);
        assert_eq!(
            after["users"][0]["user"]["tokenFile"],
            "/var/run/secrets/kubernetes.io/serviceaccount/token"
        );
    }

    #[test]
    fn skips_up_to_date_kubeconfig() {
        assert_eq!(with_server(PROXY, "10.79.0.5:6443").unwrap(), None);
    }

    #[test]
    fn handles_cluster_info_without_users() {
        let text = "apiVersion: v1\nclusters:\n- cluster:\n    certificate-authority-data: QQ==\n    server: https://a:1\n  name: \"\"\ncontexts: null\ncurrent-context: \"\"\nkind: Config\npreferences: {}\nusers: null\n";
        assert_eq!(server_of(&parse(text).unwrap()).as_deref(), Some("a:1"));
        assert!(
            with_server(text, "b:1")
                .unwrap()
                .unwrap()
                .contains("https://b:1")
        );
    }
}
