//! Scrapes the operator's metrics.

use anyhow::Context as _;
use http_body_util::{BodyExt as _, Empty};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;

use crate::env::{SYSTEM, TestEnv};

const PORT: u16 = 8081;

/// Returns the `host:port` at which each operator Pod serves metrics.
pub(crate) async fn addresses(env: &TestEnv) -> anyhow::Result<Vec<String>> {
    let pods = Api::<Pod>::namespaced(env.client(), SYSTEM)
        .list(&ListParams::default())
        .await?;
    let addresses = pods
        .items
        .iter()
        .filter_map(|pod| pod.status.as_ref()?.pod_ip.clone());
    Ok(addresses
        .map(|address| format!("{address}:{PORT}"))
        .collect())
}

/// Returns the maximum of a metric over the operator's Pods, which is usually the leader's.
pub(super) async fn max_metric(env: &TestEnv, metric: &str) -> anyhow::Result<f64> {
    let mut largest: Option<f64> = None;
    for address in addresses(env).await? {
        let text = scrape(&address).await?;
        let value = text.lines().find_map(|line| {
            let value = line.strip_prefix(metric)?.strip_prefix(' ')?;
            value.trim().parse::<f64>().ok()
        });
        largest = value.into_iter().chain(largest).reduce(f64::max);
    }
    largest.with_context(|| format!("no operator Pod exports {metric}"))
}

pub(crate) async fn scrape(address: &str) -> anyhow::Result<String> {
    let client = Client::builder(TokioExecutor::new()).build_http::<Empty<hyper::body::Bytes>>();
    let url = format!("http://{address}/metrics").parse()?;
    let body = client.get(url).await?.into_body().collect().await?;
    Ok(String::from_utf8(body.to_bytes().to_vec())?)
}
