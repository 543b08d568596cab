//! Says why a machine is not ready.

use guestcluster_api::quoted::quote;
use guestcluster_bootstrap::console;
use k8s_openapi::jiff::SignedDuration;

use super::{MachineView, Phase};

/// Values of a VM's `printableStatus` that waiting does not resolve.
const ERROR_STATUSES: [&str; 8] = [
    "CrashLoopBackOff",
    "DataVolumeError",
    "ErrImagePull",
    "ErrorDataVolumeNotFound",
    "ErrorPvcNotFound",
    "ErrorUnschedulable",
    "ImagePullBackOff",
    "Unknown",
];

impl MachineView<'_> {
    /// Returns why the machine is not ready, from its console, KubeVirt, CDI or the kubelet.
    pub fn problem(&self) -> Option<String> {
        if self.boot_failed() && !self.console.is_empty() {
            return Some(self.console_tail());
        }
        let mut pending = self.disks.iter().filter(|(_, disk)| !disk.is_populated());
        let disk = pending.find_map(|(name, disk)| {
            Some(format!("DataVolume {name}: {}", disk.message.as_ref()?))
        });
        let status = self.vm.and_then(|vm| vm.printable_status.as_deref());
        self.vm
            .and_then(|vm| vm.failure.as_deref())
            .or(disk.as_deref())
            .or(self.pause().map(|_| "the VM is paused"))
            .or_else(|| self.vmi?.failure.as_deref())
            .or_else(|| self.vmi.and_then(|i| i.unschedulable.as_deref()))
            .or_else(|| self.vmi?.warning.as_deref())
            .or_else(|| status.filter(|status| ERROR_STATUSES.contains(status)))
            .map(str::to_owned)
            .or_else(|| self.problem_inside())
            .or_else(|| {
                self.never_started
                    .then(|| "the spec changed before it started".to_owned())
            })
    }

    /// Returns what the machine itself reports.
    fn problem_inside(&self) -> Option<String> {
        let warning = || self.console.iter().find_map(|line| console::warning(line));
        self.exited_component()
            .or_else(|| self.overdue_wait())
            .map(console::mark_cause)
            .or_else(|| self.node?.problem.as_deref().map(quote))
            .or_else(|| {
                self.awaits_kubelet()
                    .then(|| "its kubelet has not reported since the restart".to_owned())
            })
            .or_else(|| warning().map(console::mark_cause))
    }

    /// Returns the node settings that did not take effect.
    pub(crate) fn settings_warning(&self) -> Option<String> {
        let warnings = self
            .console
            .iter()
            .filter(|line| console::warning(line).is_some());
        let marked: Vec<_> = warnings.map(|line| console::mark_line(line)).collect();
        console::settings_warning(&marked)
    }

    /// Describes the phase and any problem, such as `prod-cp-1 is creating (ErrImagePull)`.
    pub fn state(&self) -> String {
        let phase = self.phase().as_str().to_lowercase();
        let problem = self
            .problem()
            .or_else(|| self.boot_wait().map(str::to_owned))
            .map(|reason| format!(" ({reason})"));
        format!("{} is {phase}{}", self.name, problem.unwrap_or_default())
    }

    fn boot_wait(&self) -> Option<&'static str> {
        match self.phase() {
            Phase::Booting if self.is_waiting() => Some("waiting for its turn to join"),
            Phase::Booting
                if self.is_unreachable && self.boot_age > SignedDuration::from_mins(1) =>
            {
                Some("its API server is ready, but does not answer the operator")
            }
            _ => None,
        }
    }

    /// Quotes why the machine still waits although its turn has come.
    fn overdue_wait(&self) -> Option<&str> {
        console::wait_cause(self.console).filter(|_| self.boot_age > SignedDuration::from_mins(1))
    }

    /// Returns warnings, and as many final lines as fit in a condition. The error comes last.
    fn console_tail(&self) -> String {
        const MAX_BYTES: usize = 1500;
        let mut remaining: usize = self.console.iter().map(String::len).sum();
        let kept = self.console.iter().filter(|line| {
            let fits = remaining <= MAX_BYTES;
            remaining -= line.len();
            fits || console::warning(line).is_some()
        });
        kept.map(|line| console::mark_line(line))
            .collect::<Vec<_>>()
            .join("\n")
    }
}
