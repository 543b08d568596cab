//! Writes user-data Secrets, and scrubs their keys and token after bootstrap.

use std::net::SocketAddrV4;

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_bootstrap::{
    Options, OtherGeneration, Secrets, TOKEN_LIFETIME, USER_DATA_KEY, join_token, render, scrubbed,
    sending_database,
};
use guestcluster_pki::{BootstrapToken, ClusterPki};
use guestcluster_planner::facts::endpoint::server;
use guestcluster_planner::manifests::files_digest;
use guestcluster_planner::model::action::{CaKind, FirstBoot, UserData, VersionedRef};
use guestcluster_planner::model::keys::Keys;
use guestcluster_planner::model::version::is_minor_upgrade;
use guestcluster_runtime::error::{Class, Classify};
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
use serde_json::{Value, json};
use tracing::debug;
use zeroize::Zeroizing;

use super::credentials::Credentials;
use super::machine_config::{machine_config, render_error, restart_config};
use super::objects::Objects;
use crate::controllers::guest_cluster::credentials::KeySecrets;
use crate::controllers::guest_cluster::guest_clients::GuestWriter;
use crate::controllers::guest_cluster::node_files::bootstrap_options;
use crate::controllers::guest_cluster::restore::server::set_snapshot;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::error::Error;
use crate::secrets::body::secret_body;

const OPAQUE: &str = "Opaque";

/// Creates a machine's user-data Secret. Unless the machine waits for its turn, the join token is
/// created first.
pub(super) async fn write_user_data(
    credentials: Credentials<'_>,
    guest: GuestWriter<'_>,
    request: &UserData,
    state: &mut ClusterState,
) -> Result<(), Error> {
    let run = credentials.objects.run;
    let config = machine_config(run.scope.desired, request)?;
    let token = generate_token()?;
    let mut options = machine_options(credentials, request).await?;
    let (ca, pki);
    let secrets = if request.boot == FirstBoot::JoinWorker {
        ca = credentials.read_ca(CaKind::Kubernetes).await?;
        Secrets::Worker {
            ca: ca.certificate(),
            token: &token,
        }
    } else {
        pki = add_keys(credentials, request, &mut options).await?;
        Secrets::ControlPlane {
            pki: &pki,
            token: &token,
        }
    };
    let user_data = render(&config, &options, &secrets)
        .map_err(|error| render_error(&request.machine, &error))?;
    let joins = request.boot != FirstBoot::Init && !request.waits();
    if joins {
        let is_member = request.boot == FirstBoot::JoinControlPlane;
        prepare_join(guest, &token, &request.machine, is_member, state).await?;
    }
    let mut metadata = secret_metadata(request, token.id());
    metadata["annotations"][labels::CREATED_AT] = json!(run.now.to_string());
    let pool = run.scope.desired.pool(&request.pool);
    if let Some(digest) = pool.and_then(|pool| files_digest(pool, &options.files)) {
        metadata["annotations"][labels::FILES_DIGEST] = json!(digest);
    }
    let created = credentials
        .create_secret(&metadata, OPAQUE, &user_data.to_secret())
        .await;
    let is_unused = match &created {
        Ok(is_new) => !is_new,
        // After any other error, the Secret may exist.
        Err(error) => matches!(error.class(), Class::Denied | Class::Rejected),
    };
    if is_unused && joins {
        // Best effort: the token expires anyway.
        let deletion = guest.write(state, async |api| api.delete_token(token.id()).await);
        if let Err(error) = deletion.await {
            debug!(%error, "cannot delete unused bootstrap token");
        }
    }
    created.map(drop)
}

/// Creates the token that a waiting machine has booted with.
pub(super) async fn issue_token(
    credentials: Credentials<'_>,
    guest: GuestWriter<'_>,
    machine: &str,
    role: Role,
    state: &mut ClusterState,
) -> Result<(), Error> {
    let (run, name) = (credentials.objects.run, names::user_data_secret(machine));
    let data = credentials
        .secrets
        .read(&run.scope.key.namespace, &name)
        .await?;
    let token = data.get(USER_DATA_KEY).and_then(join_token);
    let token = token.ok_or_else(|| Error::Gone(format!("Secret {name} has no join token")))?;
    prepare_join(guest, &token, machine, role == Role::ControlPlane, state).await
}

/// Replaces a machine's user-data with a version without secrets. With a restore's `server`, the
/// machine sends its etcd database there when it boots.
pub(crate) async fn write_restart_user_data(
    objects: Objects<'_>,
    machine: &str,
    role: Role,
    secret: &VersionedRef,
    server: Option<SocketAddrV4>,
) -> Result<(), Error> {
    let run = objects.run;
    let config = restart_config(run, machine, role)?;
    let user_data = match server {
        Some(server) => sending_database(&config, server),
        None => scrubbed(&config),
    };
    let user_data = user_data.map_err(|error| render_error(machine, &error))?;
    let mut metadata = json!({
        "name": secret.name,
        "uid": secret.uid,
        "resourceVersion": secret.resource_version,
        "annotations": { labels::SCRUBBED: "true" },
    });
    if let Some(restore) = run.status.restore.as_ref().filter(|_| server.is_some()) {
        metadata["annotations"][labels::RESTORE] = json!(restore.request.id.to_string());
    }
    // Server-side apply drops omitted fields.
    let previous = run.observed.secrets.get(&secret.name);
    if let Some(server) = previous.and_then(|secret| secret.server.as_ref()) {
        metadata["annotations"][labels::SERVER] = json!(server);
    }
    let data = user_data.to_secret();
    let body = secret_body(metadata, OPAQUE, &data);
    let api = objects.api::<PartialObjectMeta<Secret>>();
    let written = objects.infra.writer.apply(&api, &body).await?;
    objects.record_write(&written);
    Ok(())
}

async fn machine_options(
    credentials: Credentials<'_>,
    request: &UserData,
) -> Result<Options, Error> {
    let Objects { infra, run, .. } = credentials.objects;
    let desired = run.scope.desired;
    let pool = desired
        .pool(&request.pool)
        .ok_or_else(|| Error::Gone(format!("pool {} does not exist", request.pool)))?;
    // If a source has changed since the plan, the next check reports it.
    let options = bootstrap_options(infra, desired, pool, Some(&request.endpoint.0)).await?;
    let mut options = options.map_err(Error::Gone)?;
    set_snapshot(&mut options, run, &request.machine)?;
    options.waits_for_turn = request.waits();
    options.require_matching_kubeadm =
        request.boot == FirstBoot::JoinControlPlane && is_minor_upgrade(desired, run.observed);
    if request.boot != FirstBoot::Init {
        let service = run
            .observed
            .services
            .get(&names::endpoint_service(&desired.identity.name));
        let ip = service.and_then(|service| service.cluster_ip.as_ref());
        options.cluster_ip_probe =
            ip.and_then(|ip| format!("{ip}:{}", desired.endpoint().port).parse().ok());
    }
    Ok(options)
}

/// Returns a control-plane machine's CAs, and adds its other keys to `options`.
async fn add_keys(
    credentials: Credentials<'_>,
    request: &UserData,
    options: &mut Options,
) -> Result<ClusterPki, Error> {
    let (run, secrets) = (
        credentials.objects.run,
        KeySecrets::read(credentials).await?,
    );
    let (pki, api_server) = (secrets.pki(false)?, &mut options.api_server);
    if api_server.encryption_at_rest {
        let (key, others) = secrets.encryption_keys()?;
        (api_server.encryption_key, api_server.decryption_keys) = (Some(key), others);
    }
    let keys = Keys::parse(request.metadata["labels"][labels::KEYS].as_str());
    if let Some(generation) = keys.other {
        let other = OtherGeneration::between(
            &pki,
            &secrets.pki(true)?,
            keys.signing < generation,
            run.now.as_second(),
        );
        let other = options
            .other_generation
            .insert(other.map_err(Error::Minting)?);
        let mut flags = run
            .scope
            .desired
            .control_plane
            .controller_manager
            .extra_args
            .keys();
        other.has_custom_signer =
            flags.any(|flag| flag.starts_with("cluster-signing-") && flag.ends_with("-cert-file"));
    }
    Ok(pki)
}

/// Creates what a joining machine needs in the guest.
async fn prepare_join(
    guest: GuestWriter<'_>,
    token: &BootstrapToken,
    machine: &str,
    is_control_plane: bool,
    state: &mut ClusterState,
) -> Result<(), Error> {
    let expires = guest.run.now.as_second() + TOKEN_LIFETIME;
    let write = guest.write(state, async |api| {
        api.ensure_join_access().await?;
        if is_control_plane {
            api.ensure_kubelet_access().await?;
        }
        api.create_token(token, machine, expires).await?;
        if let Err(error) = api.sign_cluster_info(token).await {
            debug!(%error, "leaving the token's signature to kube-controller-manager");
        }
        Ok(())
    });
    write.await
}

fn generate_token() -> Result<BootstrapToken, Error> {
    let mut entropy = Zeroizing::new([0_u8; BootstrapToken::ENTROPY]);
    UnwrapErr(SysRng).fill_bytes(entropy.as_mut());
    BootstrapToken::from_entropy(entropy.as_ref()).map_err(Error::Minting)
}

fn secret_metadata(request: &UserData, token: &str) -> Value {
    let mut metadata = request.metadata.clone();
    metadata["annotations"][labels::SERVER] = json!(server(&request.endpoint));
    metadata["annotations"][labels::TOKEN_ID] = json!(token);
    metadata["annotations"][labels::SCRUBBED] = json!("false");
    metadata
}
