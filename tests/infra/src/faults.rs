//! Fault injection for hosts, VMs, the network and the control plane.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use kube::Api;
use kube::api::DeleteParams;
use kube::core::DynamicObject;
use serde::{Deserialize, Serialize};

use crate::context::{InfraContext, vmi_resource};
use crate::control_plane::API_SERVER;
use crate::hosts::{Host, Hosts};
use crate::kubevirt::VIRT_API;
use crate::machine::Machine;
use crate::process::Supervisor;
use crate::virt_handler::set_io_error;

/// An object in a namespace, written `namespace/name`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Target {
    /// The namespace.
    pub namespace: String,
    /// The name.
    pub name: String,
}

impl Target {
    /// Creates a reference to `namespace/name`.
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// A live migration failure mode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationFault {
    /// The migration starts but never completes.
    Stall,
    /// The migration starts, then fails with this reason.
    Fail(String),
}

/// A fault to inject or clear.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// Power off a host with its VMs, kubelet and virt-handler.
    KillHost(String),
    /// Power a host back on.
    ReviveHost(String),
    /// Hard-reset a VM, keeping its disk and IP.
    Reset(Target),
    /// Crash a VM's hypervisor, which fails the VMI.
    Crash(Target),
    /// Pause a VM.
    Freeze(Target),
    /// Resume a paused VM.
    Thaw(Target),
    /// Drop all of a VM's traffic.
    Cut(Target),
    /// Undo `Cut`.
    Restore(Target),
    /// Drop traffic between two VMs until either changes its IP.
    CutBetween(Target, Target),
    /// Undo `CutBetween`.
    RestoreBetween(Target, Target),
    /// Fill a VM's etcd disk.
    FillDisk(Target),
    /// Undo `FillDisk`.
    FreeDisk(Target),
    /// Delay each fsync and fdatasync of a VM's etcd until the VM stops.
    SlowDisk(Target, Duration),
    /// Undo `SlowDisk`.
    FastDisk(Target),
    /// Fail the storage under a VM, which pauses it.
    FailStorage(Target),
    /// Undo `FailStorage`.
    RepairStorage(Target),
    /// Restart a VM in a new Pod with a new IP.
    Restart(Target),
    /// Stall or fail a VM's live migrations.
    BreakMigration(Target, MigrationFault),
    /// Undo `BreakMigration`. A stalled migration resumes.
    MendMigration(Target),
    /// Stop virt-api and its webhooks.
    StopVirtApi,
    /// Start virt-api.
    StartVirtApi,
    /// Stop the infrastructure API server.
    StopApiServer,
    /// Start the infrastructure API server.
    StartApiServer,
    /// Silently drop traffic to load balancer IPs.
    StopLoadBalancer,
    /// Undo `StopLoadBalancer`.
    StartLoadBalancer,
    /// Stop assigning IPs to new Services in a namespace, or to one Service (`namespace/name`).
    MuteLoadBalancer(String),
    /// Undo `MuteLoadBalancer`.
    UnmuteLoadBalancer(String),
}

/// Default delay of `slow-disk`: half of etcd's election timeout, so that members lag but keep
/// their leader.
pub const DEFAULT_SYNC_DELAY: Duration = Duration::from_millis(500);

const DEFAULT_FAILURE_REASON: &str = "the connection between the hosts broke";

/// Syntax of every fault, for help output.
pub const USAGE: &[&str] = &[
    "kill-host HOST",
    "revive-host HOST",
    "reset NAMESPACE/VM",
    "crash NAMESPACE/VM",
    "freeze NAMESPACE/VM",
    "thaw NAMESPACE/VM",
    "cut NAMESPACE/VM",
    "restore NAMESPACE/VM",
    "cut-between NAMESPACE/VM NAMESPACE/VM",
    "restore-between NAMESPACE/VM NAMESPACE/VM",
    "fill-disk NAMESPACE/VM",
    "free-disk NAMESPACE/VM",
    "slow-disk NAMESPACE/VM [MILLISECONDS]",
    "fast-disk NAMESPACE/VM",
    "fail-storage NAMESPACE/VM",
    "repair-storage NAMESPACE/VM",
    "restart NAMESPACE/VM",
    "stall-migration NAMESPACE/VM",
    "fail-migration NAMESPACE/VM [REASON]",
    "mend-migration NAMESPACE/VM",
    "stop-virt-api",
    "start-virt-api",
    "stop-api-server",
    "start-api-server",
    "stop-load-balancer",
    "start-load-balancer",
    "mute-load-balancer NAMESPACE[/SERVICE]",
    "unmute-load-balancer NAMESPACE[/SERVICE]",
];

impl FromStr for Target {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once('/') {
            Some((namespace, name)) if !namespace.is_empty() && !name.is_empty() => {
                Ok(Self::new(namespace, name))
            }
            _ => anyhow::bail!("\"{text}\" is not of the form NAMESPACE/NAME"),
        }
    }
}

impl FromStr for Fault {
    type Err = anyhow::Error;

    /// Parses the syntax in [`USAGE`].
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let words: Vec<_> = text.split_whitespace().collect();
        Ok(match words[..] {
            ["kill-host", host] => Self::KillHost(host.to_owned()),
            ["revive-host", host] => Self::ReviveHost(host.to_owned()),
            ["reset", target] => Self::Reset(target.parse()?),
            ["crash", target] => Self::Crash(target.parse()?),
            ["freeze", target] => Self::Freeze(target.parse()?),
            ["thaw", target] => Self::Thaw(target.parse()?),
            ["cut", target] => Self::Cut(target.parse()?),
            ["restore", target] => Self::Restore(target.parse()?),
            ["cut-between", first, second] => Self::CutBetween(first.parse()?, second.parse()?),
            ["restore-between", first, second] => {
                Self::RestoreBetween(first.parse()?, second.parse()?)
            }
            ["fill-disk", target] => Self::FillDisk(target.parse()?),
            ["free-disk", target] => Self::FreeDisk(target.parse()?),
            ["slow-disk", target] => Self::SlowDisk(target.parse()?, DEFAULT_SYNC_DELAY),
            ["slow-disk", target, delay] => Self::SlowDisk(target.parse()?, parse_millis(delay)?),
            ["fast-disk", target] => Self::FastDisk(target.parse()?),
            ["fail-storage", target] => Self::FailStorage(target.parse()?),
            ["repair-storage", target] => Self::RepairStorage(target.parse()?),
            ["restart", target] => Self::Restart(target.parse()?),
            ["stall-migration", target] => {
                Self::BreakMigration(target.parse()?, MigrationFault::Stall)
            }
            ["fail-migration", target] => fail_migration(target, DEFAULT_FAILURE_REASON)?,
            ["fail-migration", target, ref reason @ ..] => {
                fail_migration(target, &reason.join(" "))?
            }
            ["mend-migration", target] => Self::MendMigration(target.parse()?),
            ["stop-virt-api"] => Self::StopVirtApi,
            ["start-virt-api"] => Self::StartVirtApi,
            ["stop-api-server"] => Self::StopApiServer,
            ["start-api-server"] => Self::StartApiServer,
            ["stop-load-balancer"] => Self::StopLoadBalancer,
            ["start-load-balancer"] => Self::StartLoadBalancer,
            ["mute-load-balancer", scope] => Self::MuteLoadBalancer(scope.to_owned()),
            ["unmute-load-balancer", scope] => Self::UnmuteLoadBalancer(scope.to_owned()),
            _ => anyhow::bail!("unknown fault; expected one of:\n  {}", USAGE.join("\n  ")),
        })
    }
}

fn fail_migration(target: &str, reason: &str) -> anyhow::Result<Fault> {
    let fault = MigrationFault::Fail(reason.to_owned());
    Ok(Fault::BreakMigration(target.parse()?, fault))
}

/// Parses a positive number of milliseconds.
fn parse_millis(text: &str) -> anyhow::Result<Duration> {
    match text.parse() {
        Ok(delay @ 1..) => Ok(Duration::from_millis(delay)),
        _ => anyhow::bail!("\"{text}\" is not a positive number of milliseconds"),
    }
}

/// Applies faults to the running infrastructure.
pub struct FaultInjector<'a> {
    /// Shared state.
    pub ctx: &'a InfraContext,
    /// The fake hosts.
    pub hosts: &'a Hosts,
    /// The real hosts, which cannot be revived.
    pub real_hosts: &'a [(Host, Machine)],
    /// The process supervisor.
    pub supervisor: &'a Supervisor,
}

impl FaultInjector<'_> {
    /// Applies `fault` and returns once it is in effect.
    pub async fn inject(&self, fault: Fault) -> anyhow::Result<()> {
        let vms = &self.ctx.vms;
        match fault {
            Fault::KillHost(name) => {
                match self.real_hosts.iter().find(|(host, _)| host.name == name) {
                    Some((_, machine)) => machine.kill().await,
                    None => self.hosts.kill(&name).await,
                }
            }
            Fault::ReviveHost(host) => self.hosts.revive(&host),
            Fault::Reset(vm) => vms.reset(&vm.namespace, &vm.name).await,
            Fault::Crash(vm) => vms.crash(&vm.namespace, &vm.name).await,
            Fault::Freeze(vm) => vms.set_frozen(&vm.namespace, &vm.name, true).await,
            Fault::Thaw(vm) => vms.set_frozen(&vm.namespace, &vm.name, false).await,
            Fault::Cut(vm) => vms.set_cut(&vm.namespace, &vm.name, true).await,
            Fault::Restore(vm) => vms.set_cut(&vm.namespace, &vm.name, false).await,
            Fault::CutBetween(first, second) => vms.set_cut_between(&first, &second, true).await,
            Fault::RestoreBetween(first, second) => {
                vms.set_cut_between(&first, &second, false).await
            }
            Fault::FillDisk(vm) => vms.set_disk_full(&vm, true).await,
            Fault::FreeDisk(vm) => vms.set_disk_full(&vm, false).await,
            Fault::SlowDisk(vm, delay) => vms.set_slow_disk(&vm, Some(delay)).await,
            Fault::FastDisk(vm) => vms.set_slow_disk(&vm, None).await,
            Fault::FailStorage(vm) => set_io_error(self.ctx, &vm, true).await,
            Fault::RepairStorage(vm) => set_io_error(self.ctx, &vm, false).await,
            Fault::Restart(vm) => self.restart(&vm).await,
            Fault::BreakMigration(vm, fault) => {
                let faults = &self.ctx.migration_faults;
                faults.send_modify(|faults| faults.extend([(vm, fault)]));
                Ok(())
            }
            Fault::MendMigration(vm) => {
                let faults = &self.ctx.migration_faults;
                faults.send_modify(|faults| faults.retain(|known, _| *known != vm));
                Ok(())
            }
            Fault::StopVirtApi => self.supervisor.hold(VIRT_API),
            Fault::StartVirtApi => self.supervisor.release(VIRT_API),
            Fault::StopApiServer => self.supervisor.hold(API_SERVER),
            Fault::StartApiServer => self.supervisor.release(API_SERVER),
            Fault::StopLoadBalancer => self.ctx.network.set_load_balancer(false).await,
            Fault::StartLoadBalancer => self.ctx.network.set_load_balancer(true).await,
            Fault::MuteLoadBalancer(scope) => {
                self.ctx.muted.send_modify(|muted| muted.extend([scope]));
                Ok(())
            }
            Fault::UnmuteLoadBalancer(scope) => {
                self.ctx
                    .muted
                    .send_modify(|muted| muted.retain(|known| *known != scope));
                Ok(())
            }
        }
    }

    /// Deletes the VMI, so that KubeVirt recreates it with a new Pod.
    async fn restart(&self, vm: &Target) -> anyhow::Result<()> {
        let api: Api<DynamicObject> = Api::namespaced_with(
            self.ctx.clients.admin.clone(),
            &vm.namespace,
            &vmi_resource(),
        );
        api.delete(&vm.name, &DeleteParams::default()).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{DEFAULT_SYNC_DELAY, Fault, MigrationFault, Target, USAGE};

    #[test]
    fn parses_every_usage_line() {
        for usage in USAGE {
            let example = usage
                .replace("NAMESPACE[/SERVICE]", "guests/api")
                .replace("NAMESPACE/VM", "guests/prod-cp-1")
                .replace("[MILLISECONDS]", "250")
                .replace("[REASON]", "no route to host")
                .replace("HOST", "host-1");
            assert!(example.parse::<Fault>().is_ok(), "{example}");
        }
    }

    #[test]
    fn parses_target() {
        let fault: Fault = "cut guests/prod-cp-1".parse().unwrap();
        assert_eq!(fault, Fault::Cut(Target::new("guests", "prod-cp-1")));
    }

    #[test]
    fn parses_slow_disk_delay() {
        let read = |text: &str| text.parse::<Fault>().unwrap();
        let vm = Target::new("guests", "prod-cp-1");
        let delay = Duration::from_millis(250);
        assert_eq!(
            read("slow-disk guests/prod-cp-1 250"),
            Fault::SlowDisk(vm.clone(), delay)
        );
        assert_eq!(
            read("slow-disk guests/prod-cp-1"),
            Fault::SlowDisk(vm, DEFAULT_SYNC_DELAY)
        );
    }

    #[test]
    fn parses_migration_failure_reason() {
        let fault: Fault = "fail-migration guests/vm no route to host".parse().unwrap();
        let reason = MigrationFault::Fail("no route to host".to_owned());
        assert_eq!(
            fault,
            Fault::BreakMigration(Target::new("guests", "vm"), reason)
        );
    }

    #[test]
    fn invalid_fault_prints_usage() {
        for text in [
            "",
            "kill-host",
            "cut prod-cp-1",
            "slow-disk a/b 0",
            "explode",
        ] {
            assert!(text.parse::<Fault>().is_err(), "{text}");
        }
        let error = "explode".parse::<Fault>().unwrap_err().to_string();
        assert!(error.contains("kill-host HOST"));
    }
}
