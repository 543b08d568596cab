//! `bundle` of a guest that has a marker wherever a user may put a secret, and whose commands print them.

use std::path::Path;

use anyhow::{Result, ensure};
use guestcluster_infra::faults::Fault;
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::install::install_chart;
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

const PROXY: &str = "http://user:MARKER@127.0.0.1:3128";
const ADDON: &str = "{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: default, labels: {a: 'MARKER !'}}}";

fn spec() -> Value {
    let print =
        ["echo MARKER $HTTP_PROXY $(cat /etc/inline /etc/secret) | tee /dev/console; false"];
    json!({
        "node": {
            "files": [
                { "path": "/etc/inline", "content": "MARKER" },
                { "path": "/etc/secret", "secretKeyRef": { "name": "file", "key": "a.yaml" } },
            ],
            "proxy": { "httpProxy": PROXY },
            "postKubeadmCommands": print,
        },
        "controlPlane": {
            "replicas": 1,
            "machine": { "annotations": { "example.com/token": "MARKER" } },
            "controllerManager": { "extraArgs": { "vmodule": "MARKER=1" } },
        },
        "workers": [{ "name": "general", "replicas": 1, "node": { "preKubeadmCommands": print } }],
        "addons": { "manifests": [{ "name": "invalid", "secret": "addon" }] },
    })
}

pub async fn bundle_has_no_secret(env: &TestEnv) -> Result<()> {
    let chart = env.file("charts/guestcluster-operator");
    install_chart(
        env,
        &chart.to_string_lossy(),
        &[
            "--set=replicas=1",
            "--set=nodeImages.proxy=http://MARKER.test",
        ],
    )
    .await?;
    let guest = Cluster::new(env, "bundle", "prod");
    guest.create_namespace().await?;
    for (name, text) in [("file", "MARKER"), ("addon", ADDON)] {
        let labels =
            json!({ "guestcluster.dev/addon": "true", "guestcluster.dev/node-files": "true" });
        let metadata = json!({ "name": name, "namespace": "bundle", "labels": labels });
        apply(env, &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "a.yaml": text } })).await?;
    }
    kubectl(
        env,
        "-n bundle create rolebinding tenant --clusterrole=guestcluster-tenant --user=tenant",
    )
    .await?;
    guest.apply(0, &spec()).await?;
    until(
        "status and events quote the commands",
        READY_TIMEOUT,
        || async {
            let all = kubectl(env, "-n bundle get guestclusters,events -o json").await?;
            let quotes = ["| «MARKER", "last output: «MARKER", "AddonFailed"];
            Ok(quotes.iter().all(|text| all.contains(text)).then_some(()))
        },
    )
    .await?;

    env.fault(Fault::Cut(guest.target("prod-cp-1"))).await?;
    let all = [
        "consoles/virt-launcher-prod-cp-1",
        "guestcluster: bootstrap succeeded",
        "\"bundle/prod\"",
        "observedKubeVirtVersion: v1",
        "printableStatus",
    ];
    ensure_clean(env, &[], &all).await?;
    ensure_clean(
        env,
        &["--as=tenant"],
        &[
            "describe.yaml",
            "involvedObject",
            "postKubeadmCommands failed",
            "consoles: ",
        ],
    )
    .await?;
    env.fault(Fault::Restore(guest.target("prod-cp-1"))).await?;
    guest.delete().await?;
    kubectl(env, "delete namespace bundle").await.map(drop)
}

async fn ensure_clean(env: &TestEnv, flags: &[&str], expected: &[&str]) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("bundle.tar.gz").display().to_string();
    env.plugin(&[&["bundle", "prod", "-n", "bundle", "--file", &file], flags].concat())
        .await?;
    let text = env.run(Path::new("zcat"), &[&file], "").await?;
    // The marker and PEM, as text and in base64.
    for secret in ["MARKER", "TUFSS0VS", "-----BEGIN", "LS0tLS1CRUdJT"] {
        let leaks: Vec<_> = text.lines().filter(|line| line.contains(secret)).collect();
        ensure!(leaks.is_empty(), "the bundle has {leaks:#?}");
    }
    for part in expected {
        ensure!(text.contains(part), "the bundle lacks {part:?}");
    }
    Ok(())
}
