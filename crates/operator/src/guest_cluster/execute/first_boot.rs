//! First-boot documents: keys and token put in for the boot, and taken out after it.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_bootstrap::{Options, Secrets, TOKEN_LIFETIME, render_with, scrubbed};
use guestcluster_pki::{BootstrapToken, ClusterPki, EncryptionKey, ServiceAccountKeys};
use guestcluster_planner::action::{Authority, FirstBoot, UserData, Victim};
use guestcluster_planner::decide::endpoint::server;
use guestcluster_shell::clock::monotonic;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use kube::core::PartialObjectMeta;
use rand::RngCore;
use serde_json::{Value, json};
use tracing::debug;
use zeroize::Zeroizing;

use super::super::observe::endpoint_door;
use super::super::{Context, Round};
use super::machine_config::{machine_config, restart_config, unfit};
use crate::error::Error;
use crate::secret_body::secret_body;

/// `type` of the Secrets.
const OPAQUE: &str = "Opaque";

/// What a machine's boot is given.
enum Material {
    ControlPlane(Box<ClusterPki>),
    Worker(Box<guestcluster_pki::CertificateAuthority>),
}

impl Context {
    /// Makes a machine's first-boot Secret. A join's token is valid in the guest before the Secret
    /// exists, so that no machine ever boots with one that is not; a token whose Secret could not
    /// be made lapses by itself.
    pub(super) async fn write_user_data(
        &self,
        round: &Round<'_>,
        recipe: &UserData,
    ) -> Result<(), Error> {
        let config = machine_config(round.subject.wanted, recipe)?;
        let token = draw_token()?;
        let material = self.material(round, recipe.boot).await?;
        let secrets = match &material {
            Material::ControlPlane(pki) => Secrets::ControlPlane { pki, token: &token },
            Material::Worker(authority) => Secrets::Worker {
                authority: authority.certificate(),
                token: &token,
            },
        };
        let options = self.machine_options(round, recipe).await?;
        let document = render_with(&config, &options, &secrets)
            .map_err(|error| unfit(&recipe.machine, &error))?;
        let joins = recipe.boot != FirstBoot::Init;
        if joins {
            self.create_token(round, &token, &recipe.machine).await?;
        }
        let metadata = annotated(recipe, token.id());
        let made = self
            .create_secret(round, (&metadata, OPAQUE), &document.to_secret())
            .await?;
        if !made && joins {
            self.drop_token(round, token.id()).await;
        }
        Ok(())
    }

    /// Puts a document without secrets in place of a machine's first one.
    pub(super) async fn scrub_user_data(
        &self,
        round: &Round<'_>,
        (machine, role): (&str, Role),
        secret: &Victim,
    ) -> Result<(), Error> {
        let config = restart_config(round, machine, role)?;
        let document = scrubbed(&config).map_err(|error| unfit(machine, &error))?;
        let mut metadata = json!({
            "name": secret.name,
            "uid": secret.uid,
            "resourceVersion": secret.resource_version,
            "annotations": { labels::SCRUBBED: "true" },
        });
        // What is not stated again is lost.
        let former = round.seen.secrets.get(&secret.name);
        if let Some(server) = former.and_then(|secret| secret.server.as_ref()) {
            metadata["annotations"][labels::SERVER] = json!(server);
        }
        let data = document.to_secret();
        let body = secret_body(metadata, OPAQUE, &data);
        let api = Api::<PartialObjectMeta<Secret>>::namespaced(
            self.client.clone(),
            &round.subject.key.namespace,
        );
        let written = self.writer.apply(&api, &body).await?;
        self.ledger.wrote(round.subject.key, &written, monotonic());
        Ok(())
    }

    async fn machine_options(
        &self,
        round: &Round<'_>,
        recipe: &UserData,
    ) -> Result<Options, Error> {
        let wanted = round.subject.wanted;
        let pool = wanted
            .pool(&recipe.pool)
            .ok_or_else(|| Error::Gone(format!("there is no pool {}", recipe.pool)))?;
        // If a source has changed since the plan, the next check reports it.
        let options = self
            .bootstrap_options(wanted, pool, Some(&recipe.endpoint.0))
            .await?;
        let mut options = options.map_err(Error::Gone)?;
        if options.api_server.encryption_at_rest {
            let (secret, data) = self.read_material(round, Authority::EncryptionKey).await?;
            let key = EncryptionKey::from_secret(&data)
                .map_err(|source| Error::DamagedSecret { secret, source })?;
            options.api_server.encryption_key = Some(key);
        }
        if recipe.boot != FirstBoot::Init {
            let service = round
                .seen
                .services
                .get(&names::endpoint_service(&wanted.identity.name));
            let ip = service.and_then(|service| service.cluster_ip.as_ref());
            options.cluster_ip_probe =
                ip.and_then(|ip| format!("{ip}:{}", wanted.endpoint().port).parse().ok());
        }
        Ok(options)
    }

    async fn material(&self, round: &Round<'_>, boot: FirstBoot) -> Result<Material, Error> {
        let read = |authority| self.read_authority(round, authority);
        if boot == FirstBoot::JoinWorker {
            return Ok(Material::Worker(Box::new(
                read(Authority::Kubernetes).await?,
            )));
        }
        let (kubernetes, etcd, front_proxy, (secret, keys)) = futures::try_join!(
            read(Authority::Kubernetes),
            read(Authority::Etcd),
            read(Authority::FrontProxy),
            self.read_material(round, Authority::ServiceAccount),
        )?;
        let service_account = ServiceAccountKeys::from_secret(&keys)
            .map_err(|source| Error::DamagedSecret { secret, source })?;
        Ok(Material::ControlPlane(Box::new(ClusterPki {
            kubernetes,
            etcd,
            front_proxy,
            service_account,
        })))
    }

    async fn create_token(
        &self,
        round: &Round<'_>,
        token: &BootstrapToken,
        machine: &str,
    ) -> Result<(), Error> {
        self.memories.invalidate(round.subject.key);
        let door = endpoint_door(round.subject, round.seen)
            .ok_or_else(|| Error::Gone("the guest has no endpoint any more".to_owned()))?;
        self.guest_api(&door)
            .create_token(token, machine, round.now.as_second() + TOKEN_LIFETIME)
            .await
    }

    /// Takes back a token that turned out not to be needed. One that stays lapses by itself.
    async fn drop_token(&self, round: &Round<'_>, id: &str) {
        let Some(door) = endpoint_door(round.subject, round.seen) else {
            return;
        };
        if let Err(error) = self.guest_api(&door).delete_token(id).await {
            debug!(%error, "needless token not taken back");
        }
    }
}

fn draw_token() -> Result<BootstrapToken, Error> {
    let mut entropy = Zeroizing::new([0_u8; BootstrapToken::ENTROPY]);
    rand::rngs::OsRng.fill_bytes(entropy.as_mut());
    BootstrapToken::from_entropy(entropy.as_ref()).map_err(Error::Minting)
}

/// Metadata of a first-boot Secret that carries a token.
fn annotated(recipe: &UserData, token: &str) -> Value {
    let mut metadata = recipe.metadata.clone();
    metadata["annotations"][labels::SERVER] = json!(server(&recipe.endpoint));
    metadata["annotations"][labels::TOKEN_ID] = json!(token);
    metadata["annotations"][labels::SCRUBBED] = json!("false");
    metadata
}
