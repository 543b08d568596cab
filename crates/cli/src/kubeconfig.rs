//! `kubectl guestcluster kubeconfig`: prints or merges an administrator's kubeconfig for a guest.

mod exchange;
mod file;
mod merge;
mod oidc;
#[cfg(test)]
mod tests;
mod text;

use std::path::PathBuf;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Args;
use guestcluster_api::names::secrets;
use guestcluster_pki::{
    CertificateAuthority, ClientProfile, KUBECONFIG_KEY, Kubeconfig, KubeconfigFacts, SecretData,
    Validity,
};
use guestcluster_planner::model::desired::Identity;
use guestcluster_runtime::clock::now;
use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::{Api, ResourceExt};

use crate::connection::{Connection, is_forbidden, server_error};
use crate::guests::{self, object_name};
use crate::output::{self, Document};
use guestcluster_planner::model::resolved::ResolvedGuest;
use merge::Access;

const DEFAULT_TTL: SignedDuration = SignedDuration::from_hours(8);

/// Print an administrator's kubeconfig for a guest, or merge it into yours.
///
/// The certificate is new and short-lived. If you may not read the guest's CA Secret, the guest itself
/// issues it, so you must be able to reach its API and to read the Secret NAME-kubeconfig.
///
/// A file that receives the key gets mode 600, also through a redirection.
///
/// A merge keeps your other entries and comments, or refuses the file. If
/// any file in `$KUBECONFIG` uses the name, or the guest was recreated, the new entries get a suffix
/// such as -2. A refresh finds renamed entries, and keeps a namespace, proxy or server that you set.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_parser = object_name)]
    name: String,
    /// Namespace of the GuestCluster; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// Lifetime of the certificate, from 1m to 8760h; default: 8h. The guest issues none below 10m.
    #[arg(long, value_name = "DURATION", value_parser = ttl)]
    ttl: Option<SignedDuration>,
    /// Use the shared certificate of the Secret NAME-kubeconfig, which lasts up to a year.
    #[arg(long, conflicts_with_all = ["ttl", "oidc"])]
    shared: bool,
    /// Sign in through the guest's OIDC provider with kubelogin. The result holds no secret.
    #[arg(long, conflicts_with = "ttl")]
    oidc: bool,
    /// A further scope to ask the provider for, such as groups. Repeatable.
    #[arg(long, value_name = "SCOPE", requires = "oidc")]
    oidc_scope: Vec<String>,
    /// Add or refresh a context in your kubeconfig. The current context stays.
    #[arg(long, conflicts_with = "output")]
    merge: bool,
    /// Like --merge, for this file.
    #[arg(long, value_name = "FILE", conflicts_with = "output")]
    merge_into: Option<PathBuf>,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "yaml")]
    output: Document,
}

fn ttl(text: &str) -> Result<SignedDuration, &'static str> {
    let allowed = SignedDuration::from_mins(1)..=SignedDuration::from_hours(8760);
    text.parse()
        .ok()
        .filter(|ttl| allowed.contains(ttl))
        .ok_or("expected a duration from 1m to 8760h")
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let (client, default_namespace) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default_namespace);
    let cluster = guests::get(&client, namespace, &options.name).await?;
    if options.oidc {
        return deliver(
            connection,
            options,
            &oidc::access(&cluster, &options.oidc_scope)?,
        );
    }
    let secrets = Api::namespaced(client, namespace);
    let text = if options.shared {
        shared(&secrets, &options.name).await?
    } else {
        credentials(&secrets, &cluster, options.ttl.unwrap_or(DEFAULT_TTL)).await?
    };
    let expiry = Timestamp::from_second(KubeconfigFacts::read(&text)?.client.not_after())?;
    ensure!(
        expiry > now(),
        "the certificate expired at {expiry}: see the guest's CertificatesReady condition"
    );
    let access = Access::parse(
        &text,
        format!("{namespace}/{}", options.name),
        Identity::of(&cluster).uid,
    )?;
    eprintln!("The certificate expires at {expiry}");
    deliver(connection, options, &access)
}

fn deliver(connection: &Connection, options: &Options, access: &Access) -> Result<()> {
    let files = match &options.merge_into {
        Some(file) => vec![file.clone()],
        None if options.merge => connection.files(),
        None => {
            if access.has_key() {
                output::make_stdout_private()?;
            }
            return options.output.print(&access.document());
        }
    };
    let (file, context) = file::merge(&files, access)?;
    println!("Saved context {context} in {}", file.display());
    Ok(())
}

/// Returns a kubeconfig with a new certificate.
async fn credentials(
    api: &Api<Secret>,
    cluster: &ResolvedGuest,
    ttl: SignedDuration,
) -> Result<String> {
    let name = &cluster.name_any();
    let see = format!("see `kubectl guestcluster describe {name}`");
    let endpoint = cluster
        .status
        .as_ref()
        .and_then(|status| status.endpoint.as_ref());
    let endpoint =
        endpoint.with_context(|| format!("GuestCluster {name} has no endpoint yet: {see}"))?;
    // Without it, the operator is too old to have bound a group of its own.
    let group = cluster
        .status
        .as_ref()
        .and_then(|status| status.credentials.as_ref()?.admin_group.as_deref());
    let ca = secrets::ca(name);
    let obstacle = match api.get_opt(&ca).await {
        Ok(Some(secret)) => match issue(&data(secret), name, group, endpoint, ttl) {
            Ok(text) => return Ok(text),
            Err(error) => format!("Secret {ca} is invalid ({error})"),
        },
        Ok(None) => format!("Secret {ca} does not exist"),
        Err(error) if is_forbidden(&error) => format!("you may not read Secret {ca}"),
        Err(error) => return Err(server_error(error)),
    };
    ensure!(
        ttl >= exchange::MIN_TTL,
        "--ttl must be at least 10m, because {obstacle}"
    );
    let shared = shared(api, name).await?;
    exchange::short_lived(&shared, name, ttl).await.with_context(|| {
        format!(
            "{obstacle}, and the guest at {endpoint} issued no certificate (--shared needs neither, \
             but lasts up to a year)"
        )
    })
}

async fn shared(api: &Api<Secret>, name: &str) -> Result<String> {
    let stored = secrets::kubeconfig(name);
    let see = format!("see `kubectl guestcluster describe {name}`");
    let secret = match api.get_opt(&stored).await {
        Err(error) if is_forbidden(&error) => {
            bail!("you may not read Secret {stored}: ask for a RoleBinding to the Role {stored}")
        }
        result => result
            .map_err(server_error)?
            .ok_or_else(|| anyhow!("Secret {stored} does not exist: {see}"))?,
    };
    Ok(String::from_utf8_lossy(data(secret).get(KUBECONFIG_KEY).unwrap_or_default()).into_owned())
}

fn data(secret: Secret) -> SecretData {
    secret
        .data
        .into_iter()
        .flatten()
        .map(|(key, value)| (key, value.0))
        .collect()
}

fn issue(
    ca: &SecretData,
    cluster: &str,
    group: Option<&str>,
    endpoint: &str,
    ttl: SignedDuration,
) -> Result<String> {
    let ca = CertificateAuthority::from_secret(ca)?;
    let validity = Validity::starting(now().as_second(), ttl.as_secs());
    let kubeconfig = Kubeconfig {
        cluster,
        server: &format!("https://{endpoint}"),
        ca: ca.certificate(),
        credentials: &ca.issue_client_in(
            group.or(ClientProfile::Admin.organization()),
            ClientProfile::Admin,
            validity,
        )?,
    };
    Ok(kubeconfig.render()?.expose().to_owned())
}
