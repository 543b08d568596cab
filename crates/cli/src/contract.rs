//! `kubectl guestcluster contract`: switches CAPK's CRDs between Cluster API's provider contracts.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, ValueEnum};
use guestcluster_bridge::capi::{CORE, INFRASTRUCTURE};
use guestcluster_foreign::capk::KubevirtCluster;
use guestcluster_foreign::capk::contract::{
    CAPK_LEASE, LABEL, POLL_SECONDS, active_holder, declare_v1beta2,
};
use guestcluster_shell::clock::now;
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
            // Until then, the provider would publish them again.
            tokio::time::sleep(Duration::from_secs(2 * POLL_SECONDS)).await;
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
#[expect(clippy::disallowed_methods, reason = "replaces a CRD")]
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

/// One list, even of a paused Cluster, would keep CAPK from reading any KubevirtCluster.
async fn clear_failure_domains(client: &Client) -> Result<()> {
    let patch = Patch::Merge(json!({ "status": { "failureDomains": null } }));
    for cluster in list(Api::<KubevirtCluster>::all(client.clone()), None)
        .await
        .map_err(server_error)?
    {
        if json!(cluster.status)["failureDomains"].is_array() {
            let api = Api::<KubevirtCluster>::namespaced(
                client.clone(),
                &cluster.namespace().unwrap_or_default(),
            );
            api.patch_status(&cluster.name_any(), &PatchParams::default(), &patch)
                .await
                .map_err(server_error)?;
        }
    }
    Ok(())
}
