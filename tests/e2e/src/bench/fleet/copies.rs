//! `fleet/copies`: the operator's memory and CPU with 1,000 live guests of 3 + 3.
//!
//! Two cores cannot run KubeVirt's controllers for that many. So the objects of one Ready fake guest
//! are copied into the etcd of a bare API server, once for each guest. The copies keep their
//! addresses and CAs, and so that one guest answers all probes. Each rack reaches it at an address
//! of its own, where the Nodes have the labels of that rack's hosts.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use guestcluster_api::spec::GuestCluster;
use guestcluster_envtest::Server;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{ListParams, PostParams};
use kube::{Api, Client};
use regex::Regex;
use serde_json::{Value, json};

use super::manifest;
use crate::bench::Results;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::apply;

const GUESTS: u32 = 1000;
/// This many guests share one copy of the hosts.
const GUESTS_PER_RACK: u32 = 10;
pub(super) const NAMESPACE: &str = "original";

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
    ("roles", "roles"),
];

/// Runs the benchmark with each named binary of the operator, one after the other. The oldest is last.
pub async fn run(env: &TestEnv, results: &mut Results, operators: &[(&str, &Path)]) -> Result<()> {
    let original = Cluster::new(env, NAMESPACE, "guest");
    let fakes = original.fake_machines().await?;
    // It would repair the machine that is made to fail.
    crate::guest::scale_operator(env, 0).await?;
    // A baseline would not manage a guest that a later release has created.
    let (_, oldest) = operators.last().context("no operator")?;
    let mut creator = super::idle::start(&env.infra()?.run_dir().kubeconfig(), oldest)?;
    apply(env, &manifest_of(NAMESPACE, 3)).await?;
    original.settle().await?;
    creator.kill().await?;
    let address = fakes
        .world()
        .running
        .get(&(NAMESPACE.to_owned(), "guest-cp-1".to_owned()))
        .context("no machine")?
        .address;
    // A probe that bypasses the alias makes the operator label the shared Nodes for its own rack.
    let any_rack = Regex::new("(host-[0-9])(-[0-9]+)?")?;
    for rack in 0..GUESTS / GUESTS_PER_RACK {
        let (host, name) = (any_rack.clone(), format!("$1-{rack}"));
        let rename = Arc::new(move |text: &str| host.replace_all(text, &name).into_owned());
        fakes
            .add_alias(alias(rack).parse()?, address, rename)
            .await?;
    }

    let scratch = tempfile::tempdir_in(env.infra()?.run_dir().root())?;
    let server = copies(&original, scratch.path(), GUESTS).await?;
    let worker = (NAMESPACE.to_owned(), "guest-general-1".to_owned());
    for (name, binary) in operators {
        let fail = |is_failed| {
            fakes.world().set_partitioned(&worker, is_failed);
        };
        super::idle::measure(&server, &fakes, binary, fail, |figure, value| {
            results.add(&format!("{name}_{figure}"), value);
        })
        .await?;
    }
    results.compare("copies", "baseline");
    Ok(())
}

/// Returns the manifest of the original, or of its copy in `tenant-NUMBER`.
pub(super) fn manifest_of(namespace: &str, workers: u32) -> Value {
    let mut guest = manifest(namespace, "guest");
    let machine = json!({ "cpu": 2, "memory": "2Gi" });
    guest["spec"]["controlPlane"]["replicas"] = json!(3);
    guest["spec"]["workers"] =
        json!([{ "name": "general", "replicas": workers, "machine": machine }]);
    guest["spec"]["controlPlane"]["endpoint"] = json!({});
    guest
}

/// Starts a bare API server with copies of a guest.
pub(super) async fn copies(original: &Cluster<'_>, scratch: &Path, guests: u32) -> Result<Server> {
    let bin = tools::ensure(&Progress::detect())?.binaries.bin;
    let server = Server::start(&bin, scratch).await;
    let service = original.infra_object("service/guest-api").await?;
    let endpoint = service["spec"]["clusterIP"].to_string();
    load(original.env, &server, guests, &endpoint).await?;
    Ok(server)
}

fn alias(rack: u32) -> String {
    format!("10.244.250.{}", rack + 1)
}

/// `endpoint` is the quoted ClusterIP of the original's endpoint Service.
async fn load(env: &TestEnv, server: &Server, guests: u32, endpoint: &str) -> Result<()> {
    let host = Regex::new("host-[0-9]")?;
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
    // Other UIDs stay, because the administrators' group in the guest is named after its CA's.
    let original = Api::<GuestCluster>::namespaced(env.client(), NAMESPACE)
        .get("guest")
        .await?;
    let uid = original.metadata.uid.context("no UID")?;
    for number in 0..guests {
        let rack = format!("$0-{}", number / GUESTS_PER_RACK);
        let (own, namespace) = (
            format!("{number:08}{}", &uid[8..]),
            format!("tenant-{number}"),
        );
        let rename = |text: &String| {
            host.replace_all(text, &rack)
                .replace(&uid, &own)
                .replace(NAMESPACE, &namespace)
                .replace(
                    endpoint,
                    &json!(alias(number / GUESTS_PER_RACK)).to_string(),
                )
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
