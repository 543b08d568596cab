//! Output of `cargo xtask infra status`.

use std::fmt::{self, Write};
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::process::ProcessRow;
use crate::vms::VmRow;

/// A host in the `status` output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostRow {
    /// Node name.
    pub name: String,
    /// Topology zone.
    pub zone: String,
    /// Whether the host is powered on.
    pub power: bool,
}

/// A snapshot of the infrastructure.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReport {
    /// The hosts.
    pub hosts: Vec<HostRow>,
    /// The running VMs.
    pub guests: Vec<VmRow>,
    /// The supervised processes.
    pub programs: Vec<ProcessRow>,
    /// Node image references for `spec.image.registry`; empty with fake VMs.
    pub images: Vec<String>,
    /// The administrator's kubeconfig.
    pub kubeconfig: PathBuf,
    /// The log directory.
    pub logs: PathBuf,
}

impl fmt::Display for StatusReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&table(&self.host_lines()))?;
        if !self.guests.is_empty() {
            writeln!(f)?;
            f.write_str(&table(&self.vm_lines()))?;
        }
        writeln!(f)?;
        f.write_str(&table(&self.process_lines()))?;
        writeln!(f)?;
        for image in &self.images {
            writeln!(f, "node image  {image}")?;
        }
        writeln!(f, "kubeconfig  {}", self.kubeconfig.display())?;
        writeln!(f, "logs        {}", self.logs.display())
    }
}

impl StatusReport {
    fn host_lines(&self) -> Vec<Vec<String>> {
        let mut lines = vec![header(["HOST", "ZONE", "POWER", "MACHINES"])];
        lines.extend(self.hosts.iter().map(|host| {
            let here = self.guests.iter().filter(|vm| vm.host == host.name);
            let machines: Vec<_> = here.map(|vm| vm.name.clone()).collect();
            let power = if host.power { "on" } else { "off" };
            vec![
                host.name.clone(),
                host.zone.clone(),
                power.to_owned(),
                machines.join(" "),
            ]
        }));
        lines
    }

    fn vm_lines(&self) -> Vec<Vec<String>> {
        let mut lines = vec![header(["MACHINE", "HOST", "ADDRESS", "STATE", "CONSOLE"])];
        lines.extend(self.guests.iter().map(|vm| {
            let mut state = Vec::new();
            if vm.frozen {
                state.push("frozen".to_owned());
            }
            if vm.cut {
                state.push("disconnected".to_owned());
            }
            state.extend(
                vm.cut_from
                    .iter()
                    .map(|other| format!("partitioned from {other}")),
            );
            if vm.disk_full {
                state.push("disk full".to_owned());
            }
            if let Some(delay) = vm.slow_disk {
                state.push(format!("slow disk ({} ms)", delay.as_millis()));
            }
            if vm.pid.is_none() {
                state.push("fake".to_owned());
            }
            vec![
                format!("{}/{}", vm.namespace, vm.name),
                vm.host.clone(),
                vm.address.to_string(),
                if state.is_empty() {
                    "running".to_owned()
                } else {
                    state.join(", ")
                },
                vm.console
                    .as_ref()
                    .map_or_default(|file| file.display().to_string()),
            ]
        }));
        lines
    }

    fn process_lines(&self) -> Vec<Vec<String>> {
        let mut lines = vec![header(["PROCESS", "STATE", "RESTARTS"])];
        lines.extend(self.programs.iter().map(|process| {
            let state = match (process.held, process.pid) {
                (true, _) => "stopped",
                (false, Some(_)) => "running",
                (false, None) => "restarting",
            };
            vec![
                process.name.clone(),
                state.to_owned(),
                process.restarts.to_string(),
            ]
        }));
        lines
    }
}

fn header<const N: usize>(header: [&str; N]) -> Vec<String> {
    header.map(str::to_owned).into()
}

/// Formats left-aligned columns, two spaces apart, without trailing whitespace.
fn table(lines: &[Vec<String>]) -> String {
    let columns = lines.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column: usize| {
        lines
            .iter()
            .filter_map(|line| line.get(column))
            .map(|cell| cell.chars().count())
            .max()
    };
    let widths: Vec<_> = (0..columns)
        .map(|column| width(column).unwrap_or(0))
        .collect();
    let mut text = String::new();
    for line in lines {
        let mut row = String::new();
        for (cell, width) in line.iter().zip(&widths) {
            // Writing to a String cannot fail.
            let _ = write!(row, "{cell:width$}  ");
        }
        text.push_str(row.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{HostRow, StatusReport};
    use crate::process::ProcessRow;
    use crate::vms::VmRow;
    use std::net::Ipv4Addr;
    use std::time::Duration;

    fn host(name: &str, zone: &str, power: bool) -> HostRow {
        HostRow {
            name: name.into(),
            zone: zone.into(),
            power,
        }
    }

    fn vm(name: &str, host: &str, frozen: bool) -> VmRow {
        VmRow {
            namespace: "guests".into(),
            name: name.into(),
            host: host.into(),
            address: Ipv4Addr::new(10, 244, 0, 12),
            pid: Some(1),
            frozen,
            cut: false,
            cut_from: Vec::new(),
            disk_full: false,
            slow_disk: None,
            console: Some("/run/console.log".into()),
        }
    }

    #[test]
    fn renders_tables() {
        let report = StatusReport {
            hosts: vec![
                host("host-1", "zone-a", true),
                host("host-10", "zone-b", false),
            ],
            guests: vec![
                vm("prod-cp-1", "host-1", false),
                vm("prod-w-1", "host-1", true),
            ],
            programs: vec![ProcessRow {
                name: "etcd".into(),
                pid: Some(7),
                restarts: 0,
                held: false,
                log: "/logs/etcd.log".into(),
            }],
            images: vec!["registry.local/guest/node:v1.36.3@sha256:abc".into()],
            kubeconfig: "/run/kubeconfig".into(),
            logs: "/run/logs".into(),
        };
        let expected = "\
HOST     ZONE    POWER  MACHINES
host-1   zone-a  on     prod-cp-1 prod-w-1
host-10  zone-b  off

MACHINE           HOST    ADDRESS      STATE    CONSOLE
guests/prod-cp-1  host-1  10.244.0.12  running  /run/console.log
guests/prod-w-1   host-1  10.244.0.12  frozen   /run/console.log

PROCESS  STATE    RESTARTS
etcd     running  0

node image  registry.local/guest/node:v1.36.3@sha256:abc
kubeconfig  /run/kubeconfig
logs        /run/logs
";
        assert_eq!(report.to_string(), expected);
    }

    #[test]
    fn lists_all_faults_of_a_vm() {
        let mut vm = vm("prod-cp-1", "host-1", true);
        vm.cut_from = vec!["guests/prod-cp-2".into()];
        vm.disk_full = true;
        vm.slow_disk = Some(Duration::from_millis(500));
        let report = StatusReport {
            hosts: Vec::new(),
            guests: vec![vm],
            programs: Vec::new(),
            images: Vec::new(),
            kubeconfig: "/run/kubeconfig".into(),
            logs: "/run/logs".into(),
        };
        let state = "frozen, partitioned from guests/prod-cp-2, disk full, slow disk (500 ms)";
        assert!(report.to_string().contains(state), "{report}");
    }
}
