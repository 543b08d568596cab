//! Preflight checks that decide whether a Cluster can be adopted.
//!
//! All checks use one snapshot. Unreadable objects block the adoption.

mod compatibility;
mod endpoint;
mod etcd;
mod machines;
mod replacements;
mod secrets;
mod spec;
mod stability;
mod verdict;

use super::observed::Backup;
pub(super) use verdict::Input;
pub use verdict::{Finding, Reason, Verdict};

/// In reporting order: permanent problems first, transient ones last.
const CHECKS: [fn(&Input<'_>, &mut Verdict); 10] = [
    compatibility::providers,
    compatibility::gitops,
    spec::check,
    replacements::check,
    endpoint::check,
    secrets::check,
    stability::check,
    machines::check,
    etcd::check,
    check_backup_size,
];

fn check_backup_size(input: &Input<'_>, verdict: &mut Verdict) {
    if let Err(reason) = Backup::capture(input.observed, input.members).pack() {
        verdict.add(
            Reason::TooLarge,
            format!("Cluster {}", input.observed.name),
            reason,
            "move large files out of its KubeadmConfigs, or keep it on Cluster API",
        );
    }
}

/// Runs all checks.
pub(super) fn run(input: &Input<'_>) -> Verdict {
    let mut verdict = Verdict::default();
    compatibility::readable(input, &mut verdict);
    // Without the backup, objects deleted by a takeover would be reported as missing.
    if input.observed.backup.known().is_none() {
        return verdict;
    }
    for check in CHECKS {
        check(input, &mut verdict);
    }
    verdict
}
