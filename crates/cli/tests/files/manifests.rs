//! The plugin reads the manifests that kubectl reads, with the same result.

use std::fs;
use std::process::Command;

use guestcluster_envtest::tools;

use super::{NAMESPACE, export, run};

const HEAD: &str = "apiVersion: guestcluster.dev/v1alpha1
kind: GuestCluster
metadata: {name: g, namespace: default}
spec:
  version: v1.36.3
  image: {pvc: {name: image}}
";

fn pools(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(line).collect::<Vec<_>>().join("\n")
}

fn nested(levels: usize) -> String {
    let (open, close) = ("{a: ".repeat(levels), "}".repeat(levels));
    format!("{HEAD}---\napiVersion: a/v1\nkind: A\nmetadata: {{name: a}}\nspec: {open}1{close}")
}

fn manifests() -> Vec<String> {
    let pool = "  - {name: a, replicas: 1}";
    let shared = "  - {name: a, replicas: 1, labels: &l {a: b}, machine: &m {cpu: 2}, rollout: &r {maxSurge: 1}}";
    let alias =
        |n| format!("  - {{name: p{n}, replicas: 1, labels: *l, machine: *m, rollout: *r}}");
    let merge = |n| format!("  - {{<<: *p, name: p{n}}}");
    let comments = "  # - name: old\n".repeat(5000);
    vec![
        format!("{HEAD}  workers:\n{comments}{pool}"),
        format!("{HEAD}  workers:\n{shared}\n{}", pools(35, alias)),
        format!(
            "{HEAD}  workers:\n  - &p {{name: a, replicas: 2}}\n{}",
            pools(35, merge)
        ),
        format!("{HEAD}{}", format!("---\n{NAMESPACE}\n").repeat(1100)),
        format!("{HEAD}  workers: [{{name: a, replicas: 010}}]"),
        format!("{HEAD}  workers: [{{name: a, replicas: 1, replicas: 2}}]"),
        format!("{HEAD}  workers: [{{name: a, replicas: 0x10}}]\n...\n"),
        format!("{HEAD}  deletion: {{protected: no}}"),
        format!("{HEAD}  tenant: >-\n    team\n").replace('\n', "\r\n"),
        format!("{HEAD}  workers: [{{name: a, replicas: 1, <<: {{replicas: 2}}}}]"),
        format!("{HEAD}  workers: [{{name: a, <<: [{{replicas: 2}}, {{replicas: 3}}]}}]"),
        format!("{HEAD}  workers: [{{<<: {{name: a, replicas: 2}}, <<: {{replicas: 3}}}}]"),
        format!("{HEAD}  workers: [&p {{name: a, <<: {{replicas: 2}}}}, {{<<: *p, name: b}}]"),
        nested(90),
    ]
}

#[test]
#[ignore = "needs tools"]
fn reads_manifests_like_kubectl() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("guest.yaml");
    for manifest in manifests() {
        fs::write(&file, &manifest).unwrap();
        let kubectl = Command::new(tools().join("kubectl"))
            .args(["annotate", "--local", "none-", "--output=json", "-f"])
            .arg(&file)
            .env_clear()
            .output()
            .unwrap();
        assert!(kubectl.status.success(), "{manifest:.400}: {kubectl:?}");
        let expected = export(kubectl.stdout).unwrap();
        assert_eq!(run(&file, b""), Ok(expected), "{manifest:.400}");
    }
}

#[test]
fn refuses_what_is_no_manifest() {
    let level = |n| format!("a{}: &a{0} [{}]", n + 1, format!("*a{n},").repeat(9));
    let bomb = format!("a0: &a0 [a]\n{}", pools(12, level));
    for text in [bomb, nested(200)] {
        let error = export(text).unwrap_err();
        assert!(error.contains("a document may have"), "{error}");
    }
    let image = tempfile::NamedTempFile::new().unwrap();
    image.as_file().set_len(100 << 30).unwrap();
    let error = run(image.path(), b"").unwrap_err();
    assert!(error.contains("larger than 64 MiB"), "{error}");
}
