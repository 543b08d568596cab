//! Downloads a backup through a Pod, because only the cluster can reach a PVC or an internal bucket.

use std::io::{IsTerminal, Write};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use guestcluster_api::backup::{BackupResult, GuestClusterBackup};
use guestcluster_backup::Hashed;
use guestcluster_planner::features::backup::pod::Pods;
use guestcluster_planner::model::site::helper_pods::HelperPods;
use http_body_util::BodyExt;
use kube::client::Body;
use kube::{Client, ResourceExt};
use tempfile::NamedTempFile;

use super::mebibytes;
use super::transfer_pod::TransferPod;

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
    let pod = Pods {
        backup,
        location,
        image,
    }
    .download(result);
    TransferPod::run(client, pod, helper_pods, async |pod| {
        eprintln!(
            "Downloading {} through Pod {}",
            mebibytes(result.size),
            pod.name
        );
        copy(
            pod.send(http::Method::GET, &result.sha256, &[]).await?,
            result,
            &mut file,
        )
        .await
    })
    .await?;
    file.persist_noclobber(path)?;
    Ok(())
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
