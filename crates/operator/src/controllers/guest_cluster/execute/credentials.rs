//! Creates a cluster's CA Secrets and kubeconfigs.

use guestcluster_api::labels;
use guestcluster_pki::{
    ADMIN_LIFETIME, CA_LIFETIME, CLUSTER_SECRET_TYPE, CaKind as Signer, CertificateAuthority,
    ClientProfile, EncryptionKey, Kubeconfig, SecretData, ServiceAccountKeys, Validity,
};
use guestcluster_planner::facts::endpoint::server;
use guestcluster_planner::model::action::{CaKind, VersionedRef};
use guestcluster_planner::model::keys::Keys;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::api::rbac::v1::{PolicyRule, Role};
use k8s_openapi::jiff::SignedDuration;
use kube::core::{ObjectMeta, PartialObjectMeta};
use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::objects::Objects;
use crate::error::Error;
use crate::secrets::SecretReader;
use crate::secrets::body::secret_body;

const MAX_KUBECONFIG_LIFETIME: SignedDuration = SignedDuration::from_secs(ADMIN_LIFETIME);

/// Reads and writes the Secrets of one guest.
#[derive(Clone, Copy)]
pub(crate) struct Credentials<'a> {
    pub objects: Objects<'a>,
    pub secrets: &'a SecretReader,
}

impl Credentials<'_> {
    /// Creates a CA or key Secret. An existing Secret is never overwritten.
    pub async fn create_ca(
        self,
        ca: CaKind,
        key: Option<ServiceAccountKeys>,
        metadata: &Value,
    ) -> Result<(), Error> {
        let mut data = self.generate(ca, key.as_ref())?;
        // An encryption key that is added during a rotation needs both generations.
        if Keys::parse(metadata["labels"][labels::KEYS].as_str())
            .other
            .is_some()
        {
            data = data.with_other(&self.generate(ca, key.as_ref())?);
        }
        self.create_secret(metadata, CLUSTER_SECRET_TYPE, &data)
            .await
            .map(drop)
    }

    /// Generates the data of a CA or key Secret.
    pub fn generate(
        self,
        ca: CaKind,
        key: Option<&ServiceAccountKeys>,
    ) -> Result<SecretData, Error> {
        let validity = Validity::starting(self.objects.run.now.as_second(), CA_LIFETIME);
        let generate = |signer| {
            CertificateAuthority::generate(signer, validity)
                .map(|ca| ca.to_secret())
                .map_err(Error::Minting)
        };
        Ok(match ca {
            CaKind::Kubernetes => generate(Signer::Kubernetes)?,
            CaKind::Etcd => generate(Signer::Etcd)?,
            CaKind::FrontProxy => generate(Signer::FrontProxy)?,
            CaKind::EncryptionKey => {
                let mut bytes = Zeroizing::new([0; EncryptionKey::LENGTH]);
                UnwrapErr(SysRng).fill_bytes(bytes.as_mut());
                EncryptionKey::from_entropy(bytes).to_secret()
            }
            CaKind::ServiceAccount => {
                let missing = || Error::Malformed("no service-account key was prepared".to_owned());
                key.ok_or_else(missing)?.to_secret()
            }
        })
    }

    /// Writes the admin kubeconfig. Its reader Role is created first, so the Secret never lacks it.
    pub async fn issue_kubeconfig(
        self,
        endpoint: &(String, u16),
        previous: Option<&VersionedRef>,
        metadata: &Value,
    ) -> Result<(), Error> {
        let (metadata, data) = self
            .kubeconfig(ClientProfile::Admin, &server(endpoint), None, metadata)
            .await?;
        // A kubeconfig adopted from Cluster API has no Role yet.
        self.create_reader_role(&metadata).await?;
        self.write_kubeconfig(metadata, previous, &data).await
    }

    /// Issues a client certificate. Returns the metadata and data of its kubeconfig Secret.
    pub async fn kubeconfig(
        self,
        profile: ClientProfile,
        address: &str,
        server_name: Option<&str>,
        metadata: &Value,
    ) -> Result<(Value, SecretData), Error> {
        let ca = self.read_ca(CaKind::Kubernetes).await?;
        let lifetime =
            MAX_KUBECONFIG_LIFETIME.min(self.objects.run.scope.desired.certificate_validity);
        let validity = Validity::starting(self.objects.run.now.as_second(), lifetime.as_secs());
        let group = metadata["annotations"][labels::ADMIN_GROUP].as_str();
        let issued = ca.issue_client_in(group.or(profile.organization()), profile, validity);
        let kubeconfig = Kubeconfig {
            cluster: &self.objects.run.scope.desired.identity.name,
            server: &format!("https://{address}"),
            ca: ca.certificate(),
            credentials: &issued.map_err(Error::Minting)?,
        };
        let document = server_name.map_or_else(
            || kubeconfig.render(),
            |name| kubeconfig.render_with_server_name(name),
        );
        let mut metadata = metadata.clone();
        let renew_at = self.objects.run.now + lifetime * 2 / 3;
        metadata["annotations"][labels::RENEW_AT] = json!(renew_at.to_string());
        metadata["annotations"][labels::SERVER] = json!(address);
        Ok((metadata, document.map_err(Error::Minting)?.to_secret()))
    }

    /// Creates a kubeconfig, or overwrites it with UID and resourceVersion preconditions.
    pub async fn write_kubeconfig(
        self,
        mut metadata: Value,
        previous: Option<&VersionedRef>,
        data: &SecretData,
    ) -> Result<(), Error> {
        let Some(previous) = previous else {
            return self
                .create_secret(&metadata, CLUSTER_SECRET_TYPE, data)
                .await
                .map(drop);
        };
        metadata["uid"] = json!(previous.uid);
        metadata["resourceVersion"] = json!(previous.resource_version);
        let body = secret_body(metadata, CLUSTER_SECRET_TYPE, data);
        let api = self.objects.api::<PartialObjectMeta<Secret>>();
        let written = self.objects.infra.writer.apply(&api, &body).await?;
        self.objects.record_write(&written);
        Ok(())
    }

    /// Creates a Role that can read only this Secret. It is unwatched and garbage-collected.
    async fn create_reader_role(self, secret: &Value) -> Result<(), Error> {
        let metadata: ObjectMeta = serde_json::from_value(secret.clone())
            .map_err(|error| Error::Malformed(error.to_string()))?;
        let rules = Some(vec![PolicyRule {
            api_groups: Some(vec![String::new()]),
            resources: Some(vec!["secrets".to_owned()]),
            resource_names: Some(vec![metadata.name.clone().unwrap_or_default()]),
            verbs: vec!["get".to_owned()],
            ..PolicyRule::default()
        }]);
        let body = Role { metadata, rules };
        let api = self.objects.api::<PartialObjectMeta<Role>>();
        self.objects.infra.writer.create(&api, &body).await?;
        Ok(())
    }

    /// Creates a Secret. Returns `false` if it already existed.
    pub async fn create_secret(
        self,
        metadata: &Value,
        type_: &'static str,
        data: &SecretData,
    ) -> Result<bool, Error> {
        let body = secret_body(metadata.clone(), type_, data);
        let api = self.objects.api::<PartialObjectMeta<Secret>>();
        self.objects.create_with(&api, &body).await
    }

    pub async fn read_ca(self, ca: CaKind) -> Result<CertificateAuthority, Error> {
        let (secret, data) = self.read_ca_secret(ca).await?;
        CertificateAuthority::from_secret(&data)
            .map_err(|source| Error::DamagedSecret { secret, source })
    }

    /// Returns the name and data of a CA or key Secret.
    pub async fn read_ca_secret(self, ca: CaKind) -> Result<(String, SecretData), Error> {
        let name = ca.secret(&self.objects.run.scope.desired.identity.name);
        let data = self
            .secrets
            .read(&self.objects.run.scope.key.namespace, &name)
            .await?;
        Ok((name, data))
    }
}
