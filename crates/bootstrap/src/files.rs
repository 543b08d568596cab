//! The `write_files` entries of a machine's user-data.

use guestcluster_pki::{CertificateAuthority, ClusterPki};

use crate::{
    Error, KubeletOptions, MachineConfig, Options, Secrets, Size, cloud_config::File, kubeadm,
    patches,
};

/// Runs kubeadm. Its argument is `init` or `join`.
pub(crate) const BOOTSTRAP: &str = "/usr/local/lib/guestcluster/bootstrap";
/// Reports the bootstrap result on every later boot.
pub(crate) const RESTART: &str = "/usr/local/lib/guestcluster/restart";
const CONSOLE: &str = "/usr/local/lib/guestcluster/console";
const ETCD_DISK: &str = "/usr/local/lib/guestcluster/etcd-disk";
const RESOLV_CONF_SCRIPT: &str = "/usr/local/lib/guestcluster/resolv-conf";

pub(crate) const RESOLV_CONF: &str = "/etc/kubernetes/resolv.conf";
pub(crate) const KUBEADM_CONFIG: &str = "/run/kubeadm/kubeadm.yaml";
const UNITS: &str = "/etc/systemd/system";
pub(crate) const PKI: &str = "/etc/kubernetes/pki";

/// Kernel modules and sysctls that kubeadm and CNIs need.
const KERNEL: [(&str, &str); 2] = [
    ("/etc/modules-load.d/guestcluster.conf", "br_netfilter\n"),
    (
        "/etc/sysctl.d/99-guestcluster.conf",
        include_str!("units/sysctl.conf"),
    ),
];

/// A world-readable file, for use with another bootstrap provider.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlainFile {
    /// Absolute path.
    pub path: String,
    /// File content.
    pub content: String,
}

/// Returns the kernel module and sysctl files that kubeadm and CNIs need.
pub fn kernel_files() -> Vec<PlainFile> {
    let plain = |(path, content): (&str, &str)| PlainFile {
        path: path.to_owned(),
        content: content.to_owned(),
    };
    KERNEL.map(plain).into()
}

/// Returns the kubeadm patches that reserve resources on a converged machine.
pub fn converged_files(size: Size) -> Vec<PlainFile> {
    let plain = |file: File| PlainFile {
        content: file.content.to_string(),
        path: file.path,
    };
    let files = patches::files(&KubeletOptions::default(), Some(size), None);
    files.into_iter().map(plain).collect()
}

/// Returns the first-boot files that hold no secrets.
pub(crate) fn machine(config: &MachineConfig, options: &Options) -> Vec<File> {
    let mut files = restart();
    let mut bootstrap = include_str!("scripts/bootstrap.sh")
        .replace("SPEC_VERSION", &config.cluster.version.to_string());
    files.extend(crate::networks::add_steps(&mut bootstrap, config, options));
    files.extend(
        crate::restore::add_step(&mut bootstrap, config, options)
            .into_iter()
            .flatten(),
    );
    files.push(File::public(BOOTSTRAP, &bootstrap));
    files.push(unit(
        "guestcluster-restart.service",
        include_str!("units/restart.service"),
    ));
    files.extend(KERNEL.map(|(path, text)| File::public(path, text)));
    files.push(unit(
        "kubelet.service.d/20-guestcluster.conf",
        include_str!("units/kubelet.conf"),
    ));
    if let Some(address) = config.service_address {
        let text = include_str!("units/address.service").replace("ADDRESS", &address.to_string());
        files.push(unit("guestcluster-address.service", &text));
    }
    files.push(File::public(
        RESOLV_CONF_SCRIPT,
        include_str!("scripts/resolv-conf.sh"),
    ));
    let mut own = patches::files(&options.kubelet, config.converged, Some(RESOLV_CONF));
    own.extend(
        options
            .api_server
            .is_only_server
            .then(patches::tolerate_slow_etcd),
    );
    files.extend(own.iter().flat_map(|patch| patches::place(patch, options)));
    if options.kubelet.hardened {
        files.extend(crate::hardening::file_modes());
    }
    if config.role.has_etcd_disk() {
        files.push(File::public(
            ETCD_DISK,
            include_str!("scripts/etcd-disk.sh"),
        ));
        files.push(unit(
            "guestcluster-etcd-disk.service",
            include_str!("units/etcd-disk.service"),
        ));
        files.push(unit(
            "kubelet.service.d/30-guestcluster-etcd-disk.conf",
            include_str!("units/kubelet-etcd-disk.conf"),
        ));
    }
    files
}

/// Returns the files of scrubbed user-data.
pub(crate) fn restart() -> Vec<File> {
    vec![
        File::public(CONSOLE, include_str!("scripts/console.sh")),
        File::public(RESTART, include_str!("scripts/restart.sh")),
    ]
}

/// Returns the PKI files and the kubeadm configuration, which holds the token.
pub(crate) fn secret(
    config: &MachineConfig,
    options: &Options,
    secrets: &Secrets<'_>,
) -> Result<Vec<File>, Error> {
    let mut files = match secrets {
        Secrets::ControlPlane { pki, .. } => key_material(pki),
        Secrets::Worker { .. } => Vec::new(),
    };
    files.push(File::secret(
        KUBEADM_CONFIG,
        &kubeadm::documents(config, options, secrets)?,
    ));
    Ok(files)
}

fn unit(name: &str, content: &str) -> File {
    File::public(&format!("{UNITS}/{name}"), content)
}

fn key_material(pki: &ClusterPki) -> Vec<File> {
    let ca = |name: &str, ca: &CertificateAuthority| {
        [
            File::public(&format!("{PKI}/{name}.crt"), ca.certificate().pem()),
            File::secret(&format!("{PKI}/{name}.key"), ca.key().expose_pem()),
        ]
    };
    let mut files = Vec::new();
    files.extend(ca("ca", &pki.kubernetes));
    files.extend(ca("etcd/ca", &pki.etcd));
    files.extend(ca("front-proxy-ca", &pki.front_proxy));
    files.push(File::public(
        &format!("{PKI}/sa.pub"),
        pki.service_account.public_pem(),
    ));
    files.push(File::secret(
        &format!("{PKI}/sa.key"),
        pki.service_account.private().expose_pem(),
    ));
    files
}
