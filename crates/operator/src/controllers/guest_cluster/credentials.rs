//! Executes the actions of a revocation and a rotation.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guestcluster_api::labels;
use guestcluster_bootstrap::OtherGeneration;
use guestcluster_pki::{
    CertificateAuthority, ClusterPki, EncryptionKey, SecretData, ServiceAccountKeys,
};
use guestcluster_planner::model::action::{CaKind, CredentialsAction};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::keys::Keys;
use guestcluster_planner::model::observed::Rewrite;
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};

use super::execute::credentials::Credentials;
use super::guest_clients::GuestWriter;
use super::state::ClusterState;
use crate::error::Error;
use crate::json_pointer;

pub(super) async fn execute(
    credentials: Credentials<'_>,
    guest: GuestWriter<'_>,
    action: &CredentialsAction,
    key: Option<ServiceAccountKeys>,
    state: &mut ClusterState,
) -> Result<(), Error> {
    match action {
        CredentialsAction::BindAdmins(binding) => {
            guest
                .write(state, async |api| {
                    api.apply(std::slice::from_ref(binding)).await
                })
                .await
        }
        CredentialsAction::UnbindGroups(allowed) => {
            guest
                .write(state, async |api| api.unbind_groups(allowed).await)
                .await
        }
        CredentialsAction::RotateKeys(keys) => rotate(credentials, *keys, key.as_ref()).await,
        CredentialsAction::PublishKeys(keys) => {
            let secrets = KeySecrets::read(credentials).await?;
            let mut bundle = secrets
                .pki(false)?
                .kubernetes
                .certificate()
                .pem()
                .to_owned();
            if keys.other.is_some() {
                let other = secrets.pki(true)?.kubernetes;
                bundle = format!("{}\n{}", bundle.trim_end(), other.certificate().pem());
            }
            guest
                .write(state, async |api| api.publish_cas(&bundle, *keys).await)
                .await
        }
        CredentialsAction::RewriteSecrets(keys) => rewrite(guest, *keys, state).await,
        CredentialsAction::RetireKeys(keys) => {
            guest
                .write(state, async |api| api.finish_rotation(*keys).await)
                .await
        }
        CredentialsAction::SetEndpoint {
            service,
            selects,
            digest,
        } => {
            let patch = json!([
                { "op": "test", "path": "/metadata/uid", "value": service.uid },
                { "op": "add", "path": json_pointer::entry("/spec/selector", labels::ENDPOINT), "value": selects },
                { "op": "add", "path": json_pointer::annotation(RENDER), "value": digest },
            ]);
            credentials.objects.patch_metadata(service, |_| patch).await
        }
    }
}

/// The name and data of each CA and key Secret.
pub(super) struct KeySecrets(BTreeMap<CaKind, (String, SecretData)>);

impl KeySecrets {
    pub(super) async fn read(credentials: Credentials<'_>) -> Result<Self, Error> {
        let kinds = CaKind::required(credentials.objects.run.scope.desired);
        let reads = kinds.map(|kind| async move {
            Ok::<_, Error>((kind, credentials.read_ca_secret(kind).await?))
        });
        Ok(Self(
            futures::future::try_join_all(reads)
                .await?
                .into_iter()
                .collect(),
        ))
    }

    fn parse<T>(
        &self,
        kind: CaKind,
        is_other: bool,
        parse: fn(&SecretData) -> Result<T, guestcluster_pki::Error>,
    ) -> Result<T, Error> {
        let (secret, data) = self
            .0
            .get(&kind)
            .ok_or_else(|| Error::Malformed(format!("no {kind:?} Secret")))?;
        let other = is_other.then(|| data.other().unwrap_or_default());
        parse(other.as_ref().unwrap_or(data)).map_err(|source| Error::DamagedSecret {
            secret: secret.clone(),
            source,
        })
    }

    /// Returns the generation that signs, or the other one.
    pub(super) fn pki(&self, is_other: bool) -> Result<ClusterPki, Error> {
        let ca = |kind| self.parse(kind, is_other, CertificateAuthority::from_secret);
        Ok(ClusterPki {
            kubernetes: ca(CaKind::Kubernetes)?,
            etcd: ca(CaKind::Etcd)?,
            front_proxy: ca(CaKind::FrontProxy)?,
            service_account: self.parse(
                CaKind::ServiceAccount,
                is_other,
                ServiceAccountKeys::from_secret,
            )?,
        })
    }

    /// Returns the key that encrypts, and those that only decrypt.
    pub(super) fn encryption_keys(&self) -> Result<(EncryptionKey, Vec<EncryptionKey>), Error> {
        Ok((
            self.parse(CaKind::EncryptionKey, false, EncryptionKey::from_secret)?,
            self.parse(CaKind::EncryptionKey, false, EncryptionKey::others)?,
        ))
    }

    /// Fails unless machines can be made with either generation signing.
    fn check(&self, now: i64) -> Result<(), Error> {
        let (own, other) = (self.pki(false)?, self.pki(true)?);
        OtherGeneration::new(&own, &other, now).map_err(Error::Minting)?;
        OtherGeneration::new(&other, &own, now).map_err(Error::Minting)?;
        if self.0.contains_key(&CaKind::EncryptionKey) {
            self.encryption_keys()?;
        }
        Ok(())
    }
}

/// Checks the result before it writes the first Secret. A generation that a user has put there is kept.
async fn rotate(
    credentials: Credentials<'_>,
    target: Keys,
    key: Option<&ServiceAccountKeys>,
) -> Result<(), Error> {
    let (objects, run) = (credentials.objects, credentials.objects.run);
    let (mut secrets, mut changed) = (KeySecrets::read(credentials).await?, Vec::new());
    for (kind, (name, data)) in &mut secrets.0 {
        let observed = run
            .observed
            .secrets
            .get(name)
            .ok_or_else(|| Error::NoSecret(name.clone()))?;
        if observed.keys == target {
            continue;
        }
        if observed.keys.serial.saturating_add(1) != target.serial {
            return Err(Error::Malformed(format!(
                "Secret {name} is from an earlier step of the rotation than the others: restore it, \
                 with its labels, from a newer backup"
            )));
        }
        match (observed.keys.other, target.other) {
            (None, Some(_)) if data.other().is_none() => {
                *data = data.with_other(&credentials.generate(*kind, key)?);
            }
            (Some(_), Some(_)) if observed.keys.signing != target.signing => *data = data.swapped(),
            (Some(_), None) => *data = data.without_other(),
            _ => {}
        }
        changed.push((*kind, &observed.meta.resource_version));
    }
    if target.other.is_some() {
        secrets.check(run.now.as_second())?;
    }
    for (kind, version) in changed {
        let (name, data) = &secrets.0[&kind];
        let data: Value = data
            .iter()
            .map(|(key, value)| (key, STANDARD.encode(value)))
            .collect();
        let patch = json!([
            { "op": "test", "path": "/metadata/resourceVersion", "value": version },
            { "op": "add", "path": json_pointer::label(labels::KEYS), "value": target.to_string() },
            { "op": "replace", "path": "/data", "value": data },
        ]);
        objects
            .patch::<PartialObjectMeta<Secret>>(name, patch)
            .await?;
    }
    Ok(())
}

/// Continues the rewrite of Secrets. After a failure, the same page is next.
async fn rewrite(
    guest: GuestWriter<'_>,
    keys: Keys,
    state: &mut ClusterState,
) -> Result<(), Error> {
    let restore = guest.run.status.restore.as_ref().map(|own| own.request.id);
    let begun = state
        .rewrite
        .take()
        .filter(|(of, _)| *of == (keys, restore));
    let (mut cursor, mut end) = (begun.map(|(_, cursor)| cursor), None);
    let write = guest.write(state, async |api| {
        end = api.rewrite_secrets(&mut cursor).await?;
        Ok(())
    });
    let result = write.await;
    if let Some(revision) = end {
        let history = &mut state.etcd_tasks.history;
        history.rewritten = Some(Rewrite {
            keys,
            restore,
            revision,
        });
        // A restore may have taken etcd back behind the last compaction.
        history.compacted = None;
    } else {
        state.rewrite = cursor.map(|cursor| ((keys, restore), cursor));
    }
    result
}
