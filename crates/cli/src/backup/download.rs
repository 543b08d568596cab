//! Downloads a backup through a Pod, because only the cluster can reach a PVC or an internal bucket.

use std::io::{IsTerminal, Write};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use guestcluster_api::backup::{BackupResult, GuestClusterBackup};
use guestcluster_backup::Hashed;
use guestcluster_planner::features::backup::pod::{DOWNLOAD_PORT, Pods};
use guestcluster_planner::features::backup::{blocked, outcome};
use guestcluster_planner::model::pod_ids::PodIds;
use guestcluster_planner::model::site::helper_pods::HelperPods;
use http_body_util::BodyExt;
use k8s_openapi::api::core::v1::{Namespace, Pod};
use kube::api::{DeleteParams, PostParams};
use kube::client::Body;
use kube::{Api, Client, ResourceExt};
use tempfile::NamedTempFile;

use super::{POLL_INTERVAL, mebibytes};
use crate::check::{OPERATOR, flag_values};
use crate::connection::{dynamic, list};

/// Five minutes.
const MAX_START_POLLS: usize = 600;

/// Saves the encrypted file as `path`, which must not exist, and verifies its digest.
pub async fn to_file(
    client: &Client,
    backup: &GuestClusterBackup,
    image: Option<&str>,
    helper_pods: Option<HelperPods>,
    path: &Path,
) -> anyhow::Result<()> {
    let status = backup.status.clone().unwrap_or_default();
    let (Some(location), Some(result)) = (&status.location, &status.result) else {
        bail!(
            "backup {} is {:?} and has no file",
            backup.name_any(),
            status.phase
        );
    };
    let image = image
        .or(status.image.as_deref())
        .context("the backup names no image: set --image")?;
    ensure!(!path.exists(), "{} already exists", path.display());
    let mut file = NamedTempFile::new_in(path.parent().unwrap_or(path))
        .with_context(|| format!("cannot create {}", path.display()))?;
    let namespace = backup.namespace().unwrap_or_default();
    let pods = Api::<Pod>::namespaced(client.clone(), &namespace);
    let mut pod = Pods {
        backup,
        location,
        image,
    }
    .download(result);
    match helper_pods {
        Some(given) => given.apply(&mut pod),
        None => of_operator(client)
            .await
            .unwrap_or_default()
            .apply(&mut pod),
    }
    // Users who cannot read the Namespace get the default IDs.
    let namespace = Api::<Namespace>::all(client.clone())
        .get(&namespace)
        .await
        .unwrap_or_default();
    if let Some(ids) = PodIds::of_namespace(namespace.annotations()) {
        ids.apply(&mut pod["spec"]);
    }
    let pod = serde_json::from_value(pod)?;
    let name = pods.create(&PostParams::default(), &pod).await?.name_any();
    eprintln!("Downloading {} through Pod {name}", mebibytes(result.size));
    let copied =
        async { copy(connect(&pods, &name, result).await?, result, &mut file).await }.await;
    if let Err(error) = pods.delete(&name, &DeleteParams::default()).await {
        eprintln!("warning: cannot delete Pod {name}: {error}");
    }
    copied?;
    file.persist_noclobber(path)?;
    Ok(())
}

async fn of_operator(client: &Client) -> Option<HelperPods> {
    let deployments = dynamic(client, None, ("apps/v1", "Deployment"));
    let operators = list(deployments, Some(OPERATOR)).await.ok()?;
    flag_values(&operators, "--helper-pods=")
        .pop()?
        .parse()
        .ok()
}

async fn connect(pods: &Api<Pod>, name: &str, result: &BackupResult) -> anyhow::Result<Body> {
    let url = format!(
        "{}/{name}:{DOWNLOAD_PORT}/proxy/{}",
        pods.resource_url(),
        result.sha256
    );
    let (client, mut cause) = (pods.clone().into_client(), String::new());
    for _ in 0..MAX_START_POLLS {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = pods.get(name).await?.status.unwrap_or_default();
        if let Some(Err(error)) = outcome(&status) {
            bail!("Pod {name} failed: {error}");
        }
        if let Some(waiting) = blocked(&status) {
            cause = waiting;
            continue;
        }
        let response = client
            .send(http::Request::get(&url).body(Body::empty())?)
            .await;
        let response =
            response.context("the API server cannot reach the Pod: check NetworkPolicies")?;
        match response.status() {
            http::StatusCode::OK => return Ok(response.into_body()),
            http::StatusCode::FORBIDDEN => bail!("downloading needs permission to get pods/proxy"),
            other => cause = format!("the API server's proxy returned {other}"),
        }
    }
    bail!("Pod {name} did not serve the file: {cause}")
}

async fn copy(mut body: Body, result: &BackupResult, file: impl Write) -> anyhow::Result<()> {
    let (mut file, show_progress) = (Hashed::new(file), std::io::stderr().is_terminal());
    while let Some(frame) = body.frame().await {
        file.write_all(&frame?.into_data().unwrap_or_default())?;
        if show_progress {
            eprint!("{}\r", mebibytes(file.size().cast_signed()));
        }
    }
    ensure!(
        file.sha256() == result.sha256,
        "the file is incomplete or altered: received {} of {} bytes, with another SHA-256",
        file.size(),
        result.size
    );
    Ok(())
}
