//! Holds a join back until the machine's token is issued.

use guestcluster_pki::BootstrapToken;
use serde_json::Value;

use crate::cloud_config::File;
use crate::files::KUBEADM_CONFIG;
use crate::{MachineConfig, Options, Role, Secrets};

const SCRIPT: &str = "/run/guestcluster/wait-for-api";
const ARGUMENTS: &str = "/run/guestcluster/turn";

/// Returns the files with which the bootstrap script waits for its turn, and for its own API server.
pub(crate) fn files(config: &MachineConfig, options: &Options, secrets: &Secrets<'_>) -> Vec<File> {
    let (Secrets::ControlPlane { token, .. } | Secrets::Worker { token, .. }) = secrets;
    let endpoint = &config.cluster.endpoint;
    let mut files = Vec::new();
    if options.waits_for_turn || matches!(config.role, Role::JoinControlPlane { .. }) {
        files.push(File::public(
            SCRIPT,
            include_str!("scripts/wait-for-api.sh"),
        ));
    }
    if options.waits_for_turn {
        // Hundreds of workers may poll an API server that is still starting.
        let seconds = if config.role.is_control_plane() {
            "0.5"
        } else {
            "3"
        };
        let arguments = format!(
            "{} {} {} {seconds}\n",
            endpoint.host,
            endpoint.port,
            token.id()
        );
        files.push(File::public(ARGUMENTS, &arguments));
    }
    files
}

/// Reads the token from the user-data of a joining machine.
pub fn join_token(user_data: &[u8]) -> Option<BootstrapToken> {
    let document: Value = serde_json::from_slice(user_data.strip_prefix(b"#cloud-config")?).ok()?;
    let mut files = document["write_files"].as_array()?.iter();
    let config = files.rfind(|file| file["path"] == KUBEADM_CONFIG)?["content"].as_str()?;
    let config: Value = serde_json::from_str(config).ok()?;
    config["discovery"]["bootstrapToken"]["token"]
        .as_str()?
        .parse()
        .ok()
}
