//! `check` on an API server whose configuration no object shows.

use std::fs;
use std::process::Command;

use guestcluster_envtest::{Server, tools};
use serde_json::{Value, json};

/// Makes a site on which no check of objects fails.
const SETUP: &str = r#"
crd() {
  kubectl create -f - <<END
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: $3.$1}, spec: {
  group: $1, scope: Cluster, names: {kind: $2, plural: $3}, versions: [{name: $4, served: true, storage: true,
  schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}
END
  for _ in $(seq 240); do kubectl get $3 && break; sleep 0.5; done
}
crd kubevirt.io KubeVirt kubevirts v1
crd cdi.kubevirt.io CDI cdis v1beta1
kubectl create -f - <<END
apiVersion: v1
kind: List
items:
- {apiVersion: kubevirt.io/v1, kind: KubeVirt, metadata: {name: k}, spec: {}, status: {phase: Deployed, observedKubeVirtVersion: v1.8.4}}
- {apiVersion: cdi.kubevirt.io/v1beta1, kind: CDI, metadata: {name: c}, spec: {}, status: {phase: Deployed, observedVersion: v1.65.0}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: a.example/b, metadata: {name: s}}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}
- apiVersion: v1
  kind: Node
  metadata: {name: a, labels: {kubevirt.io/schedulable: "true"}}
  status: {conditions: [{type: Ready, status: "True"}], allocatable: {devices.kubevirt.io/kvm: 1k}}
END
kubectl taint node a node.kubernetes.io/not-ready- || true
"#;
const CHECK: &str =
    r#""$0" check -o json --shared-cpu --storage-class=s --endpoint-type=ClusterIP || true"#;

fn sh(server: &Server, script: &str) -> Vec<u8> {
    let script = format!("PATH='{}':$PATH; {script}", tools().display());
    let output = Command::new("sh")
        .args(["-ec", &script, env!("CARGO_BIN_EXE_kubectl-guestcluster")])
        .env("KUBECONFIG", server.kubeconfig())
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    output.stdout
}

/// Returns the status and message of a finding.
fn finding(server: &Server, check: &str) -> String {
    let findings: Vec<Value> = serde_json::from_slice(&sh(server, CHECK)).unwrap();
    let found = findings.iter().find(|finding| finding["check"] == check);
    let found = found.unwrap();
    let failed: Vec<_> = findings.iter().filter(|f| f["status"] == "fail").collect();
    assert_ne!(found["message"], "not tried", "{failed:?}");
    format!("{} {}", found["status"], found["message"])
}

#[tokio::test]
#[ignore = "needs tools"]
async fn finds_a_restricted_default_and_missing_authorization() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("admission.json");
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
        "plugins": [{ "name": "PodSecurity", "configuration": {
            "apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration",
            "defaults": { "enforce": "restricted" },
        } }],
    });
    fs::write(&file, config.to_string()).unwrap();
    let flag = format!("--admission-control-config-file={}", file.display());
    let server = Server::start_with(&tools(), dir.path(), &[flag]).await;
    sh(&server, SETUP);
    let objects = finding(&server, "guest-objects");
    assert!(objects.starts_with(r#""fail" "a Pod like"#), "{objects}");
    assert!(finding(&server, "authorization").starts_with(r#""pass""#));

    sh(
        &server,
        r#"kubectl patch kubevirt k --type=merge -p '{"spec": {"configuration": {"seccompConfiguration":
        {"virtualMachineInstanceProfile": {"customProfile": {"runtimeDefaultProfile": true}}}}}}'
        kubectl create clusterrolebinding all --clusterrole=cluster-admin --group=system:authenticated"#,
    );
    let objects = finding(&server, "guest-objects");
    assert!(!objects.contains("launcher"), "{objects}");
    assert!(finding(&server, "authorization").starts_with(r#""warn""#));
}
