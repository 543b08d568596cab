//! A Pod that records each boot of its node on a hostPath volume.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, LogParams, Patch, PatchParams};
use serde_json::json;

use super::Vm;
use crate::env::TestEnv;

/// Prints an ID that changes with every boot.
pub(super) const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
const NAME: &str = "recorder";

/// The Pod logs only after a DNS lookup, which needs flannel, kube-proxy and CoreDNS.
pub async fn pod_dns(env: &TestEnv) -> Result<()> {
    let vm = Vm::lab(env);
    let script = format!(
        "trap exit TERM
        {BOOT_ID} >> /data/boots
        until nslookup -type=a kubernetes.default.svc.cluster.local > /dev/null; do sleep 3; done
        cat /etc/resolv.conf /data/boots
        sleep 100000 & wait"
    );
    let pod = Patch::Apply(json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": NAME },
        "spec": {
            "containers": [{
                "name": NAME,
                "image": "registry.local/busybox:1",
                "command": ["/bin/sh", "-c", script],
                "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
            }],
            "volumes": [{
                "name": "data",
                "hostPath": { "path": "/var/lib/recorder", "type": "DirectoryOrCreate" },
            }],
        },
    }));
    let (pods, params) = (pods(&vm).await?, PatchParams::apply("e2e"));
    vm.wait("Pod created", || async {
        Ok(pods.patch(NAME, &params, &pod).await?)
    })
    .await?;
    wait_for_log(&vm).await.map(drop)
}

/// Waits until the Pod has run in the current boot. Its log holds its resolv.conf and all boot IDs.
pub(super) async fn wait_for_log(vm: &Vm<'_>) -> Result<String> {
    let (pods, boot_id) = (pods(vm).await?, vm.shell(BOOT_ID).await?);
    vm.wait("Pod resolved a Service", || async {
        let log = pods.logs(NAME, &LogParams::default()).await?;
        ensure!(log.contains(&boot_id), "the Pod's log is {log:?}");
        Ok(log)
    })
    .await
}

/// The Pod's UID, as stored in the guest's etcd.
pub(super) async fn uid(vm: &Vm<'_>) -> Result<String> {
    pods(vm)
        .await?
        .get(NAME)
        .await?
        .metadata
        .uid
        .context("the Pod has no UID")
}

async fn pods(vm: &Vm<'_>) -> Result<Api<Pod>> {
    Ok(Api::namespaced(vm.cluster.guest().await?, "default"))
}
