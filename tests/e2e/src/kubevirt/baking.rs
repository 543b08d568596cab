//! A guest without `spec.image`, from a Debian 13 disk with stock GRUB settings.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::servers::mirror::Mirror;
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::json;

use super::Vm;
use crate::baking::{delete, images, install};
use crate::env::TestEnv;
use crate::install::install_operator;
use crate::kubectl::kubectl;

/// The stock disk has no guest agent. The PCI class of video devices is 3.
const CHECKS: &str = r#"set -ex
test -z "$(grep ^0x03 /sys/bus/pci/devices/*/class)"
test "$(cat /sys/class/net/en*/mtu)" = 1450
test "$(df --output=size -m / | tail -n 1)" -gt 15000
dpkg-query --show conntrack keepalived nftables nfs-common
test -z "$(ss -Hlntu sport = :111)"
test "$(cat /proc/sys/fs/inotify/max_user_instances)" = 8192
test "$(systemctl show --value -p LimitNOFILESoft containerd)" = 1048576
dpkg-query --show iputils-ping | grep 99:1"#;

/// The builder downloads through a proxy with a password. The clone has no video device, and becomes Ready.
pub async fn bake_a_stock_disk(env: &TestEnv) -> Result<()> {
    let (mirror, proxy) = (Mirror::start()?, Mirror::start_proxy()?);
    mirror.publish(KUBERNETES_VERSION).await?;
    let vm = Vm::new(env, "baked");
    let namespace = vm.cluster.namespace;
    let site = json!({ "namespace": namespace, "proxySecret": "proxy", "packageSources": mirror.publish_packages()? });
    install(env, &mirror, &site).await?;
    vm.cluster.create_namespace().await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "proxy", "namespace": namespace },
        "stringData": { "url": proxy.url() },
    });
    env.kubectl_with(&["apply", "-f-"], &secret.to_string())
        .await?;
    vm.apply(
        &json!({ "image": null, "controlPlane": { "node": { "preKubeadmCommands": [CHECKS] } } }),
    )
    .await?;
    vm.wait_for_condition("Ready", "False", "pulling").await?;
    let image = vm
        .wait("the image is baked", || async {
            Ok(images(&vm.cluster)
                .await?
                .pop()
                .context("status has no image")?
                .name)
        })
        .await?;

    let requests = proxy.requests()?;
    for part in ["/kubelet ", "/keepalived.deb ", "CONNECT "] {
        ensure!(
            requests.iter().any(|line| line.contains(part)),
            "the proxy saw no {part}: {requests:?}"
        );
    }
    drop((mirror, proxy));
    ensure_no_password(env, namespace, &image).await?;

    vm.wait_for_console("Linux version").await?;
    vm.wait_for_console("bootstrap succeeded").await?;
    vm.wait("GuestCluster Ready", || vm.cluster.ensure_settled())
        .await?;
    delete(&vm.cluster).await?;
    kubectl(env, &format!("-n {namespace} delete secret proxy")).await?;
    install_operator(env).await
}

async fn ensure_no_password(env: &TestEnv, namespace: &str, image: &str) -> Result<()> {
    let volume = kubectl(
        env,
        &format!("-n {namespace} get pvc {image} -o jsonpath={{.spec.volumeName}}"),
    )
    .await?;
    let disk = env.infra()?.run_dir().disk(&volume).join("disk.img");
    // The second pattern is the first in base64. The third shows that the search works.
    let search = [
        "-zaoF",
        "-esite:secret",
        "-ec2l0ZTpzZWNyZXQ",
        "-eGRUB_TERMINAL=serial",
        &disk.to_string_lossy(),
    ];
    let found = env.run(Path::new("grep"), &search, "").await?;
    ensure!(
        found
            .split_terminator('\0')
            .all(|text| text.starts_with("GRUB")),
        "the disk has the proxy's password"
    );

    Ok(())
}
