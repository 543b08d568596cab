//! Cleans up after a killed run.

use anyhow::Result;
use nix::mount::{MntFlags, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::cgroup::Cgroup;
use crate::network;

/// Removes the leftovers of infrastructure `name` and describes what was removed. Idempotent.
///
/// Touches only the cgroups `gc-<name>`, the network namespaces `gc-<name>` and `gc-<name>.*` with
/// their processes, and mounts under a directory `guestcluster-<name>`. Disks and logs are kept.
pub async fn clean_up(name: &str) -> Result<Vec<String>> {
    network::validate_name(name)?;
    let mut removed = Vec::new();
    let cgroup = Cgroup::for_run(name)?;
    // Machines first: their processes hold everything else.
    cgroup.kill()?;
    for pid in network::pids(name).await? {
        // Skip this process, which may run in the namespace, and any that already exited.
        if pid != Pid::this().as_raw() && kill(Pid::from_raw(pid), Signal::SIGKILL).is_ok() {
            removed.push(format!("process {pid}"));
        }
    }
    removed.extend(tokio::task::spawn_blocking(move || cgroup.remove()).await??);
    removed.extend(network::remove_namespaces(name).await?);
    removed.extend(unmount(name)?);
    Ok(removed)
}

/// Removes mounts created manually or by other components. Machines mount in their own namespaces.
fn unmount(name: &str) -> Result<Vec<String>> {
    let mounts = std::fs::read_to_string("/proc/self/mounts")?;
    let mut removed = Vec::new();
    // Reverse order, because mounts may be stacked.
    for mount_point in mount_points(&mounts, name).into_iter().rev() {
        if umount2(mount_point, MntFlags::MNT_DETACH).is_ok() {
            removed.push(format!("mount {mount_point}"));
        }
    }
    Ok(removed)
}

fn mount_points<'a>(mounts: &'a str, name: &str) -> Vec<&'a str> {
    let dir = format!("guestcluster-{name}");
    mounts
        .lines()
        .filter_map(|line| line.split(' ').nth(1))
        .filter(|mount_point| mount_point.split('/').any(|part| part == dir))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_only_mounts_of_this_run() {
        let mounts = "overlay /var/tmp/guestcluster-infra/m/root overlay rw 0 0
proc /var/tmp/guestcluster-infra-2/proc proc rw 0 0
tmpfs /tmp tmpfs rw 0 0
";
        assert_eq!(
            mount_points(mounts, "infra"),
            ["/var/tmp/guestcluster-infra/m/root"]
        );
    }
}
