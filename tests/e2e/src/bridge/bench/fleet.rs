//! Creates 100 guests at once. A ResourceQuota keeps their VMs from starting.
//!
//! Running but unreachable VMs would stall CAPK, which looks up each Node sequentially and waits
//! seconds for a timeout.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_external_apis::kubevirt::VirtualMachine;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::super::manifests::Template;
use super::{Stack, to_f64, vm_creation_times, with_replicas};
use crate::audit::Mark;
use crate::bench::{Results, fleet};
use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::wait::until;

pub(super) const NAMESPACE: &str = "fleet";
pub(super) const GUESTS: usize = 100;
/// Time for start-up work, such as filling caches and the key pool.
const WARM_UP: Duration = Duration::from_secs(20);

/// Kinds that the guests share, or that need running machines.
const EXCLUDED_KINDS: [&str; 4] = [
    "Namespace",
    "ConfigMap",
    "ClusterResourceSet",
    "MachineHealthCheck",
];

/// Benchmarks one stack.
pub async fn run(env: &TestEnv, results: &mut Results, stack: Stack) -> anyhow::Result<()> {
    stack.start(env).await?;
    tokio::time::sleep(WARM_UP).await;
    let mut record = |metric: &str, value: f64| {
        results.add(&format!("{}_{metric}", stack.name()), value);
    };
    record("resident_mib_0_guests", stack.mib(env, "VmRSS").await?);
    create_namespace(env).await?;
    let mark = apply(env, stack).await?;
    println!("  applied {GUESTS} guests");
    if let Err(error) = wait_for_vms(env, GUESTS).await {
        println!("  {error:#}; the results cover only these VMs");
    }
    let vms = vm_creation_times(env, mark, NAMESPACE).await?;
    record("first_vm_of_100_seconds", *vms.first().context("no VM")?);
    if let Some(last) = vms.get(GUESTS - 1) {
        record("first_vm_of_all_100_seconds", *last);
    }
    stack.wait_until_idle(env).await?;
    record("writes_100_guests", to_f64(stack.writes(env, mark)?.len())?);
    record("resident_mib_100_guests", stack.mib(env, "VmRSS").await?);
    record("anonymous_mib_100_guests", stack.mib(env, "RssAnon").await?);
    let mark = Mark::now(env)?;
    tokio::time::sleep(Duration::from_secs(60)).await;
    record(
        "idle_writes_per_minute",
        to_f64(stack.writes(env, mark)?.len())?,
    );
    let (started, mark) = (Instant::now(), Mark::now(env)?);
    stack.restart(env).await?;
    record(
        "restart_until_leading_seconds",
        started.elapsed().as_secs_f64(),
    );
    stack.wait_until_idle(env).await?;
    record("restart_writes", to_f64(stack.writes(env, mark)?.len())?);
    Ok(())
}

/// Creates the namespace, in which no VMI may start.
pub(super) async fn create_namespace(env: &TestEnv) -> anyhow::Result<()> {
    Cluster::new(env, NAMESPACE, "").create_namespace().await?;
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota",
        "metadata": {"namespace": NAMESPACE, "name": "no-instances"},
        "spec": {"hard": {"count/virtualmachineinstances.kubevirt.io": "0"}},
    });
    apply_list(env, vec![quota]).await
}

/// Applies all guests and returns the mark at which the measurement starts.
///
/// Clusters go last, because nothing is reconciled without them. Otherwise, on two cores, the
/// controllers would slow kubectl by minutes and distort the result.
async fn apply(env: &TestEnv, stack: Stack) -> anyhow::Result<Mark> {
    if stack == Stack::Native {
        let mark = Mark::now(env)?;
        apply_guests(env, 0..GUESTS).await?;
        return Ok(mark);
    }
    let mut objects = Vec::new();
    for guest in 0..GUESTS {
        objects.extend(capi_objects(&format!("guest-{guest}"), stack)?);
    }
    let is_cluster = |object: &Value| object["kind"] == "Cluster";
    let (clusters, others) = objects.into_iter().partition(is_cluster);
    apply_list(env, others).await?;
    println!("  applying the Clusters");
    let mark = Mark::now(env)?;
    apply_list(env, clusters).await?;
    Ok(mark)
}

/// Applies these GuestClusters with one kubectl call.
pub(super) async fn apply_guests(env: &TestEnv, guests: Range<usize>) -> anyhow::Result<()> {
    let manifest = |guest| {
        json!({
            "apiVersion": "guestcluster.dev/v1alpha1",
            "kind": "GuestCluster",
            "metadata": { "name": format!("guest-{guest}"), "namespace": NAMESPACE },
            "spec": {
                "version": "v1.36.3",
                "image": { "registry": fleet::image() },
                "deletion": { "protected": false },
                "controlPlane": { "machine": { "cpu": 2, "memory": "2Gi" } },
                "workers": [{
                    "name": "general",
                    "replicas": 3,
                    "machine": { "cpu": 1, "memory": "2Gi" },
                }],
            },
        })
    };
    apply_list(env, guests.map(manifest).collect()).await
}

/// Waits until at least `count` VMs exist.
pub(super) async fn wait_for_vms(env: &TestEnv, count: usize) -> anyhow::Result<()> {
    let api = Api::<VirtualMachine>::namespaced(env.client(), NAMESPACE);
    until(
        &format!("{count} VMs"),
        Duration::from_secs(420),
        || async {
            // Times come from the audit log, and frequent lists would load the API server.
            tokio::time::sleep(Duration::from_secs(2)).await;
            let vms = api.list_metadata(&ListParams::default()).await?.items.len();
            anyhow::ensure!(vms >= count, "found {vms}");
            Ok(Some(()))
        },
    )
    .await
}

async fn apply_list(env: &TestEnv, objects: Vec<Value>) -> anyhow::Result<()> {
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    let apply = ["apply", "--server-side", "-f", "-"];
    env.kubectl_with(&apply, &list.to_string()).await.map(drop)
}

/// Builds the Cluster API equivalent of a guest from [`apply_guests`].
fn capi_objects(name: &str, stack: Stack) -> anyhow::Result<Vec<Value>> {
    let image = format!("docker://{}", fleet::image());
    let template = Template {
        namespace: NAMESPACE,
        name,
        version: "v1.36.3",
        image: &image,
        explicit_defaults: stack == Stack::Capk,
        external_namespace: None,
    };
    let mut objects = with_replicas(template.objects()?, &EXCLUDED_KINDS);
    let machine = "/spec/template/spec/virtualMachineTemplate/spec/template/spec/domain";
    for object in &mut objects {
        if let Some(domain) = object.pointer_mut(machine) {
            merge(
                domain,
                &json!({"cpu": {"cores": 1}, "memory": {"guest": "2Gi"}}),
            );
        }
    }
    Ok(objects)
}
