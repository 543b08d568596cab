//! Commands say what they cost before they ask. One real API server is both the infrastructure, with
//! the chart's warnings, and the guest.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::process::Command;

use guestcluster_envtest::{Server, tools};

const SETUP: &str = r#"
kubectl create -f ../../config/crd/guestcluster.dev_guestclusters.yaml
helm template op ../../charts/guestcluster-operator -s templates/data-loss-admission.yaml | kubectl create -f -
retry() { for _ in $(seq 240); do "$@" && return; sleep 0.5; done; false; }
retry kubectl get guestclusters
kubectl create -f tests/costs.yaml
status() { kubectl patch "$1" --subresource=status --type=merge -p "{\"status\": $2}"; }
machine() { echo "{\"name\": \"prod-$1\", \"phase\": \"Ready\", \"version\": \"v1.36.3\", \"host\": \"$1\", \"bootInstance\": \"$1\"}"; }
status guestcluster/prod "{\"initialised\": true, \"observedGeneration\": 1, \"credentials\": {\"generation\": 1, \"alsoTrusted\": 2},
  \"controlPlane\": {\"lastOrdinal\": 1, \"machines\": [$(machine cp-1)]},
  \"workers\": [{\"name\": \"db\", \"lastOrdinal\": 1, \"machines\": [$(machine db-1)]}]}"
status pod/web '{"phase": "Running"}'
warns() { kubectl patch guestcluster prod --dry-run=server --type=merge -p '{"spec": {"workers": []}}' 2>&1 | grep 'removes pool'; }
retry warns
"#;

const DISK: &str = "with the data disk prod-db-1-data-pg";
const UNASKED: &str = "stdin is not a terminal";

/// Returns whether the script succeeded, and all its output. `gc` is the plugin.
fn run(server: &Server, script: &str) -> (bool, String) {
    let tools = tools();
    let script = format!(
        r#"exec 2>&1; PATH='{}':$PATH; gc() {{ "$0" "$@"; }}; {script}"#,
        tools.display()
    );
    let output = Command::new("sh")
        .args(["-ec", &script, env!("CARGO_BIN_EXE_kubectl-guestcluster")])
        .env("KUBECONFIG", server.kubeconfig())
        .env("KUBECACHEDIR", server.kubeconfig().with_file_name("cache"))
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

/// Checks the outcome, and that the output has these texts in this order.
#[track_caller]
fn expect(server: &Server, script: &str, succeeds: bool, texts: &[&str]) -> String {
    let (succeeded, output) = run(server, script);
    let rest = texts
        .iter()
        .try_fold(&*output, |rest, text| Some(rest.split_once(text)?.1));
    assert!(
        succeeded == succeeds && rest.is_some(),
        "{script}: expected {texts:?} in\n{output}"
    );
    output
}

async fn start() -> Server {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    expect(&server, SETUP, true, &[]);
    server
}

#[tokio::test]
#[ignore = "needs tools"]
async fn commands_show_warnings_and_disks_before_they_ask() {
    let server = &start().await;
    let restore = r#"gc restore prod --from-member prod-cp-1 --patch '{"spec": {"workers": [{"name": "web", "replicas": 1}]}}'"#;
    let pool = [
        "Warning: ",
        "removes pool db",
        "prod-db-1 (pool db is removed)",
        DISK,
    ];
    expect(server, restore, false, &[&pool[..], &[UNASKED]].concat());
    expect(server, &format!("{restore} --dry-run"), true, &pool);
    expect(
        server,
        "gc rotate prod",
        false,
        &["replaces the machines of pool db", DISK, UNASKED],
    );
    expect(server, "gc replace prod prod-db-1", false, &[DISK, UNASKED]);
    let create = "gc create prod --version v1.36.3 --image example.com/node:1 --workers web=1";
    expect(server, &format!("{create} >/dev/null"), true, &pool);
    expect(
        server,
        &format!("{create} 2>/dev/null | gc plan -f -"),
        false,
        &["Warnings:", "removes pool db"],
    );
    let unchanged =
        "kubectl get guestcluster prod -o jsonpath='{.metadata.generation}{.metadata.annotations}'";
    assert_eq!(expect(server, unchanged, true, &[]), "1");

    let invalid = r#"gc restore prod --from-member prod-cp-1 --patch '{"spec": {"pasued": true}}'"#;
    assert!(!expect(server, invalid, false, &["unknown field"]).contains(UNASKED));
    // Printing a patch needs no permission to send it.
    let reader = "kubectl create role reader --verb=get --resource=guestclusters
        kubectl create rolebinding reader --role=reader --user=reader
        for _ in $(seq 240); do kubectl get guestcluster prod --as reader && break; sleep 0.5; done";
    expect(server, reader, true, &[]);
    expect(
        server,
        "gc rotate prod --dry-run --as reader",
        true,
        &["would refuse", "Sign"],
    );
    for command in ["hibernate", "resume"] {
        assert_eq!(
            expect(server, &format!("gc {command} prod --no-wait"), true, &[]),
            ""
        );
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn restart_says_what_blocks_its_drain_and_asks_nothing() {
    let server = &start().await;
    let restart = "gc restart prod prod-db-1 --no-wait";
    expect(server, restart, true, &["cannot tell whether the drain"]);
    let secret = r#"kubectl create secret generic prod-kubeconfig --from-file=value="$KUBECONFIG""#;
    expect(server, secret, true, &[]);
    let blocked = [
        "drain of prod-db-1 is blocked by the disruption budget web",
        "they keep running",
    ];
    expect(server, restart, true, &blocked);
    expect(
        server,
        "gc replace prod prod-db-1",
        false,
        &[blocked[0], "deleted for good", "default/web", UNASKED],
    );
    expect(server, "kubectl delete pdb web", true, &[]);
    let output = expect(server, restart, true, &["no other Node takes the Pods"]);
    assert!(
        !output.contains("blocked") && !output.contains("disk"),
        "{output}"
    );
}
