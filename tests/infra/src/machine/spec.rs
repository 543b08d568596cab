//! Machine specs and exit states.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::network::Binding;
use crate::node_image::NodeImage;

/// Everything needed to boot a machine.
#[derive(Debug, Clone)]
pub struct MachineSpec {
    /// Unique ID that is also used as a file name: `<namespace>.<vm>`.
    pub id: String,
    /// Host name.
    pub hostname: String,
    /// Number of CPUs.
    pub cpus: u32,
    /// Memory in bytes, including the kernel's reserve.
    pub memory_bytes: u64,
    /// IP of the launcher Pod, a /32 behind the router.
    pub address: Ipv4Addr,
    /// Network binding.
    pub binding: Binding,
    /// MAC address of `eth0`.
    pub mac: String,
    /// Initial content of the root disk.
    pub image: NodeImage,
    /// Persistent directory of the root disk. May be empty or missing before first boot.
    pub disk: PathBuf,
    /// Directory of a dedicated disk for `/var/lib/etcd`.
    pub etcd_disk: Option<PathBuf>,
    /// NICs on Multus networks.
    pub secondary_nics: Vec<SecondaryNic>,
    /// Directories and devices of the runner that the machine sees at the same path.
    pub shared: Vec<PathBuf>,
    /// Directories of hotplugged volumes, and where the machine sees each.
    pub volumes: Vec<(PathBuf, PathBuf)>,
    /// cloud-init data.
    pub seed: Seed,
    /// Runtime directory for the console log and boot configuration.
    pub run: PathBuf,
}

/// A NIC on a Multus network.
#[derive(Debug, Clone)]
pub struct SecondaryNic {
    /// Its initial name in the machine's network namespace.
    pub link: String,
    /// MAC address.
    pub mac: String,
    /// The bridge in the router's namespace.
    pub bridge: String,
}

/// The cloud-init data source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SeedFormat {
    /// KubeVirt's `cloudInitNoCloud`.
    NoCloud,
    /// KubeVirt's `cloudInitConfigDrive`: the layout of OpenStack.
    ConfigDrive,
}

/// The content of a cloud-init seed.
#[derive(Debug, Clone)]
pub struct Seed {
    /// The data source.
    pub format: SeedFormat,
    /// The raw user-data.
    pub user_data: Vec<u8>,
    /// The meta-data. Its `instance-id` (`uuid` on a config drive) must be the firmware UUID, or
    /// cloud-init treats the boot as a first boot.
    pub meta_data: String,
    /// The network configuration, if there is one.
    pub network_config: Option<String>,
}

/// How a machine exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PowerState {
    /// Clean shutdown.
    PowerOff,
    /// Reboot requested.
    Reboot,
    /// PID 1 was killed.
    Killed,
}

impl PowerState {
    /// Encodes the state as the helper's exit code.
    pub(super) fn exit_code(self) -> u8 {
        match self {
            Self::PowerOff => 10,
            Self::Reboot => 11,
            Self::Killed => 12,
        }
    }

    /// Decodes the helper's exit code. After any other exit, the machine host kills the machine.
    pub(super) fn from_exit_code(code: Option<i32>) -> Self {
        [Self::PowerOff, Self::Reboot]
            .into_iter()
            .find(|state| code == Some(i32::from(state.exit_code())))
            .unwrap_or(Self::Killed)
    }
}

impl MachineSpec {
    /// Rejects IDs that are unsafe as file names, and machines without CPUs.
    pub(super) fn validate(&self) -> Result<()> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        ensure!(
            !self.id.is_empty() && self.id.chars().all(allowed) && !self.id.starts_with('.'),
            "machine id {:?} is not a plain file name",
            self.id
        );
        ensure!(self.cpus > 0, "machine {} has no CPU", self.id);
        Ok(())
    }
}

impl Seed {
    /// Extracts the firmware UUID, without dashes, from YAML or JSON meta-data.
    pub(super) fn machine_id(&self) -> Option<String> {
        let key = match self.format {
            SeedFormat::NoCloud => "instance-id",
            SeedFormat::ConfigDrive => "\"uuid\"",
        };
        let (_, rest) = self.meta_data.split_once(key)?;
        let value = rest.trim_start_matches(['"', ':', ' ', '\'']);
        let uuid: String = value
            .chars()
            .take_while(|c| c.is_ascii_hexdigit() || *c == '-')
            .filter(char::is_ascii_hexdigit)
            .collect();
        (uuid.len() == 32).then(|| uuid.to_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seed(meta_data: &str) -> Seed {
        Seed {
            format: SeedFormat::NoCloud,
            user_data: Vec::new(),
            meta_data: meta_data.to_owned(),
            network_config: None,
        }
    }

    #[test]
    fn machine_id_is_firmware_uuid() {
        let id = Some("d6a1f3e2b0c94b1e8f3c0123456789ab".to_owned());
        for text in [
            "instance-id: D6A1F3E2-b0c9-4b1e-8f3c-0123456789ab\nlocal-hostname: a\n",
            r#"{"instance-id":"d6a1f3e2-b0c9-4b1e-8f3c-0123456789ab","local-hostname":"a"}"#,
        ] {
            assert_eq!(seed(text).machine_id(), id, "{text}");
        }
        assert_eq!(seed("instance-id: iid-local01\n").machine_id(), None);
        assert_eq!(seed("local-hostname: a\n").machine_id(), None);
        let drive = Seed {
            format: SeedFormat::ConfigDrive,
            ..seed(
                r#"{"hostname":"a","instance_id":"a.b","uuid":"d6a1f3e2-b0c9-4b1e-8f3c-0123456789ab"}"#,
            )
        };
        assert_eq!(drive.machine_id(), id);
    }

    #[test]
    fn exit_code_round_trips() {
        for state in [PowerState::PowerOff, PowerState::Reboot, PowerState::Killed] {
            assert_eq!(
                PowerState::from_exit_code(Some(state.exit_code().into())),
                state
            );
        }
        assert_eq!(PowerState::from_exit_code(None), PowerState::Killed);
        assert_eq!(PowerState::from_exit_code(Some(1)), PowerState::Killed);
    }
}
