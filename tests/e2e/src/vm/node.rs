//! Machine and node settings that namespace machines cannot show.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::machine::Accelerator;
use guestcluster_infra::network::{MASQUERADE_IP, tap};
use serde_json::{Value, json};

use super::{Vm, workload};
use crate::env::TestEnv;

pub(super) const DATA_DISK: &str = "/dev/disk/by-id/virtio-data";

/// Debian's networkd ignores search domains from DHCP. This makes it use them, as many other images do.
const USE_DHCP_DOMAINS: &str = r"for file in /run/systemd/network/*.network; do
  mkdir -p /etc${file#/run}.d
  printf '[DHCPv4]\nUseDomains=yes\n' > /etc${file#/run}.d/domains.conf
done
systemctl restart systemd-networkd
timeout 120 sh -c 'until grep -q svc /etc/resolv.conf; do sleep 1; done'";

/// The part of the shared guest's spec that this module checks.
pub(super) async fn settings(env: &TestEnv) -> Result<Value> {
    let key = ssh_key(env)?;
    if !Path::new(&key).exists() {
        let arguments = ["-q", "-t", "ed25519", "-N", "", "-C", "e2e", "-f", &key];
        env.run(Path::new("ssh-keygen"), &arguments, "").await?;
    }
    let mut commands = vec![USE_DHCP_DOMAINS.to_owned()];
    if env.infra()?.options().accelerator == Accelerator::Tcg {
        commands.push(fs::read_to_string(
            env.file("tests/e2e/src/vm/emulation.sh"),
        )?);
    }
    Ok(json!({
        "controlPlane": { "machine": {
            "rootDisk": { "size": "30Gi" },
            "etcdDisk": { "size": "8Gi" },
            "dataDisks": [{ "name": "data", "size": "3Gi" }],
        } },
        "node": {
            "sshAuthorizedKeys": [fs::read_to_string(format!("{key}.pub"))?],
            "preKubeadmCommands": commands,
            "ntpServers": [ROUTER],
        },
    }))
}

fn ssh_key(env: &TestEnv) -> Result<String> {
    Ok(env
        .infra()?
        .run_dir()
        .pki()
        .join("ssh")
        .display()
        .to_string())
}

/// The root file system grows to its PVC, etcd is on its own disk, and the data disk is blank.
pub async fn disks(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    let root: u64 = vm.shell("findmnt -bno SIZE /").await?.parse()?;
    ensure!(root > 28 << 30, "the root file system has {root} bytes");
    vm.prints(
        "lsblk -no SERIAL $(findmnt -no SOURCE -T /var/lib/etcd/member)",
        "etcd",
    )
    .await?;
    let data: u64 = vm
        .shell(&format!("lsblk -bno SIZE {DATA_DISK}"))
        .await?
        .parse()?;
    ensure!(data >> 30 == 3, "the data disk has {data} bytes");
    vm.prints(&format!("wipefs --no-act {DATA_DISK}"), "").await
}

/// The key logs in, and timesyncd uses the server.
pub async fn cloud_init_applies_ssh_keys_and_ntp(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    vm.prints("cloud-init status --wait | tail -n 1", "status: done")
        .await?;
    let (key, login) = (
        ssh_key(env)?,
        format!("guestcluster@{}", vm.launcher().await?.1),
    );
    let arguments = [
        "-Fnone",
        "-oBatchMode=yes",
        "-oIdentityAgent=none",
        "-oStrictHostKeyChecking=no",
        "-oUserKnownHostsFile=/dev/null",
        "-i",
        &key,
        &login,
        "sudo -n whoami",
    ];
    let user = env.run(Path::new("ssh"), &arguments, "").await?;
    ensure!(user.trim() == "root", "sudo over SSH ran as {user:?}");
    vm.prints(
        "timedatectl show-timesync --value -p ServerName",
        &ROUTER.to_string(),
    )
    .await
}

/// The VM takes MTU and search domains from DHCP. Its Pods must not search the infrastructure's namespace.
pub async fn dhcp_search_domains_do_not_reach_pods(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    vm.prints("cat /sys/class/net/enp1s0/mtu", &tap::MTU.to_string())
        .await?;
    let domain = format!("{}.svc.cluster.local", vm.cluster.namespace);
    let own = vm.shell("cat /run/systemd/resolve/resolv.conf").await?;
    ensure!(
        own.contains(&domain),
        "the VM does not search {domain}: {own}"
    );
    let log = workload::wait_for_log(&vm).await?;
    ensure!(
        log.contains("search ") && !log.contains(&domain),
        "the Pod's resolv.conf: {log}"
    );
    Ok(())
}

/// The CA keys of the user-data are gone from cloud-init's cache and logs.
pub async fn cloud_init_keeps_no_private_keys(env: &TestEnv) -> Result<()> {
    let search =
        "grep -rl 'PRIVATE KEY' /var/lib/cloud /run/cloud-init /var/log/cloud-init* || [ $? = 1 ]";
    Vm::lab(env).prints(search, "").await
}

/// A second machine shape, followed only up to the start of kubeadm.
pub async fn efi_masquerade_and_trusted_cas(env: &TestEnv) -> Result<()> {
    let vm = Vm::new(env, "efi");
    let ca = fs::read_to_string(env.infra()?.run_dir().pki().join("ca.crt"))?;
    vm.apply(&json!({
        "controlPlane": { "machine": { "firmware": "EFI", "networkMultiqueue": true } },
        "network": { "machine": { "binding": "Masquerade" } },
        "node": { "trustedCAs": [ca] },
    }))
    .await?;
    vm.wait_for_console("kubeadm init started").await?;
    vm.prints("cat /sys/firmware/efi/fw_platform_size", "64")
        .await?;
    vm.prints("cd /sys/class/net/enp1s0/queues; echo rx-*", "rx-0 rx-1")
        .await?;
    // The trusted CA signed the certificate of the infrastructure's API server.
    let connect = format!(
        "curl -sS --max-time 60 -o /dev/null -w '%{{local_ip}}' https://{ROUTER}:6443/livez"
    );
    vm.prints(&connect, &MASQUERADE_IP.to_string()).await?;
    vm.cluster.delete().await
}
