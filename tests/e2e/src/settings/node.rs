//! Files, commands, the container runtime and the kubelet.

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use guestcluster_api::labels::NODE_FILES;
use guestcluster_bootstrap::{MAX_OPTIONS_BYTES, Reservation, Size};
use guestcluster_infra::addresses::ROUTER;
use guestcluster_infra::tools::FLANNEL_VERSION;
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use super::services::{self, Cas, Server};
use super::{CONTROL_PLANE, WORKER, guest, shell};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{ensure_fields, kubectl};

/// Text that YAML, Jinja or a shell would change.
const TEXT: &str = "## template: jinja\r\n\t{{ v1.x }} $HOME `id` '\"\\n é 🦀 \u{2028}\n\n ";
const SSH_KEY: &str =
    "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA test";
const REPOSITORY: &str = "registry.site.test/k8s";

fn all_bytes() -> String {
    BASE64.encode((0..=u8::MAX).collect::<Vec<_>>())
}

/// Creates the sources of the files and returns the spec's cluster-wide node settings.
pub async fn prepare(cluster: &Cluster<'_>, cas: &Cas) -> anyhow::Result<Value> {
    for (kind, field) in [("Secret", "data"), ("ConfigMap", "binaryData")] {
        let fields = json!({
            "metadata": { "labels": { NODE_FILES: "true" } }, field: { "bytes": all_bytes() },
        });
        cluster.provide(kind, "files", fields).await?;
    }
    let source = json!({ "name": "files", "key": "bytes" });
    let record = |when| {
        format!("echo {when} $HTTPS_PROXY $(ls /etc/kubernetes/kubelet.conf) >>/etc/site/commands")
    };
    // There is no registry, so the preloaded images get the site's names.
    let retag = format!(
        "for image in $(ctr -n k8s.io images ls -q | grep -v sha256:); do \
         ctr -n k8s.io images tag $image {REPOSITORY}/${{image##*/}}; done"
    );
    Ok(json!({
        "imageRepository": REPOSITORY,
        "addons": {
            "flannelImage": format!("{REPOSITORY}/flannel:{FLANNEL_VERSION}"),
            "metricsServerImage": format!("{REPOSITORY}/metrics-server:v0.8.1"),
        },
        "node": {
            "files": [
                { "path": "/etc/site/inline", "content": TEXT, "permissions": "0750" },
                { "path": "/etc/site/secret", "secretKeyRef": source },
                { "path": "/etc/site/map", "configMapKeyRef": source },
            ],
            "preKubeadmCommands": [record("before"), retag],
            "postKubeadmCommands": [record("after")],
            "trustedCAs": [cas.mirror],
            "registryMirrors": [{ "registry": "apps.site.test", "endpoints": [services::url()] }],
            "proxy": { "httpsProxy": services::proxy_url(), "noProxy": [ROUTER] },
            "kubelet": { "maxPods": 50 },
        },
    }))
}

/// The settings that only the worker pool has.
pub fn worker_settings() -> Value {
    json!({
        "sshAuthorizedKeys": [SSH_KEY],
        "kubelet": {
            "maxPods": 60,
            "kubeReserved": { "cpu": "300m" },
            "systemReserved": { "cpu": "200m" },
            "evictionHard": { "memory.available": "321Mi" },
            "extraArgs": { "registry-qps": "7" },
        },
    })
}

/// An unlabelled Secret is not read, and an oversized one is reported with the limit.
pub async fn invalid_files(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "bad-files", "g");
    cluster.create_namespace().await?;
    let large = json!({ "stringData": { "key": "x".repeat(900_000) } });
    cluster.provide("Secret", "large", large).await?;
    let file = json!({ "path": "/etc/large", "secretKeyRef": { "name": "large", "key": "key" } });
    cluster
        .apply(0, &json!({ "profile": "Lab", "node": { "files": [file] } }))
        .await?;
    cluster
        .wait_until_blocked("UserDataInvalid", &["Secret large", NODE_FILES])
        .await?;
    kubectl(
        env,
        &format!("-n bad-files label secret large {NODE_FILES}=true"),
    )
    .await?;
    // Base64 turns the content into 1,200,000 bytes.
    cluster
        .wait_until_blocked(
            "UserDataInvalid",
            &[" 1200", &MAX_OPTIONS_BYTES.to_string()],
        )
        .await?;
    cluster.delete().await
}

pub async fn files_keys_and_commands(env: &TestEnv) -> anyhow::Result<()> {
    let file = |name| format!("stat -c %a /etc/site/{name}; base64 -w0 /etc/site/{name}");
    let keys = "find /home /root -name authorized_keys -exec cat {} +";
    let proxy = services::proxy_url();
    let commands = format!("before {proxy}\nafter {proxy} /etc/kubernetes/kubelet.conf");
    for (machine, key) in [(CONTROL_PLANE, ""), (WORKER, SSH_KEY)] {
        for (script, expected) in [
            (file("inline"), format!("750\n{}", BASE64.encode(TEXT))),
            (file("secret"), format!("600\n{}", all_bytes())),
            (file("map"), format!("644\n{}", all_bytes())),
            ("cat /etc/site/commands".to_owned(), commands.clone()),
            (keys.to_owned(), key.to_owned()),
        ] {
            let output = shell(env, machine, &script).await?;
            anyhow::ensure!(
                output.trim() == expected,
                "{machine}: `{script}` printed {output:?}, expected {expected:?}"
            );
        }
    }
    Ok(())
}

/// The pool's settings override the cluster's, and the computed reservation fills in the rest.
pub async fn kubelet_settings(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = guest(env);
    let expected = json!({
        CONTROL_PLANE: { "status": { "allocatable": { "pods": "50" } } },
        WORKER: { "status": { "allocatable": { "pods": "60", "cpu": "3500m" } } },
    });
    ensure_fields(&json!(cluster.nodes().await?), &expected)?;
    let request = http::Request::get(format!("/api/v1/nodes/{WORKER}/proxy/configz"));
    let config: Value = cluster
        .guest()
        .await?
        .request(request.body(Vec::new())?)
        .await?;
    let computed = Reservation::of(Size {
        cpus: 4,
        memory: 4 << 30,
    });
    let expected = json!({
        "registryPullQPS": 7,
        "kubeReserved": { "memory": format!("{}Mi", computed.system.mebibytes) },
        "evictionHard": { "memory.available": "321Mi", "nodefs.available": "10%" },
    });
    ensure_fields(&config["kubeletconfig"], &expected)
}

/// System Pods use the site's repository. A pull tries the mirror, whose CA is private, and then the
/// registry itself through the proxy.
pub async fn registry_mirror_and_proxy(env: &TestEnv) -> anyhow::Result<()> {
    let pods = Api::<Pod>::all(guest(env).guest().await?);
    let pods = pods.list(&ListParams::default()).await?;
    let containers = pods
        .into_iter()
        .filter_map(|pod| pod.spec)
        .flat_map(|spec| spec.containers);
    let images: Vec<_> = containers.filter_map(|container| container.image).collect();
    anyhow::ensure!(
        !images.is_empty() && images.iter().all(|image| image.starts_with(REPOSITORY)),
        "Pods run {images:?}"
    );

    let (mut mirror, mut proxy) = (Server::mirror(env).await?, Server::proxy().await?);
    let output = shell(env, WORKER, "! crictl pull apps.site.test/web:1 2>&1").await?;
    mirror
        .received("/v2/web/manifests/1")
        .and(proxy.received("CONNECT apps.site.test:443"))
        .context(output)
}
