//! `check --live` with real VMs, pinned CPUs and Block volumes.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_infra::faults::Target;
use guestcluster_infra::servers::mirror::Mirror;
use guestcluster_infra::storage::Driver;
use serde_json::json;

use super::poll;
use crate::baking::install;
use crate::env::TestEnv;
use crate::first_day::live_check::{Check, NO_POLICIES};
use crate::install::install_operator;
use crate::kubectl::{apply, kubectl};

const HOSTS: [&str; 2] = ["host-1", "host-2"];

/// Follows the install page, or undoes that. The kubelet's configuration is one line of JSON.
const CPU_MANAGER: &str = r#"cd /var/lib/kubelet
settings='"cpuManagerPolicy":"static","reservedSystemCPUs":"0",'
systemctl stop kubelet
sed -i "s/$settings//" config.yaml
[ "$0" = false ] || sed -i "s/^{/{$settings/" config.yaml
rm -f cpu_manager_state
systemctl start kubelet"#;

/// Prints the CPUs on which the pinned VM's vCPU may run, and the major number of its block device.
const INSPECT: &str = r#"cmdline=$(grep -ls 'guest=[g]uestcluster-check-.*_pinned' /proc/[0-9]*/cmdline | head -n 1)
[ -n "$cmdline" ]
cd "${cmdline%/*}"
vcpu=$(grep -l CPU task/*/comm)
grep Cpus_allowed_list "${vcpu%/*}/status"
stat -L -c '%F %t' fd/* | grep -m 1 '^block'"#;

/// Other scenarios run without the static CPU manager, because their guests would not fit two cores.
pub async fn live_check(env: &TestEnv) -> Result<()> {
    set_cpu_manager(env, true).await?;
    let result = check(env).await;
    set_cpu_manager(env, false).await?;
    result?;
    install_operator(env).await
}

async fn check(env: &TestEnv) -> Result<()> {
    let mirror = Mirror::start()?;
    install(env, &mirror, &json!({})).await?;
    apply(env, &Driver::Network.class("block")).await?;
    let profile = json!({
        "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "StorageProfile", "metadata": { "name": "block" },
        "spec": { "claimPropertySets": [{ "accessModes": ["ReadWriteOnce"], "volumeMode": "Block" }] },
    });
    poll("the StorageProfile is set", || apply(env, &profile)).await?;
    poll("virt-handler finds the CPU manager", || async {
        let labels = "kubevirt.io/schedulable=true,kubevirt.io/cpumanager=true";
        let found = kubectl(env, &format!("get nodes -o name -l {labels}")).await?;
        ensure!(found.lines().count() == HOSTS.len(), "only on {found:?}");
        Ok(())
    })
    .await?;

    // Of the two CNIs, only Cilium enforces NetworkPolicies.
    let real = &env.infra()?.options().real;
    let has_cilium = real.iter().any(|real| real.cilium.is_some());
    let check = Check::start(env, "--storage-class=block").await?;
    let mut qemu = String::new();
    tokio::select! {
        result = check.expect_only(if has_cilium { &[] } else { &[NO_POLICIES] }) => result?,
        never = inspect(env, &mut qemu) => match never {},
    }
    println!("  QEMU of the pinned VM: {qemu:?}");
    let cpu = qemu.split_whitespace().nth(1).unwrap_or_default();
    ensure!(
        cpu.parse::<u32>().is_ok_and(|cpu| cpu != 0),
        "the vCPU has no CPU of its own"
    );
    ensure!(
        qemu.trim().ends_with("file 7"),
        "the disk is no loop device"
    );
    Ok(())
}

/// The VM lives only until the check has seen it run, and its namespace is deleted.
async fn inspect(env: &TestEnv, qemu: &mut String) -> Infallible {
    loop {
        for host in HOSTS {
            if let Ok(found) = env
                .exec(Target::new("", host), &["sh", "-ec", INSPECT])
                .await
            {
                *qemu = found;
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn set_cpu_manager(env: &TestEnv, is_static: bool) -> Result<()> {
    for host in HOSTS {
        let script = ["sh", "-ec", CPU_MANAGER, &is_static.to_string()];
        env.exec(Target::new("", host), &script).await?;
    }
    Ok(())
}
