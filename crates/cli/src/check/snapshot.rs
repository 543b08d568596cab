//! Reads everything that the checks need from the infrastructure cluster.

use anyhow::anyhow;
use guestcluster_api::labels;
use guestcluster_external_apis::core::HostNode;
use guestcluster_external_apis::multus::NetworkAttachmentDefinition;
use guestcluster_operator::cache::load_balancing;
use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::load_balancers::limits::Limits;
use guestcluster_planner::model::site::helper_pods::HelperPods;
use guestcluster_runtime::error::is_absent;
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
    api_groups: Read<Vec<String>>,
    pub nodes: Read<Vec<HostNode>>,
    pub kubevirts: Objects,
    /// The attachment of KubeVirt's migration network, and whether it exists.
    pub migration_network: Read<Option<(String, bool)>>,
    /// Whether a VMI runs. Read only on k0s.
    pub runs_vms: Read<bool>,
    pub cdis: Objects,
    /// Deployments of the operator.
    pub operators: Objects,
    pub storage_classes: Objects,
    pub storage_profiles: Objects,
    pub volume_snapshot_classes: Objects,
    pub daemon_sets: Objects,
    /// ConfigMaps named `cilium-config`.
    pub cilium_configs: Objects,
    /// Services of type LoadBalancer.
    pub load_balancers: Objects,
    /// The requested namespace, or else those labelled for guests.
    pub namespaces: Objects,
    pub has_requested_namespace: bool,
}

impl Snapshot {
    /// Returns the values of a flag of the operator. `prefix` includes the `=`.
    pub fn operator_flag(&self, prefix: &str) -> Read<Vec<&str>> {
        Ok(flag_values(self.operators.as_ref()?, prefix))
    }

    /// Returns those settings of the operator that the checks depend on, or else their defaults.
    pub fn settings(&self) -> Settings {
        let operators = self.operators.as_deref().unwrap_or_default();
        Settings {
            infra_pod_cidrs: self.parsed("--infra-pod-cidr="),
            infra_service_cidrs: self.parsed("--infra-service-cidr="),
            infra_overlay_ports: self.parsed("--infra-overlay-port="),
            helper_pods: self
                .parsed::<HelperPods>("--helper-pods=")
                .pop()
                .unwrap_or_default()
                .into(),
            isolation: self
                .parsed::<guestcluster_planner::model::isolation::IsolationSettings>("--isolation=")
                .pop()
                .unwrap_or_default()
                .into(),
            load_balancers: Limits {
                on_hosts: self.parsed("--load-balancers-on-hosts=").pop(),
                reserved_host_ports: self.parsed("--reserved-host-port="),
                ..Limits::default()
            },
            image: containers(operators)
                .find_map(|container| Some(container["image"].as_str()?.to_owned())),
            ..Settings::default()
        }
    }

    fn parsed<T: std::str::FromStr>(&self, prefix: &str) -> Vec<T> {
        let values = self.operator_flag(prefix).unwrap_or_default();
        values
            .iter()
            .filter_map(|value| value.parse().ok())
            .collect()
    }

    /// Returns what the operator adds to its Pods, in the form of a Pod.
    pub fn helper_pod(&self) -> Read<Value> {
        self.operators.as_ref()?;
        let mut pod = Value::Null;
        self.settings().helper_pods.apply(&mut pod);
        Ok(pod)
    }

    pub fn serves(&self, group: &str) -> Read<bool> {
        Ok(self.api_groups.as_ref()?.iter().any(|name| name == group))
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
        let load_balancer = all().fields(load_balancing::SELECTOR);
        let kubevirts = read("kubevirt.io/v1", "KubeVirt", all()).await;
        let groups = client.list_api_groups().await;
        let groups = groups.map(|list| list.groups.into_iter().map(|group| group.name).collect());
        let vmis = if version.as_ref().is_ok_and(|version| is_k0s(version)) {
            read("kubevirt.io/v1", "VirtualMachineInstance", all()).await
        } else {
            Ok(Vec::new())
        };
        let is_running = |vmi: &DynamicObject| vmi.data["status"]["phase"] == "Running";
        Ok(Self {
            version,
            runs_vms: vmis.map(|vmis| vmis.iter().any(is_running)),
            api_groups: classify("apis", groups),
            nodes: classify("nodes", list(Api::all(client.clone()), None).await),
            migration_network: migration_network(client, &kubevirts).await,
            kubevirts,
            cdis: read("cdi.kubevirt.io/v1beta1", "CDI", all()).await,
            operators: read("apps/v1", "Deployment", operator).await,
            storage_classes: read("storage.k8s.io/v1", "StorageClass", all()).await,
            storage_profiles: read("cdi.kubevirt.io/v1beta1", "StorageProfile", all()).await,
            volume_snapshot_classes: read(
                "snapshot.storage.k8s.io/v1",
                "VolumeSnapshotClass",
                all(),
            )
            .await,
            daemon_sets: read("apps/v1", "DaemonSet", all()).await,
            cilium_configs: read("v1", "ConfigMap", cilium).await,
            load_balancers: read("v1", "Service", load_balancer).await,
            namespaces: namespaces(client, namespace).await,
            has_requested_namespace: namespace.is_some(),
        })
    }
}

pub fn is_k0s(version: &str) -> bool {
    version.contains("+k0s")
}

fn containers(deployments: &[DynamicObject]) -> impl Iterator<Item = &Value> {
    deployments
        .iter()
        .flat_map(|deployment| items(&deployment.data["spec"]["template"]["spec"]["containers"]))
}

/// Returns the values of a flag of these Deployments. `prefix` includes the `=`.
pub fn flag_values<'a>(deployments: &'a [DynamicObject], prefix: &str) -> Vec<&'a str> {
    containers(deployments)
        .flat_map(|container| items(&container["args"]))
        .filter_map(|argument| argument.as_str()?.strip_prefix(prefix))
        .collect()
}

async fn migration_network(client: &Client, kubevirts: &Objects) -> Read<Option<(String, bool)>> {
    let reference = kubevirts.as_ref()?.first().and_then(|kubevirt| {
        let network = kubevirt.data["spec"]["configuration"]["migrations"]["network"].as_str()?;
        network
            .split_once('/')
            .or(Some((kubevirt.metadata.namespace.as_deref()?, network)))
    });
    let Some((namespace, name)) = reference else {
        return Ok(None);
    };
    let found = Api::<NetworkAttachmentDefinition>::namespaced(client.clone(), namespace)
        .get(name)
        .await;
    let found = classify(
        "network-attachment-definitions",
        found.map(|attachment| vec![attachment]),
    )?;
    Ok(Some((format!("{namespace}/{name}"), !found.is_empty())))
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
