//! Looks up GuestClusters.

use anyhow::{Result, anyhow};
use guestcluster_api::class::{AppliedClass, GuestClusterClass};
use guestcluster_api::names::secrets;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::spec::GuestCluster;
use guestcluster_operator::cache::revisions;
use guestcluster_operator::snapshot::ListError;
use guestcluster_pki::KUBECONFIG_KEY;
use guestcluster_planner::fleet::class;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::kubeconfig;
use k8s_openapi::api::core::v1::{Namespace, Secret};
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use crate::connection::{interactive_client, is_forbidden, server_error};
use crate::manifests;

/// Returns a GuestCluster with its spec in force.
pub async fn get(client: &Client, namespace: &str, name: &str) -> Result<ResolvedGuest> {
    find(client, namespace, name)
        .await?
        .ok_or_else(|| anyhow!("GuestCluster {name} does not exist in namespace {namespace}"))
}

/// Like [`get`], for one that may not exist.
pub async fn find(client: &Client, namespace: &str, name: &str) -> Result<Option<ResolvedGuest>> {
    let api = Api::<ResolvedGuest>::namespaced(client.clone(), namespace);
    match api.get_opt(name).await.map_err(server_error)? {
        Some(guest) => with_large_revision(client, guest).await.map(Some),
        None => Ok(None),
    }
}

/// Reads the running spec from its ControllerRevision, if it is too large for status.
pub async fn with_large_revision(client: &Client, guest: ResolvedGuest) -> Result<ResolvedGuest> {
    let Some(name) = guest.revision_name() else {
        return Ok(guest);
    };
    let api = Api::namespaced(client.clone(), &guest.namespace().unwrap_or_default());
    let revision = api.get_opt(name).await.map_err(server_error)?;
    Ok(revision
        .map(|own| revisions::resolve(&guest, &own))
        .unwrap_or(guest))
}

/// Returns a client for the guest's own API.
pub async fn connect(client: &Client, guest: &ResolvedGuest) -> Result<Client> {
    let name = secrets::kubeconfig(&guest.name_any());
    let api = Api::<Secret>::namespaced(client.clone(), &guest.namespace().unwrap_or_default());
    let data = api.get(&name).await.map_err(server_error)?.data;
    let text = data.and_then(|mut data| data.remove(KUBECONFIG_KEY));
    let config = kubeconfig::config(&String::from_utf8(text.unwrap_or_default().0)?);
    let config = config.map_err(|reason| anyhow!("Secret {name} cannot be used: {reason}"))?;
    Ok(interactive_client(config)?)
}

/// Fails if an activity would wait for more than the operator's own progress.
pub fn ensure_runs(cluster: &ResolvedGuest, activity: Activity) -> Result<()> {
    let mut signals = cluster.signals();
    // The class has yet to admit the last edit, which may be the one that this error asked for.
    let admitted = cluster.class().map(|class| class.observed_generation);
    if admitted.is_some_and(|admitted| admitted != cluster.metadata.generation) {
        signals.hibernated = cluster.requested.hibernated;
    }
    let mode = signals.mode();
    let passes = matches!(
        mode,
        Mode::Creating | Mode::Verifying | Mode::Switching | Mode::Rebuilding | Mode::Resuming
    );
    anyhow::ensure!(passes || mode.runs(activity), mode.cause());
    Ok(())
}

/// Applies the class to a proposed GuestCluster, as the operator would.
pub async fn with_class(
    client: &Client,
    cluster: &GuestCluster,
) -> Result<Result<ResolvedGuest, String>> {
    let namespaces = Api::<Namespace>::all(client.clone());
    let namespace = readable(
        namespaces
            .get_opt(&cluster.namespace().unwrap_or_default())
            .await,
    )?;
    let class = match &cluster.spec.class_ref {
        Some(class) => {
            let result = Api::<GuestClusterClass>::all(client.clone())
                .get_opt(&class.name)
                .await;
            let is_in_status = cluster
                .class()
                .is_some_and(|applied| applied.name.as_ref() == Some(&class.name));
            anyhow::ensure!(
                is_in_status || !result.as_ref().is_err_and(is_forbidden),
                "you may not read GuestClusterClass {}: ask for a ClusterRoleBinding to guestcluster-class-viewer",
                class.name
            );
            readable(result)?
        }
        None => None,
    };
    let namespace = namespace.as_ref().map(|namespace| &namespace.metadata);
    Ok(class::preview(cluster, class.as_ref(), namespace).and_then(validate_merged))
}

/// The API server has validated only the tenant's part of the spec.
fn validate_merged(cluster: ResolvedGuest) -> Result<ResolvedGuest, String> {
    if let Some(spec) = cluster
        .class()
        .filter(|class| class.name.is_some())
        .and_then(AppliedClass::spec)
    {
        manifests::admit(json!(GuestCluster::new(&cluster.name_any(), spec)))
            .map_err(|error| format!("Merged with its class, {error:#}"))?;
    }
    Ok(cluster)
}

fn readable<K>(result: kube::Result<Option<K>>) -> Result<Option<K>> {
    match result {
        Err(error) if is_forbidden(&error) => Ok(None),
        result => result.map_err(server_error),
    }
}

/// Returns `None` if RBAC denied the request, and notes the consequence.
pub fn if_permitted<T>(
    result: Result<T, ListError>,
    consequence: &str,
    notes: &mut Vec<String>,
) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_forbidden() => {
            notes.push(format!(
                "You may not list {}, so {consequence}",
                error.resource
            ));
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

/// Names end up in request paths and in the suggested commands.
pub fn object_name(name: &str) -> Result<String, &'static str> {
    let alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let valid = name.starts_with(alphanumeric)
        && name.ends_with(alphanumeric)
        && name.chars().all(|c| alphanumeric(c) || "-.".contains(c));
    valid
        .then(|| name.to_owned())
        .ok_or("expected a name of lowercase letters, digits and '-', such as tenant-a")
}
