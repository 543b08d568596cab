//! `kubectl guestcluster export`: converts a GuestCluster to Cluster API manifests.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use clap::{Args, ValueEnum};
use guestcluster_api::names;
use guestcluster_api::spec::{EndpointType, GuestCluster};
use guestcluster_cluster_api::export::{self, ApiVersion, Export, Handling};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::error::is_absent;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::{Secret, Service};
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use crate::connection::Connection;
use crate::manifests;

/// Print a GuestCluster as Cluster API manifests.
///
/// The manifests need Cluster API v1.12 or later and CAPK v0.11. They go to stdout; settings that
/// cannot be exported go to stderr, each with a workaround. Read-only: no machine is moved.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_name = "NAME", required_unless_present = "filename")]
    name: Option<String>,
    /// Namespace of the GuestCluster; default: from the context or the file.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Target namespace of the manifests. Required with NAME; with --filename, use -n.
    ///
    /// It must differ from the guest's namespace, where Cluster API would take over the CA Secrets.
    #[arg(long, value_name = "NAME", conflicts_with = "filename")]
    to_namespace: Option<String>,
    /// Export every GuestCluster in a YAML or JSON file, a directory or stdin (`-`). Repeatable.
    /// Needs no cluster.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["name", "with_pki"])]
    filename: Vec<PathBuf>,
    /// Node image in a registry, for a guest without spec.image.
    #[arg(long)]
    image: Option<String>,
    /// API version of the Cluster API objects; v1beta1 is for older tools.
    #[arg(long, value_name = "VERSION", default_value = "v1beta2")]
    api_version: Version,
    /// Include the guest's CAs and private keys, so that the new cluster reuses them. Anyone who
    /// reads the output gains full access to the guest.
    #[arg(long)]
    with_pki: bool,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "yaml")]
    output: Output,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Version {
    V1beta1,
    V1beta2,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// YAML documents.
    Yaml,
    /// A list of objects.
    Json,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    let (mut clusters, cas) = if let Some(name) = &options.name {
        let (client, default_namespace) = connection.open().await?;
        let (cluster, cas) = from_cluster(client, &default_namespace, options, name).await?;
        (vec![cluster], cas)
    } else {
        let namespace = options.namespace.as_deref();
        (
            manifests::guest_clusters(&options.filename, namespace)?,
            None,
        )
    };
    let export_options = export::Options {
        api_version: match options.api_version {
            Version::V1beta1 => ApiVersion::V1Beta1,
            Version::V1beta2 => ApiVersion::V1Beta2,
        },
        cas: cas.as_deref(),
    };
    let mut exports = Vec::new();
    for cluster in &mut clusters {
        if cluster.spec.image.is_baked() {
            cluster.spec.image.registry.clone_from(&options.image);
        }
        let export = export::export(cluster, &export_options);
        exports.push(export.with_context(|| format!("cannot export {}", cluster.name_any()))?);
    }
    if options.with_pki {
        crate::output::make_stdout_private()?;
    }
    print!("{}", render(&exports, options.output)?);
    for (cluster, export) in clusters.iter().zip(&exports) {
        if clusters.len() > 1 {
            eprintln!("# GuestCluster {}", NamespacedName::of(cluster));
        }
        print_notes(export);
    }
    Ok(())
}

fn print_notes(export: &Export) {
    for setting in &export.unmapped {
        let prefix = match setting.fate {
            Handling::Annotation => "not exported",
            Handling::Otherwise => "note",
        };
        eprintln!("# {prefix}: {setting}");
    }
}

async fn from_cluster(
    client: Client,
    default_namespace: &str,
    options: &Options,
    name: &str,
) -> anyhow::Result<(GuestCluster, Option<Vec<Secret>>)> {
    let namespace = options.namespace.as_deref().unwrap_or(default_namespace);
    let to = options.to_namespace.as_deref();
    let Some(to) = to.filter(|to| *to != namespace) else {
        bail!(
            "set --to-namespace to a namespace other than {namespace}: there, Cluster API would \
             take over the CA Secrets of guest {name} and delete them with its Cluster"
        );
    };
    let clusters: Api<GuestCluster> = Api::namespaced(client.clone(), namespace);
    let mut cluster = clusters
        .get(name)
        .await
        .map_err(|error| explain(error, &format!("GuestCluster {name}"), namespace))?;
    // All machines of an export are new, so only an upgrade or a restore holds an edit back.
    if let Some(status) = &mut cluster.status {
        status.revision = None;
    }
    cluster.spec = Arc::unwrap_or_clone(ResolvedGuest::new(cluster.clone()).running);
    // The spec is merged with its class now.
    if let Some(status) = &mut cluster.status {
        status.class = None;
    }
    release_adopted_endpoint(&Api::namespaced(client.clone(), namespace), &mut cluster).await;
    let cas = if options.with_pki {
        Some(ca_secrets(client, namespace, name).await?)
    } else {
        None
    };
    cluster.metadata.namespace = Some(to.to_owned());
    Ok((cluster, cas))
}

/// An adopted guest's host is the address of CAPK's Service, which a new Cluster cannot have. If that
/// Service cannot be read, the export's notes say what to change.
async fn release_adopted_endpoint(services: &Api<Service>, cluster: &mut GuestCluster) {
    let name = format!("{}-lb", cluster.name_any());
    let endpoint = &mut cluster.spec.control_plane.endpoint;
    if endpoint.type_ == EndpointType::External
        && let Some(host) = &endpoint.host
        && let Ok(service) = services.get(&name).await
    {
        let service = json!(service);
        let ingress = &service["status"]["loadBalancer"]["ingress"][0];
        if ingress["ip"] == *host || ingress["hostname"] == *host {
            (endpoint.type_, endpoint.host) = (EndpointType::LoadBalancer, None);
        } else if service["spec"]["clusterIP"] == *host {
            (endpoint.type_, endpoint.host) = (EndpointType::ClusterIp, None);
        }
    }
}

async fn ca_secrets(client: Client, namespace: &str, cluster: &str) -> anyhow::Result<Vec<Secret>> {
    let secrets: Api<Secret> = Api::namespaced(client, namespace);
    let mut found = Vec::new();
    for name in [
        names::secrets::ca(cluster),
        names::secrets::etcd(cluster),
        names::secrets::proxy(cluster),
        names::secrets::service_account(cluster),
    ] {
        let secret = secrets
            .get(&name)
            .await
            .map_err(|error| explain(error, &format!("Secret {name}"), namespace))?;
        found.push(secret);
    }
    Ok(found)
}

/// Adds the next step to a get error.
fn explain(error: kube::Error, object: &str, namespace: &str) -> anyhow::Error {
    match &error {
        kube::Error::Api(_) if is_absent(&error) => {
            anyhow!("{object} not found in namespace {namespace}: check -n and --context")
        }
        kube::Error::Api(status) if status.is_forbidden() => {
            anyhow!(
                "reading {object} in namespace {namespace} is forbidden: request RBAC permission"
            )
        }
        kube::Error::Api(_) => anyhow!("cannot get {object}: {error}"),
        _ => anyhow!(error).context("cannot reach the cluster: see `kubectl cluster-info`"),
    }
}

/// CA Secrets come first, because KubeadmControlPlane generates any that are missing.
fn render(exports: &[Export], output: Output) -> anyhow::Result<String> {
    let mut objects = Vec::new();
    for export in exports {
        for secret in &export.secrets {
            objects.push(serde_json::to_value(secret)?);
        }
        objects.extend(export.objects.iter().cloned());
    }
    if output == Output::Json {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
        return Ok(format!("{list:#}\n"));
    }
    let mut text = String::new();
    for object in &objects {
        text.push_str("---\n");
        text.push_str(&guestcluster_yaml::to_string(object)?);
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use std::slice::from_ref;

    use clap::FromArgMatches as _;
    use http::StatusCode;
    use serde_json::Value;

    use super::*;
    use crate::connection::fake;

    fn parse(text: &str) -> Option<GuestCluster> {
        serde_saphyr::from_str(text).ok()
    }

    fn options(arguments: &[&str]) -> Options {
        let command = Options::augment_args(clap::Command::new("export").no_binary_name(true));
        Options::from_arg_matches(&command.get_matches_from(arguments)).unwrap()
    }

    fn production() -> GuestCluster {
        let mut cluster = parse(include_str!("../../../examples/production.yaml")).unwrap();
        cluster.spec.image.registry = Some("registry.example.com/guest/node:v1.36.3".to_owned());
        cluster
    }

    /// An infrastructure cluster with the guest `prod` in the namespace `tenant-a`.
    fn infrastructure() -> Client {
        let mut cluster = production();
        cluster.metadata.name = Some("prod".to_owned());
        cluster.metadata.namespace = Some("tenant-a".to_owned());
        let (client, _) = fake::client(move |request| {
            let (_, name) = request.rsplit_once('/').unwrap();
            let secret = json!({
                "metadata": { "name": name.trim_end_matches('?') },
                "data": { "tls.crt": "eA==", "tls.key": "eA==" },
            });
            let is_secret = request.contains("/secrets/");
            (
                StatusCode::OK,
                if is_secret { secret } else { json!(cluster) },
            )
        });
        client
    }

    #[tokio::test]
    async fn exports_into_target_namespace() {
        let options = options(&["prod", "--to-namespace", "capi", "--with-pki"]);
        let read = from_cluster(infrastructure(), "tenant-a", &options, "prod").await;
        let (cluster, cas) = read.unwrap();
        let export_options = export::Options {
            cas: cas.as_deref(),
            ..export::Options::default()
        };
        let export = export::export(&cluster, &export_options).unwrap();
        let list: Value =
            serde_json::from_str(&render(from_ref(&export), Output::Json).unwrap()).unwrap();
        let objects = list["items"].as_array().unwrap();
        assert!(objects.len() > 8);
        for object in objects {
            assert_eq!(
                object["metadata"]["namespace"], "capi",
                "{}",
                object["kind"]
            );
        }
    }

    #[tokio::test]
    async fn exports_an_edit_that_waits() {
        let mut stored = json!(production());
        stored["status"] = json!({ "revision": { "spec": stored["spec"].to_string() } });
        stored["spec"]["controlPlane"]["apiServer"] = json!({ "extraArgs": { "v": "4" } });
        let has_edit = |own: &GuestCluster| {
            own.spec
                .control_plane
                .api_server
                .extra_args
                .contains_key("v")
        };
        assert!(!has_edit(&{
            let mut own: GuestCluster = serde_json::from_value(stored.clone()).unwrap();
            own.spec = (*ResolvedGuest::new(own.clone()).running).clone();
            own
        }));
        let (client, _) = fake::client(move |_| (StatusCode::OK, stored.clone()));
        let options = options(&["prod", "--to-namespace", "capi"]);
        let read = from_cluster(client, "tenant-a", &options, "prod").await;
        assert!(has_edit(&read.unwrap().0));
    }

    #[tokio::test]
    async fn rejects_export_into_own_namespace() {
        for arguments in [&["prod"][..], &["prod", "--to-namespace", "tenant-a"]] {
            let read =
                from_cluster(infrastructure(), "tenant-a", &options(arguments), "prod").await;
            let reason = read.unwrap_err().to_string();
            assert!(reason.starts_with("set --to-namespace"), "{reason}");
        }
    }

    fn example() -> Export {
        let cluster = production();
        let export = export::export(&cluster, &export::Options::default());
        export.map_err(|error| error.to_string()).unwrap()
    }

    fn documents(text: &str) -> Vec<Value> {
        let parts = text.split("---\n").filter(|part| !part.is_empty());
        parts
            .map(|part| serde_saphyr::from_str(part).unwrap())
            .collect()
    }

    #[test]
    fn output_round_trips() {
        let export = example();
        let yaml = render(from_ref(&export), Output::Yaml).unwrap();
        assert_eq!(documents(&yaml), export.objects);
        let json: Value =
            serde_json::from_str(&render(from_ref(&export), Output::Json).unwrap()).unwrap();
        assert_eq!(json["items"], json!(export.objects));
    }

    #[test]
    fn omits_secrets_by_default() {
        let export = example();
        let yaml = render(from_ref(&export), Output::Yaml).unwrap();
        assert!(!yaml.contains("kind: Secret"));
    }
}
