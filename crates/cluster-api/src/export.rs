//! Exports a GuestCluster as manifests for Cluster API and its KubeVirt provider (CAPK).
//!
//! VMs are rendered by the planner and then converted. Only fields known to CAPK v0.11 are written,
//! so none is silently pruned.

mod api_version;
mod control_plane;
mod credentials;
mod health;
mod kubeadm;
mod machine;
mod metadata;
mod network;
pub(crate) mod node;
mod unmapped;
mod workers;

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_planner::model::desired::{Desired, Settings, SpecErrors};
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};

use crate::capi;
use crate::import::ImportError;
use crate::import::read::read;
use crate::spec_diff::{self, Path, SavedField};

pub use api_version::ApiVersion;
pub use unmapped::{Handling, Unmapped};

/// Annotations may total 256 KiB, and client-side apply stores an escaped copy of ours.
const MAX_ANNOTATION_BYTES: usize = 96 << 10;

/// Export options.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// Version of Cluster API's own kinds.
    pub api_version: ApiVersion,
    /// The guest's CA Secrets. Without them Cluster API generates new CAs.
    pub cas: Option<&'a [Secret]>,
}

/// The result of an export.
pub struct Export {
    /// The manifests, in the order in which they are applied.
    pub objects: Vec<Value>,
    /// The guest's CA Secrets, if requested. Apply them before the manifests.
    pub secrets: Vec<Secret>,
    /// Settings that are dropped or behave differently.
    pub unmapped: Vec<Unmapped>,
}

/// An export failure.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ExportError {
    /// The spec is invalid.
    #[error(transparent)]
    Spec(#[from] SpecErrors),
    /// A CA Secret is missing.
    #[error(
        "Secret {0} with tls.crt and tls.key not found: wait until the guest's CAs exist, or \
         export without --with-pki"
    )]
    MissingCa(String),
    /// The manifests could not be read back.
    #[error("the manifests cannot be read back: {0}")]
    Unreadable(#[from] ImportError),
    /// The spec could not be serialized.
    #[error("cannot serialize the spec: {0}")]
    Unwritable(String),
}

/// Exports a GuestCluster.
///
/// # Errors
/// If the spec is invalid or a requested CA is missing.
pub fn export(cluster: &GuestCluster, options: &Options<'_>) -> Result<Export, ExportError> {
    let mut desired = Desired::parse(cluster, &Settings::default())?;
    // Nothing would approve certificates or publish keys there.
    desired.security = guestcluster_api::spec::Security::default();
    if desired.image.is_baked() {
        let message = "Cluster API bakes no node image: name one with --image";
        return Err(SpecErrors(vec![message.to_owned()]).into());
    }
    let mut objects = manifests(&desired, &cluster.spec, options.api_version);
    let imported = read(&objects)?;
    let json = |spec: &_| {
        serde_json::to_value(spec).map_err(|error| ExportError::Unwritable(error.to_string()))
    };
    let mut kept = spec_diff::difference(&json(&cluster.spec)?, &json(&imported.spec)?);
    let is_too_large = json!(kept).to_string().len() > MAX_ANNOTATION_BYTES;
    kept.retain(|path, _| !(is_too_large && spec_diff::is_translated(path)));
    annotate(&mut objects[0], &kept);
    let secrets = match options.cas {
        Some(stored) => {
            credentials::bind_admins(cluster, &mut objects);
            credentials::ca_secrets(&desired, stored)?
        }
        None => Vec::new(),
    };
    let issues_new_cas = cluster.status.is_some() && options.cas.is_none();
    kept.retain(|path, field| !unmapped::is_off_by_default(&cluster.spec, path, field));
    let mut unmapped = unmapped::list(&desired, &kept, options.api_version, issues_new_cas);
    unmapped.extend(is_too_large.then(|| unmapped::note(unmapped::TOO_LARGE)));
    Ok(Export {
        objects,
        secrets,
        unmapped,
    })
}

/// Builds all objects except Secrets, with the Cluster first.
fn manifests(desired: &Desired, spec: &GuestClusterSpec, version: ApiVersion) -> Vec<Value> {
    let mut objects = Vec::new();
    let mut later = Vec::new();
    for pool in &desired.pools {
        let template = machine::template(desired, pool, spec.tenant.as_deref());
        let template_ref = name(&template);
        match spec
            .workers
            .iter()
            .find(|worker| pool.role == Role::Worker && worker.name == pool.name)
        {
            None => {
                objects.extend(network::cluster(desired, version));
                later.push(control_plane::kubeadm(
                    desired,
                    pool,
                    &template_ref,
                    version,
                ));
            }
            Some(worker) => {
                later.extend(workers::deployment(
                    desired,
                    pool,
                    &worker.rollout,
                    &template_ref,
                    version,
                ));
            }
        }
        objects.push(template);
        later.push(health::check(desired, pool, version));
    }
    objects.extend(later);
    objects
}

fn annotate(cluster: &mut Value, kept: &BTreeMap<Path, SavedField>) {
    if !kept.is_empty() {
        cluster["metadata"]["annotations"] = json!({ capi::KEPT: json!(kept).to_string() });
    }
}

fn name(object: &Value) -> String {
    object["metadata"]["name"]
        .as_str()
        .unwrap_or_default()
        .to_owned()
}
