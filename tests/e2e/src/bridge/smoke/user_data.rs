//! The user-data Secret of a running machine, whose content the operator reads without a watch.

use serde_json::json;

use super::{READY, Single, Stage, create, kubectl, until};

const TOKEN: &str = "join-token";
const SIBLING: &str = "sibling";

/// The Secret is recreated, scrubbed, scrubbed again after CAPK restored it, and kept whole while shared.
pub(super) async fn lifecycle(stage: &Stage, single: &Single<'_>) -> anyhow::Result<()> {
    let worker = single.worker();
    let copy = format!("{worker}-userdata");
    let data = |key: &str| {
        let document = format!("#cloud-config\nruncmd: [echo {TOKEN}]\n");
        json!({ "stringData": { key: document } }).to_string()
    };
    let content = [
        "secret",
        &copy,
        "--template={{.data.userdata | base64decode}}",
    ];
    kubectl(stage, &["patch", "secret", &worker, "-p", &data("value")]).await?;
    kubectl(stage, &["delete", "secret", &copy]).await?;
    shows(stage, &content, TOKEN, true).await?;
    shows(stage, &content, "unpin-mac", true).await?;

    let machine = format!("machines.cluster.x-k8s.io/{worker}");
    let joined = format!(
        "--patch={}",
        json!({ "status": { "nodeRef": { "name": worker } } })
    );
    kubectl(
        stage,
        &[
            "patch",
            &machine,
            "--subresource=status",
            "--type=merge",
            &joined,
        ],
    )
    .await?;
    shows(stage, &content, TOKEN, false).await?;
    kubectl(stage, &["patch", "secret", &copy, "-p", &data("userdata")]).await?;
    shows(stage, &content, TOKEN, false).await?;
    shared(stage, single, &copy, &content).await
}

async fn shared(
    stage: &Stage,
    single: &Single<'_>,
    copy: &str,
    content: &[&str],
) -> anyhow::Result<()> {
    let worker = single.worker();
    add_sibling(stage, single).await?;
    shows(stage, content, TOKEN, true).await?;
    shows(
        stage,
        &["kubevirtmachine", &worker, "-oyaml"],
        "joined-instance",
        true,
    )
    .await?;
    shows(
        stage,
        &["kubevirtmachine", SIBLING, "-ojson"],
        "DataVolume sibling-root: ",
        true,
    )
    .await?;
    let uid = ["get", "secret", copy, "--template={{.metadata.uid}}"];
    let before = kubectl(stage, &uid).await?;
    kubectl(
        stage,
        &["delete", "kubevirtmachine", SIBLING, "--timeout=240s"],
    )
    .await?;
    shows(stage, content, TOKEN, false).await?;
    anyhow::ensure!(
        kubectl(stage, &uid).await? == before,
        "the shared Secret was deleted"
    );
    Ok(())
}

/// A machine with the same bootstrap Secret. Its image does not exist, so it reports CDI's error.
async fn add_sibling(stage: &Stage, single: &Single<'_>) -> anyhow::Result<()> {
    let [.., mut infra, mut machine] = single.objects();
    machine["metadata"]["name"] = json!(SIBLING);
    machine["spec"]["infrastructureRef"]["name"] = json!(SIBLING);
    infra["metadata"]["name"] = json!(SIBLING);
    infra["spec"]["providerID"] = json!("");
    let disk = &mut infra["spec"]["virtualMachineTemplate"]["spec"]["dataVolumeTemplates"][0];
    disk["spec"]["source"]["registry"]["url"] = json!("docker://registry.local/missing:v1");
    let machine = create(stage, machine, None).await?;
    create(stage, infra, Some(&machine)).await.map(drop)
}

/// Waits until the output of `kubectl get` contains the text, or no longer does.
async fn shows(stage: &Stage, object: &[&str], text: &str, expected: bool) -> anyhow::Result<()> {
    until(
        &format!("{object:?} contains {text:?}: {expected}"),
        READY,
        || async {
            let output = kubectl(stage, &[&["get"], object].concat()).await?;
            anyhow::ensure!(output.contains(text) == expected, "{output}");
            Ok(Some(()))
        },
    )
    .await
}
