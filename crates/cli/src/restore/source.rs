//! Finds the data to restore.

use std::path::Path;

use anyhow::{Context as _, ensure};
use clap::Args;
use guestcluster_api::backup::{
    ACCESS_KEY_ID, BackupLocation, CA_KEY, Destination, GuestClusterBackup, IDENTITY_KEY,
    S3Destination, SECRET_KEY,
};
use guestcluster_api::restore::RestoreRequest;
use guestcluster_backup::{Keys, S3Credentials, S3Options, Store};
use guestcluster_planner::features::backup::history_uid;
use guestcluster_planner::model::resolved::ResolvedGuest;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};

use super::choice::{self, Candidate};
use super::{Command, precaution};
use crate::backup::upload::LocalFile;
use crate::connection::list;

/// A bucket to restore from, for backups that have no GuestClusterBackup.
#[derive(Args)]
pub struct Bucket {
    /// Restore the guest's newest file in a bucket of this S3 service.
    #[arg(long, value_name = "URL", requires = "s3_bucket", conflicts_with_all = ["backup", "from_member", "cancel", "follow"])]
    s3_endpoint: Option<String>,
    /// Name of the bucket.
    #[arg(id = "s3_bucket", long = "s3-bucket", value_name = "NAME", requires_all = ["s3_endpoint", "s3_secret", "key_secret"])]
    name: Option<String>,
    /// Path in the bucket under which the backups are stored.
    #[arg(long, value_name = "PATH", requires = "s3_bucket")]
    s3_prefix: Option<String>,
    /// Region for request signatures.
    #[arg(long, value_name = "NAME", default_value = "us-east-1")]
    s3_region: String,
    /// Put the bucket in the hostname instead of the path.
    #[arg(long)]
    s3_virtual_hosted_style: bool,
    /// Secret with the bucket's credentials.
    #[arg(long, value_name = "NAME", requires = "s3_bucket")]
    s3_secret: Option<String>,
    /// Secret with the age identity; default: the one that the backup names.
    #[arg(long, value_name = "NAME")]
    key_secret: Option<String>,
}

impl Bucket {
    fn destination(&self) -> Option<S3Destination> {
        Some(S3Destination {
            endpoint: self.s3_endpoint.clone()?,
            bucket: self.name.clone()?,
            prefix: self.s3_prefix.clone(),
            region: self.s3_region.clone(),
            virtual_hosted_style: self.s3_virtual_hosted_style,
            credentials_secret: self.s3_secret.clone()?,
        })
    }
}

#[derive(Default)]
pub(super) struct Source {
    /// The fields of the request that name the data.
    pub request: RestoreRequest,
    pub backup: Option<GuestClusterBackup>,
    /// A file to upload before the request is made.
    pub local: Option<LocalFile>,
    /// What is restored and what is lost.
    pub summary: String,
}

impl Command<'_> {
    pub(super) async fn source(&self, cluster: Option<&ResolvedGuest>) -> anyhow::Result<Source> {
        let mut source = Source::default();
        let (origin, loss) = if let Some(machine) = &self.options.from_member {
            source.request.machine = Some(machine.clone());
            (
                format!("etcd member {machine}"),
                "Writes that had not reached this member".to_owned(),
            )
        } else if let Some(path) = self.local_path() {
            let (file, key) = self.open(path, cluster).await?;
            source.request.location = Some(file.location(&key));
            source.request.sha256 = Some(file.sha256.clone());
            let time = &source.local.insert(file).header.manifest.created_at;
            (
                path.display().to_string(),
                format!("All changes to API objects since {time}"),
            )
        } else if let Some(location) = self.file(cluster).await? {
            let file = source.request.location.insert(location).file.clone();
            (
                file,
                "All changes to API objects since the time in that name".to_owned(),
            )
        } else {
            let backup = source.backup.insert(self.backup(cluster).await?);
            let (name, status) = (backup.name_any(), backup.status.clone().unwrap_or_default());
            let (result, time) = status
                .result
                .zip(status.start_time)
                .with_context(|| format!("backup {name} has not completed"))?;
            source.request.location = status.location;
            source.request.sha256 = Some(result.sha256);
            (
                format!("backup {name}"),
                format!("All changes to API objects since {}", time.0),
            )
        };
        if let (Some(location), Some(key)) = (
            &mut source.request.location,
            &self.options.bucket.key_secret,
        ) {
            location.key_secret.clone_from(key);
        }
        source.request.volumes = self.options.volumes;
        let volumes = if self.options.volumes {
            "\nSo will all later writes to the backup's volumes. Every worker is restarted.\n\
             Some storage, such as Longhorn, also deletes all snapshots of those volumes."
        } else {
            ""
        };
        source.summary = format!(
            "Restoring {}/{} from {origin}.\n{loss} will be lost.{volumes}",
            self.namespace, self.options.name
        );
        Ok(source)
    }

    async fn backup(&self, cluster: Option<&ResolvedGuest>) -> anyhow::Result<GuestClusterBackup> {
        let api = Api::<GuestClusterBackup>::namespaced(self.client.clone(), &self.namespace);
        if let Some(name) = &self.options.backup {
            let backup = api
                .get(name)
                .await
                .with_context(|| format!("cannot read backup {name}"))?;
            ensure!(
                backup.spec.cluster_name == self.options.name,
                "{name} is a backup of {}",
                backup.spec.cluster_name
            );
            return Ok(backup);
        }
        let mut all = list(api, None).await?;
        all.retain(|backup| backup.spec.cluster_name == self.options.name && !backup.spec.expire);
        all.sort_by_key(|backup| backup.status.as_ref()?.start_time.clone());
        let uid = cluster.map(history_uid);
        let candidate = |backup: &GuestClusterBackup| {
            let status = backup
                .status
                .as_ref()
                .filter(|status| status.result.is_some())?;
            Some(Candidate {
                name: backup.name_any(),
                history: status
                    .cluster_uid
                    .clone()
                    .unwrap_or_else(|| "unknown".to_owned()),
                started: status.start_time.as_ref()?.0.to_string(),
                is_eligible: (uid.is_none() || status.cluster_uid == uid)
                    && status.rehearsal.as_ref().is_none_or(|last| !last.damaged)
                    && !precaution::is_one(&self.options.name, &backup.name_any()),
            })
        };
        let candidates: Vec<_> = all.iter().filter_map(candidate).collect();
        let name = choice::newest(&candidates, "--backup")?.map(|one| &one.name);
        all.into_iter().find(|backup| Some(&backup.name_any()) == name).context(
            "the guest has no completed backup that is undamaged: use --backup, --file, --s3-endpoint or --from-member",
        )
    }

    /// No path in a destination starts with a dot or a slash.
    fn local_path(&self) -> Option<&Path> {
        let file = self
            .options
            .file
            .as_ref()
            .filter(|_| self.options.bucket.s3_endpoint.is_none())?;
        Some(Path::new(file)).filter(|path| path.exists() || file.starts_with(['.', '/']))
    }

    /// Returns the file, and the name of the Secret that opens it.
    async fn open(
        &self,
        path: &Path,
        cluster: Option<&ResolvedGuest>,
    ) -> anyhow::Result<(LocalFile, String)> {
        ensure!(
            !self.options.volumes,
            "a downloaded file has no volume snapshots: use --backup"
        );
        let own = self.own_location(cluster).map(|own| own.key_secret);
        let key = self
            .options
            .bucket
            .key_secret
            .as_ref()
            .or(own.as_ref())
            .context("set --key-secret to the Secret with the backup's key")?;
        let file = LocalFile::open(
            path,
            &Keys::parse(&value(&self.secret(key).await?, IDENTITY_KEY)?)?,
        )?;
        let name = &file.header.manifest.cluster;
        ensure!(
            *name == self.options.name,
            "the file is a backup of {name}, and a guest cannot be renamed"
        );
        Ok((file, key.clone()))
    }

    fn own_location(&self, cluster: Option<&ResolvedGuest>) -> Option<BackupLocation> {
        Some(cluster?.running.backups()?.location(&self.options.name))
    }

    /// Returns the file that `--file` or the S3 flags select.
    async fn file(
        &self,
        cluster: Option<&ResolvedGuest>,
    ) -> anyhow::Result<Option<BackupLocation>> {
        let (s3, file) = match (self.options.bucket.destination(), self.options.file.clone()) {
            (None, None) => return Ok(None),
            (None, Some(file)) => {
                let own = self.own_location(cluster).with_context(|| format!("{file} does not exist here. A stored file needs --s3-endpoint, or a guest with spec.backup"))?;
                return Ok(Some(BackupLocation { file, ..own }));
            }
            (Some(s3), Some(file)) => (s3, file),
            (Some(s3), None) => (s3.clone(), self.newest_file(&s3).await?),
        };
        let destination = Destination {
            pvc: None,
            s3: Some(s3),
        };
        Ok(Some(BackupLocation {
            destination,
            file,
            ..BackupLocation::default()
        }))
    }

    async fn newest_file(&self, s3: &S3Destination) -> anyhow::Result<String> {
        let store = self.store(s3).await?;
        let key = self.options.bucket.key_secret.as_deref();
        let key = value(
            &self.secret(key.context("set --key-secret")?).await?,
            IDENTITY_KEY,
        )?;
        let (namespace, name) = (self.namespace.clone(), self.options.name.clone());
        tokio::task::spawn_blocking(move || {
            let files = choice::files(&store, &Keys::parse(&key)?, &namespace, &name)?;
            let newest = choice::newest(&files, "--file")?.map(|one| one.name.clone());
            newest.with_context(|| {
                format!("the bucket has no backup under {namespace}/{name}/: check --s3-prefix, or use --file")
            })
        })
        .await?
    }

    pub(super) async fn store(&self, s3: &S3Destination) -> anyhow::Result<Store> {
        let secret = self.secret(&s3.credentials_secret).await?;
        let credentials = S3Credentials {
            access_key_id: value(&secret, ACCESS_KEY_ID)?,
            secret_key: value(&secret, SECRET_KEY)?,
            ca: value(&secret, CA_KEY).ok().map(String::into_bytes),
        };
        // The Secret's proxy is for Pods. The workstation has its own.
        let options = S3Options {
            session_token: value(&secret, S3Options::SESSION_TOKEN_KEY).ok(),
            proxy: None,
        };
        let s3 = s3.clone();
        Ok(tokio::task::spawn_blocking(move || Store::s3(&s3, &credentials, &options)).await??)
    }

    pub(super) async fn secret(&self, name: &str) -> anyhow::Result<Secret> {
        let secrets = Api::namespaced(self.client.clone(), &self.namespace);
        secrets
            .get(name)
            .await
            .with_context(|| format!("cannot read Secret {name}"))
    }
}

pub(super) fn value(secret: &Secret, key: &str) -> anyhow::Result<String> {
    let bytes = secret.data.as_ref().and_then(|data| data.get(key));
    let bytes = bytes.with_context(|| format!("Secret {} has no key {key}", secret.name_any()))?;
    Ok(String::from_utf8_lossy(&bytes.0).into_owned())
}
