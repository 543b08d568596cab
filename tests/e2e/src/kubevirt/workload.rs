//! Pods that record each boot of their node on a volume.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, LogParams, Patch, PatchParams};
use kube::core::Request;
use serde_json::{Value, json};

use super::{Vm, poll};
use crate::env::TestEnv;

/// Prints an ID that changes with every boot.
pub(super) const BOOT_ID: &str = "cat /proc/sys/kernel/random/boot_id";
/// The Pod whose volume is on the root disk.
pub(super) const RECORDER: &str = "recorder";

/// The Pod logs only after a DNS lookup, which needs flannel, kube-proxy and CoreDNS.
pub async fn pod_dns(env: &TestEnv) -> Result<()> {
    record_on_root_disk(&Vm::lab(env), RECORDER).await
}

/// Runs the Pod `name` with a `hostPath` volume, and waits for its log.
pub(super) async fn record_on_root_disk(vm: &Vm<'_>, name: &str) -> Result<()> {
    let volume =
        json!({ "hostPath": { "path": "/var/lib/recorder", "type": "DirectoryOrCreate" } });
    start(vm, name, &volume).await?;
    wait_for_log(vm, name).await.map(drop)
}

/// Creates a Pod on the machine. It keeps writing, so that it notices when its volume fails.
pub(super) async fn start(vm: &Vm<'_>, name: &str, volume: &Value) -> Result<()> {
    let script = format!(
        "trap exit TERM
        echo boot $({BOOT_ID}) >> /data/boots
        until nslookup -type=a kubernetes.default.svc.cluster.local > /dev/null; do sleep 3; done
        cat /etc/resolv.conf /data/boots
        while :; do dd if=/dev/zero of=/data/block count=1 conv=fsync status=none; sleep 20 & wait; done"
    );
    let mut volume = volume.clone();
    volume["name"] = json!("data");
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name },
        "spec": {
            "nodeSelector": { "kubernetes.io/hostname": vm.machine },
            "tolerations": [{ "operator": "Exists" }],
            "containers": [{
                "name": name,
                "image": "registry.local/busybox:1",
                "command": ["/bin/sh", "-c", script],
                "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
            }],
            "volumes": [volume],
        },
    });
    apply(vm, "pods", &pod).await
}

/// Applies a core object in the guest's namespace `default`.
pub(super) async fn apply(vm: &Vm<'_>, resource: &str, object: &Value) -> Result<()> {
    let name = object["metadata"]["name"].as_str().context("no name")?;
    let requests = Request::new(format!("/api/v1/namespaces/default/{resource}"));
    vm.wait(&format!("{resource}/{name} applied"), || async {
        let request = requests.patch(name, &PatchParams::apply("e2e"), &Patch::Apply(object))?;
        Ok(vm
            .cluster
            .guest()
            .await?
            .request_text(request)
            .await
            .map(drop)?)
    })
    .await
}

/// Waits until the Pod has run in the current boot. Its log holds its resolv.conf and all boot IDs.
pub(super) async fn wait_for_log(vm: &Vm<'_>, name: &str) -> Result<String> {
    let boot_id = vm.shell(BOOT_ID).await?;
    vm.wait(
        &format!("Pod {name} wrote and resolved a Service"),
        || async {
            let log = pods(vm).await?.logs(name, &LogParams::default()).await?;
            ensure!(log.contains(&boot_id), "the Pod's log is {log:?}");
            Ok(log)
        },
    )
    .await
}

/// Returns the boot IDs in a Pod's log.
pub(super) fn boots(log: &str) -> BTreeSet<String> {
    let ids = log.lines().filter_map(|line| line.strip_prefix("boot "));
    ids.map(str::to_owned).collect()
}

/// The recorder's UID, as stored in the guest's etcd.
pub(super) async fn uid(vm: &Vm<'_>) -> Result<String> {
    let pod = poll("the recorder", || async {
        Ok(pods(vm).await?.get(RECORDER).await?)
    })
    .await?;
    pod.metadata.uid.context("the Pod has no UID")
}

async fn pods(vm: &Vm<'_>) -> Result<Api<Pod>> {
    Ok(Api::namespaced(vm.cluster.guest().await?, "default"))
}
