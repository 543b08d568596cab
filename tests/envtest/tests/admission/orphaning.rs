//! `--cascade=orphan` on Cluster API objects.

use guestcluster_envtest::tools;
use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, assert_response, eventually};

const CORE: &str = "cluster.x-k8s.io/v1beta2";
const CAPK: &str = "infrastructure.cluster.x-k8s.io/v1alpha1";
const REJECTED: &str = "first annotate it";

/// Returns the API version, kind and spec of each object of a provider.
fn objects(provider: &str) -> Vec<(&'static str, &'static str, Value)> {
    let infra = |kind: &str| json!({ "apiGroup": "infrastructure.cluster.x-k8s.io", "kind": format!("{provider}{kind}"), "name": "a" });
    let machine = |kind| json!({ "clusterName": "a", "bootstrap": { "dataSecretName": "a" }, "infrastructureRef": infra(kind) });
    let deployment = json!({ "clusterName": "a", "selector": {}, "template": { "spec": machine("MachineTemplate") } });
    let control_plane = json!({ "version": "v1.36.3", "machineTemplate": { "spec": { "infrastructureRef": infra("MachineTemplate") } } });
    let mut objects = vec![
        (
            CORE,
            "Cluster",
            json!({ "infrastructureRef": infra("Cluster") }),
        ),
        (CORE, "Machine", machine("Machine")),
        (CORE, "MachineDeployment", deployment),
        (
            "controlplane.cluster.x-k8s.io/v1beta2",
            "KubeadmControlPlane",
            control_plane,
        ),
    ];
    if provider == "Kubevirt" {
        let vm = json!({ "spec": { "template": { "spec": { "domain": { "devices": {} } } } } });
        objects.push((CAPK, "KubevirtCluster", json!({})));
        objects.push((
            CAPK,
            "KubevirtMachine",
            json!({ "virtualMachineTemplate": vm }),
        ));
    }
    objects
}

#[tokio::test]
#[ignore = "needs tools"]
async fn orphaning_requires_pause() {
    let cluster = Cluster::start(&[]).await;
    for directory in ["cluster-api-crds", "capk-crds"] {
        cluster.kubectl(&format!(
            "create -f {}",
            tools().with_file_name(directory).display()
        ));
    }
    cluster.install_chart("capkProvider.enabled=true").await;
    let admin = cluster.admin();
    for (provider, expected) in [("Kubevirt", REJECTED), ("Other", "ok")] {
        for (version, kind, spec) in objects(provider) {
            let name = provider.to_lowercase();
            let metadata = json!({ "name": name, "finalizers": ["example.com/cleanup"] });
            let object =
                json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec });
            let path = format!(
                "/apis/{version}/namespaces/default/{}s",
                kind.to_lowercase()
            );
            eventually("ok", async || admin.send("POST", &path, &object).await).await;
            let path = format!("{path}/{name}");
            let delete = async |policy: Option<&str>| {
                let options = json!({ "propagationPolicy": policy, "dryRun": ["All"] });
                admin.send("DELETE", &path, &options).await
            };
            eventually(expected, async || delete(Some("Orphan")).await).await;
            assert_response(delete(Some("Background")).await, "ok", &object);
            assert_response(delete(None).await, "ok", &object);
            let pause = json!({ "metadata": { "annotations": { "cluster.x-k8s.io/paused": "" } } });
            admin.send("PATCH", &path, &pause).await.unwrap();
            assert_response(delete(Some("Orphan")).await, "ok", &object);
        }
    }
}
