//! A real API server with the Cluster API and CAPK CRDs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_envtest::{Server, capk_main_crd};
use kube::Client;
use serde_json::{Value, json};

const CRDS_PATH: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const APPLY: &str = "fieldManager=test&force=true&fieldValidation=Strict";

/// The server and its client.
pub struct Api {
    client: Client,
    crd_dir: PathBuf,
    _server: Server,
}

impl Api {
    /// Starts the server and creates a namespace.
    pub async fn start(namespace: &str) -> Self {
        let tools = guestcluster_envtest::tools();
        let server = Server::start(&tools, Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
        let api = Self {
            client: server.admin(),
            crd_dir: tools.parent().unwrap().to_owned(),
            _server: server,
        };
        let body = json!({ "metadata": { "name": namespace } });
        api.send("POST", "/api/v1/namespaces", &body).await.unwrap();
        api
    }

    /// Installs the CRDs in a directory after applying `change`.
    pub async fn install_dir(&self, folder: &str, change: fn(Value) -> Value) {
        let folder = self.crd_dir.join(folder);
        let files = std::fs::read_dir(&folder)
            .unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
        for file in files {
            let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
            self.install(&change(serde_saphyr::from_str(&text).unwrap()))
                .await;
        }
    }

    /// Installs one CRD and waits until it is served.
    pub async fn install(&self, crd: &Value) {
        let path = format!("{CRDS_PATH}/{}", crd["metadata"]["name"].as_str().unwrap());
        self.send("APPLY", &format!("{path}?{APPLY}"), crd)
            .await
            .unwrap();
        self.wait_until_served(&path).await;
    }

    /// Installs CAPK's CRDs in the given schema.
    pub async fn install_capk(&self, schema: Schema) {
        let change = match schema {
            Schema::V1Beta1 => |crd| crd,
            Schema::V1Beta2 => capk_main_crd,
        };
        self.install_dir("capk-crds", change).await;
        // Schema changes take effect with a short delay.
        tokio::time::sleep(Duration::from_secs(2)).await;
    }

    async fn wait_until_served(&self, path: &str) {
        for _ in 0..150 {
            let crd = self.send("GET", path, &Value::Null).await.unwrap();
            let conditions = crd["status"]["conditions"].as_array();
            let is_served = |condition: &Value| {
                condition["type"] == "Established" && condition["status"] == "True"
            };
            if conditions.is_some_and(|all| all.iter().any(is_served)) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        panic!("{path} is not served");
    }

    /// Dry-runs a create. Retries because a kind is served shortly after its CRD is established.
    pub async fn dry_run(&self, object: &Value) -> Result<Value, kube::Error> {
        let path = format!("{}?dryRun=All&fieldValidation=Strict", kind_path(object));
        for _ in 0..50 {
            match self.send("POST", &path, object).await {
                Err(kube::Error::Api(status)) if status.is_not_found() => {
                    tokio::time::sleep(Duration::from_millis(200)).await;
                }
                result => return result,
            }
        }
        self.send("POST", &path, object).await
    }

    /// Applies an object or its subresource.
    pub async fn apply(&self, object: &Value, subresource: &str) -> Result<Value, kube::Error> {
        let name = object["metadata"]["name"].as_str().unwrap();
        let path = format!("{}/{name}{subresource}?{APPLY}", kind_path(object));
        self.send("APPLY", &path, object).await
    }

    /// Merge-patches the status.
    pub async fn patch_status(&self, object: &Value, patch: &Value) -> Result<Value, kube::Error> {
        let name = object["metadata"]["name"].as_str().unwrap();
        let status = format!("{}/{name}/status", kind_path(object));
        self.send("MERGE", &status, patch).await
    }

    async fn send(&self, verb: &str, path: &str, body: &Value) -> Result<Value, kube::Error> {
        let (method, format) = match verb {
            "APPLY" => ("PATCH", "application/apply-patch+yaml"),
            "MERGE" => ("PATCH", "application/merge-patch+json"),
            other => (other, "application/json"),
        };
        let body = if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into_bytes()
        };
        let request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("content-type", format);
        self.client.request(request.body(body).unwrap()).await
    }
}

fn kind_path(object: &Value) -> String {
    let group = object["apiVersion"].as_str().unwrap();
    let namespace = object["metadata"]["namespace"].as_str().unwrap();
    let plural = object["kind"].as_str().unwrap().to_lowercase();
    format!("/apis/{group}/namespaces/{namespace}/{plural}s")
}
