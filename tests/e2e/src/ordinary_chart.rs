//! An application's Helm chart, which a guest must run although its manifest asks for nothing.

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::security::guest_kubectl;
use crate::wait::until;

/// Installs it in the namespace `shop`, and waits for its HPA's metrics and its load balancer.
pub async fn install(cluster: &Cluster<'_>, has_database: bool) -> Result<()> {
    let (env, file) = (cluster.env, tempfile::NamedTempFile::new()?);
    serde_json::to_writer(&file, &cluster.kubeconfig().await?)?;
    let line = format!(
        "install shop {} -n shop --create-namespace --wait --timeout=15m \
         --set=database={has_database} --kubeconfig={}",
        env.file("tests/e2e/chart").display(),
        file.path().display()
    );
    env.helm(&line.split(' ').collect::<Vec<_>>()).await?;
    let hpa = "get hpa shop -o jsonpath={.status.conditions[*].reason}";
    wait_for_output(cluster, hpa, "ValidMetricFound").await?;
    until("the load balancer answers", READY_TIMEOUT, || async {
        let line = "-n shop get service shop -o jsonpath={.status.loadBalancer.ingress[0].ip}";
        let url = format!("http://{}", guest_kubectl(cluster, line, "").await?);
        let arguments = ["-sSfm5", "--noproxy", "*", &url];
        let page = env.run("curl".as_ref(), &arguments, "");
        Ok((page.await?.trim() == "open").then_some(()))
    })
    .await
}

/// Repeats a kubectl command in the chart's namespace until it prints `expected`.
pub async fn wait_for_output(cluster: &Cluster<'_>, line: &str, expected: &str) -> Result<()> {
    until(expected, READY_TIMEOUT * 2, || async {
        let found = guest_kubectl(cluster, &format!("-n shop {line}"), "").await?;
        ensure!(found.contains(expected), "{found}");
        Ok(Some(()))
    })
    .await
}
