//! `create` for a guest that may exist already.

use std::path::Path;
use std::process::Command;

use guestcluster_envtest::{Server, tools};
use serde_json::json;

/// Runs a script, in which `create` is the plugin's. Returns stdout and stderr.
fn run(kubeconfig: &Path, script: &str) -> [String; 2] {
    let script = format!(r#"create() {{ "$0" create --version v1.36.3 "$@"; }}; {script}"#);
    let output = Command::new("sh")
        .args(["-ec", &script, env!("CARGO_BIN_EXE_kubectl-guestcluster")])
        .env("KUBECONFIG", kubeconfig)
        .env_remove("KUBERNETES_SERVICE_HOST")
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap())
}

#[tokio::test]
#[ignore = "needs tools"]
async fn a_repeated_create_keeps_the_security_settings() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let sh = |script: &str| {
        run(
            &server.kubeconfig(),
            &format!("PATH='{}':$PATH; {script}", tools().display()),
        )
    };
    let new = sh("create old -n other");
    assert!(
        new[0].contains("hardened: true") && new[1].contains("this one is hardened"),
        "{new:?}"
    );
    sh(
        "kubectl create -f ../../config/crd/guestcluster.dev_guestclusters.yaml
        for _ in $(seq 120); do kubectl get guestclusters && break; sleep 0.5; done",
    );
    for (name, flags) in [
        ("old", "--no-hardening"),
        ("new", "--service-account-issuer https://example.com"),
    ] {
        sh(&format!("create {name} {flags} | kubectl apply -f -"));
        let [applied, note] = sh(&format!(
            "create {name} | kubectl apply -f - -o jsonpath={{.metadata.generation}}"
        ));
        assert_eq!(applied, "1");
        assert!(note.contains(&format!("default/{name} exists")), "{note}");
    }
    assert_eq!(sh("create old -n other"), new);
    assert!(!sh("create new --no-hardening")[0].contains("hardened"));

    sh("create new --bind-group dev=edit | kubectl apply -f -");
    assert!(!sh("create new")[0].contains("groupBindings"));

    assert!(sh("create old --as nobody")[1].contains("forbidden"));
    let [_, refusal] = sh("! create old --kubeconfig /dev/null | kubectl apply -f -");
    assert!(
        refusal.contains("once the guest runs") && refusal.contains("--no-hardening"),
        "{refusal}"
    );
}

#[test]
fn create_outlasts_a_login_that_never_ends() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let login = json!({
        "apiVersion": "client.authentication.k8s.io/v1", "command": "sh",
        "args": ["-c", "for _ in $(seq 120); do echo; sleep 1; done"],
    });
    let config = json!({
        "current-context": "a",
        "contexts": [{ "name": "a", "context": { "cluster": "a", "user": "a" } }],
        "clusters": [{ "name": "a", "cluster": { "server": format!("http://{}", server.local_addr().unwrap()) } }],
        "users": [{ "name": "a", "user": { "exec": login } }],
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    serde_json::to_writer(&file, &config).unwrap();
    let [manifest, note] = run(file.path(), "create g");
    assert!(manifest.contains("hardened: true"), "{manifest}");
    assert!(note.contains("does not answer"), "{note}");
}
