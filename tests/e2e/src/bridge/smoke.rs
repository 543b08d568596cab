//! The CAPK provider against the real API server and KubeVirt, with Cluster API's CRDs only.
//!
//! The test writes the owner references, labels and status that Cluster API's controllers would.

mod user_data;

use anyhow::Context as _;
use guestcluster_api::labels::CAPI_CLUSTER;
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::{Value, json};

use super::manifests::Template;
use super::single::Single;
use crate::cluster::READY;
use crate::stage::Stage;
use crate::wait::until;

const NAME: &str = "capk-smoke";

/// A KubevirtCluster gets an endpoint, a KubevirtMachine a running VM, and deletion removes both.
pub(crate) async fn capk_provider(stage: &Stage) -> anyhow::Result<()> {
    install_crds(stage).await?;
    super::serve(stage, true).await?;
    stage.kubectl(&["create", "namespace", NAME]).await?;
    let image = format!("docker://{}", stage.image()?);
    let template = Template {
        namespace: NAME,
        name: NAME,
        version: KUBERNETES_VERSION,
        image: &image,
        is_careful: false,
        elsewhere: None,
    };
    let single = Single {
        namespace: NAME,
        name: NAME,
        cluster: json!({}),
        machine: template.machines(NAME, &json!({}))["spec"]["template"]["spec"].take(),
        document: "#cloud-config\n{}\n",
    };
    let [secret, cluster, infra_cluster, infra_machine, machine] = single.objects();
    create(stage, secret, None).await?;
    let cluster = create(stage, cluster, None).await?;
    create(stage, infra_cluster, Some(&cluster)).await?;

    let ready = wait_ready(stage, "kubevirtcluster").await?;
    let host = &ready["spec"]["controlPlaneEndpoint"]["host"];
    let service = first(stage, "service").await?;
    anyhow::ensure!(
        *host == service["spec"]["clusterIP"],
        "the endpoint is {host}"
    );

    let status = r#"--patch={"status":{"initialization":{"infrastructureProvisioned":true}}}"#;
    let patch = [
        "patch",
        "clusters.cluster.x-k8s.io",
        NAME,
        "--subresource=status",
        "--type=merge",
        status,
    ];
    kubectl(stage, &patch).await?;
    let machine = create(stage, machine, Some(&cluster)).await?;
    create(stage, infra_machine, Some(&machine)).await?;
    let ready = wait_ready(stage, "kubevirtmachine").await?;
    let id = &ready["spec"]["providerID"];
    anyhow::ensure!(
        *id == format!("kubevirt://{}", single.worker()),
        "providerID is {id}"
    );
    let vmi = first(stage, "vmi").await?;
    anyhow::ensure!(vmi["status"]["phase"] == "Running", "{}", vmi["status"]);
    user_data::lifecycle(stage, &single).await?;
    delete(stage).await
}

async fn delete(stage: &Stage) -> anyhow::Result<()> {
    for kind in ["kubevirtmachine", "kubevirtcluster"] {
        kubectl(stage, &["delete", kind, "--all", "--timeout=240s"]).await?;
    }
    until("the VM and the Service are deleted", READY, || async {
        let left = kubectl(stage, &["get", "vm,vmi,service", "-o", "name"]).await?;
        anyhow::ensure!(left.is_empty(), "{left}");
        Ok(Some(()))
    })
    .await
}

async fn install_crds(stage: &Stage) -> anyhow::Result<()> {
    for directory in ["cluster-api-crds", "capk-crds"] {
        let path = stage.infra()?.options().programs.with_file_name(directory);
        let files = format!("--filename={}", path.display());
        stage.kubectl(&["apply", "--server-side", &files]).await?;
    }
    until("the CRDs are served", READY, || async {
        let kinds = "machines.cluster.x-k8s.io,kubevirtclusters,kubevirtmachines";
        kubectl(stage, &["get", kinds]).await.map(|_| Some(()))
    })
    .await
}

async fn kubectl(stage: &Stage, arguments: &[&str]) -> anyhow::Result<String> {
    stage.kubectl(&[&["-n", NAME], arguments].concat()).await
}

async fn create(stage: &Stage, mut object: Value, owner: Option<&Value>) -> anyhow::Result<Value> {
    object["metadata"]["labels"][CAPI_CLUSTER] = json!(NAME);
    if let Some(owner) = owner {
        object["metadata"]["ownerReferences"] = json!([{
            "apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": true,
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
        }]);
    }
    let arguments = ["create", "-f", "-", "-o", "json"];
    let created = stage.kubectl_with(&arguments, &object.to_string()).await?;
    Ok(serde_json::from_str(&created)?)
}

async fn first(stage: &Stage, kind: &str) -> anyhow::Result<Value> {
    let list: Value = serde_json::from_str(&kubectl(stage, &["get", kind, "-o", "json"]).await?)?;
    list["items"]
        .get(0)
        .cloned()
        .with_context(|| format!("no {kind}"))
}

async fn wait_ready(stage: &Stage, kind: &str) -> anyhow::Result<Value> {
    until(&format!("the {kind} is ready"), READY, || async {
        let object = first(stage, kind).await?;
        anyhow::ensure!(object["status"]["ready"] == true, "{}", object["status"]);
        Ok(Some(object))
    })
    .await
}
