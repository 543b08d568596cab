//! A real API server with a guest's CA and objects, and the ways in which its owner can interfere.

use std::net::TcpListener;
use std::time::Duration;

use guestcluster_api::labels;
use guestcluster_envtest::{Server, tools};
use guestcluster_pki::{CaKind, CertificateAuthority, OPERATOR_LIFETIME, Validity};
use guestcluster_planner::model::security::GROUP_BINDINGS;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::now;
use http::Request;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use crate::guest::api::{Connection, GuestApi};
use crate::secrets::body::secret_body;

pub(super) const POLICY: &str = "tenant-policy";
pub(super) const WEBHOOK: &str = "hangs.example.com";
pub(super) const ALL: &str = "*/*";
const ADMISSION: &str = "admissionregistration.k8s.io/v1";
const RBAC: &str = "rbac.authorization.k8s.io";

pub(super) struct Guest {
    pub server: Server,
    pub port: u16,
    /// Serves as both the CA Secret and a waiting machine's user-data.
    pub secret: Value,
    /// Accepts connections, and never answers.
    webhook: TcpListener,
}

impl Guest {
    pub(super) async fn start() -> Self {
        let validity = Validity::starting(now().as_second(), OPERATOR_LIFETIME);
        let ca = CertificateAuthority::generate(CaKind::Kubernetes, validity).unwrap();
        let serving = ca
            .issue_server(&["kubernetes".parse().unwrap()], validity)
            .unwrap();
        let dir = std::env::temp_dir().join(format!("guest-pki-{}", rand::random::<u64>()));
        std::fs::create_dir(&dir).unwrap();
        let file = |flag: &str, pem: &str| {
            let path = dir.join(flag);
            std::fs::write(&path, pem).unwrap();
            format!("--{flag}={}", path.display())
        };
        let flags = [
            file("client-ca-file", ca.certificate().pem()),
            file("tls-cert-file", serving.certificate.pem()),
            file("tls-private-key-file", serving.key.expose_pem()),
            "--authorization-mode=Node".to_owned(),
            "--enable-admission-plugins=NodeRestriction".to_owned(),
        ];
        let server = Server::start_with(&tools(), &std::env::temp_dir(), &flags).await;
        std::fs::remove_dir_all(dir).unwrap();
        let config = std::fs::read_to_string(server.kubeconfig()).unwrap();
        let config: Value = serde_json::from_str(&config).unwrap();
        let url: http::Uri = config["clusters"][0]["cluster"]["server"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
        let join =
            json!({ "discovery": { "bootstrapToken": { "token": "abcdef.0123456789abcdef" } } });
        let files = [json!({ "path": "/run/kubeadm/kubeadm.yaml", "content": join.to_string() })];
        let user_data = format!("#cloud-config\n{}", json!({ "write_files": files }));
        let mut secret = json!(secret_body(json!({}), "Opaque", &ca.to_secret()));
        secret["data"][guestcluster_bootstrap::USER_DATA_KEY] =
            json!(ByteString(user_data.into_bytes()));
        let webhook = TcpListener::bind("127.0.0.1:0").unwrap();
        let guest = Self {
            server,
            port: url.port_u16().unwrap(),
            secret,
            webhook,
        };
        guest.apply(&objects()).await;
        guest.api(&calls()).ensure_join_access().await.unwrap();
        guest
    }

    pub(super) fn api<'a>(&self, calls: &'a Writer) -> GuestApi<'a> {
        GuestApi {
            connection: Connection::Client(self.server.admin()),
            calls,
        }
    }

    pub(super) async fn apply(&self, objects: &[Value]) {
        self.api(&calls()).apply(objects).await.unwrap();
    }

    pub(super) async fn get(&self, path: &str) -> Value {
        let request = Request::get(path).body(Vec::new()).unwrap();
        self.server.admin().request(request).await.unwrap()
    }

    pub(super) async fn set_finalizers(&self, path: &str, names: &[&str]) {
        let patch = json!({ "metadata": { "finalizers": names } }).to_string();
        let request = Request::patch(path).header("Content-Type", "application/merge-patch+json");
        let request = request.body(patch.into_bytes()).unwrap();
        self.server.admin().request_text(request).await.unwrap();
    }

    /// Has a policy refuse the writes to one resource, instead of those that it refused so far.
    pub(super) async fn refuse(&self, resource: &str, message: &str) {
        let spec = json!({
            "matchConstraints": { "resourceRules": [rule(resource)] },
            "validations": [{ "expression": "false", "message": message }],
        });
        let binding = json!({ "policyName": POLICY, "validationActions": ["Deny"] });
        self.apply(&[
            object(
                ADMISSION,
                "ValidatingAdmissionPolicy",
                POLICY,
                json!({ "spec": spec }),
            ),
            object(
                ADMISSION,
                "ValidatingAdmissionPolicyBinding",
                POLICY,
                json!({ "spec": binding }),
            ),
        ])
        .await;
    }

    /// Has a webhook hold every write until its timeout.
    pub(super) async fn hang(&self, seconds: u32, failure_policy: &str) {
        let webhook = json!({
            "name": WEBHOOK, "rules": [rule(ALL)], "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "clientConfig": { "url": format!("https://{}", self.webhook.local_addr().unwrap()) },
            "timeoutSeconds": seconds, "failurePolicy": failure_policy,
        });
        let webhooks = json!({ "webhooks": [webhook] });
        self.apply(&[object(
            ADMISSION,
            "ValidatingWebhookConfiguration",
            "hangs",
            webhooks,
        )])
        .await;
    }

    /// Waits until the error of a write is as expected. It is empty if the write succeeds.
    pub(super) async fn wait_for_admission(&self, is_expected: impl Fn(&str) -> bool) {
        let map = [object("v1", "ConfigMap", "default/canary", json!({}))];
        for _ in 0..300 {
            let error = self.api(&calls()).apply(&map).await.err();
            if is_expected(&error.map_or_default(|error| error.explain())) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("admission did not change");
    }
}

pub(super) fn calls() -> Writer {
    Writer::new("test", Duration::from_secs(60))
}

fn rule(resource: &str) -> Value {
    json!({ "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource], "operations": ["CREATE", "UPDATE", "DELETE"] })
}

/// `name` is `namespace/name` for a namespaced object.
pub(super) fn object(version: &str, kind: &str, name: &str, mut rest: Value) -> Value {
    let (namespace, name) = name
        .split_once('/')
        .map_or((None, name), |(a, b)| (Some(a), b));
    (rest["apiVersion"], rest["kind"]) = (json!(version), json!(kind));
    (rest["metadata"]["name"], rest["metadata"]["namespace"]) = (json!(name), json!(namespace));
    rest
}

#[allow(clippy::too_many_lines, reason = "a table")]
fn objects() -> Vec<Value> {
    let core = |kind, name, rest| object("v1", kind, name, rest);
    let pod = |node: Option<&str>| json!({ "spec": { "nodeName": node, "containers": [{ "name": "c", "image": "i" }] } });
    let mut template = pod(None);
    template["metadata"] = json!({ "labels": { "a": "b" } });
    let token =
        json!({ "type": "bootstrap.kubernetes.io/token", "stringData": { "expiration": "" } });
    let cluster = json!({ "clusters": [{ "name": "", "cluster": { "server": "https://old.example:6443" } }] });
    let request =
        ByteString(include_bytes!("../../../../../guest/api/dry_run/request.csr").to_vec());
    let lease = |name| object("coordination.k8s.io/v1", "Lease", name, json!({}));
    let mut all = vec![
        core("Namespace", "kube-flannel", json!({})),
        core("ServiceAccount", "default/default", json!({})),
        core("ServiceAccount", "kube-flannel/default", json!({})),
        core("Pod", "default/app", pod(Some("n4"))),
        core("Pod", "kube-flannel/pending", pod(None)),
        core(
            "Service",
            "default/app",
            json!({ "spec": { "type": "LoadBalancer", "ports": [{ "port": 80 }] } }),
        ),
        core(
            "Secret",
            "kube-system/bootstrap-token-extend",
            token.clone(),
        ),
        core("Secret", "kube-system/bootstrap-token-delete", token),
        core(
            "ConfigMap",
            "kube-public/cluster-info",
            json!({ "data": { "kubeconfig": cluster.to_string() } }),
        ),
        lease("kube-system/kube-scheduler"),
        lease("kube-system/kube-controller-manager"),
        object(
            "apps/v1",
            "DaemonSet",
            "kube-flannel/kube-flannel",
            json!({
                "spec": { "selector": { "matchLabels": { "a": "b" } }, "template": template },
            }),
        ),
        object(
            &format!("{RBAC}/v1"),
            "ClusterRoleBinding",
            "guestcluster:groups:view",
            json!({
                "metadata": { "labels": { labels::ADDON_NAME: GROUP_BINDINGS } },
                "roleRef": { "apiGroup": RBAC, "kind": "ClusterRole", "name": "view" },
                "subjects": [{ "kind": "Group", "name": "dev" }],
            }),
        ),
        object(
            "certificates.k8s.io/v1",
            "CertificateSigningRequest",
            "kubelet",
            json!({ "spec": {
                "request": request, "signerName": "kubernetes.io/kube-apiserver-client-kubelet",
                "usages": ["digital signature", "client auth"],
            }}),
        ),
        object(
            "storage.k8s.io/v1",
            "VolumeAttachment",
            "volume",
            json!({
                "spec": { "attacher": "a", "nodeName": "n1", "source": { "persistentVolumeName": "v" } },
            }),
        ),
    ];
    all.extend(["n1", "n2", "n3", "n4", "n5"].map(|name| core("Node", name, json!({}))));
    all
}
