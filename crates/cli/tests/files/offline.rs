//! Manifests, completion and exit codes, which need no cluster.

use std::process::Command;

use serde_json::{Value, json};

const CREATE: &str = "create g --version v1.36.3 --image registry.example.com/node:1";

/// Returns the exit code, and stdout followed by stderr.
fn run(line: &str) -> (i32, String) {
    let mut plugin = Command::new(env!("CARGO_BIN_EXE_kubectl-guestcluster"));
    let output = plugin
        .args(line.split(' '))
        .env("KUBECONFIG", "/nonexistent")
        .env_remove("KUBERNETES_SERVICE_HOST")
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn create_prints_only_what_was_asked_for() {
    let (_, text) = run("create g --class standard --workers no=2:large");
    let manifest: Value = serde_saphyr::from_str(&text).expect(&text);
    let pool = json!({ "name": "no", "replicas": 2, "size": "large" });
    assert_eq!(
        manifest["spec"],
        json!({ "classRef": { "name": "standard" }, "workers": [pool] })
    );
    let (_, text) = run(&format!(
        "{CREATE} -n a --topology Converged --memory 24Gi --storage-class fast --shared-cpu"
    ));
    let (manifest, note) = text.split_once("note: ").expect(&text);
    assert!(note.contains("--no-hardening") && !manifest.contains("loadBalancers"));
    let exported = super::export(manifest).expect(&text);
    assert!(exported.contains("24Gi") && exported.contains("fast"));
}

#[test]
fn errors_have_kubectls_exit_codes() {
    for (line, code, message) in [
        (
            &*format!("{CREATE} --control-plane-replicas 2"),
            1,
            "replicas",
        ),
        (&format!("{CREATE} --workers 1:large"), 1, "needs --class"),
        (&format!("{CREATE} --workers many"), 1, "gpu=2"),
        ("--context map describe", 1, "<NAME>"),
        ("describe g --as-group a", 1, "--as-group needs --as"),
        ("describe g --wide", 1, "--wide"),
        ("describe g", 1, "no cluster is configured"),
        ("kubeconfig g --ttl 0s", 1, "1m to 8760h"),
        ("plan -f -", 2, "no cluster is configured"),
        ("plan", 2, "--filename"),
        ("map --wide", 2, "--wide"),
        ("map", 1, "no cluster is configured"),
        ("plan --help", 0, "kubectl diff"),
    ] {
        let result = run(line);
        assert!(
            result.0 == code && result.1.contains(message),
            "{line}: {result:?}"
        );
    }
}

#[test]
fn completes_for_kubectl() {
    for (words, expected) in [
        ("--context map de", "describe :4"),
        ("backup l", "list :4"),
        ("kubeconfig g --m", "--merge --merge-into :4"),
        ("plan --server-side -o ", "text json yaml :4"),
        ("plan --output=y", "yaml :4"),
        ("plan -f ", ":0"),
        ("describe ", ":4"),
    ] {
        let (_, text) = run(&format!("completion kubectl -- {words}"));
        let names: Vec<_> = text
            .lines()
            .filter_map(|line| line.split('\t').next())
            .collect();
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn bash_script_completes_flags_of_subcommands() {
    let script = run("completion bash").1
        + "COMP_WORDS=(kubectl-guestcluster plan --ser); COMP_CWORD=2
           function=$(complete -p kubectl-guestcluster); function=${function#*-F }
           $function --ser plan; echo $COMPREPLY";
    let output = Command::new("bash").args(["-c", &script]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "--server-side\n");
}
