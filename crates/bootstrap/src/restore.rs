//! Runs `kubeadm init` on restored etcd data.

use std::net::SocketAddrV4;

use serde_json::{Value, json};

use crate::cloud_config::{CloudConfig, File};
use crate::console::RESTORE_STEP;
use crate::{Error, MachineConfig, Options, Role, UserData, files, validation};

/// The SAN that a machine expects of the snapshot server, whose certificate the etcd CA signs.
pub const SNAPSHOT_SERVER_NAME: &str = "snapshot";

/// The Kubernetes minor version whose first etcd images have no etcdutl.
pub const ETCDUTL_SERVED_FOR: u32 = 34;

const SCRIPT: &str = "/usr/local/lib/guestcluster/restore";
const TRANSFER: &str = "/usr/local/lib/guestcluster/transfer";
const TRANSFER_TEXT: &str = include_str!("scripts/transfer.sh");
/// The line of the bootstrap script that optional steps precede.
pub(crate) const KUBEADM_STEP: &str = "step=\"kubeadm $verb\"\n";

/// Adds the restore to a bootstrap script, and returns the files that it needs.
pub(crate) fn add_step(
    bootstrap: &mut String,
    config: &MachineConfig,
    options: &Options,
) -> Option<[File; 2]> {
    let server = options
        .snapshot_server
        .filter(|_| matches!(config.role, Role::Init { .. }))?;
    let is_served = config
        .cluster
        .version
        .to_string()
        .starts_with(&format!("v1.{ETCDUTL_SERVED_FOR}."));
    let gate = options
        .snapshot_gate
        .map(|port| format!("GATE_PORT={port} "));
    let gate = gate.unwrap_or_default();
    let step = format!(
        "step='{RESTORE_STEP}'\nsay \"$step started\"\n{gate}/bin/sh {SCRIPT} {} {} {} {}{} >>\"$log\" 2>&1\n\n",
        config.name,
        config.service_address?,
        server.ip(),
        server.port(),
        if is_served { " etcdutl" } else { "" }
    );
    bootstrap.insert_str(bootstrap.find(KUBEADM_STEP)?, &step);
    Some([
        File::public(SCRIPT, include_str!("scripts/restore.sh")),
        File::public(TRANSFER, TRANSFER_TEXT),
    ])
}

/// Like [`crate::scrubbed`], but at every boot the machine first sends its etcd database to `server`.
pub fn sending_database(config: &MachineConfig, server: SocketAddrV4) -> Result<UserData, Error> {
    validation::validate(config)?;
    // cloud-init writes files only at the first boot, so the scripts are arguments.
    let send = json!([
        "/bin/sh",
        "-c",
        include_str!("scripts/send-database.sh"),
        "send-database",
        TRANSFER_TEXT,
        server.ip().to_string(),
        server.port().to_string(),
    ]);
    CloudConfig::new(
        &config.name,
        files::restart(),
        vec!["/bin/sh", files::RESTART],
    )
    .with([("bootcmd", json!([send]))].into())
    .to_user_data()
}

/// Adapts an InitConfiguration. The skipped phases would overwrite restored objects, such as a
/// customized kube-proxy or CoreDNS.
pub(crate) fn keep_restored_data(init: &mut Value) {
    init["nodeRegistration"]["ignorePreflightErrors"] = json!(["DirAvailable--var-lib-etcd"]);
    let mut phases = init["skipPhases"].as_array().cloned().unwrap_or_default();
    phases.extend(
        [
            "upload-config",
            "bootstrap-token",
            "addon",
            "show-join-command",
        ]
        .map(Value::from),
    );
    init["skipPhases"] = json!(phases);
}
