//! Group `security`: one guest with every setting of `spec.security`.

mod identity;
mod kubelets;
pub(crate) mod withdrawal;

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use guestcluster_infra::addon_images::{push_metrics_server, push_policy_engine};
use guestcluster_infra::servers::registry::Registry;
use serde_json::json;

use crate::backup::restore::{back_up, restore};
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::day_two::rotation::step;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::scenario;
use crate::services::app;
use crate::settings::services;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "secure";
const ADDRESS: &str = "10.79.0.201";

pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(restart_rotate_and_restore, faults)]
}

/// One scenario, because every new machine pulls from its registry.
async fn restart_rotate_and_restore(env: &TestEnv) -> Result<()> {
    let (cluster, registry) = (&Cluster::new(env, NAME, NAME), Registry::start()?);
    create(cluster, &registry).await?;
    identity::sign_in(cluster).await?;
    ensure_controls(cluster).await?;
    kubelets::deny_foreign_address(cluster).await?;
    fix_address(cluster).await?;
    switch_policies(cluster).await?;
    kubelets::ensure_metrics(cluster, "created").await?;
    crate::guest::restart(
        cluster,
        &cluster.vms().await?.into_keys().collect::<Vec<_>>(),
    )
    .await?;
    kubelets::ensure_metrics(cluster, "restarted").await?;
    back_up(cluster, storage::pvc(cluster).await?, NAME).await?;

    let old = identity::pod_token(cluster).await?;
    identity::ensure_verdicts(cluster, identity::documents(cluster).await?, &old, None).await?;
    step(cluster, &[], 1).await?;
    let before_signing = identity::documents(cluster).await?;
    step(cluster, &[], 1).await?;
    let new = identity::pod_token(cluster).await?;
    identity::ensure_verdicts(cluster, before_signing, &new, None).await?;
    step(cluster, &[], 1).await?;
    identity::ensure_verdicts(
        cluster,
        identity::documents(cluster).await?,
        &new,
        Some(&old),
    )
    .await?;
    kubelets::ensure_metrics(cluster, "rotated").await?;

    guest_kubectl(cluster, "delete service fixed", "").await?;
    cluster
        .edit(&json!({ "security": { "groupBindings": null } }))
        .await?;
    restore(cluster, &["--backup", NAME]).await?;
    kubelets::ensure_metrics(cluster, "restored").await?;
    wait_for_page(true).await?;
    let bindings = guest_kubectl(cluster, "get clusterrolebindings -o name", "").await?;
    ensure!(
        !bindings.contains("guestcluster:groups:"),
        "the restore brought back a binding"
    );
    cluster.delete().await
}

async fn create(cluster: &Cluster<'_>, registry: &Registry) -> Result<()> {
    let env = cluster.env;
    push_policy_engine(registry).await?;
    push_metrics_server(registry).await?;
    cluster.create_namespace().await?;
    let oidc = json!({
        "issuerURL": services::url(), "clientID": "guest", "ca": services::create_pki(env)?.issuer,
        "groupsClaim": "teams", "groupsPrefix": "sso:",
    });
    let spec = json!({
        "controlPlane": { "replicas": 1, "oidc": oidc, "apiServer": { "extraArgs": { "oidc-signing-algs": "ES256" } } },
        "node": registry.node_settings("registry.k8s.io")?,
        "loadBalancers": { "enabled": true, "fixedAddresses": true },
        "security": {
            "hardened": true,
            "serviceAccountIssuer": services::url() + "/{name}",
            "groupBindings": [{ "group": "dev", "clusterRole": "view" }],
        },
    });
    cluster.apply(1, &spec).await?;
    cluster.wait_until_healthy(1, 1).await
}

pub(crate) async fn guest_kubectl(
    cluster: &Cluster<'_>,
    line: &str,
    input: &str,
) -> Result<String> {
    let file = tempfile::NamedTempFile::new()?;
    serde_json::to_writer(&file, &cluster.kubeconfig().await?)?;
    let line = format!("--kubeconfig={} {line}", file.path().display());
    cluster
        .env
        .kubectl_with(&line.split(' ').collect::<Vec<_>>(), input)
        .await
}

/// The machines pass a check for exactly the controls that the reference page calls met.
async fn ensure_controls(cluster: &Cluster<'_>) -> Result<()> {
    let page = std::fs::read_to_string(cluster.env.file("docs/reference/hardening.md"))?;
    let rows = page.lines().filter(|line| line.contains("| met |"));
    let met: BTreeSet<_> = rows
        .filter_map(|row| row.split('|').nth(1))
        .flat_map(|ids| ids.split(','))
        .map(str::trim)
        .collect();
    for (machine, section) in [("secure-cp-1", ""), ("secure-general-1", "4.")] {
        let script = ["bash", "-c", include_str!("security/controls.sh")];
        let output = cluster.env.exec(cluster.target(machine), &script).await?;
        let passed: BTreeSet<_> = output.split_whitespace().collect();
        let differences: Vec<_> = met
            .symmetric_difference(&passed)
            .filter(|id| id.starts_with(section))
            .collect();
        ensure!(
            differences.is_empty(),
            "{machine} and the page differ in {differences:?}"
        );
    }
    println!("  {} controls are met", met.len());
    Ok(())
}

async fn fix_address(cluster: &Cluster<'_>) -> Result<()> {
    let range = "guestcluster.dev/load-balancer-addresses=10.79.0.200/30";
    kubectl(cluster.env, &format!("annotate namespace {NAME} {range}")).await?;
    let asking = |address| json!({ "spec": { "loadBalancerIP": address } });
    app::expose(
        &app::services(cluster).await?,
        "fixed",
        &asking("10.79.0.9"),
    )
    .await?;
    cluster
        .wait_for_message(
            "LoadBalancersReady",
            "False",
            "LoadBalancerRefused",
            &["only 10.79.0.200/30"],
        )
        .await?;
    let address = app::publish(cluster, "fixed", &asking(ADDRESS)).await?;
    ensure!(address.to_string() == ADDRESS, "the Service has {address}");
    Ok(())
}

async fn wait_for_page(is_served: bool) -> Result<()> {
    until(
        &format!("the page is served: {is_served}"),
        READY_TIMEOUT,
        || async {
            let page = app::fetch(format!("{ADDRESS}:80").parse()?).await;
            Ok((page.is_ok() == is_served).then_some(()))
        },
    )
    .await
}

/// Switches the engine on in a running guest.
pub(crate) async fn enforce_policies(cluster: &Cluster<'_>) -> Result<()> {
    cluster
        .edit(&json!({ "security": { "networkPolicies": true } }))
        .await?;
    cluster
        .wait_for_condition("NetworkPoliciesEnforced", "True", "Available")
        .await
}

async fn switch_policies(cluster: &Cluster<'_>) -> Result<()> {
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": { "name": "deny" }, "spec": { "podSelector": {} },
    });
    guest_kubectl(cluster, "apply -f -", &policy.to_string()).await?;
    cluster
        .wait_for_condition("NetworkPoliciesEnforced", "True", "Available")
        .await?;
    wait_for_page(false).await?;
    cluster
        .edit(&json!({ "security": { "networkPolicies": false } }))
        .await?;
    cluster
        .wait_for_condition("NetworkPoliciesEnforced", "False", "PoliciesNotEnforced")
        .await?;
    wait_for_page(true).await?;
    guest_kubectl(cluster, "delete networkpolicy deny", "").await?;
    enforce_policies(cluster).await
}
