//! Checks from inside what `node-images.md` says of a baked Node.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::cluster::Cluster;

/// A machine in namespaces can neither set inotify's limits nor exceed the hard limits of its host.
/// The script prints the machine's identities.
const SCRIPT: &str = r#"test ! -e /etc/ssh/ssh_host_ed25519_key
    test "$(ls /var/lib/cloud/instances | wc -l)" = 1
    dpkg-query --show iputils-ping | grep -q 99:1
    ctr -n k8s.io images list | grep kube-apiserver: | grep -q pinned

    test "$(systemctl show --value -p LimitNOFILESoft containerd)" = 1048576
    crictl exec "$(crictl ps -q --name '^kube-proxy$')" /bin/sh -xc 'test $(ulimit -Sn) = $(ulimit -Hn)' >&2
    /lib/systemd/systemd-sysctl --cat-config | grep ^fs.inotify.max_user_instances | tail -n 1 | grep -q 8192

    test -x /sbin/mount.nfs
    test -z "$(ss -Hlntu sport = :111)"
    systemctl start rpcbind.socket
    test -n "$(ss -Hlntu sport = :111)"

    grep -q 'seccompDefault: true' /var/lib/kubelet/config.yaml
    test "$(stat -c %a /etc/systemd/system/kubelet.service)" = 600
    cat /etc/machine-id /etc/iscsi/initiatorname.iscsi /etc/nvme/hostnqn /etc/nvme/hostid"#;

/// Returns the part of `nodeImages` that the checks rely on.
pub(crate) fn site() -> Value {
    json!({ "packages": ["storage-names"] })
}

pub(crate) async fn ensure_baked_and_hardened(cluster: &Cluster<'_>) -> Result<()> {
    let (machines, mut identities) = (cluster.vms().await?, BTreeSet::new());
    for machine in machines.keys() {
        let own = cluster
            .env
            .exec(cluster.target(machine), &["sh", "-exc", SCRIPT])
            .await?;
        identities.extend(own.lines().map(str::to_owned));
    }
    ensure!(
        identities.len() == 4 * machines.len(),
        "the machines share identities: {identities:?}"
    );
    cluster.ensure_kubelet_access().await
}
