//! `kubectl guestcluster create`: prints a GuestCluster manifest.

mod existing;
mod security;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use guestcluster_api::GuestCluster;
use guestcluster_planner::Desired;
use guestcluster_planner::desired::Settings;
use kube::Resource;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::releases::Releases;
use crate::{manifests, output};

/// Print a GuestCluster manifest.
///
/// Needs no cluster and creates nothing: pipe the result to `kubectl apply -f -`. The manifest is
/// validated against the CRD, and omits what you leave at its default.
///
/// Without --class or --no-hardening, it looks for a guest of that name for up to three seconds. If
/// there is one, the manifest keeps its hardened, networkPolicies, kubeletCertificates,
/// fixedAddresses, encryptionAtRest and issuer. OIDC and group bindings come only from the flags.
/// `--kubeconfig /dev/null` skips the lookup.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_name = "NAME")]
    new_name: String,
    /// Namespace; default: left to kubectl.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// GuestClusterClass that provides the version, image and machine sizes.
    #[arg(long, value_name = "NAME")]
    class: Option<String>,
    /// Kubernetes version, such as v1.36.3, or v1.36 for its newest patch. With --class, this pins the version.
    #[arg(long, required_unless_present = "class")]
    version: Option<String>,
    /// Node image in a registry, with a tag or digest. Default: the operator bakes one.
    #[arg(long, conflicts_with = "class")]
    image: Option<String>,
    /// Availability profile.
    #[arg(long, value_parser = ["Production", "Lab"])]
    profile: Option<String>,
    /// Where workloads run.
    #[arg(long, value_parser = ["Dedicated", "Converged"])]
    topology: Option<String>,
    /// Number of control-plane machines.
    #[arg(long, value_name = "COUNT")]
    control_plane_replicas: Option<u32>,
    /// A worker pool; SIZE is one of the class's. Repeatable. Default: general=3, or none
    /// with `--topology Converged`, which a Converged class needs too.
    #[arg(long, value_name = "[POOL=]COUNT[:SIZE]", value_parser = pool)]
    workers: Vec<Value>,
    /// vCPUs of each machine that runs workloads.
    #[arg(long, value_name = "COUNT")]
    cpu: Option<u32>,
    /// Memory of each machine that runs workloads, such as 16Gi.
    #[arg(long, value_name = "QUANTITY")]
    memory: Option<String>,
    /// Use no dedicated CPUs, for hosts without the CPU manager.
    #[arg(long)]
    shared_cpu: bool,
    /// StorageClass of the root disks.
    #[arg(long, value_name = "NAME")]
    storage_class: Option<String>,
    /// How the guest's API is exposed, such as LoadBalancer, NodePort or ClusterIP.
    #[arg(long, value_name = "TYPE")]
    endpoint_type: Option<String>,
    /// DNS name or IP address of the guest's API.
    #[arg(long, value_name = "HOST")]
    endpoint_host: Option<String>,
    #[command(flatten)]
    security: security::Security,
    #[command(flatten)]
    releases: Releases,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "yaml")]
    output: output::Document,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let has_size = options.workers.iter().any(|pool| !pool["size"].is_null());
    ensure!(
        options.class.is_some() || !has_size,
        "a SIZE in --workers needs --class: use --cpu and --memory instead"
    );
    let mut manifest = manifest(options);
    // A class has its own patches, and an image contains one.
    if let (Some(version), None, None) = (&options.version, &options.class, &options.image) {
        manifest["spec"]["version"] = options.releases.resolve(version).await?.into();
    }
    let cluster = manifests::admit(manifest.clone())?;
    if options.class.is_none() {
        Desired::parse(&cluster, &Settings::default())?;
    }
    if options.security.hardens(&manifest["spec"])
        && let Some(guest) =
            existing::read(connection, options.namespace.as_deref(), &options.new_name).await
    {
        eprintln!("note: {}", security::keep(&guest, &mut manifest["spec"]));
        prune(&mut manifest);
    }
    options.output.print(&manifest)
}

fn pool(text: &str) -> Result<Value> {
    let (name, rest) = text.split_once('=').unwrap_or(("general", text));
    let (count, size) = rest
        .split_once(':')
        .map_or((rest, None), |(count, size)| (count, Some(size)));
    let replicas: u32 = count
        .parse()
        .context("expected a pool such as 3, gpu=2 or gpu=2:large")?;
    Ok(json!({ "name": name, "replicas": replicas, "size": size }))
}

fn manifest(options: &Options) -> Value {
    let is_converged = options.topology.as_deref() == Some("Converged");
    let machine = |runs_workloads: bool| {
        json!({
            "cpu": options.cpu.filter(|_| runs_workloads),
            "memory": options.memory.as_ref().filter(|_| runs_workloads),
            "dedicatedCPU": options.shared_cpu.then_some(false),
            "rootDisk": { "storageClassName": options.storage_class },
        })
    };
    let mut workers = options.workers.clone();
    if workers.is_empty() && !is_converged {
        workers.push(json!({ "name": "general", "replicas": 3 }));
    }
    for pool in &mut workers {
        pool["machine"] = machine(true);
    }
    let explicit = options
        .class
        .as_ref()
        .map(|_| explicit_fields(options, &workers));
    let mut manifest = json!({
        "apiVersion": GuestCluster::api_version(&()),
        "kind": GuestCluster::kind(&()),
        "metadata": { "name": options.new_name, "namespace": options.namespace },
        "spec": {
            "classRef": { "name": options.class, "explicit": explicit },
            "version": options.version,
            "image": { "registry": options.image },
            "profile": options.profile,
            "topology": options.topology,
            "controlPlane": {
                "replicas": options.control_plane_replicas,
                "machine": machine(is_converged),
                "endpoint": { "type": options.endpoint_type, "host": options.endpoint_host },
            },
            "workers": workers,
        },
    });
    options.security.add_to(&mut manifest["spec"]);
    prune(&mut manifest);
    manifest
}

/// A class would otherwise win over a flag that has the schema's default value.
fn explicit_fields(options: &Options, workers: &[Value]) -> Vec<String> {
    let mut fields = vec![
        ("profile".to_owned(), options.profile.is_some()),
        ("topology".to_owned(), options.topology.is_some()),
        (
            "controlPlane.endpoint.type".to_owned(),
            options.endpoint_type.is_some(),
        ),
    ];
    let pools = workers
        .iter()
        .filter_map(|pool| Some(format!("workers[{}]", pool["name"].as_str()?)));
    for pool in pools.chain(workers.is_empty().then(|| "controlPlane".to_owned())) {
        fields.push((format!("{pool}.machine.cpu"), options.cpu.is_some()));
        fields.push((format!("{pool}.machine.memory"), options.memory.is_some()));
    }
    fields
        .into_iter()
        .filter_map(|(path, is_set)| is_set.then_some(path))
        .collect()
}

/// Removes nulls and empty containers. Returns whether anything is left.
fn prune(value: &mut Value) -> bool {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| prune(field));
            !fields.is_empty()
        }
        Value::Array(items) => {
            items.retain_mut(prune);
            !items.is_empty()
        }
        scalar => !scalar.is_null(),
    }
}
