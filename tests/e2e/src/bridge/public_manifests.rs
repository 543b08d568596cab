//! The features of public CAPK manifests, under the provider and the contract v1beta2.

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::faults::Fault;
use serde_json::{Value, json};

use super::adoption::take_over;
use super::guest::{Guest, condition};
use super::single_worker::SingleWorker;
use super::{Provider, STEP_TIMEOUT};
use crate::cluster::{Cluster, merge};
use crate::elastic::autoscaler;
use crate::env::TestEnv;
use crate::kubectl::ensure_fields;
use crate::services::lan;
use crate::wait::until;

const TEMPLATE: &str = "KubevirtMachineTemplate";

/// Returns a guest and its usual manifests.
async fn start<'a>(env: &'a TestEnv, name: &'a str) -> Result<(Guest<'a>, Vec<Value>)> {
    Provider::Operator.activate(env).await?;
    env.plugin(&["contract", "v1beta2"]).await?;
    let guest = Guest::new(env, Provider::Operator, name, name);
    let objects = guest.objects()?;
    Ok((guest, objects))
}

fn first<'a>(objects: &'a mut [Value], kind: &str) -> Result<&'a mut Value> {
    objects
        .iter_mut()
        .find(|object| object["kind"] == kind)
        .context("no such object")
}

fn vm(template: &mut Value) -> &mut Value {
    &mut template["spec"]["template"]["spec"]["virtualMachineTemplate"]["spec"]
}

/// containerDisk roots, the SSH check, a NodePort, a ClusterResourceSet and a pool of zero. It can be
/// adopted, and gets persistent disks.
pub async fn quick_start(env: &TestEnv) -> Result<()> {
    let (guest, mut objects) = start(env, "quick").await?;
    for template in objects
        .iter_mut()
        .filter(|object| object["kind"] == TEMPLATE)
    {
        template["spec"]["template"]["spec"]["virtualMachineBootstrapCheck"]["checkStrategy"] =
            json!("ssh");
        template["spec"]["template"]["metadata"]["labels"]["example.com/from"] = json!("template");
        let disks = std::mem::replace(&mut vm(template)["dataVolumeTemplates"], json!([]));
        let url = disks[0]["spec"]["source"]["registry"]["url"]
            .as_str()
            .context("no image")?;
        let vmi = &mut vm(template)["template"]["spec"];
        vmi["volumes"] =
            json!([{ "name": "root", "containerDisk": { "image": url.replace("docker://", "") } }]);
        vmi["domain"]["devices"]["networkInterfaceMultiqueue"] = json!(true);
    }
    first(&mut objects, "KubevirtCluster")?["spec"] = json!({
        "controlPlaneServiceTemplate": { "spec": { "type": "NodePort" } },
        "controlPlaneEndpoint": { "host": ROUTER, "port": 30043 },
    });
    guest.apply_all(objects).await?;
    guest.wait_for_machines(1, 0).await?;
    let template = guest.get("kubevirtmachinetemplate/quick-workers").await?;
    ensure_fields(
        &template["status"]["capacity"],
        &json!({ "cpu": "2", "memory": "4Gi" }),
    )?;
    grow_from_zero(env, &guest).await?;
    guest.wait_for_machines(1, 1).await?;
    let labelled = guest
        .kubectl(&[
            "get",
            "kubevirtmachines",
            "-l",
            "example.com/from",
            "-o",
            "name",
        ])
        .await?;
    ensure!(
        labelled.lines().count() == 2,
        "the template's label is on {labelled:?}"
    );

    let cluster = Cluster::new(env, "quick", "quick");
    take_over(&guest, &cluster).await?;
    cluster
        .edit(&json!({ "node": { "kubelet": { "maxPods": 77 } } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    ensure!(
        guest.machines("guestcluster.dev/adopted").await?.is_empty(),
        "an adopted machine remains"
    );
    cluster.delete().await
}

/// Lets the real autoscaler add a worker, if the caller has provided it.
async fn grow_from_zero(env: &TestEnv, guest: &Guest<'_>) -> Result<()> {
    let Some(binary) = autoscaler::binary() else {
        println!("  scaling with kubectl, because GUESTCLUSTER_AUTOSCALER is not set");
        return guest.scale(1, 1).await;
    };
    let annotate = async |suffixes: [&str; 2]| {
        let [min, max] =
            suffixes.map(|end| format!("cluster.x-k8s.io/cluster-api-autoscaler-node-group-{end}"));
        guest
            .kubectl(&["annotate", "machinedeployment/quick-workers", &min, &max])
            .await
    };
    annotate(["min-size=0", "max-size=1"]).await?;
    let (file, decode) = (
        tempfile::NamedTempFile::new()?,
        "--template={{.data.value | base64decode}}",
    );
    std::fs::write(
        &file,
        guest
            .kubectl(&["get", "secret/quick-kubeconfig", decode])
            .await?,
    )?;
    let arguments = [
        "--cloud-provider=clusterapi",
        "--leader-elect=false",
        "--address=127.0.0.1:18085",
        &format!("--kubeconfig={}", file.path().display()),
        &format!(
            "--cloud-config={}",
            env.infra()?.run_dir().kubeconfig().display()
        ),
        "--node-group-auto-discovery=clusterapi:namespace=quick",
    ];
    let client = guest.config().await?.try_into()?;
    tokio::select! {
        ended = env.run(&binary, &arguments, "") => anyhow::bail!("the autoscaler ended: {ended:?}"),
        result = autoscaler::demand(client, 1, "2Gi") => result?,
    }
    annotate(["min-size-", "max-size-"]).await.map(drop)
}

/// A ClusterClass creates a guest and rotates a template. Adoption is refused.
pub async fn cluster_class(env: &TestEnv) -> Result<()> {
    let (guest, mut objects) = start(env, "classy").await?;
    let reference = |object: &Value, name: &str| json!({ "templateRef": { "apiVersion": object["apiVersion"], "kind": object["kind"], "name": name } });
    let kubeadm = first(&mut objects, "KubeadmControlPlane")?;
    let (version, config) = (
        kubeadm["spec"]["version"].take(),
        kubeadm["spec"]["kubeadmConfigSpec"].take(),
    );
    kubeadm["spec"] = json!({ "kubeadmConfigSpec": config });
    let mut class = json!({});
    for (field, kind) in [
        ("controlPlane", "KubeadmControlPlane"),
        ("infrastructure", "KubevirtCluster"),
    ] {
        let object = first(&mut objects, kind)?;
        object["kind"] = json!(format!("{kind}Template"));
        object["spec"] = json!({ "template": { "spec": object["spec"] } });
        class[field] = reference(object, "classy");
    }
    class["controlPlane"]["machineInfrastructure"] =
        reference(first(&mut objects, TEMPLATE)?, "classy");
    class["workers"]["machineDeployments"] = json!([{
        "class": "plain", "naming": { "template": "{{ .cluster.name }}-workers" },
        "bootstrap": reference(first(&mut objects, "KubeadmConfigTemplate")?, "classy-workers"),
        "infrastructure": reference(first(&mut objects, TEMPLATE)?, "classy-workers"),
    }]);
    let mut larger = first(&mut objects, TEMPLATE)?.clone();
    larger["metadata"]["name"] = json!("larger");
    vm(&mut larger)["template"]["spec"]["domain"]["memory"]["guest"] = json!("5Gi");
    let slot = first(&mut objects, "Cluster")?;
    let mut cluster = slot.clone();
    (slot["kind"], slot["spec"]) = (json!("ClusterClass"), class);
    let mut class = slot.clone();
    cluster["spec"] = json!({ "clusterNetwork": cluster["spec"]["clusterNetwork"], "topology": {
        "classRef": { "name": "classy" }, "version": version, "controlPlane": { "replicas": 1 },
        "workers": { "machineDeployments": [{ "class": "plain", "name": "workers", "replicas": 0 }] },
    }});
    *first(&mut objects, "MachineDeployment")? = cluster;
    guest.apply_all(objects).await?;
    guest.wait_for_machines(1, 0).await?;
    guest
        .ensure_refused("does not let you remove spec.topology")
        .await?;

    class["spec"]["workers"]["machineDeployments"][0]["infrastructure"] =
        reference(&larger, "larger");
    guest.apply_all(vec![larger, class]).await?;
    wait_for_larger_template(&guest).await?;
    guest.delete().await?;
    guest.ensure_no_leftovers().await
}

async fn wait_for_larger_template(guest: &Guest<'_>) -> Result<()> {
    until("the pool has a new template", STEP_TIMEOUT, || async {
        let path = "-ojsonpath={.spec.template.spec.infrastructureRef.name}";
        let name = guest
            .kubectl(&["get", "machinedeployment/classy-workers", path])
            .await?;
        let template = guest.get(&format!("{TEMPLATE}/{name}")).await?;
        Ok((template["status"]["capacity"]["memory"] == "5Gi").then_some(()))
    })
    .await
}

/// Ignition and Talos user-data reach the machine unchanged. Adoption is refused.
pub async fn opaque_user_data(env: &TestEnv) -> Result<()> {
    const IGNITION: &str = "{ \"ignition\":{\"version\": \"3.4.0\"},\t\"passwd\": {\"users\": [{\"name\": \"c\\u006fre\"}]}}";
    const TALOS: &str = "version: v1alpha1 # grüße \r\nmachine:\n    type: worker\n    token: '012'\n---\nkind: HostnameConfig\n\n";
    let (namespace, mut objects) = start(env, "opaque").await?;
    namespace.apply_all(namespace.prerequisites()?).await?;
    for (name, user_data) in [("ignition", IGNITION), ("talos", TALOS)] {
        let machine = first(&mut objects, TEMPLATE)?["spec"]["template"]["spec"].clone();
        let single = SingleWorker {
            namespace: "opaque",
            name,
            cluster: Value::Null,
            machine,
            user_data,
        };
        let guest = Guest::new(env, Provider::Operator, "opaque", name);
        guest.apply_all(single.objects().into()).await?;
        let read = [
            "cat",
            "/var/lib/cloud/seed/config_drive/openstack/latest/user_data",
        ];
        let seen = until("the machine runs", STEP_TIMEOUT, || async {
            env.exec(
                Cluster::new(env, "opaque", name).target(&single.worker()),
                &read,
            )
            .await
            .map(Some)
        })
        .await?;
        ensure!(seen == user_data, "{name} arrived as {seen:?}");
        guest
            .ensure_refused("that has a KubeadmConfigTemplate")
            .await?;
        guest.delete().await?;
    }
    Ok(())
}

/// A control plane with a static address on a Multus network survives a pause and a restart.
pub async fn secondary_network(env: &TestEnv) -> Result<()> {
    let (guest, mut objects) = start(env, "lan").await?;
    lan::create(env).await?;
    let nics = json!({
        "networks": [{ "name": "lan", "multus": { "networkName": "default/static" } }, { "name": "default", "pod": {} }],
        "domain": { "devices": { "interfaces": [
            { "name": "lan", "bridge": {}, "macAddress": "02:00:00:00:00:50" },
            { "name": "default", "bridge": {} },
        ]}},
    });
    merge(
        &mut vm(first(&mut objects, TEMPLATE)?)["template"]["spec"],
        &nics,
    );
    let config = &mut first(&mut objects, "KubeadmControlPlane")?["spec"]["kubeadmConfigSpec"];
    config["bootCommands"] = json!([
        "ip link set eth1 up",
        "ip address replace 10.80.0.50/24 dev eth1"
    ]);
    config["initConfiguration"]["localAPIEndpoint"] = json!({ "advertiseAddress": "10.80.0.50" });
    guest.apply_all(objects).await?;
    guest.wait_for_machines(1, 0).await?;

    let name = guest.machines("cluster.x-k8s.io/role").await?.concat();
    let (target, before) = (
        Cluster::new(env, "lan", "lan").target(&name),
        guest.boot_ids().await?,
    );
    env.fault(Fault::FailStorage(target.clone())).await?;
    until(
        "the paused VM is kept from remediation",
        STEP_TIMEOUT,
        || async {
            let state = condition(
                &guest.get(&format!("kubevirtmachine/{name}")).await?,
                "VMProvisioned",
            );
            ensure!(state["reason"] == "StorageError", "{state}");
            let machine = guest
                .get(&format!("machines.cluster.x-k8s.io/{name}"))
                .await?;
            Ok(machine["metadata"]["annotations"]
                .get("cluster.x-k8s.io/skip-remediation")
                .map(drop))
        },
    )
    .await?;
    env.fault(Fault::RepairStorage(target)).await?;
    guest.kubectl(&["delete", "vmi", &name]).await?;
    until("the same Node has booted again", STEP_TIMEOUT, || async {
        let now = guest.boot_ids().await?;
        Ok((now != before && now.keys().eq(before.keys())).then_some(()))
    })
    .await?;
    guest.wait_for_machines(1, 0).await?;
    guest.delete().await?;
    guest.ensure_no_leftovers().await
}
