//! Renders `map` as one HTML file without scripts or external resources.

mod capacity;
mod model;

use anyhow::Result;
use guestcluster_external_apis::core::HostNode;
use guestcluster_operator::snapshot::Snapshot;
use guestcluster_runtime::clock::now;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use minijinja::value::Serde;
use minijinja::{Environment, UndefinedBehavior, context};

use super::rows::Row;
use capacity::Capacity;
use model::Map;

/// Reads the hosts' capacity and renders the page. `nodes` is `None` if listing them is forbidden.
pub async fn page(
    client: &Client,
    scope: &str,
    rows: &[Row],
    nodes: Option<&[HostNode]>,
) -> Result<String> {
    let capacity = match Snapshot::read(client).await {
        Ok(snapshot) => Some(Capacity::new(
            snapshot.fleet,
            snapshot.hosts,
            snapshot.usage,
        )),
        Err(error) if error.is_forbidden() => {
            eprintln!(
                "note: listing all {} is forbidden, so free capacity and N+1 are unknown",
                error.resource
            );
            None
        }
        Err(error) => return Err(error.into()),
    };
    render(&Map::new(rows, nodes, capacity.as_ref()), scope, now())
}

fn render(map: &Map<'_>, scope: &str, now: Timestamp) -> Result<String> {
    let mut templates = Environment::new();
    templates.set_undefined_behavior(UndefinedBehavior::Strict);
    templates.add_template("page.css", include_str!("html/page.css"))?;
    let time = now.strftime("%F %R UTC").to_string();
    let values = context! { map => Serde(map), scope => scope, time => time };
    // The extension turns on HTML escaping.
    Ok(templates.render_named_str("page.html", include_str!("html/page.html"), values)?)
}

#[cfg(test)]
mod tests;
