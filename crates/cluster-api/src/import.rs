//! Imports Cluster API and CAPK manifests (v1beta1 or v1beta2) as a GuestCluster.
//!
//! Unsupported settings are found by exporting the result again and comparing it with the input.

mod api_server;
mod disks;
mod kubeadm;
mod machine;
mod node;
mod normalize;
mod objects;
pub(crate) mod read;
mod unsupported;
pub(crate) mod validity;
pub(crate) mod value;
mod workers;

use guestcluster_api::spec::GuestCluster;
use serde_json::Value;

pub use objects::ImportError;
pub use unsupported::Unread;

/// The result of an import.
#[derive(Clone, Debug)]
pub struct Import {
    /// The GuestCluster, not yet validated by the API server.
    pub cluster: GuestCluster,
    /// Settings that were not imported.
    pub unread: Vec<Unread>,
}

/// Imports manifests and lists the settings that a GuestCluster cannot express.
///
/// # Errors
/// If objects are missing or cannot be converted.
pub fn import(objects: &[Value]) -> Result<Import, ImportError> {
    let cluster = read::read(objects)?;
    let unread = unsupported::find(objects, &cluster);
    Ok(Import { cluster, unread })
}
