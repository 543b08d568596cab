//! Reads everything that the checks need from the infrastructure cluster.

use anyhow::anyhow;
use guestcluster_api::labels;
use guestcluster_foreign::core::HostNode;
use guestcluster_shell::error::is_absent;
use kube::api::{DynamicObject, ListParams};
use kube::{Api, Client};
use serde_json::Value;

use super::finding::Unknown;
use crate::connection::{dynamic, is_forbidden, list, list_matching};

/// Selects the operator's Deployment and Pods.
pub const OPERATOR: &str = "app.kubernetes.io/name=guestcluster-operator";

/// A value, or the reason why it is not known.
pub type Read<T> = Result<T, Unknown>;

/// The objects of one kind; empty if its CRD is not installed.
type Objects = Read<Vec<DynamicObject>>;

pub struct Snapshot {
    pub version: Read<String>,
    pub nodes: Read<Vec<HostNode>>,
    pub kubevirts: Objects,
    pub cdis: Objects,
    /// Deployments of the operator.
    pub operators: Objects,
    pub storage_classes: Objects,
    pub storage_profiles: Objects,
    pub daemon_sets: Objects,
    /// ConfigMaps named `cilium-config`.
    pub cilium_configs: Objects,
    /// Services of type LoadBalancer.
    pub load_balancers: Objects,
    /// The requested namespace, or else those labelled for guests.
    pub namespaces: Objects,
}

impl Snapshot {
    /// Returns the values of a flag of the operator. `prefix` includes the `=`.
    pub fn operator_flag(&self, prefix: &str) -> Read<Vec<&str>> {
        let deployments = self.operators.as_ref()?.iter();
        Ok(deployments
            .flat_map(|deployment| {
                items(&deployment.data["spec"]["template"]["spec"]["containers"])
            })
            .flat_map(|container| items(&container["args"]))
            .filter_map(|argument| argument.as_str()?.strip_prefix(prefix))
            .collect())
    }

    /// Fails only if the cluster is unreachable or rejects the credentials.
    pub async fn read(client: &Client, namespace: Option<&str>) -> anyhow::Result<Self> {
        let version = match client.apiserver_version().await {
            Ok(info) => Ok(info.git_version),
            Err(error) if is_forbidden(&error) => Err(unreadable("/version", &error)),
            Err(error) => {
                let advice = "cannot query the cluster: see `kubectl cluster-info`";
                return Err(anyhow!(error).context(advice));
            }
        };
        let read = async |version, kind, params| {
            let api = dynamic(client, None, (version, kind));
            let plural = api
                .resource_url()
                .rsplit('/')
                .next()
                .unwrap_or_default()
                .to_owned();
            classify(&plural, list_matching(api, params).await)
        };
        let all = ListParams::default;
        let operator = all().labels(OPERATOR);
        let cilium = all().fields("metadata.name=cilium-config");
        let load_balancer = all().fields("spec.type=LoadBalancer");
        Ok(Self {
            version,
            nodes: classify("nodes", list(Api::all(client.clone()), None).await),
            kubevirts: read("kubevirt.io/v1", "KubeVirt", all()).await,
            cdis: read("cdi.kubevirt.io/v1beta1", "CDI", all()).await,
            operators: read("apps/v1", "Deployment", operator).await,
            storage_classes: read("storage.k8s.io/v1", "StorageClass", all()).await,
            storage_profiles: read("cdi.kubevirt.io/v1beta1", "StorageProfile", all()).await,
            daemon_sets: read("apps/v1", "DaemonSet", all()).await,
            cilium_configs: read("v1", "ConfigMap", cilium).await,
            load_balancers: read("v1", "Service", load_balancer).await,
            namespaces: namespaces(client, namespace).await,
        })
    }
}

async fn namespaces(client: &Client, name: Option<&str>) -> Objects {
    let api = dynamic(client, None, ("v1", "Namespace"));
    let found = match name {
        // Tenants may often get their own namespace but not list any.
        Some(name) => api.get(name).await.map(|namespace| vec![namespace]),
        None => list(api, Some(&format!("{}=true", labels::GUESTS_NAMESPACE))).await,
    };
    classify("namespaces", found)
}

/// Only a 404 proves absence.
fn classify<T>(resource: &str, result: kube::Result<Vec<T>>) -> Read<Vec<T>> {
    match result {
        Err(error) if is_absent(&error) => Ok(Vec::new()),
        result => result.map_err(|error| unreadable(resource, &error)),
    }
}

fn unreadable(resource: &str, error: &kube::Error) -> Unknown {
    if is_forbidden(error) {
        Unknown::new(
            format!("you may not read {resource}"),
            "ask a cluster administrator to run this check",
        )
    } else {
        Unknown::new(
            format!("cannot read {resource}: {error}"),
            "run this check again",
        )
    }
}

/// Iterates over a JSON array. Any other value is empty.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
