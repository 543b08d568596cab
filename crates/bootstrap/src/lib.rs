//! Renders the cloud-init user-data that runs kubeadm on a machine.
//!
//! - [`render`]: user-data for the first boot, with keys and a token.
//! - [`scrubbed`]: its replacement after the join, without secrets.
//! - [`console`]: parses the scripts' console output.
//!
//! # Guarantees
//! - Rendering is deterministic.
//! - Invalid input is rejected with an [`Error`] before a VM is created.
//! - No secret reaches the console, only root can read secret files, and workers get no private
//!   key.
//! - No user or SSH key is added unless [`Options`] ask for it.
//!
//! # Requirements
//! The node image has cloud-init, systemd, containerd, iproute2, and kubelet and kubeadm of the
//! desired version. An etcd disk also needs util-linux and e2fsprogs. Each control-plane machine
//! (with masquerade, every machine) has a Service with a known ClusterIP.

mod api_server;
pub mod bake;
mod cloud_config;
mod config;
pub mod console;
mod error;
mod files;
mod hardening;
mod kubeadm;
mod networks;
mod options;
mod patches;
mod reservation;
mod reserved_paths;
mod restore;
mod rotation;
mod turn;
mod validation;
mod version;

pub use api_server::{ApiServerOptions, JWKS_PATH};
use cloud_config::CloudConfig;
pub use cloud_config::{USER_DATA_KEY, UserData};
pub use config::{
    API_SERVER_PORT, Binding, ClusterConfig, Components, Endpoint, MachineConfig, Role, Secrets,
    Taint, TaintEffect,
};
pub use error::Error;
pub use files::{PlainFile, converged_files, kernel_files};
pub use kubeadm::{
    DEFAULT_KUBEADM_TIMEOUT, ENCRYPTION_ALGORITHM, TOKEN_LIFETIME, cluster_configuration,
};
pub use networks::{interface_name, network_data_entry};
pub use options::{MAX_OPTIONS_BYTES, NodeFile, Options, PROXY_ENV, SSH_USER};
pub use patches::{
    DIRECTORY as PATCHES, KubeletOptions, patch_file, patch_paths, second_patch_path,
};
pub use reservation::{Amount, Reservation, Size};
pub use reserved_paths::MOUNTS_PATCH;
pub use restore::{ETCDUTL_SERVED_FOR, SNAPSHOT_SERVER_NAME, sending_database};
pub use rotation::OtherGeneration;
pub use turn::join_token;
pub use validation::{argument, is_domain, is_kubelet_label, node_label, node_taint, validate_arg};
pub use version::Version;

/// NoCloud network-data. Without it cloud-init binds DHCP to the first MAC address, and KubeVirt
/// assigns a new one with every launcher Pod.
///
/// Only netplan matches by pattern. cloud-init's other renderers take the key as the interface name,
/// so the keys are the two names that the interface has on a q35 machine. The driver excludes
/// passed-through NICs.
pub const NETWORK_DATA: &str = "\
version: 2
ethernets:
  enp1s0:
    match: {name: 'en*', driver: virtio_net}
    dhcp4: true
  eth0:
    match: {name: 'eth*', driver: virtio_net}
    dhcp4: true
";

/// Renders the user-data for a machine's first boot.
pub fn render(
    config: &MachineConfig,
    options: &Options,
    secrets: &Secrets<'_>,
) -> Result<UserData, Error> {
    validation::validate(config)?;
    options.check_size()?;
    let needs_key = options.api_server.encryption_at_rest && config.role.is_control_plane();
    if needs_key != options.api_server.encryption_key.is_some() {
        return Err(Error::WrongSecrets(config.name.clone()));
    }
    let mut write_files = files::machine(config, options);
    write_files.extend(options.write_files());
    write_files.extend(files::secret(config, options, secrets)?);
    write_files.extend(turn::files(config, options, secrets));
    if let Some(other) = &options.other_generation {
        other.add_to(&mut write_files, options);
    }
    let subcommand = match config.role {
        Role::Init { .. } => "init",
        Role::JoinControlPlane { .. } | Role::JoinWorker => "join",
    };
    let command = vec!["/bin/sh", files::BOOTSTRAP, subcommand];
    CloudConfig::new(&config.name, write_files, command)
        .with(options.modules())
        .to_user_data()
}

/// Renders the user-data for a machine that has joined, without keys or tokens.
///
/// A restart needs only the disk. If cloud-init runs again because the instance ID changed, the
/// script reports a restart. On a fresh disk it fails, because a name cannot join twice.
pub fn scrubbed(config: &MachineConfig) -> Result<UserData, Error> {
    validation::validate(config)?;
    let command = vec!["/bin/sh", files::RESTART];
    CloudConfig::new(&config.name, files::restart(), command).to_user_data()
}
