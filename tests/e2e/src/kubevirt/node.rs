//! Machine and node settings that namespace machines cannot show.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_capacity::{Quantity, guest_memory};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::real_hosts::{POD_MTU, guest_spec};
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
    let mut commands = vec![json!(USE_DHCP_DOMAINS)];
    commands.extend(
        guest_spec(env.infra()?)?
            .pointer("/node/preKubeadmCommands/0")
            .cloned(),
    );
    Ok(json!({
        // A worker joins later.
        "topology": "Dedicated",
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
pub async fn disks_and_memory(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    check_memory(&vm, "4Gi").await?;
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

/// The capacity model's low estimate of the guest's memory is within 2% of the real figure.
pub(super) async fn check_memory(vm: &Vm<'_>, size: &str) -> Result<()> {
    let total: i128 = vm
        .shell("awk '/MemTotal/ { print $2 }' /proc/meminfo")
        .await?
        .parse()?;
    let estimate = guest_memory(size.parse::<Quantity>()?).start().ceil() >> 10;
    println!("          MemTotal of {size}: {total} KiB, estimated {estimate} KiB");
    ensure!(
        (total * 98 / 100..=total).contains(&estimate),
        "the estimate is off"
    );
    Ok(())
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
    vm.prints("cat /sys/class/net/enp1s0/mtu", &POD_MTU.to_string())
        .await?;
    let domain = format!("{}.svc.cluster.local", vm.cluster.namespace);
    let own = vm.shell("cat /run/systemd/resolve/resolv.conf").await?;
    ensure!(
        own.contains(&domain),
        "the VM does not search {domain}: {own}"
    );
    let log = workload::wait_for_log(&vm, workload::RECORDER).await?;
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
