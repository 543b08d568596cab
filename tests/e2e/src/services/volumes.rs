//! PersistentVolumes. The driver's images are unavailable, so the scenarios make its API calls
//! with its credentials. Only `restore` mounts a volume.

pub(crate) mod restore;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::{labels, names};
use k8s_openapi::api::core::v1::{PersistentVolume, Secret};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::storage::v1::{CSIDriver, StorageClass};
use kube::api::{DeleteParams, ListParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, ResourceExt};
use serde_json::{Value, json};

use super::NAMESPACE;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::wait::until;

pub(crate) const GATE: &str = "DeclarativeHotplugVolumes";
const TIMEOUT: Duration = Duration::from_secs(90);

/// The guest gets a StorageClass and stays Ready, and status explains what is missing.
pub async fn csi_driver_is_deployed(env: &TestEnv) -> Result<()> {
    let cluster = super::guest(env).await?;
    set_gates(env, &["CPUManager"]).await?;
    cluster
        .edit(&json!({ "volumes": { "enabled": true } }))
        .await?;
    cluster
        .wait_for_message("VolumesReady", "False", "FeatureGateMissing", &[GATE])
        .await?;
    ensure_denied(env.plugin(&["check", "--volumes"]).await, GATE)?;
    Driver::enable(&cluster).await?;
    let guest = cluster.guest().await?;
    until("the guest has the driver's objects", TIMEOUT, || async {
        let class = Api::<StorageClass>::all(guest.clone())
            .get("kubevirt")
            .await?;
        Api::<CSIDriver>::all(guest.clone())
            .get(&class.provisioner)
            .await?;
        for (name, node) in cluster.nodes().await? {
            ensure!(
                node.annotations()
                    .get(labels::NODE_VM_NAMESPACE)
                    .is_some_and(|value| value == NAMESPACE),
                "{name} is not annotated"
            );
            ensure!(
                node.spec.unwrap_or_default().provider_id == Some(format!("kubevirt://{name}"))
            );
        }
        check_guest_identity(&cluster).await.map(Some)
    })
    .await?;
    cluster
        .wait_for_message(
            "AddonsReady",
            "False",
            "AddonProgressing",
            &["guestcluster-csi-node"],
        )
        .await?;
    cluster
        .wait_for_message(
            "VolumesReady",
            "False",
            "CsiControllerUnavailable",
            &["kubevirt-csi-driver"],
        )
        .await?;
    cluster.settle().await
}

/// The controller's kubeconfig reaches the guest's storage objects, but not its Secrets.
async fn check_guest_identity(cluster: &Cluster<'_>) -> Result<()> {
    let secrets = Api::<Secret>::namespaced(cluster.env.client(), NAMESPACE);
    let data = secrets
        .get(&names::csi_controller(cluster.name))
        .await?
        .data
        .unwrap_or_default();
    // The tests have no cluster DNS.
    let name = names::endpoint_service(cluster.name);
    let service = cluster.infra_object(&format!("service/{name}")).await?;
    let address = service["spec"]["clusterIP"]
        .as_str()
        .context("no ClusterIP")?;
    let text = String::from_utf8_lossy(&data["value"].0)
        .replace(&format!("{name}.{NAMESPACE}.svc"), address);
    let config = Config::from_custom_kubeconfig(
        Kubeconfig::from_yaml(&text)?,
        &KubeConfigOptions::default(),
    )
    .await?;
    let client = Client::try_from(config)?;
    Api::<PersistentVolume>::all(client.clone())
        .list(&ListParams::default())
        .await?;
    let secret = Api::<Secret>::default_namespaced(client).get("any").await;
    ensure_denied(secret.map_err(Into::into), "forbidden")
}

/// Each call succeeds on the driver's own guest and is denied on its neighbour.
pub async fn csi_driver_is_confined(env: &TestEnv) -> Result<()> {
    let (cluster, neighbour) = (super::guest(env).await?, super::converged_guest(env).await?);
    let (driver, other) = (
        Driver::enable(&cluster).await?,
        Driver::enable(&neighbour).await?,
    );
    let (vm, foreign_vm) = (
        worker(&cluster).await?,
        neighbour.control_plane().await?.remove(0),
    );
    let (volume, foreign) = (driver.create(1).await?, other.create(1).await?);
    driver.attach(&vm, &volume).await?;

    ensure_denied(driver.add_volume(&foreign_vm, &volume).await, "forbidden")?;
    ensure_denied(other.remove_volume(&vm, &volume).await, "forbidden")?;
    for disk in [foreign, names::root_disk(&foreign_vm)] {
        ensure_denied(driver.add_volume(&vm, &disk).await, "cannot be hotplugged")?;
        ensure_denied(
            driver
                .run(&format!("delete --wait=false dv {disk}"), "")
                .await,
            "its own guest",
        )?;
    }

    // The hotplugged disk is neither drift nor a reason to replace the machine.
    cluster.ensure_settled().await?;
    cluster
        .wait_for_message("InSync", "True", "Settled", &[])
        .await?;
    driver.remove_volume(&vm, &volume).await?;
    driver.wait_for_attachment(&vm, &volume, false).await?;
    driver
        .run(&format!("delete --wait=false dv {volume}"), "")
        .await
        .map(drop)
}

/// The volume moves to a new machine, and stays attached for the guest's deletion.
pub async fn removal_waits_for_detach(env: &TestEnv) -> Result<()> {
    let cluster = super::guest(env).await?;
    let driver = Driver::enable(&cluster).await?;
    let (vm, volume) = (worker(&cluster).await?, driver.create(2).await?);
    driver.attach(&vm, &volume).await?;
    // The budget of an earlier scenario's application would keep the only worker.
    let budgets = Api::<PodDisruptionBudget>::default_namespaced(cluster.guest().await?);
    budgets
        .delete_collection(&DeleteParams::default(), &ListParams::default())
        .await?;
    let mut workers = cluster.get().await?.spec.workers;
    workers[0].replicas = 0;
    cluster.edit(&json!({ "workers": workers })).await?;
    cluster
        .wait_for_message("Reconciling", "True", "Surplus", &[&volume, "to detach"])
        .await?;
    ensure!(
        cluster.vms().await?[&vm]
            .metadata
            .deletion_timestamp
            .is_none()
    );
    driver.remove_volume(&vm, &volume).await?;
    cluster.wait_until_healthy(1, 0).await?;
    ensure_denied(driver.run(&format!("get vm {vm}"), "").await, "NotFound")?;
    workers[0].replicas = 1;
    cluster.edit(&json!({ "workers": workers })).await?;
    cluster.wait_until_healthy(1, 1).await?;
    driver.attach(&worker(&cluster).await?, &volume).await
}

async fn worker(cluster: &Cluster<'_>) -> Result<String> {
    let mut names = cluster.vms().await?.into_keys();
    names
        .find(|name| name.contains("-general-"))
        .context("the guest has no worker")
}

pub(crate) async fn set_gates(env: &TestEnv, gates: &[&str]) -> Result<()> {
    let patch = json!({ "spec": { "configuration": { "developerConfiguration": { "featureGates": gates } } } });
    kubectl(
        env,
        &format!("-n kubevirt patch kubevirt kubevirt --type=merge -p {patch}"),
    )
    .await
    .map(drop)
}

fn ensure_denied<T>(result: Result<T>, expected: &str) -> Result<()> {
    let error = result
        .err()
        .with_context(|| format!("succeeded, expected {expected:?}"))?;
    ensure!(
        format!("{error:#}").contains(expected),
        "expected {expected:?}: {error:#}"
    );
    Ok(())
}

/// Calls the infrastructure cluster as a guest's CSI controller does.
struct Driver<'a> {
    cluster: &'a Cluster<'a>,
    deployment: Value,
}

impl<'a> Driver<'a> {
    async fn enable(cluster: &'a Cluster<'a>) -> Result<Self> {
        set_gates(cluster.env, &["CPUManager", GATE]).await?;
        cluster
            .edit(&json!({ "volumes": { "enabled": true } }))
            .await?;
        let name = format!("deployment/{}", names::csi_controller(cluster.name));
        let deployment = until(&name, TIMEOUT, || async {
            cluster.infra_object(&name).await.map(Some)
        })
        .await?;
        Ok(Self {
            cluster,
            deployment,
        })
    }

    /// Returns a flag of the deployed containers.
    fn flag(&self, name: &str) -> Result<&str> {
        let containers = self.deployment["spec"]["template"]["spec"]["containers"].as_array();
        let mut args = containers
            .into_iter()
            .flatten()
            .filter_map(|container| container["args"].as_array())
            .flatten();
        args.find_map(|arg| arg.as_str()?.strip_prefix(&format!("--{name}=")))
            .with_context(|| format!("no --{name}"))
    }

    async fn run(&self, line: &str, input: &str) -> Result<String> {
        let account = names::csi_controller(self.cluster.name);
        let line =
            format!("--as=system:serviceaccount:{NAMESPACE}:{account} -n {NAMESPACE} {line}");
        self.cluster
            .env
            .kubectl_with(&line.split(' ').collect::<Vec<_>>(), input)
            .await
    }

    async fn create(&self, id: u32) -> Result<String> {
        self.create_in(None, id).await
    }

    async fn create_in(&self, class: Option<&str>, id: u32) -> Result<String> {
        let digits: usize = self.flag("volume-name-uuid-length")?.parse()?;
        let name = format!("{}-{id:0digits$x}", self.flag("volume-name-prefix")?);
        let labels: Value = self
            .flag("infra-cluster-labels")?
            .split(',')
            .filter_map(|label| label.split_once('='))
            .collect();
        let annotations = json!({ "cdi.kubevirt.io/storage.deleteAfterCompletion": "false" });
        let volume = json!({
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
            "metadata": { "name": name, "labels": labels, "annotations": annotations },
            "spec": { "source": { "blank": {} }, "storage": {
                "storageClassName": class, "resources": { "requests": { "storage": "1073741824" } },
            } },
        });
        self.run("create -f -", &volume.to_string()).await?;
        Ok(name)
    }

    async fn put(&self, vm: &str, subresource: &str, body: Value) -> Result<String> {
        let path = format!(
            "/apis/subresources.kubevirt.io/v1/namespaces/{NAMESPACE}/virtualmachines/{vm}/{subresource}"
        );
        self.run(
            &format!("replace -f - --validate=false --raw {path}"),
            &body.to_string(),
        )
        .await
    }

    async fn add_volume(&self, vm: &str, volume: &str) -> Result<String> {
        let serial = self
            .run(
                &format!("get dv {volume} -o jsonpath={{.metadata.uid}}"),
                "",
            )
            .await?;
        let disk = json!({ "serial": serial, "disk": { "bus": "scsi" } });
        self.put(vm, "addvolume", json!({ "name": volume, "disk": disk, "volumeSource": { "dataVolume": { "name": volume } } })).await
    }

    async fn remove_volume(&self, vm: &str, volume: &str) -> Result<String> {
        self.put(vm, "removevolume", json!({ "name": volume }))
            .await
    }

    async fn attach(&self, vm: &str, volume: &str) -> Result<()> {
        self.run("get vmi", "").await?;
        // virt-api may not have seen the feature gate yet.
        until("addvolume succeeds", TIMEOUT, || async {
            self.add_volume(vm, volume).await.map(Some)
        })
        .await?;
        self.wait_for_attachment(vm, volume, true).await
    }

    async fn wait_for_attachment(&self, vm: &str, volume: &str, attached: bool) -> Result<()> {
        until(
            &format!("{vm} lists {volume}: {attached}"),
            TIMEOUT,
            || async {
                let status = self
                    .run(
                        &format!("get vmi {vm} -o jsonpath={{.status.volumeStatus}}"),
                        "",
                    )
                    .await?;
                ensure!(status.contains(volume) == attached, "{status}");
                Ok(Some(()))
            },
        )
        .await
    }
}
