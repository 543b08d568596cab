//! The operator's loops over the objects of one guest, which is a bare API server.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use guestcluster_api::labels::NODE_DRAIN;
use guestcluster_envtest::Server;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools;
use guestcluster_operator::controllers::addons::ObjectClient;
use guestcluster_operator::guest::api::{Connection, GuestApi, NodeFilter};
use guestcluster_planner::features::addons::manifest::{Usage, parse};
use guestcluster_planner::features::addons::sync::sync;
use guestcluster_planner::model::addons::{Addon, Request, Source};
use guestcluster_runtime::apply::Writer;
use kube::Client;
use serde_json::{Value, json};

use super::proxy::{Fault, Proxy};
use crate::bench::Results;

const USUAL_ADDON_OBJECTS: u32 = 90;
const USUAL_SECRETS: u32 = 150;
const USUAL_DRAINS: u32 = 25;
const USUAL_NAMESPACES: u32 = 100;
/// A loop that has not finished by then starts over for ever.
const ATTEMPTS: u32 = 50;

/// Records each loop's time on the slow server, and its requests on the flaky one.
pub(super) async fn run(results: &mut Results, dir: &Path, size: &str, factor: u32) -> Result<()> {
    let server = Server::start(&tools::ensure(&Progress::detect())?.binaries.bin, dir).await;
    let calls = &Writer::new("bench", Duration::from_secs(45));
    let api = |client| GuestApi {
        connection: Connection::Client(client),
        calls,
    };
    let admin = &api(server.admin());
    let creations = stream::iter(objects(factor)).map(async |object| admin.apply(&[object]).await);
    creations.buffer_unordered(16).try_collect::<()>().await?;
    for (fault, name) in [(Fault::Slow, "slow"), (Fault::Webhook, "flaky")] {
        let proxy = Proxy::start(server.admin(), fault, 0).await?;
        let (client, mut cursor) = (proxy.client()?, None);
        let guest = api(client.clone());
        for task in ["addons", "rewrite", "drains", "pod_security"] {
            let (start, mut attempts) = (Instant::now(), 0..ATTEMPTS);
            while !match task {
                "addons" => sync_addons(&client, name, factor).await,
                "rewrite" => matches!(guest.rewrite_secrets(&mut cursor).await, Ok(Some(_))),
                "drains" => guest.probe_drains(&NodeFilter::all()).await.is_ok(),
                _ => guest.refused_workloads(1).await.is_ok(),
            } {
                ensure!(
                    attempts.next().is_some(),
                    "{task} does not finish on a {name} server"
                );
            }
            let figure = format!("{size}_operator_{task}_{name}");
            results.add(&format!("{figure}_seconds"), start.elapsed().as_secs_f64());
            results.add(&format!("{figure}_requests"), proxy.take_counts().0.into());
        }
    }
    Ok(())
}

fn objects(factor: u32) -> impl Iterator<Item = Value> {
    let draining = json!({
        "metadata": { "annotations": { NODE_DRAIN: "2026-01-01T00:00:00Z" } },
        "spec": { "unschedulable": true },
    });
    let kinds = [
        (
            "Secret",
            USUAL_SECRETS,
            json!({ "metadata": { "namespace": "default" } }),
        ),
        ("Node", USUAL_DRAINS, draining),
        ("Namespace", USUAL_NAMESPACES, json!({})),
    ];
    kinds
        .into_iter()
        .flat_map(move |(kind, count, mut object)| {
            (object["apiVersion"], object["kind"]) = (json!("v1"), json!(kind));
            (0..count * factor).map(move |number| {
                object["metadata"]["name"] = json!(format!("object-{number}"));
                object.clone()
            })
        })
}

/// Returns whether every object is applied. Each `version` changes them all.
async fn sync_addons(client: &Client, version: &str, factor: u32) -> bool {
    let map = |number| {
        let metadata = json!({ "name": format!("map-{number}") });
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "version": version } }).to_string()
    };
    let text = (0..USUAL_ADDON_OBJECTS * factor)
        .map(map)
        .collect::<Vec<_>>()
        .join("\n---\n");
    let files = BTreeMap::from([(String::new(), text.clone().into_bytes())]);
    let addon = Addon {
        name: "maps".to_owned(),
        source: Source::BuiltIn(text),
        prune: None,
    };
    let request = Request::default();
    let loaded = [(
        &addon,
        parse(&addon, &files, &request.variables, &mut Usage::default()),
    )];
    let report = Box::pin(sync(
        ObjectClient::new(client.clone(), &|| true),
        &loaded,
        &request,
    ))
    .await;
    report.is_ok_and(|all| all.iter().all(|addon| addon.message.is_empty()))
}
