//! Sets up a Pod's volumes as directories.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::authentication::v1::{BoundObjectReference, TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::{
    KeyToPath, Pod, ProjectedVolumeSource, ServiceAccount, ServiceAccountTokenProjection, Volume,
};
use kube::api::PostParams;
use kube::{Api, ResourceExt};

use super::environment::{EnvSources, field_value};
use super::references::References;
use crate::context::InfraContext;

/// Creates and refreshes the volumes of one Pod.
pub struct VolumeManager<'a> {
    /// The Pod.
    pub pod: &'a Pod,
    /// The infrastructure.
    pub ctx: &'a InfraContext,
    /// The referenced ConfigMaps and Secrets.
    pub references: &'a References,
    /// Parent directory of the volumes.
    pub dir: &'a Path,
}

/// Default lifetime of a projected ServiceAccount token.
const TOKEN_SECONDS: i64 = 3607;
const TOKEN_REFRESH_PERCENT: u64 = 80;

impl VolumeManager<'_> {
    /// Creates all volumes and returns their directories by name.
    pub async fn create(&self) -> anyhow::Result<BTreeMap<String, PathBuf>> {
        let mut dirs = BTreeMap::new();
        let spec = self.pod.spec.clone().unwrap_or_default();
        for volume in spec.volumes.iter().flatten() {
            if let Some(claim) = &volume.persistent_volume_claim {
                let group = spec
                    .security_context
                    .as_ref()
                    .and_then(|context| context.fs_group);
                dirs.insert(volume.name.clone(), self.claim(&claim.claim_name, group)?);
                continue;
            }
            let dir = self.dir.join(&volume.name);
            fs::create_dir_all(&dir)?;
            self.fill(volume, &dir)
                .await
                .with_context(|| format!("volume \"{}\"", volume.name))?;
            dirs.insert(volume.name.clone(), dir);
        }
        Ok(dirs)
    }

    /// Returns a PVC's directory. Only root and the Pod's `fsGroup` can write to it.
    fn claim(&self, name: &str, group: Option<i64>) -> anyhow::Result<PathBuf> {
        let pvc = self
            .ctx
            .pvcs
            .find(&self.pod.namespace().unwrap_or_default(), name);
        let volume = pvc.and_then(|pvc| pvc.spec.as_ref()?.volume_name.clone());
        let dir = self
            .ctx
            .run
            .disk(&volume.with_context(|| format!("PVC {name} is not bound"))?);
        if let Some(group) = group {
            std::os::unix::fs::chown(&dir, None, Some(group.try_into()?))?;
            fs::set_permissions(&dir, fs::Permissions::from_mode(0o2775))?;
        }
        Ok(dir)
    }

    /// Renews the Pod's tokens before they expire. Never returns.
    pub async fn refresh_tokens(&self) {
        let interval =
            Duration::from_secs(TOKEN_SECONDS.cast_unsigned() * TOKEN_REFRESH_PERCENT / 100);
        let tokens = self.tokens();
        loop {
            tokio::time::sleep(interval).await;
            for (volume, token) in &tokens {
                if let Err(error) = self.write_token(token, &self.dir.join(volume)).await {
                    tracing::warn!(pod = self.pod.name_any(), "token refresh failed: {error:#}");
                }
            }
        }
    }

    /// Lists the projected tokens with their volume names.
    fn tokens(&self) -> Vec<(String, ServiceAccountTokenProjection)> {
        let volumes = self
            .pod
            .spec
            .iter()
            .flat_map(|spec| spec.volumes.iter().flatten());
        volumes
            .flat_map(|volume| {
                let sources = volume
                    .projected
                    .iter()
                    .flat_map(|projected| &projected.sources);
                let tokens = sources
                    .flatten()
                    .filter_map(|s| s.service_account_token.clone());
                tokens.map(|token| (volume.name.clone(), token))
            })
            .collect()
    }

    async fn fill(&self, volume: &Volume, dir: &Path) -> anyhow::Result<()> {
        if volume.empty_dir.is_some() {
            fs::set_permissions(dir, fs::Permissions::from_mode(0o777))?;
        } else if let Some(map) = &volume.config_map {
            let data = self.references.config_map(&map.name);
            write_data(data, map.optional, &map.name, map.items.as_deref(), dir)?;
        } else if let Some(secret) = &volume.secret {
            let name = secret.secret_name.clone().unwrap_or_default();
            let data = self.references.secret_bytes(&name);
            write_data(data, secret.optional, &name, secret.items.as_deref(), dir)?;
        } else if let Some(projected) = &volume.projected {
            self.project(projected, dir).await?;
        } else {
            anyhow::bail!("volumes of this kind are not supported");
        }
        Ok(())
    }

    async fn project(&self, volume: &ProjectedVolumeSource, dir: &Path) -> anyhow::Result<()> {
        for source in volume.sources.iter().flatten() {
            if let Some(token) = &source.service_account_token {
                self.write_token(token, dir).await?;
            }
            if let Some(map) = &source.config_map {
                let data = self.references.config_map(&map.name);
                write_data(data, map.optional, &map.name, map.items.as_deref(), dir)?;
            }
            if let Some(secret) = &source.secret {
                let data = self.references.secret_bytes(&secret.name);
                write_data(
                    data,
                    secret.optional,
                    &secret.name,
                    secret.items.as_deref(),
                    dir,
                )?;
            }
            let fields = source
                .downward_api
                .iter()
                .flat_map(|api| api.items.iter().flatten());
            for file in fields {
                let field = file
                    .field_ref
                    .as_ref()
                    .context("only fieldRef is supported")?;
                write(&dir.join(&file.path), &field_value(self.pod, field)?)?;
            }
        }
        Ok(())
    }

    /// Requests a Pod-bound token and writes it to the volume.
    async fn write_token(
        &self,
        token: &ServiceAccountTokenProjection,
        dir: &Path,
    ) -> anyhow::Result<()> {
        let namespace = self.pod.namespace().unwrap_or_default();
        let account = self
            .pod
            .spec
            .as_ref()
            .and_then(|spec| spec.service_account_name.clone());
        let accounts: Api<ServiceAccount> =
            Api::namespaced(self.ctx.clients.kubelet.clone(), &namespace);
        let request = TokenRequest {
            spec: TokenRequestSpec {
                audiences: token.audience.iter().cloned().collect(),
                expiration_seconds: Some(token.expiration_seconds.unwrap_or(TOKEN_SECONDS)),
                bound_object_ref: Some(BoundObjectReference {
                    api_version: Some("v1".to_owned()),
                    kind: Some("Pod".to_owned()),
                    name: self.pod.metadata.name.clone(),
                    uid: self.pod.metadata.uid.clone(),
                }),
            },
            ..TokenRequest::default()
        };
        let name = account.unwrap_or_else(|| "default".to_owned());
        let response = accounts
            .create_token_request(&name, &PostParams::default(), &request)
            .await?;
        let status = response
            .status
            .context("the TokenRequest returned no token")?;
        write(&dir.join(&token.path), &status.token)
    }
}

/// Writes the keys of a ConfigMap or Secret as files, limited to `items` if set.
fn write_data<T: AsRef<[u8]>>(
    data: Option<BTreeMap<String, T>>,
    optional: Option<bool>,
    name: &str,
    items: Option<&[KeyToPath]>,
    dir: &Path,
) -> anyhow::Result<()> {
    let data = match (data, optional) {
        (Some(data), _) => data,
        (None, Some(true)) => return Ok(()),
        (None, _) => anyhow::bail!("\"{name}\" not found"),
    };
    match items {
        None => data
            .iter()
            .try_for_each(|(key, value)| write(&dir.join(key), value)),
        Some(items) => items.iter().try_for_each(|item| match data.get(&item.key) {
            Some(value) => write(&dir.join(&item.path), value),
            None if optional == Some(true) => Ok(()),
            None => anyhow::bail!("\"{name}\" has no key {}", item.key),
        }),
    }
}

/// Replaces a file atomically.
fn write(path: &Path, content: &impl AsRef<[u8]>) -> anyhow::Result<()> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    let partial = path.with_extension("partial");
    fs::write(&partial, content)?;
    fs::set_permissions(&partial, fs::Permissions::from_mode(0o644))?;
    fs::rename(&partial, path).with_context(|| format!("write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::write_data;
    use k8s_openapi::api::core::v1::KeyToPath;

    #[test]
    fn items_map_keys_to_paths() {
        let dir = std::env::temp_dir().join(format!("volumes-{}", std::process::id()));
        let data = [
            ("ca.crt".to_owned(), "pem".to_owned()),
            ("x".to_owned(), "y".to_owned()),
        ];
        let items = [KeyToPath {
            key: "ca.crt".into(),
            path: "certs/ca".into(),
            ..KeyToPath::default()
        }];
        write_data(Some(data.into()), None, "map", Some(&items), &dir).unwrap();
        assert_eq!(
            std::fs::read_to_string(dir.join("certs/ca")).unwrap(),
            "pem"
        );
        assert!(!dir.join("x").exists());
        assert!(write_data::<String>(None, None, "map", None, &dir).is_err());
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
