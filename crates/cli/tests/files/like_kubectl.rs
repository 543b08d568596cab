//! Runs kubectl and the plugin with the same kubeconfigs, variables and flags, and compares what
//! servers, proxies and exec plugins see.

#[path = "like_kubectl/servers.rs"]
mod servers;

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use guestcluster_envtest::tools;
use guestcluster_infra::https::Ca;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::Value;
use tokio::process::Command;

use servers::Servers;

const FUNCTIONS: &str = include_str!("like_kubectl/functions.sh");

#[tokio::test]
#[ignore = "needs tools"]
async fn connects_like_kubectl() {
    compare(include_str!("like_kubectl/cases.txt"), &["sh"]).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn connects_like_kubectl_in_a_pod() {
    let shell = ["unshare", "--mount", "sh"];
    compare(include_str!("like_kubectl/pod.txt"), &shell).await;
}

/// A case is a paragraph: a comment, a script, and after `=>` what both programs must cause.
async fn compare(cases: &str, shell: &[&str]) {
    let pki = tempfile::tempdir().unwrap();
    let ca = Ca::create(pki.path()).unwrap();
    issue_clients(&ca, pki.path());
    let mut failures = Vec::new();
    let (kubectl, plugin) = (
        tools().join("kubectl"),
        Path::new(env!("CARGO_BIN_EXE_kubectl-guestcluster")),
    );
    for case in cases.split("\n\n") {
        let (script, expected) = case.split_once("\n=> ").unwrap();
        for (program, arguments) in [(&*kubectl, "get secret g"), (plugin, "describe g")] {
            let servers = Servers::start(&ca, pki.path()).await;
            let mut command = Command::new(shell[0]);
            command
                .args(&shell[1..])
                .args(["-ec", &format!("{FUNCTIONS}\n{script}")])
                .env_clear()
                .envs([("PROGRAM", program), ("PKI", pki.path())])
                .env("ARGUMENTS", arguments);
            let (seen, stderr) = observe(command, &servers).await;
            if seen != expected.trim() {
                let program = program.display();
                failures.push(format!("{case}\n!! {seen}\nfrom {program}: {stderr}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn issue_clients(ca: &Ca, pki: &Path) {
    let leaf = ca.issue("jane", "jane", Vec::new()).unwrap();
    // The version of `openssl x509 -req`. The servers check no signature.
    let mut der = CertificateDer::from_pem_file(leaf.certificate)
        .unwrap()
        .to_vec();
    let version = der.windows(5).position(|tag| tag == [0xa0, 3, 2, 1, 2]);
    der[version.unwrap() + 4] = 0;
    let body = STANDARD.encode(der);
    let pem = format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
    fs::write(pki.join("v1.crt"), pem).unwrap();
}

/// Runs a script on a terminal at which `typed` was entered. Returns its effects and its stderr.
async fn observe(mut command: Command, servers: &Servers) -> (String, String) {
    let home = tempfile::tempdir().unwrap();
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut keyboard = fs::File::from(terminal.master);
    // A second prompt would get an answer too, instead of hanging.
    keyboard.write_all(&b"typed\n".repeat(20)).unwrap();
    let output = command
        .current_dir(&home)
        .env("HOME", home.path())
        .env("PATH", "/usr/bin:/bin")
        .envs(servers.variables())
        .stdin(Stdio::from(terminal.slave))
        .output()
        .await
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{command:?}: {stderr}");
    let mut seen = servers.seen();
    let is_connected = seen.iter().any(|fact| fact.starts_with("server="));
    if !is_connected {
        seen.push("fails".to_owned());
    }
    if let Ok(logins) = fs::read_to_string(home.path().join("logins")) {
        // kubectl repeats its discovery after a failure.
        if is_connected {
            let is_once = logins.trim().lines().count() == 1;
            seen.push(format!("login={}", if is_once { "once" } else { "often" }));
        }
        seen.extend(exec_info(logins.lines().next().unwrap()));
    }
    let shown = ["Password:", "INSTALL-HINT"].into_iter();
    seen.extend(
        shown
            .filter(|text| stderr.contains(text))
            .map(|text| format!("shows={text}")),
    );
    (seen.join(" "), stderr)
}

fn exec_info(line: &str) -> Vec<String> {
    let info: Value = serde_json::from_str(line).unwrap();
    assert_eq!(info["kind"], "ExecCredential");
    let mut facts = Vec::new();
    if info["spec"]["interactive"] == true {
        facts.push("interactive".to_owned());
    }
    if let Some(cluster) = info["spec"]["cluster"].as_object() {
        let mut keys: Vec<_> = cluster.keys().map(String::as_str).collect();
        keys.sort_unstable();
        facts.push(format!("cluster={}", keys.join(",")));
        facts.push(format!("config={}", cluster["config"]));
    }
    facts
}
