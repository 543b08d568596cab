//! An API server with the chart installed, and requests to it as any user.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use guestcluster_envtest::{Server, tools};
use serde_json::{Value, json};

pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
pub const GUESTS: &str = "/apis/guestcluster.dev/v1alpha1/namespaces/tenant-a/guestclusters";

pub type Response = Result<Value, String>;

pub fn read_yaml(path: impl AsRef<Path>) -> Value {
    serde_saphyr::from_str(&std::fs::read_to_string(Path::new(ROOT).join(path)).unwrap()).unwrap()
}

pub fn crd() -> Value {
    read_yaml("config/crd/guestcluster.dev_guestclusters.yaml")
}

pub fn schema(crd: &Value) -> &Value {
    &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
}

/// Returns a minimal, unprotected GuestCluster after a merge patch of its spec.
pub fn guest(name: &str, patch: &Value) -> Value {
    let mut spec = json!({ "version": "v1.36.3", "image": { "pvc": { "name": "image" } }, "deletion": { "protected": false } });
    json_patch::merge(&mut spec, patch);
    json!({ "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster", "metadata": { "name": name }, "spec": spec })
}

/// Parses a table of `expected message | spec in YAML`. `pool: X` stands for one worker pool, and
/// `ok` expects success.
pub fn cases(table: &str) -> Vec<(&str, Value)> {
    let rows = table.lines().filter(|line| !line.is_empty());
    rows.map(|row| {
        let (expected, yaml) = row.split_once(" | ").unwrap();
        let mut spec: Value = serde_saphyr::from_str(&format!("{{{yaml}}}")).unwrap();
        if let Some(mut pool) = spec.as_object_mut().unwrap().remove("pool") {
            pool["name"] = json!("a");
            pool.as_object_mut()
                .unwrap()
                .entry("replicas")
                .or_insert(json!(1));
            spec["workers"] = json!([pool]);
        }
        (expected, spec)
    })
    .collect()
}

#[track_caller]
pub fn assert_response(response: Response, expected: &str, input: &Value) {
    let input = input.to_string();
    match response {
        Ok(_) => assert!(expected == "ok", "admitted: {input:.300}"),
        Err(error) => assert!(
            expected != "ok" && error.contains(expected),
            "{input:.300}: {error:.900}"
        ),
    }
}

/// Waits for a change of CRDs, policies or RBAC to take effect.
pub async fn eventually(expected: &str, request: impl AsyncFn() -> Response) {
    for _ in 0..600 {
        match request().await {
            Ok(_) if expected == "ok" => return,
            Err(error) if expected != "ok" && error.contains(expected) => return,
            _ => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
    assert_response(request().await, expected, &json!("timed out"));
}

pub struct Cluster(Server);

impl Cluster {
    /// Starts an API server with the guest namespace `tenant-a`.
    pub async fn start(flags: &[String]) -> Self {
        let scratch = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let cluster = Self(Server::start_with(&tools(), scratch, flags).await);
        cluster.kubectl("create namespace guestcluster-system");
        cluster.kubectl("create namespace tenant-a");
        cluster.kubectl("label namespace tenant-a guestcluster.dev/guests=true");
        cluster
    }

    pub async fn install_chart(&self, values: &str) {
        let arguments = format!(
            "template guestcluster-operator charts/guestcluster-operator -n guestcluster-system --set={values}"
        );
        self.install(&self.run("helm", &arguments, "")).await;
    }

    /// Applies manifests that include the GuestCluster CRD.
    pub async fn install(&self, manifests: &str) {
        self.apply(manifests);
        let (admin, plain) = (self.admin(), guest("plain", &json!({})));
        eventually("ok", async || admin.dry_run(GUESTS, &plain).await).await;
    }

    pub fn apply(&self, manifests: &str) {
        self.run("kubectl", "apply --server-side -f -", manifests);
    }

    pub fn kubectl(&self, arguments: &str) -> String {
        self.run("kubectl", arguments, "")
    }

    /// Runs the command that a refusal gives.
    pub fn follow(&self, refusal: &str) {
        let command = refusal.split("run: kubectl ").nth(1).unwrap();
        let command = command.split(": ").next().unwrap();
        self.kubectl(&command.replace('\'', ""));
    }

    pub fn run(&self, tool: &str, arguments: &str, input: &str) -> String {
        let output = self.try_run(tool, arguments, input);
        output.unwrap_or_else(|error| panic!("{tool} {arguments}: {error}"))
    }

    /// Returns stdout, or stderr if the tool fails.
    pub fn try_run(&self, tool: &str, arguments: &str, input: &str) -> Result<String, String> {
        let kubeconfig = self.0.kubeconfig();
        let mut child = Command::new(tools().join(tool))
            .args(arguments.split(' '))
            .current_dir(ROOT)
            .env("KUBECACHEDIR", kubeconfig.with_file_name("cache"))
            .env("KUBECONFIG", kubeconfig)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        child
            .stdin
            .take()
            .unwrap()
            .write_all(input.as_bytes())
            .unwrap();
        let output = child.wait_with_output().unwrap();
        if output.status.success() {
            Ok(String::from_utf8(output.stdout).unwrap())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    }

    pub fn admin(&self) -> User {
        User(self.0.admin(), None)
    }

    pub fn user(&self, name: &'static str) -> User {
        User(self.0.admin(), Some(name))
    }
}

pub struct User(kube::Client, Option<&'static str>);

impl User {
    pub async fn send(&self, method: &str, path: &str, body: &Value) -> Response {
        let format = if method == "PATCH" {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let mut request = http::Request::builder()
            .method(method)
            .uri(path)
            .header("Content-Type", format);
        if let Some(name) = self.1 {
            request = request.header("Impersonate-User", name);
        }
        let request = request.body(body.to_string().into_bytes()).unwrap();
        self.0
            .request(request)
            .await
            .map_err(|error| error.to_string())
    }

    /// Replaces an object as the administrator, and returns the result with its warnings.
    pub async fn put(&self, path: &str, object: &Value) -> (Value, Vec<String>) {
        self.warned("PUT", path, object).await
    }

    /// Like [`Self::put`], with any method.
    pub async fn warned(&self, method: &str, path: &str, object: &Value) -> (Value, Vec<String>) {
        let request = http::Request::builder().method(method).uri(path);
        let request = request
            .header("Content-Type", "application/json")
            .body(object.to_string().into_bytes().into())
            .unwrap();
        let (head, body) = self.0.send(request).await.unwrap().into_parts();
        let body: Value = serde_json::from_slice(&body.collect_bytes().await.unwrap()).unwrap();
        assert!(head.status.is_success(), "{}", body["message"]);
        let warnings = head.headers.get_all("Warning").iter();
        (
            body,
            warnings.map(|w| w.to_str().unwrap().to_owned()).collect(),
        )
    }

    pub async fn dry_run(&self, path: &str, object: &Value) -> Response {
        self.send(
            "POST",
            &format!("{path}?dryRun=All&fieldValidation=Strict"),
            object,
        )
        .await
    }

    /// Patches the spec of a GuestCluster.
    pub async fn edit(&self, name: &str, spec: &Value) -> Response {
        self.send(
            "PATCH",
            &format!("{GUESTS}/{name}"),
            &json!({ "spec": spec }),
        )
        .await
    }
}
