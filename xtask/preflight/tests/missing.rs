//! Runs the preflight on a machine that lacks programs. Its `cargo` is `false`, so nothing is built.

#![cfg(test)]

use std::path::Path;
use std::process::Command;

fn errors(arguments: &[&str], cache: &Path) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_guestcluster-preflight"))
        .args(arguments)
        .envs([("PATH", "/nonexistent"), ("CARGO", "/bin/false")])
        .env(guestcluster_preflight::CACHE_VARIABLE, cache)
        .output()
        .unwrap();
    assert!(!output.status.success());
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn names_everything_that_is_missing_with_its_command() {
    let errors = errors(&["test"], Path::new("/nonexistent"));
    for command in ["apt-get install git", "export PATH=/opt/go/bin"] {
        assert!(errors.contains(command), "{errors}");
    }
}

#[test]
fn cached_tools_need_no_go() {
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("preflight");
    std::fs::create_dir_all(cache.join("tools/key/bin")).unwrap();
    assert!(!errors(&["demo"], &cache).contains("Go "));
    assert!(errors(&["demo"], &cache.join("empty")).contains("Go "));
}

#[test]
fn refuses_no_other_task() {
    for arguments in [&["gen"][..], &["demo", "--help"], &["test", "--no-e2e"]] {
        assert_eq!(errors(arguments, Path::new("/nonexistent")), "");
    }
}
