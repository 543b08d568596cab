//! The CAPK provider against the real API server and KubeVirt, with Cluster API's CRDs only.
//!
//! The test writes the owner references, labels and status that Cluster API's controllers would.

mod orphan;
mod user_data;

use anyhow::Context as _;
use guestcluster_api::labels::CAPI_CLUSTER;
use serde_json::{Value, json};

use super::manifests::Template;
use super::single_worker::SingleWorker;
use crate::cluster::READY_TIMEOUT;
use crate::env::TestEnv;
use crate::wait::until;

const NAME: &str = "capk-smoke";

/// A KubevirtCluster gets an endpoint, a KubevirtMachine a running VM, and deletion removes both.
pub(crate) async fn capk_provider(env: &TestEnv) -> anyhow::Result<()> {
    install_crds(env).await?;
    super::set_provider_enabled(env, true).await?;
    env.kubectl(&["create", "namespace", NAME]).await?;
    let image = format!("docker://{}", env.image()?);
    let template = Template {
        namespace: NAME,
        name: NAME,
        version: env.release().version(),
        image: &image,
        explicit_defaults: false,
        external_namespace: None,
    };
    let single = SingleWorker {
        namespace: NAME,
        name: NAME,
        cluster: json!({}),
        machine: template.machine_template(NAME, &json!({}))["spec"]["template"]["spec"].take(),
        user_data: "#cloud-config\n{}\n",
    };
    let [secret, cluster, infra_cluster, infra_machine, machine] = single.objects();
    create(env, secret, None).await?;
    let cluster = create(env, cluster, None).await?;
    create(env, infra_cluster, Some(&cluster)).await?;

    let ready = wait_ready(env, "kubevirtcluster").await?;
    let host = &ready["spec"]["controlPlaneEndpoint"]["host"];
    let service = first(env, "service").await?;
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
    kubectl(env, &patch).await?;
    let machine = create(env, machine, Some(&cluster)).await?;
    create(env, infra_machine, Some(&machine)).await?;
    let ready = wait_ready(env, "kubevirtmachine").await?;
    let id = &ready["spec"]["providerID"];
    anyhow::ensure!(
        *id == format!("kubevirt://{}", single.worker()),
        "providerID is {id}"
    );
    let vmi = first(env, "vmi").await?;
    anyhow::ensure!(vmi["status"]["phase"] == "Running", "{}", vmi["status"]);
    user_data::lifecycle(env, &single).await?;
    orphan::orphan_and_take_back(env, &single.worker()).await?;
    delete(env).await
}

async fn delete(env: &TestEnv) -> anyhow::Result<()> {
    for kind in ["kubevirtmachine", "kubevirtcluster"] {
        kubectl(env, &["delete", kind, "--all", "--timeout=240s"]).await?;
    }
    until(
        "the VM and the Service are deleted",
        READY_TIMEOUT,
        || async {
            let left = kubectl(env, &["get", "vm,vmi,service", "-o", "name"]).await?;
            anyhow::ensure!(left.is_empty(), "{left}");
            Ok(Some(()))
        },
    )
    .await
}

async fn install_crds(env: &TestEnv) -> anyhow::Result<()> {
    for directory in ["cluster-api-crds", "capk-crds"] {
        let path = env.infra()?.options().programs.with_file_name(directory);
        let files = format!("--filename={}", path.display());
        env.kubectl(&["apply", "--server-side", &files]).await?;
    }
    until("the CRDs are served", READY_TIMEOUT, || async {
        let kinds = "machines.cluster.x-k8s.io,kubevirtclusters,kubevirtmachines";
        kubectl(env, &["get", kinds]).await.map(|_| Some(()))
    })
    .await
}

async fn kubectl(env: &TestEnv, arguments: &[&str]) -> anyhow::Result<String> {
    env.kubectl(&[&["-n", NAME], arguments].concat()).await
}

async fn create(env: &TestEnv, mut object: Value, owner: Option<&Value>) -> anyhow::Result<Value> {
    object["metadata"]["labels"][CAPI_CLUSTER] = json!(NAME);
    if let Some(owner) = owner {
        object["metadata"]["ownerReferences"] = json!([{
            "apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": true,
            "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
        }]);
    }
    let arguments = ["create", "-f", "-", "-o", "json"];
    let created = env.kubectl_with(&arguments, &object.to_string()).await?;
    Ok(serde_json::from_str(&created)?)
}

async fn first(env: &TestEnv, kind: &str) -> anyhow::Result<Value> {
    let list: Value = serde_json::from_str(&kubectl(env, &["get", kind, "-o", "json"]).await?)?;
    list["items"]
        .get(0)
        .cloned()
        .with_context(|| format!("no {kind}"))
}

async fn wait_ready(env: &TestEnv, kind: &str) -> anyhow::Result<Value> {
    until(&format!("the {kind} is ready"), READY_TIMEOUT, || async {
        let object = first(env, kind).await?;
        anyhow::ensure!(object["status"]["ready"] == true, "{}", object["status"]);
        Ok(Some(object))
    })
    .await
}
