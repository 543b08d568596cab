//! Creates one guest with three control-plane machines and three workers, and can upgrade it.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::super::Provider;
use super::super::guest::Guest;
use super::{SIZE, Stack, to_f64, vm_creation_times, with_replicas};
use crate::audit::Mark;
use crate::bench::{Results, phases};
use crate::cluster::{Cluster, is_ready};
use crate::env::TestEnv;
use crate::prober::Prober;

/// The namespace already exists, and no machine fails.
const EXCLUDED_KINDS: [&str; 2] = ["Namespace", "MachineHealthCheck"];

/// Until the API server has refreshed it, admission refuses an owner of a new CRD.
const DISCOVERY_REFRESH: Duration = Duration::from_secs(30);
const UPGRADE_TIMEOUT: Duration = Duration::from_mins(30);

struct Timings {
    first_vm: f64,
    available: Duration,
    writes: usize,
    /// Seconds and failed requests.
    upgrade: Option<(f64, f64)>,
}

/// Benchmarks one stack `rounds` times.
pub async fn run(
    env: &TestEnv,
    results: &mut Results,
    stack: Stack,
    rounds: usize,
    upgrades: bool,
) -> anyhow::Result<()> {
    stack.start(env).await?;
    tokio::time::sleep(DISCOVERY_REFRESH).await;
    let (mut first, mut available, mut writes) = (Vec::new(), Vec::new(), Vec::new());
    let mut upgraded = Vec::new();
    for round in 0..rounds {
        let name = format!("{}-{round}", stack.name());
        println!("  creating {name}");
        let timings = Box::pin(time_guest(env, stack, &name, upgrades)).await?;
        first.push(timings.first_vm);
        available.push(timings.available.as_secs_f64());
        writes.push(to_f64(timings.writes)?);
        upgraded.extend(timings.upgrade);
    }
    let stack = stack.name();
    results.add_median(&format!("{stack}_first_vm_seconds"), &first);
    results.add_median(&format!("{stack}_3_3_available_seconds"), &available);
    results.add_median(&format!("{stack}_3_3_writes"), &writes);
    if upgrades {
        let (seconds, lost): (Vec<_>, Vec<_>) = upgraded.into_iter().unzip();
        results.add_median(&format!("{stack}_upgrade_seconds"), &seconds);
        results.add_median(&format!("{stack}_upgrade_lost_requests"), &lost);
    }
    Ok(())
}

/// Creates a guest in its own namespace, then deletes both.
async fn time_guest(
    env: &TestEnv,
    stack: Stack,
    name: &str,
    upgrades: bool,
) -> anyhow::Result<Timings> {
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
        guest.point_cni_at_endpoint().await?;
        wait_until_available(&guest, name).await?;
    }
    let available = started.elapsed();
    phases::print(env, name, guest.nodes().await?, since).await?;
    for (user, writes) in mark.writes_by_user(env)? {
        println!("  {writes:5} writes by {user}");
    }
    let writes = stack.writes(env, mark)?.len();
    let vms = vm_creation_times(env, mark, name).await?;
    let upgrade = if upgrades {
        Some(time_upgrade(stack, &cluster, &guest).await?)
    } else {
        None
    };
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
        upgrade,
    })
}

/// Returns the seconds and failed requests until only Ready Nodes of the next minor remain.
async fn time_upgrade(
    stack: Stack,
    cluster: &Cluster<'_>,
    guest: &Guest<'_>,
) -> anyhow::Result<(f64, f64)> {
    let (version, image) = cluster.env.next_image()?;
    let prober = Prober::start(guest.config().await?);
    let (started, since) = (Instant::now(), Timestamp::now());
    if stack == Stack::Native {
        cluster
            .edit(&json!({ "version": version, "image": { "registry": image } }))
            .await?;
    } else {
        guest.upgrade().await?;
    }
    let is_upgraded = |node: &Node| {
        let info = node
            .status
            .as_ref()
            .and_then(|status| status.node_info.as_ref());
        is_ready(node) && info.is_some_and(|info| info.kubelet_version == version)
    };
    let nodes = loop {
        anyhow::ensure!(
            started.elapsed() < UPGRADE_TIMEOUT,
            "the upgrade did not finish"
        );
        tokio::time::sleep(Duration::from_secs(2)).await;
        let nodes = guest.nodes().await.unwrap_or_default();
        if nodes.len() == usize::try_from(SIZE.0 + SIZE.1)? && nodes.iter().all(is_upgraded) {
            break nodes;
        }
    };
    let seconds = started.elapsed().as_secs_f64();
    let lost = prober.stop().await?.report_failures();
    println!("  upgraded in {seconds:.0} s, with {lost} failed requests");
    phases::print(cluster.env, cluster.namespace, nodes, since).await?;
    Ok((seconds, to_f64(lost)?))
}

/// Selects the manifests, which differ by the provider's defaults.
const fn provider(stack: Stack) -> Provider {
    match stack {
        Stack::Capk => Provider::Capk,
        Stack::Native => Provider::Operator,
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
