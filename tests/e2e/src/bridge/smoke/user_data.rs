//! The user-data Secret of a running machine, whose content the operator reads without a watch.

use serde_json::json;

use super::{READY_TIMEOUT, SingleWorker, TestEnv, create, kubectl, until};

const TOKEN: &str = "join-token";
const SIBLING: &str = "sibling";

/// The Secret is recreated, scrubbed, scrubbed again after CAPK restored it, and kept whole while shared.
pub(super) async fn lifecycle(env: &TestEnv, single: &SingleWorker<'_>) -> anyhow::Result<()> {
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
    kubectl(env, &["patch", "secret", &worker, "-p", &data("value")]).await?;
    kubectl(env, &["delete", "secret", &copy]).await?;
    wait_for_output(env, &content, TOKEN, true).await?;
    wait_for_output(env, &content, "unpin-mac", true).await?;

    let machine = format!("machines.cluster.x-k8s.io/{worker}");
    let joined = format!(
        "--patch={}",
        json!({ "status": { "nodeRef": { "name": worker } } })
    );
    kubectl(
        env,
        &[
            "patch",
            &machine,
            "--subresource=status",
            "--type=merge",
            &joined,
        ],
    )
    .await?;
    wait_for_output(env, &content, TOKEN, false).await?;
    kubectl(env, &["patch", "secret", &copy, "-p", &data("userdata")]).await?;
    wait_for_output(env, &content, TOKEN, false).await?;
    shared(env, single, &copy, &content).await
}

async fn shared(
    env: &TestEnv,
    single: &SingleWorker<'_>,
    copy: &str,
    content: &[&str],
) -> anyhow::Result<()> {
    let worker = single.worker();
    add_sibling(env, single).await?;
    wait_for_output(env, content, TOKEN, true).await?;
    wait_for_output(
        env,
        &["kubevirtmachine", &worker, "-oyaml"],
        "joined-instance",
        true,
    )
    .await?;
    wait_for_output(
        env,
        &["kubevirtmachine", SIBLING, "-ojson"],
        "DataVolume sibling-root: ",
        true,
    )
    .await?;
    let uid = ["get", "secret", copy, "--template={{.metadata.uid}}"];
    let before = kubectl(env, &uid).await?;
    kubectl(
        env,
        &["delete", "kubevirtmachine", SIBLING, "--timeout=240s"],
    )
    .await?;
    wait_for_output(env, content, TOKEN, false).await?;
    anyhow::ensure!(
        kubectl(env, &uid).await? == before,
        "the shared Secret was deleted"
    );
    Ok(())
}

/// A machine with the same bootstrap Secret. Its image does not exist, so it reports CDI's error.
async fn add_sibling(env: &TestEnv, single: &SingleWorker<'_>) -> anyhow::Result<()> {
    let [.., mut infra, mut machine] = single.objects();
    machine["metadata"]["name"] = json!(SIBLING);
    machine["spec"]["infrastructureRef"]["name"] = json!(SIBLING);
    infra["metadata"]["name"] = json!(SIBLING);
    infra["spec"]["providerID"] = json!("");
    let disk = &mut infra["spec"]["virtualMachineTemplate"]["spec"]["dataVolumeTemplates"][0];
    disk["spec"]["source"]["registry"]["url"] = json!("docker://registry.local/missing:v1");
    let machine = create(env, machine, None).await?;
    create(env, infra, Some(&machine)).await.map(drop)
}

/// Waits until the output of `kubectl get` contains the text, or no longer does.
async fn wait_for_output(
    env: &TestEnv,
    object: &[&str],
    text: &str,
    expected: bool,
) -> anyhow::Result<()> {
    until(
        &format!("{object:?} contains {text:?}: {expected}"),
        READY_TIMEOUT,
        || async {
            let output = kubectl(env, &[&["get"], object].concat()).await?;
            anyhow::ensure!(output.contains(text) == expected, "{output}");
            Ok(Some(()))
        },
    )
    .await
}
