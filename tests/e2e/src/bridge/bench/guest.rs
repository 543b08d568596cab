//! Creates and boots one guest with three control-plane machines and three workers.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::super::Provider;
use super::super::guest::Guest;
use super::{SIZE, Stack, to_f64, vm_creation_times, with_replicas};
use crate::audit::Mark;
use crate::bench::{Results, phases};
use crate::cluster::Cluster;
use crate::env::TestEnv;

/// The namespace already exists, and no machine fails.
const EXCLUDED_KINDS: [&str; 2] = ["Namespace", "MachineHealthCheck"];

struct Timings {
    first_vm: f64,
    available: Duration,
    writes: usize,
}

/// Benchmarks one stack `rounds` times.
pub async fn run(
    env: &TestEnv,
    results: &mut Results,
    stack: Stack,
    rounds: usize,
) -> anyhow::Result<()> {
    stack.start(env).await?;
    let (mut first, mut available, mut writes) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..rounds {
        let name = format!("{}-{round}", stack.name());
        println!("  creating {name}");
        let timings = time_creation(env, stack, &name).await?;
        first.push(timings.first_vm);
        available.push(timings.available.as_secs_f64());
        writes.push(to_f64(timings.writes)?);
    }
    let stack = stack.name();
    results.add_median(&format!("{stack}_first_vm_seconds"), &first);
    results.add_median(&format!("{stack}_3_3_available_seconds"), &available);
    results.add_median(&format!("{stack}_3_3_writes"), &writes);
    Ok(())
}

/// Creates a guest in its own namespace, then deletes both.
async fn time_creation(env: &TestEnv, stack: Stack, name: &str) -> anyhow::Result<Timings> {
    let cluster = Cluster::new(env, name, name);
    let guest = Guest::new(env, provider(stack), name, name);
    let is_native = stack == Stack::Native;
    if is_native {
        cluster.create_namespace().await?;
    } else {
        env.kubectl(&["create", "namespace", name]).await?;
    }
    let (started, mark) = (Instant::now(), Mark::now(env)?);
    let since = Timestamp::now();
    if is_native {
        let document = cluster.manifest(SIZE.1, &native_spec())?;
        let apply = ["apply", "--server-side", "-f", "-"];
        env.kubectl_with(&apply, &document).await?;
        cluster.wait_until_ready().await?;
        cluster
            .wait_for_nodes(usize::try_from(SIZE.0 + SIZE.1)?)
            .await?;
    } else {
        guest
            .apply_all(with_replicas(guest.objects()?, &EXCLUDED_KINDS))
            .await?;
        wait_until_available(&guest, name).await?;
    }
    let available = started.elapsed();
    phases::print(env, name, guest.nodes().await?, since).await?;
    for (user, writes) in mark.writes_by_user(env)? {
        println!("  {writes:5} writes by {user}");
    }
    let writes = stack.writes(env, mark)?.len();
    let vms = vm_creation_times(env, mark, name).await?;
    if is_native {
        cluster.delete().await?;
    } else {
        guest.wait_for_machines(SIZE.0, SIZE.1).await?;
        guest.delete().await?;
    }
    let delete = ["delete", "namespace", name, "--timeout=120s"];
    env.kubectl(&delete).await?;
    Ok(Timings {
        first_vm: *vms.first().context("no VM was created")?,
        available,
        writes,
    })
}

/// Selects the manifests, which differ by the provider's defaults.
const fn provider(stack: Stack) -> Provider {
    match stack {
        Stack::Capk => Provider::Capk,
        Stack::Native | Stack::Provider => Provider::Operator,
    }
}

/// Builds a spec with the same machine sizes as the Cluster API guest.
fn native_spec() -> serde_json::Value {
    let machine = json!({ "cpu": 2, "memory": "4Gi" });
    json!({
        "controlPlane": { "replicas": SIZE.0, "machine": machine },
        "workers": [{ "name": "general", "replicas": SIZE.1, "machine": machine }],
    })
}

/// Uses `kubectl wait`, because polling would take CPU time from the guest.
async fn wait_until_available(guest: &Guest<'_>, name: &str) -> anyhow::Result<()> {
    let replicas = |count: u32| format!("--for=jsonpath={{.status.availableReplicas}}={count}");
    let waits = [
        (format!("kubeadmcontrolplane/{name}"), replicas(SIZE.0)),
        (
            format!("machinedeployment/{name}-workers"),
            replicas(SIZE.1),
        ),
        (
            format!("clusters.cluster.x-k8s.io/{name}"),
            "--for=condition=Available".to_owned(),
        ),
    ];
    for (object, condition) in waits {
        // With delays, this takes longer than one kubectl call may.
        let wait = ["wait", &object, &condition, "--timeout=290s"];
        if guest.kubectl(&wait).await.is_err() {
            guest.kubectl(&wait).await?;
        }
    }
    Ok(())
}
