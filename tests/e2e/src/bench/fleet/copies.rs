//! `fleet/copies`: the operator's memory with 1,000 guests of 3 + 3.
//!
//! Two cores cannot run KubeVirt's controllers for that many. So the objects of one Ready fake guest
//! are copied into the etcd of a bare API server, once for each guest. The copies keep their
//! addresses and CAs, and so that one guest answers all probes. They are paused, because each would
//! otherwise label that guest's Nodes with its own hosts.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use guestcluster_api::GuestCluster;
use guestcluster_envtest::Server;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ListParams, PostParams};
use kube::{Api, Client};
use regex::Regex;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{count_ready, manifest};
use crate::bench::Results;
use crate::bench::process::Process;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::apply;

const GUESTS: u32 = 1000;
/// This many guests share one copy of the hosts.
const GUESTS_PER_RACK: u32 = 10;
const NAMESPACE: &str = "original";
const POLL_INTERVAL: Duration = Duration::from_secs(20);
const MAX_POLLS: u32 = 15;
/// Every guest is probed about once a minute.
const IDLE_PERIOD: Duration = Duration::from_secs(120);

/// The resources to copy, as kubectl's arguments and etcd's key prefix.
type Resources = &'static [(&'static str, &'static str)];

const SHARED: Resources = &[
    ("storageclasses", "storageclasses"),
    ("kubevirts -A", "kubevirt.io/kubevirts"),
    ("cdis", "cdi.kubevirt.io/cdis"),
    ("storageprofiles", "cdi.kubevirt.io/storageprofiles"),
    ("priorityclasses", "priorityclasses"),
];
const HOSTS: Resources = &[("nodes", "minions")];
const GUEST: Resources = &[
    ("ns --field-selector=metadata.name=original", "namespaces"),
    ("pv", "persistentvolumes"),
    ("guestclusters", "guestcluster.dev/guestclusters"),
    ("vm", "kubevirt.io/virtualmachines"),
    ("vmi", "kubevirt.io/virtualmachineinstances"),
    ("dv", "cdi.kubevirt.io/datavolumes"),
    ("pvc", "persistentvolumeclaims"),
    ("pods", "pods"),
    ("secrets", "secrets"),
    ("services", "services/specs"),
    ("endpointslices", "endpointslices"),
    ("networkpolicies", "networkpolicies"),
];

/// Runs the benchmark with the operator's binary.
pub async fn run(env: &TestEnv, results: &mut Results, operator: &Path) -> Result<()> {
    let original = Cluster::new(env, NAMESPACE, "guest");
    let _fakes = original.fake_machines().await?;
    let mut guest = manifest(NAMESPACE, original.name);
    guest["spec"]["controlPlane"]["replicas"] = json!(3);
    guest["spec"]["workers"] =
        json!([{ "name": "general", "replicas": 3, "machine": { "cpu": 2, "memory": "2Gi" } }]);
    apply(env, &guest).await?;
    original.wait_until_ready().await?;

    let bin = tools::ensure(&Progress::detect())?.binaries.bin;
    let scratch = tempfile::tempdir_in(env.infra()?.run_dir().root())?;
    let server = Server::start(&bin, scratch.path()).await;
    load(env, &server).await?;
    let child = tokio::process::Command::new(operator)
        .args(["--leader-election=false", "--log-level=warn"])
        .args(["--http-address=127.0.0.1:0", "--image=unused"])
        .env("KUBECONFIG", server.kubeconfig())
        // As in the chart.
        .env("MALLOC_ARENA_MAX", "1")
        .kill_on_drop(true)
        .spawn()?;
    let process = Process::new(child.id().context("the operator has exited")?);
    for _ in 0..MAX_POLLS {
        sleep(POLL_INTERVAL).await;
        let (ready, mib) = (count_ready(server.admin()).await?, process.mib("VmRSS")?);
        println!("  {ready} guests are Ready, with {mib:.0} MiB");
        if ready == GUESTS {
            break;
        }
    }
    let before = process.cpu_seconds()?;
    sleep(IDLE_PERIOD).await;
    let cores = (process.cpu_seconds()? - before) / IDLE_PERIOD.as_secs_f64();
    results.add("copies_idle_millicores", 1000.0 * cores);
    results.add("copies_resident_mib", process.mib("VmRSS")?);
    results.add("copies_peak_mib", process.mib("VmHWM")?);
    let ready = count_ready(server.admin()).await?;
    results.add("copies_ready_guests", ready.into());
    print_not_ready(server.admin()).await
}

/// Prints the Ready condition of the first few guests that are not Ready.
async fn print_not_ready(client: Client) -> Result<()> {
    let api = Api::<GuestCluster>::all(client);
    let guests = api.list(&ListParams::default()).await?;
    let statuses = guests.into_iter().filter_map(|guest| guest.status);
    let not_ready = statuses
        .flat_map(|status| status.conditions)
        .filter(|condition| condition.type_ == "Ready" && condition.status != "True");
    for condition in not_ready.take(5) {
        println!("  {}: {}", condition.reason, condition.message);
    }
    Ok(())
}

async fn load(env: &TestEnv, server: &Server) -> Result<()> {
    let crds = Api::<CustomResourceDefinition>::all(env.client());
    for mut crd in crds.list(&ListParams::default()).await? {
        crd.metadata.resource_version = None;
        let copies = Api::all(server.admin());
        copies.create(&PostParams::default(), &crd).await?;
    }
    let etcd = server.etcd();
    put(&etcd, read(env, SHARED).await?).await?;
    let (hosts, guest) = (read(env, HOSTS).await?, read(env, GUEST).await?);
    println!("  copying {} objects for each guest", guest.len());
    let host = Regex::new("host-[0-9]")?;
    let uid = Regex::new("[0-9a-f]{8}((?:-[0-9a-f]{4}){3}-[0-9a-f]{12})")?;
    for number in 0..GUESTS {
        let rack = format!("$0-{}", number / GUESTS_PER_RACK);
        let (prefix, namespace) = (format!("{number:08}$1"), format!("tenant-{number}"));
        let rename = |text: &String| {
            let text = host.replace_all(text, &rack);
            uid.replace_all(&text, &prefix)
                .replace(NAMESPACE, &namespace)
        };
        let hosts = hosts.iter().filter(|_| number % GUESTS_PER_RACK == 0);
        let copies = hosts
            .chain(&guest)
            .map(|entry| entry.each_ref().map(rename));
        put(&etcd, copies.collect()).await?;
    }
    Ok(())
}

/// Returns the objects as etcd's keys and values. The API server also reads values in JSON.
async fn read(env: &TestEnv, resources: Resources) -> Result<Vec<[String; 2]>> {
    let mut entries = Vec::new();
    for (resource, prefix) in resources {
        let get = format!("get {resource} -n {NAMESPACE} -o json --show-managed-fields");
        let list = env.kubectl(&get.split(' ').collect::<Vec<_>>()).await?;
        let mut list: Value = serde_json::from_str(&list)?;
        for object in list["items"].as_array_mut().into_iter().flatten() {
            // A copy is Ready only once the operator has probed it.
            if object["kind"] == "GuestCluster" {
                object["status"]["conditions"] = json!([]);
                object["spec"]["paused"] = json!(true);
            }
            let path = ["namespace", "name"].map(|field| object["metadata"][field].as_str());
            let path = path.into_iter().flatten().collect::<Vec<_>>().join("/");
            entries.push([format!("/registry/{prefix}/{path}"), object.to_string()]);
        }
    }
    Ok(entries)
}

async fn put(etcd: &Client, entries: Vec<[String; 2]>) -> Result<()> {
    // etcd limits the operations and the size of a transaction.
    for entries in entries.chunks(50) {
        let puts = entries.iter().map(|entry| {
            let [key, value] = entry.each_ref().map(|text| BASE64_STANDARD.encode(text));
            json!({ "requestPut": { "key": key, "value": value } })
        });
        let body = json!({ "success": puts.collect::<Vec<_>>() }).to_string();
        let request = http::Request::post("/v3/kv/txn").body(body.into_bytes())?;
        etcd.request_text(request).await?;
    }
    Ok(())
}
