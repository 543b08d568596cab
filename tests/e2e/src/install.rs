//! Group `install`: the Helm chart, and installation helpers for the other groups.

use guestcluster_api::names::CONTROL_PLANE_PRIORITY_CLASS;
use guestcluster_external_apis::core::HostNode;
use guestcluster_infra::real_hosts::chart_flags;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;

use crate::cluster::READY_TIMEOUT;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(helm_install),
        scenario!(priority_class_is_kept, faults),
    ]
}

/// Installs the operator unless it is already installed.
pub async fn ensure_operator(env: &TestEnv) -> anyhow::Result<()> {
    let deployment = format!("deployment/{RELEASE}");
    match env.kubectl(&["-n", SYSTEM, "get", &deployment]).await {
        Ok(_) => Ok(()),
        Err(_) => install_operator(env).await,
    }
}

/// Installs the operator, or resets it to the chart's defaults.
pub async fn install_operator(env: &TestEnv) -> anyhow::Result<()> {
    install_chart(env, &chart(env), &[]).await
}

/// Runs `helm upgrade --install` with this chart and extra flags.
pub async fn install_chart(env: &TestEnv, chart: &str, flags: &[&str]) -> anyhow::Result<()> {
    let mut arguments = vec!["upgrade", "--install", "--wait", "--timeout", "280s"];
    // An earlier scenario may have patched the operator's arguments.
    arguments.push("--force-conflicts");
    arguments.extend(["--create-namespace", "--namespace", SYSTEM, RELEASE, chart]);
    arguments.extend(flags);
    let local = env.infra().map_or_default(chart_flags);
    arguments.extend(local.iter().map(String::as_str));
    // Guests on fake hosts have no registry. The released chart lacks this value.
    if env
        .infra()
        .is_ok_and(|infra| infra.options().real.is_none())
        && chart == self::chart(env)
    {
        arguments.push("--set=volumes.imagePullPolicy=Never");
    }
    env.helm(&arguments).await.map(drop)
}

pub(crate) fn chart(env: &TestEnv) -> String {
    let chart = env.file("charts/guestcluster-operator");
    chart.display().to_string()
}

/// `helm install --wait` succeeds and runs two replicas on different hosts.
pub async fn helm_install(env: &TestEnv) -> anyhow::Result<()> {
    let chart = chart(env);
    env.helm(&["lint", "--strict", &chart]).await?;
    install_operator(env).await?;
    let deployments = Api::<Deployment>::namespaced(env.client(), SYSTEM);
    // Helm does not wait for the replicas that a rolling update allows to be unavailable.
    until("both replicas are available", READY_TIMEOUT, || async {
        let status = deployments.get(RELEASE).await?.status.unwrap_or_default();
        anyhow::ensure!(status.available_replicas == Some(2), "{status:?}");
        Ok(Some(()))
    })
    .await?;
    let pods = Api::<Pod>::namespaced(env.client(), SYSTEM);
    let pods = pods.list(&ListParams::default()).await?.items;
    let hosts: std::collections::BTreeSet<_> = pods
        .iter()
        .filter_map(|pod| pod.spec.as_ref()?.node_name.clone())
        .collect();
    let all = Api::<HostNode>::all(env.client())
        .list(&ListParams::default())
        .await?
        .items
        .len();
    anyhow::ensure!(hosts.len() == 2.min(all), "both replicas are on {hosts:?}");
    validate_rendered_chart(env, &chart).await
}

/// VMs name the PriorityClass, so it survives a rollback to a revision without it, and an uninstall.
async fn priority_class_is_kept(env: &TestEnv) -> anyhow::Result<()> {
    let chart = chart(env);
    let install = [
        "upgrade",
        "--install",
        "--create-namespace",
        "-n",
        SYSTEM,
        RELEASE,
        &chart,
    ];
    let get = ["get", "priorityclass", CONTROL_PLANE_PRIORITY_CLASS];
    let with_class = |flag| [&install[..], &["--force-conflicts", "--set", flag]].concat();
    env.helm(&with_class("controlPlanePriorityClass.install=false"))
        .await?;
    for removal in ["rollback", "uninstall"] {
        env.helm(&with_class("controlPlanePriorityClass.install=true"))
            .await?;
        env.helm(&[removal, "-n", SYSTEM, RELEASE]).await?;
        env.kubectl(&get).await?;
    }
    install_operator(env).await
}

/// Validates the rendered chart strictly, because an install drops unknown fields with only a
/// warning.
async fn validate_rendered_chart(env: &TestEnv, chart: &str) -> anyhow::Result<()> {
    let template = ["template", RELEASE, chart, "--namespace", SYSTEM];
    let overrides = [
        "--set=podAntiAffinity=preferred",
        "--set=nodeSelector.example=management",
        "--set=infra.serviceCIDRs={10.96.0.0/12}",
        "--set=networkPolicy.metricsFrom[0].podSelector.matchLabels.app=prometheus",
    ];
    for values in [&[][..], &overrides] {
        let rendered = env.helm(&[&template[..], values].concat()).await?;
        let mut apply = vec!["apply", "--server-side", "--force-conflicts"];
        apply.extend(["--dry-run=server", "--validate=strict", "-f", "-"]);
        env.kubectl_with(&apply, &rendered).await?;
    }
    Ok(())
}

/// Labels the hosts as KubeVirt did until v1.10. Past releases know only this label.
pub async fn add_former_host_label(env: &TestEnv) -> anyhow::Result<()> {
    let label = ["label", "nodes", "--all", "--overwrite", "cpumanager=true"];
    env.kubectl(&label).await.map(drop)
}
