//! Reads the state that an adoption is planned from.

use anyhow::{Context as _, anyhow};
use guestcluster_api::names::secrets;
use guestcluster_cluster_api::adopt::observed::{Backup, Guest, Kind, Observed, Secret};
use guestcluster_cluster_api::adopt::{COPY_KEY, shared_image_namespace};
use guestcluster_cluster_api::capi;
use guestcluster_planner::model::observed::Probe;
use guestcluster_runtime::error::is_absent;
use guestcluster_runtime::kubeconfig;
use k8s_openapi::api::core::v1::{self, ConfigMap, Namespace, Node, Pod};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::connection::{interactive_client, is_forbidden, list};

const KUBE_SYSTEM: &str = "kube-system";
const KUBEADM_CONFIG: &str = "kubeadm-config";
const ETCD_SELECTOR: &str = "component=etcd,tier=control-plane";

/// Takes a snapshot, recording forbidden reads as unknown. Fails on any other error from the
/// infrastructure cluster.
pub async fn observe(client: &Client, namespace: &str, name: &str) -> anyhow::Result<Observed> {
    let mut observed = Observed {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        ..Observed::default()
    };
    for kind in Kind::ALL {
        let read = probe(objects(client, namespace, kind).await)
            .with_context(|| format!("cannot list {}s", kind.as_str()))?;
        observed.objects.insert(kind, read);
    }
    observed.backup = backup(client, namespace, name).await?;
    if observed.cluster().is_none() && matches!(observed.backup, Probe::Known(None)) {
        return Ok(observed);
    }
    let secrets = list(Api::<Secret>::namespaced(client.clone(), namespace), None).await;
    observed.secrets = probe(secrets).context("cannot list Secrets")?;
    let namespaces = Api::<Namespace>::all(client.clone());
    let labels = async |name: &str| {
        let found = namespaces.get_metadata(name).await;
        let labels = found.map(|found| found.metadata.labels.unwrap_or_default());
        probe(labels).with_context(|| format!("cannot get namespace {name}"))
    };
    observed.namespace_labels = labels(namespace).await?;
    if let Some(shared) = shared_image_namespace(&observed) {
        observed.image_namespace_labels = labels(&shared).await?;
    }
    observed.guest = match guest(client, namespace, name).await {
        Ok(guest) => Probe::Known(guest),
        Err(reason) => Probe::Unreachable(format!("{reason:#}")),
    };
    Ok(observed)
}

/// Returns true if the API server serves the kind's group and version.
pub async fn serves(client: &Client, kind: Kind) -> bool {
    let (group, version) = kind.group_version();
    let served = format!("{group}/{version}");
    client.list_api_group_resources(&served).await.is_ok()
}

/// Maps Forbidden to unknown and NotFound to empty.
fn probe<T: Default>(read: Result<T, kube::Error>) -> anyhow::Result<Probe<T>> {
    match read {
        Ok(read) => Ok(Probe::Known(read)),
        Err(error) if is_absent(&error) => Ok(Probe::Known(T::default())),
        Err(error) if is_forbidden(&error) => Ok(Probe::Unreachable("forbidden".to_owned())),
        Err(error) => Err(anyhow!(error)),
    }
}

/// Returns the API resource of a kind.
pub fn resource(kind: Kind) -> ApiResource {
    let (group, version) = kind.group_version();
    ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind.as_str()))
}

/// Reads the backup that `--undo` restores from.
async fn backup(
    client: &Client,
    namespace: &str,
    name: &str,
) -> anyhow::Result<Probe<Option<Backup>>> {
    let secret = Backup::secret(name);
    let secrets = Api::<v1::Secret>::namespaced(client.clone(), namespace);
    let found = match secrets.get_opt(&secret.name).await {
        // Unknown is not absent: without a backup, `--undo` would only unpause.
        Err(error) if is_forbidden(&error) => {
            return Ok(Probe::Unreachable("forbidden".to_owned()));
        }
        found => found.with_context(|| format!("cannot get {secret}"))?,
    };
    let packed = found.map(|found| found.data.unwrap_or_default().remove(COPY_KEY));
    let backup = packed.map(|packed| Backup::unpack(&packed.unwrap_or_default().0));
    let backup = backup.transpose();
    Ok(Probe::Known(backup.map_err(|reason| {
        anyhow!("{secret} is invalid: {reason}")
    })?))
}

async fn objects(client: &Client, namespace: &str, kind: Kind) -> Result<Vec<Value>, kube::Error> {
    let resource = resource(kind);
    let api = Api::<DynamicObject>::namespaced_with(client.clone(), namespace, &resource);
    let found = list(api, None).await?;
    let documents = found.into_iter().map(|object| {
        // List items may lack `apiVersion` and `kind`.
        let mut document = serde_json::to_value(object).map_err(kube::Error::SerdeError)?;
        document["apiVersion"] = json!(resource.api_version);
        document["kind"] = json!(resource.kind);
        Ok(document)
    });
    documents.collect()
}

/// Reads the guest using Cluster API's kubeconfig Secret.
async fn guest(client: &Client, namespace: &str, name: &str) -> anyhow::Result<Guest> {
    let secret = secrets::kubeconfig(name);
    let secrets = Api::<v1::Secret>::namespaced(client.clone(), namespace);
    let found = secrets.get(&secret).await.map_err(|error| {
        if is_forbidden(&error) {
            anyhow!("reading Secret {secret} is forbidden")
        } else {
            anyhow!("cannot read Secret {secret}: {error}")
        }
    })?;
    let value = found.data.unwrap_or_default().remove(capi::KUBECONFIG_KEY);
    let text = value.and_then(|value| String::from_utf8(value.0).ok());
    let text = text.with_context(|| {
        let key = capi::KUBECONFIG_KEY;
        format!("Secret {secret} has no kubeconfig under the key {key}")
    })?;
    let config = kubeconfig::config(&text);
    let config = config.map_err(|reason| anyhow!("Secret {secret} cannot be used: {reason}"))?;
    let host = config.cluster_url.host().unwrap_or_default();
    let port = config.cluster_url.port_u16().unwrap_or(443);
    let server = format!("{host}:{port}");
    let unreachable = format!("the guest API at {server} is unreachable");
    let guest = interactive_client(config).with_context(|| unreachable.clone())?;
    let pods = Api::<Pod>::namespaced(guest.clone(), KUBE_SYSTEM);
    let config_maps = Api::<ConfigMap>::namespaced(guest.clone(), KUBE_SYSTEM);
    let (nodes, pods, configuration) = tokio::try_join!(
        list(Api::<Node>::all(guest.clone()), None),
        list(pods, Some(ETCD_SELECTOR)),
        config_maps.get_opt(KUBEADM_CONFIG),
    )
    .context(unreachable)?;
    Guest::read(server, &nodes, &pods, configuration.as_ref()).map_err(|reason| anyhow!(reason))
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;
    use crate::connection::fake;

    #[tokio::test]
    async fn forbidden_backup_is_unknown_not_absent() {
        let read_with = async |status: StatusCode, reason| {
            let body = json!({ "message": "", "reason": reason, "code": status.as_u16() });
            let (client, _) = fake::client(move |_| (status, body.clone()));
            backup(&client, "tenant-a", "prod").await.unwrap()
        };
        let forbidden = read_with(StatusCode::FORBIDDEN, "Forbidden").await;
        assert!(matches!(forbidden, Probe::Unreachable(_)));
        let none = read_with(StatusCode::NOT_FOUND, "NotFound").await;
        assert!(matches!(none, Probe::Known(None)));
    }
}
