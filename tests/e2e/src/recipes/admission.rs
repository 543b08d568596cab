//! `disk-images.yaml` and `pod-images.yaml`.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{NAMESPACE, TIMEOUT, ensure_all, read};
use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::kubectl::apply;
use crate::security::guest_kubectl;
use crate::wait::until;

const ALLOWED: &str = "registry.site.test/none:1";
/// Its host begins like an allowed one.
const FOREIGN: &str = "registry.site.test.site.test/none:1";
const DRY_RUN: [&str; 3] = ["create", "--dry-run=server", "-f-"];

/// Applies the infrastructure's policy, and tries each kind of source.
pub(super) async fn restrict_disks(env: &TestEnv) -> Result<()> {
    let base = [("quay.io/containerdisks/", "registry.local/guest/")];
    for object in read(env, "disk-images", &base)? {
        apply(env, &object).await?;
    }
    let upload = data_volume(&json!({ "upload": {} }));
    until("the policy is in force", TIMEOUT, || async {
        ensure_refused(&dry_run(env, NAMESPACE, &upload).await, "upload").map(Some)
    })
    .await?;
    dry_run(env, NAMESPACE, &data_volume(&json!({ "blank": {} }))).await?;
    let mut results = Vec::new();
    for object in disks(ALLOWED, "images.site.test/disk") {
        results.push(dry_run(env, NAMESPACE, &object).await.map(drop));
    }
    for object in disks(FOREIGN, FOREIGN) {
        let outcome = dry_run(env, NAMESPACE, &object).await;
        results.push(ensure_refused(&outcome, FOREIGN));
        results.push(dry_run(env, "default", &object).await.map(drop));
    }
    ensure_all(results)
}

/// A tenant learns from status why its image is not imported.
pub(super) async fn guest_names_refusal(env: &TestEnv) -> Result<()> {
    let cluster = Cluster::new(env, NAMESPACE, "foreign");
    let spec = json!({ "image": { "registry": FOREIGN }, "controlPlane": { "replicas": 1 } });
    cluster.apply(0, &spec).await?;
    until("status quotes the policy", TIMEOUT, || async {
        let conditions = cluster.get().await?.status.unwrap_or_default().conditions;
        let mut messages = conditions.iter().map(|condition| &condition.message);
        ensure!(
            messages.any(|message| message.contains(&format!("{FOREIGN} is not allowed"))),
            "{conditions:?}"
        );
        Ok(Some(()))
    })
    .await?;
    ensure!(cluster.vms().await?.is_empty(), "a machine was created");
    cluster.delete().await
}

/// Tries each place where a Pod names an image.
pub(super) async fn pods_are_restricted(cluster: &Cluster<'_>) -> Result<()> {
    let unscheduled = pod(&json!({ "schedulerName": "none" }));
    guest_kubectl(cluster, "create -f-", &unscheduled).await?;
    let mut results = Vec::new();
    for image in [FOREIGN, ALLOWED] {
        let extra = json!([{ "name": "extra", "image": image }]);
        let volumes = json!([{ "name": "extra", "image": { "reference": image } }]);
        let create = |spec| (DRY_RUN.join(" ") + " -n kube-system", pod(&spec));
        for (line, input) in [
            create(json!({ "containers": extra })),
            create(json!({ "initContainers": extra })),
            create(json!({ "volumes": volumes })),
            (format!("debug idle --image={image}"), String::new()),
            (format!("set image pod/idle main={image}"), String::new()),
        ] {
            let outcome = guest_kubectl(cluster, &line, &input).await;
            results.push(if image == ALLOWED {
                outcome.map(drop)
            } else {
                ensure_refused(&outcome, image).context(line + &input)
            });
        }
    }
    ensure_all(results)
}

fn ensure_refused(outcome: &Result<String>, source: &str) -> Result<()> {
    let expected = format!("{source} is not allowed: use one from");
    ensure!(
        matches!(outcome, Err(error) if error.to_string().contains(&expected)),
        "expected a refusal of {source}: {outcome:?}"
    );
    Ok(())
}

async fn dry_run(env: &TestEnv, namespace: &str, object: &Value) -> Result<String> {
    let arguments = [&DRY_RUN[..], &["-n", namespace]].concat();
    env.kubectl_with(&arguments, &object.to_string()).await
}

fn pod(extra: &Value) -> String {
    let mut spec = json!({ "containers": [{ "name": "main", "image": "registry.k8s.io/echo:1" }] });
    merge(&mut spec, extra);
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "idle" }, "spec": spec })
        .to_string()
}

fn disks(image: &str, file: &str) -> [Value; 4] {
    let kernel = json!({ "container": { "image": image, "kernelPath": "/kernel" } });
    [
        data_volume(&json!({ "registry": { "url": format!("docker://{image}") } })),
        data_volume(&json!({ "http": { "url": format!("https://{file}") } })),
        vmi(json!({ "domain": { "firmware": { "kernelBoot": kernel } } })),
        vmi(json!({
            "domain": { "devices": { "disks": [{ "name": "root" }] } },
            "volumes": [{ "name": "root", "containerDisk": { "image": image } }],
        })),
    ]
}

fn data_volume(source: &Value) -> Value {
    json!({
        "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume", "metadata": { "name": "disk" },
        "spec": { "source": source, "storage": { "resources": { "requests": { "storage": "1Gi" } } } },
    })
}

/// Returns a VMI that the chart's own policy admits.
fn vmi(mut spec: Value) -> Value {
    let size = json!({ "cpu": "1", "memory": "1Gi" });
    let domain = json!({ "devices": {}, "resources": { "requests": size, "limits": size } });
    merge(&mut spec["domain"], &domain);
    let labels = json!({
        "guestcluster.dev/tenant": "a", "guestcluster.dev/cluster": "a", "guestcluster.dev/role": "worker",
    });
    json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance",
        "metadata": { "name": "vm", "labels": labels }, "spec": spec,
    })
}
