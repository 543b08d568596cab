//! `kubectl guestcluster create`: prints a GuestCluster manifest.

mod existing;
mod security;

use anyhow::{Result, ensure};
use clap::Args;
use guestcluster_planner::model::desired::{Desired, Settings};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::releases::Releases;
use crate::shape::{Shape, prune};
use crate::{manifests, output};

/// Print a GuestCluster manifest.
///
/// Needs no cluster and creates nothing: pipe the result to `kubectl apply -f -`. The manifest is
/// validated against the CRD. It has only what your flags set, and `security.hardened`.
///
/// Without --class or --no-hardening, it looks for a guest of that name for up to three seconds. If
/// there is one, the manifest keeps its hardened, networkPolicies, kubeletCertificates,
/// fixedAddresses, encryptionAtRest and issuer. OIDC and group bindings come only from the flags.
/// The API server's warnings, and the disks that applying it would delete, go to stderr.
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
    #[command(flatten)]
    shape: Shape,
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
    let has_size = options
        .shape
        .workers
        .iter()
        .any(|pool| !pool["size"].is_null());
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
    if !options.security.hardens(&manifest["spec"]) {
        return options.output.print(&manifest);
    }
    if let Some(guest) =
        existing::read(connection, options.namespace.as_deref(), &options.new_name).await
    {
        eprintln!("note: {}", security::keep(&guest, &mut manifest["spec"]));
        prune(&mut manifest);
        existing::show_cost(connection, guest, manifest.clone()).await;
    } else {
        eprintln!(
            "note: unlike a default guest, this one is hardened, and refuses privileged Pods. To leave that out, add --no-hardening"
        );
    }
    options.output.print(&manifest)
}

fn manifest(options: &Options) -> Value {
    let mut manifest = options
        .shape
        .manifest(options.namespace.as_deref(), &options.new_name);
    let (spec, class) = (&mut manifest["spec"], options.class.as_ref());
    let explicit = class.map(|_| options.shape.explicit_fields());
    spec["classRef"] = json!({ "name": class, "explicit": explicit });
    spec["version"] = json!(options.version);
    spec["image"] = json!({ "registry": options.image });
    options.security.add_to(spec);
    prune(&mut manifest);
    manifest
}
