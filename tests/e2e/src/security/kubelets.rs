//! The serving certificates of kubelets.

use anyhow::{Result, ensure};
use k8s_openapi::jiff::Timestamp;

use super::guest_kubectl;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::kubectl::kubectl;
use crate::wait::until;

/// Both metrics-server and the API server verify every kubelet.
pub(super) async fn ensure_metrics(cluster: &Cluster<'_>, state: &str) -> Result<()> {
    let since = Timestamp::now();
    cluster.wait_until_healthy(1, 1).await?;
    let top = until("every Node has new metrics", READY_TIMEOUT, || async {
        for node in cluster.vms().await?.keys() {
            guest_kubectl(
                cluster,
                &format!("get --raw /api/v1/nodes/{node}/proxy/healthz"),
                "",
            )
            .await?;
            let line = format!("get nodes.metrics.k8s.io {node} -o jsonpath={{.timestamp}}");
            let scraped: Timestamp = guest_kubectl(cluster, &line, "").await?.trim().parse()?;
            ensure!(scraped > since, "{node} was last scraped at {scraped}");
        }
        guest_kubectl(cluster, "top nodes --no-headers", "")
            .await
            .map(Some)
    });
    println!("  {state}:\n{}", top.await?);
    Ok(())
}

/// The worker asks, with its own credentials, for the address of the Service `kubernetes`.
pub(super) async fn deny_foreign_address(cluster: &Cluster<'_>) -> Result<()> {
    const SCRIPT: &str = r#"request=$(openssl req -new -newkey rsa:2048 -nodes -keyout /tmp/key \
  -subj /O=system:nodes/CN=system:node:secure-general-1 -addext subjectAltName=IP:10.201.0.1 | base64 -w0)
kubectl --kubeconfig /etc/kubernetes/kubelet.conf create --validate=false -f - <<EOF
apiVersion: certificates.k8s.io/v1
kind: CertificateSigningRequest
metadata: {name: foreign}
spec: {request: "$request", signerName: kubernetes.io/kubelet-serving, usages: [digital signature, server auth]}
EOF"#;
    cluster
        .env
        .exec(cluster.target("secure-general-1"), &["sh", "-ec", SCRIPT])
        .await?;
    cluster.trigger_reconcile().await?;
    guest_kubectl(
        cluster,
        "wait csr/foreign --for=condition=Denied --timeout=100s",
        "",
    )
    .await?;
    until("the denial has an event", READY_TIMEOUT, || async {
        let events = kubectl(
            cluster.env,
            "-n secure get events --field-selector reason=CertificateDenied",
        )
        .await?;
        Ok(events.contains("the address 10.201.0.1").then_some(()))
    })
    .await
}
