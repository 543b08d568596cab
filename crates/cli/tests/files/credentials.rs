//! Credentials reach no error message, and no file that other users can read.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Output, Stdio};

use guestcluster_envtest::{Server, tools};
use guestcluster_pki::{
    CaKind, CertificateAuthority, ClientProfile, Kubeconfig, KubeconfigFacts, Validity,
};
use guestcluster_runtime::clock::now;
use tokio::process::Command;

const YEAR: i64 = 365 * 24 * 3600;
const CONFIG: &str = "current-context: c
contexts: [{name: c, context: {cluster: c, user: u}}]
clusters: [{name: c, cluster: {server: 'https://127.0.0.1:1'}}]
users:
- name: u
  user:";
const SECRET: &str = "apiVersion: v1\nkind: Secret\nstringData:";

/// Runs a script in `dir`, in which `plugin` is the plugin.
async fn sh(dir: &Path, kubeconfig: &Path, script: &str) -> Output {
    let script = format!(r#"umask 022; plugin() {{ "$0" "$@"; }}; {script}"#);
    let mut command = Command::new("sh");
    command.args(["-ec", &script, env!("CARGO_BIN_EXE_kubectl-guestcluster")]);
    command.current_dir(dir).env("KUBECONFIG", kubeconfig);
    command
        .env_remove("KUBERNETES_SERVICE_HOST")
        .output()
        .await
        .unwrap()
}

#[tokio::test]
async fn errors_name_the_place_and_quote_nothing() {
    let (map, export) = ("map --kubeconfig input", "export -f input");
    let dir = tempfile::tempdir().unwrap();
    for (command, head, tail, place) in [
        (
            map,
            CONFIG,
            "\n    token: hunter2\n      as: a",
            "input: invalid YAML or JSON at line 8",
        ),
        (map, CONFIG, "\n    token: hunter2\n   as: a", "line 8"),
        (map, CONFIG, "\n    token: \"hunter2", "line "),
        (map, CONFIG, "\n    token: *hunter2", "line 7"),
        (map, CONFIG, " hunter2", "line 6"),
        (
            map,
            CONFIG,
            "\n    exec: {command: a, env: hunter2}",
            "line 7",
        ),
        (map, CONFIG, "\n    tokenFile: hunter2", "tokenFile"),
        (map, CONFIG, "\n    client-key: hunter2", "client-key"),
        (
            export,
            SECRET,
            "\n  a: hunter2\n    b: c",
            "input: invalid YAML or JSON at line 5",
        ),
        (export, SECRET, "\n  hunter2: *hunter2", "unknown alias"),
    ] {
        fs::write(dir.path().join("input"), format!("{head}{tail}\n")).unwrap();
        let output = sh(dir.path(), Path::new("none"), &format!("plugin {command}")).await;
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            error.contains(place) && !error.contains("hunter2"),
            "{tail}: {error}"
        );
    }
}

/// Starts an API server that trusts a new CA, and writes that CA and a kubeconfig to `dir`.
async fn start_guest(dir: &Path) -> (Server, String) {
    let validity = Validity::starting(now().as_second(), YEAR);
    let ca = CertificateAuthority::generate(CaKind::Kubernetes, validity).unwrap();
    let serving = ca
        .issue_server(&["127.0.0.1".parse().unwrap()], validity)
        .unwrap();
    let flag = |flag: &str, file: &str, text: &str| {
        fs::write(dir.join(file), text).unwrap();
        format!("--{flag}={}", dir.join(file).display())
    };
    fs::write(dir.join("ca.key"), ca.key().expose_pem()).unwrap();
    let flags = [
        flag("client-ca-file", "ca.crt", ca.certificate().pem()),
        flag("tls-cert-file", "tls.crt", serving.certificate.pem()),
        flag("tls-private-key-file", "tls.key", serving.key.expose_pem()),
    ];
    let server = Server::start_with(&tools(), dir, &flags).await;
    let admin: serde_json::Value =
        serde_json::from_slice(&fs::read(server.kubeconfig()).unwrap()).unwrap();
    let url = admin["clusters"][0]["cluster"]["server"]
        .as_str()
        .unwrap()
        .trim_end_matches('/');
    let shared = Kubeconfig {
        cluster: "g",
        server: url,
        ca: ca.certificate(),
        credentials: &ca
            .issue_client_in(Some("admins"), ClientProfile::Admin, validity)
            .unwrap(),
    };
    fs::write(dir.join("value"), shared.render().unwrap().expose()).unwrap();
    (server, url.replace("https://", ""))
}

/// One API server is both the infrastructure cluster and the guest.
#[tokio::test]
#[ignore = "needs tools"]
async fn a_kubeconfig_is_private_and_short_lived() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (server, endpoint) = start_guest(dir.path()).await;
    let admin = server.kubeconfig();
    let _signer = Command::new(tools().join("kube-controller-manager"))
        .args([
            "--controllers=csrsigning",
            "--leader-elect=false",
            "--secure-port=0",
        ])
        .args([
            "--cluster-signing-cert-file=ca.crt",
            "--cluster-signing-key-file=ca.key",
        ])
        .arg(format!("--kubeconfig={}", admin.display()))
        .current_dir(&dir)
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let run = async |script: &str| {
        let script = format!("PATH='{}':$PATH; {script}", tools().display());
        let output = sh(dir.path(), &admin, &script).await;
        assert!(output.status.success(), "{script}: {output:?}");
    };
    run(&format!(
        r#"kubectl create -f {}/../../config/crd/guestcluster.dev_guestclusters.yaml
        for _ in $(seq 120); do kubectl get guestclusters && break; sleep 0.5; done
        plugin create g --version v1.36.3 | kubectl apply -f -
        kubectl patch guestcluster g --subresource=status --type=merge -p '{{"status":{{"endpoint":"{endpoint}"}}}}'
        kubectl create secret tls g-ca --cert ca.crt --key ca.key
        kubectl create secret generic g-kubeconfig --from-file value
        kubectl create clusterrolebinding admins --clusterrole cluster-admin --group admins
        kubectl create role tenant --verb get --resource secrets,guestclusters --resource-name g --resource-name g-kubeconfig
        kubectl create rolebinding tenant --role tenant --user jane
        for _ in $(seq 120); do kubectl auth can-i get secret/g-kubeconfig --as jane && break; sleep 0.5; done"#,
        env!("CARGO_MANIFEST_DIR")
    ))
    .await;
    for (flags, hours) in [
        ("", 8),
        ("--as jane", 8),
        ("--as jane --ttl 720h", 720),
        ("--as jane --shared", YEAR / 3600),
    ] {
        run(&format!("rm -f out; plugin kubeconfig g {flags} > out")).await;
        let out = dir.path().join("out");
        assert_eq!(out.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let client = KubeconfigFacts::read(&fs::read_to_string(out).unwrap())
            .unwrap()
            .client;
        let left = client.not_after() - now().as_second();
        assert_eq!((left + 1800) / 3600, hours, "{flags}");
    }
    run(r#"plugin kubeconfig g --as jane > out; left=$(kubectl --kubeconfig out get csr -o name); [ -z "$left" ]"#).await;
}
