//! `kubectl guestcluster contract`: switches CAPK's CRDs between Cluster API's provider contracts.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, ValueEnum};
use guestcluster_cluster_api::capi::{CORE, INFRASTRUCTURE};
use guestcluster_external_apis::capk::KubevirtCluster;
use guestcluster_external_apis::capk::contract::{
    CAPK_LEASE, LABEL, active_holder, declare_v1beta2,
};
use guestcluster_runtime::clock::now;
use kube::api::{DynamicObject, ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::connection::{Connection, dynamic, list, list_matching, server_error};

/// The provider follows the last one.
const KINDS: [&str; 4] = [
    "kubevirtclustertemplates",
    "kubevirtmachinetemplates",
    "kubevirtclusters",
    "kubevirtmachines",
];

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Twice as long as the provider takes to read the CRDs and write a batched status.
const MAX_POLLS: u32 = 30;

/// Switch the Cluster API provider to another contract. No VM is changed.
///
/// Edits CAPK's CRDs, so it affects all Clusters. It can be interrupted and run again.
#[derive(Args)]
pub struct Options {
    /// The contract that the CRDs declare.
    contract: Contract,
}

#[derive(Clone, Copy, ValueEnum)]
enum Contract {
    /// Needed before CAPK takes over again.
    V1beta1,
    /// Cluster API's current contract.
    V1beta2,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let (client, _) = connection.open().await?;
    let api = dynamic(
        &client,
        None,
        ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
    );
    let mut crds = Vec::new();
    for kind in KINDS {
        crds.push(get(&api, &format!("{kind}.{INFRASTRUCTURE}")).await?);
    }
    match options.contract {
        Contract::V1beta2 => {
            ensure_servable(&client, &api).await?;
            edit(&api, &crds, declare_v1beta2).await?;
            println!(
                "The CRDs declare the contract v1beta2. Only the operator's provider serves it"
            );
        }
        Contract::V1beta1 => {
            edit(&api, &crds, declare_v1beta1).await?;
            clear_failure_domains(&client).await?;
            println!("The CRDs declare the contract v1beta1. CAPK can take over");
        }
    }
    Ok(())
}

fn declare_v1beta1(crd: &mut Value) {
    let labels = &mut crd["metadata"]["labels"];
    labels[format!("{CORE}/v1beta1")] = json!("v1alpha1");
    if let Some(labels) = labels.as_object_mut() {
        labels.remove(LABEL);
    }
}

async fn get(api: &Api<DynamicObject>, name: &str) -> Result<DynamicObject> {
    let crd = api.get_opt(name).await.map_err(server_error)?;
    crd.with_context(|| format!("CRD {name} does not exist: install Cluster API and the provider"))
}

async fn ensure_servable(client: &Client, api: &Api<DynamicObject>) -> Result<()> {
    let core = get(api, &format!("clusters.{CORE}")).await?;
    let mut versions = core.data["spec"]["versions"]
        .as_array()
        .into_iter()
        .flatten();
    ensure!(
        versions.any(|version| version["name"] == "v1beta2"),
        "this Cluster API does not know the contract v1beta2: upgrade it to release 1.11 or later"
    );
    let leases = list_matching(
        Api::all(client.clone()),
        ListParams::default().fields(CAPK_LEASE),
    );
    if let Some(holder) = leases
        .await
        .map_err(server_error)?
        .iter()
        .find_map(|lease| active_holder(lease, now()))
    {
        bail!(
            "CAPK is running ({holder}) and does not serve v1beta2: replace it with the operator's provider first"
        );
    }
    Ok(())
}

/// Changes no CRD unless the API server accepts all in a dry run.
async fn edit(
    api: &Api<DynamicObject>,
    crds: &[DynamicObject],
    change: fn(&mut Value),
) -> Result<()> {
    for dry_run in [true, false] {
        let params = PostParams {
            dry_run,
            ..PostParams::default()
        };
        for crd in crds {
            let mut edited = json!(crd);
            change(&mut edited);
            api.replace(&crd.name_any(), &params, &serde_json::from_value(edited)?)
                .await
                .map_err(server_error)?;
        }
    }
    Ok(())
}

/// Returns the KubevirtClusters that have a list of failure domains.
async fn with_lists(client: &Client) -> Result<Vec<KubevirtCluster>> {
    let mut clusters = list(Api::<KubevirtCluster>::all(client.clone()), None)
        .await
        .map_err(server_error)?;
    clusters.retain(|cluster| json!(cluster.status)["failureDomains"].is_array());
    Ok(clusters)
}

fn is_paused(cluster: &KubevirtCluster) -> bool {
    let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|c| c["type"] == "Paused" && c["status"] == "True")
}

/// A list of failure domains, even a paused Cluster's, would keep CAPK from reading any KubevirtCluster.
///
/// The provider withdraws the lists once it sees the contract; until then it would publish them again.
/// We remove the lists of paused Clusters ourselves, and all lists if the provider is not running.
async fn clear_failure_domains(client: &Client) -> Result<()> {
    let mut clusters = with_lists(client).await?;
    for poll in 0..MAX_POLLS {
        if clusters.iter().all(is_paused) {
            break;
        }
        if poll == 0 {
            eprintln!(
                "Waiting up to {:?} for the provider to withdraw its failure domains",
                POLL_INTERVAL * MAX_POLLS
            );
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        clusters = with_lists(client).await?;
    }
    let patch = Patch::Merge(json!({ "status": { "failureDomains": null } }));
    for cluster in clusters {
        let api = Api::<KubevirtCluster>::namespaced(
            client.clone(),
            &cluster.namespace().unwrap_or_default(),
        );
        api.patch_status(&cluster.name_any(), &PatchParams::default(), &patch)
            .await
            .map_err(server_error)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::connection::fake;

    #[tokio::test(start_paused = true)]
    async fn clears_only_what_the_provider_leaves() {
        // The provider withdraws the list after this many requests.
        for (paused, delay, reads_and_patches) in [
            ("False", 0, [1, 0]),
            ("False", 15, [16, 0]),
            ("True", u32::MAX, [1, 1]),
            ("False", u32::MAX, [31, 1]),
        ] {
            let served = Cell::new(0);
            let (client, requests) = fake::client(move |request| {
                let zones =
                    (served.replace(served.get() + 1) < delay).then(|| json!([{ "name": "a" }]));
                let mut body = json!({
                    "metadata": { "name": "a", "namespace": "n" }, "spec": {},
                    "status": { "failureDomains": zones, "conditions": [{ "type": "Paused", "status": paused }] },
                });
                if request.starts_with("GET") {
                    body = json!({ "metadata": {}, "items": [body] });
                }
                (http::StatusCode::OK, body)
            });
            clear_failure_domains(&client).await.unwrap();
            let requests = requests.lock().unwrap();
            let count = |verb: &str| requests.iter().filter(|r| r.starts_with(verb)).count();
            assert_eq!(["GET", "PATCH"].map(count), reads_and_patches);
        }
    }
}
