//! Layout of the run directory, which holds the state of a running infrastructure.

use std::path::{Path, PathBuf};

/// The name becomes part of interface and network namespace names.
const MAX_NAME_LEN: usize = 12;

/// Parent of all run directories. `/tmp` may be a tmpfs, which would keep disks in memory.
pub const PARENT: &str = "/var/tmp";

/// The run directory, `/var/tmp/guestcluster-<name>`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunDir {
    name: String,
    root: PathBuf,
}

impl RunDir {
    /// Validates `name` and returns its run directory.
    pub fn new(name: &str) -> anyhow::Result<Self> {
        let valid = !name.is_empty()
            && name.len() <= MAX_NAME_LEN
            && name
                .bytes()
                .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
        anyhow::ensure!(
            valid,
            "invalid name \"{name}\": use 1 to {MAX_NAME_LEN} characters from a-z, 0-9 and -"
        );
        Ok(Self {
            name: name.to_owned(),
            root: Path::new(PARENT).join(format!("guestcluster-{name}")),
        })
    }

    /// The name of the infrastructure.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The run directory's path.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Directory with one log per process.
    pub fn logs(&self) -> PathBuf {
        self.root.join("logs")
    }

    /// Certificates and keys.
    pub fn pki(&self) -> PathBuf {
        self.root.join("pki")
    }

    /// Directory with one kubeconfig per component.
    pub fn kubeconfigs(&self) -> PathBuf {
        self.root.join("kubeconfigs")
    }

    /// The admin kubeconfig, usable only inside the network namespace.
    pub fn kubeconfig(&self) -> PathBuf {
        self.root.join("kubeconfig")
    }

    /// The runner's control socket.
    pub fn control_socket(&self) -> PathBuf {
        self.root.join("control.sock")
    }

    /// File with the host PID of the runner's `unshare` parent.
    pub fn pid_file(&self) -> PathBuf {
        self.root.join("runner.pid")
    }

    /// The runner's options file.
    pub fn options(&self) -> PathBuf {
        self.root.join("options.json")
    }

    /// The audit log of the infrastructure's API server.
    pub fn audit_log(&self) -> PathBuf {
        self.logs().join("audit.log")
    }

    /// The hosts file that the DNS server uses for `site.test`.
    pub fn site_hosts(&self) -> PathBuf {
        self.root().join("site-hosts")
    }

    /// The log of the runner itself.
    pub fn runner_log(&self) -> PathBuf {
        self.logs().join("runner.log")
    }

    /// Parent of all PVs' directories.
    pub fn disks(&self) -> PathBuf {
        self.root.join("disks")
    }

    /// Backing directory of the PV `volume`.
    pub fn disk(&self, volume: &str) -> PathBuf {
        self.disks().join(volume)
    }

    /// Runtime directory of a VMI, for its console log and boot configuration.
    ///
    /// The name includes the UID, so a recreated VMI starts with an empty log.
    pub fn machine(&self, namespace: &str, vmi: &str, uid: &str) -> PathBuf {
        let short = uid.split('-').next().unwrap_or_default();
        self.root
            .join("machines")
            .join(format!("{namespace}.{vmi}.{short}"))
    }

    /// Directory of a Pod that runs as real processes.
    pub fn pod(&self, uid: &str) -> PathBuf {
        self.root.join("pods").join(uid)
    }
}

#[cfg(test)]
mod tests {
    use super::RunDir;

    #[test]
    fn derives_path_from_name() {
        let run = RunDir::new("infra").unwrap();
        assert_eq!(run.root().to_str(), Some("/var/tmp/guestcluster-infra"));
    }

    #[test]
    fn rejects_unsafe_names() {
        for name in ["", "../etc", "Upper", "much-too-long-a-name"] {
            assert!(RunDir::new(name).is_err(), "{name}");
        }
    }
}
