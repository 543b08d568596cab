//! Two guests behind one listener of a real Gateway.

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::gateway::{self, Gateway};
use guestcluster_infra::tools::ensure_gateway_crds;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::NAMESPACE;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::hosts::admission::set_value;
use crate::kubectl::{apply, kubectl};

const PORT: u16 = 7443;
const API: &str = "gateway.networking.k8s.io/v1";

pub(crate) fn prepare(progress: &Progress) -> Result<()> {
    gateway::install(progress)?;
    ensure_gateway_crds(progress).map(drop)
}

fn listener(from: &str) -> Value {
    json!({
        "apiVersion": API, "kind": "Gateway", "metadata": { "name": "shared", "namespace": "default" },
        "spec": { "gatewayClassName": "traefik", "listeners": [{
            "name": "api", "port": PORT, "protocol": "TLS", "hostname": "*.site.test",
            "tls": { "mode": "Passthrough" }, "allowedRoutes": { "namespaces": { "from": from } },
        }]},
    })
}

/// The Gateway API is installed after the operator has started, and the first listener refuses the routes.
pub(super) async fn share_an_address(env: &TestEnv) -> Result<()> {
    let (run, progress) = (env.infra()?.run_dir(), Progress::plain());
    set_value(
        env,
        "gateways.shared.namespace=default,gateways.shared.domain=site.test",
    )
    .await?;
    let crds = ensure_gateway_crds(&progress)?;
    kubectl(env, &format!("apply --server-side -f {}", crds.display())).await?;
    kubectl(env, "wait --for=condition=Established crd --all").await?;
    let spec = json!({ "controllerName": gateway::CONTROLLER });
    apply(env, &json!({ "apiVersion": API, "kind": "GatewayClass", "metadata": { "name": "traefik" }, "spec": spec })).await?;
    apply(env, &listener("Same")).await?;
    let traefik = Gateway::start(&run.kubeconfig(), PORT, &progress)?;
    std::fs::write(
        run.site_hosts(),
        format!("{ROUTER} a.{NAMESPACE}.site.test b.{NAMESPACE}.site.test\n"),
    )?;
    serve(env).await.with_context(|| traefik.log())
}

async fn serve(env: &TestEnv) -> Result<()> {
    let guests =
        [("a", 1), ("b", 0)].map(|(name, workers)| (Cluster::new(env, NAMESPACE, name), workers));
    let endpoint = json!({ "type": "External", "gateway": "shared", "port": PORT });
    for (cluster, workers) in &guests {
        cluster
            .apply(
                *workers,
                &json!({ "profile": "Lab", "controlPlane": { "endpoint": endpoint } }),
            )
            .await?;
        cluster
            .wait_for_message(
                "EndpointReady",
                "False",
                "RouteNotAccepted",
                &["does not serve"],
            )
            .await?;
    }
    apply(env, &listener("All")).await?;
    for (cluster, workers) in &guests {
        cluster.settle().await?;
        cluster
            .wait_for_condition("EndpointReady", "True", "Settled")
            .await?;
        // The tests do not use the site's DNS.
        let mut config = cluster.guest_config().await?;
        config.tls_server_name = config.cluster_url.host().map(str::to_owned);
        config.cluster_url = format!("https://{ROUTER}:{PORT}").parse()?;
        let nodes = Api::<Node>::all(config.try_into()?)
            .list(&ListParams::default())
            .await?;
        let names: Vec<_> = nodes.iter().map(ResourceExt::name_any).collect();
        let own = names.iter().filter(|name| name.starts_with(cluster.name));
        ensure!(
            own.count() == usize::try_from(workers + 1)?,
            "guest {} has {names:?}",
            cluster.name
        );
    }
    for (cluster, _) in &guests {
        cluster.delete().await?;
    }
    let routes = kubectl(env, "get tlsroutes -A -o name").await?;
    ensure!(routes.is_empty(), "{routes} remain");
    Ok(())
}
