//! Lints shell scripts and GitHub workflows.

use std::path::PathBuf;

use anyhow::{Context, Result};
use guestcluster_infra::cache::{Cache, KeyBuilder};
use guestcluster_infra::debian;
use guestcluster_infra::progress::Progress;

use crate::process;
use crate::project::Project;

const ACTIONLINT: &str = "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12";

/// Scripts that predate this check. Do not add to the list.
const EXCLUDED: &[&str] = &[
    "crates/bootstrap/src/scripts/bootstrap.sh",
    "crates/bootstrap/src/scripts/console.sh",
    "crates/bootstrap/src/scripts/etcd-disk.sh",
    "crates/bootstrap/src/scripts/restart.sh",
    "tests/infra/node-image/import.sh",
    "tests/infra/node-image/kube-proxy/kube-proxy",
    "tests/infra/node-image/root/usr/bin/kubeadm",
];

/// Runs shellcheck on every file that ends in `.sh` or starts with a shell's shebang.
pub fn shell(project: &Project) -> Result<()> {
    let mut command = project.command(shellcheck()?);
    command.args(["--external-sources", "--source-path=SCRIPTDIR", ".ci/run"]);
    for file in project.files("")? {
        if !file.is_file() || EXCLUDED.iter().any(|name| project.path(name) == file) {
            continue;
        }
        let is_named = file.extension().is_some_and(|extension| extension == "sh");
        // Binary files fail to decode and are skipped.
        if is_named || std::fs::read_to_string(&file).is_ok_and(|text| has_shebang(&text)) {
            command.arg(file);
        }
    }
    process::run(&mut command)
}

fn has_shebang(text: &str) -> bool {
    let interpreter = text.lines().next().and_then(|line| line.strip_prefix("#!"));
    interpreter.is_some_and(|line| {
        line.split(['/', ' '])
            .any(|word| matches!(word, "sh" | "bash"))
    })
}

/// Runs actionlint, which passes each `run` step to shellcheck.
pub fn workflows(project: &Project) -> Result<()> {
    let key = KeyBuilder::default().input("package", ACTIONLINT).key();
    let dir = Cache::open()?.ensure("actionlint", &key, &Progress::detect(), |dir| {
        let mut go = project.command("go");
        go.env("GOBIN", dir).env("CGO_ENABLED", "0");
        process::quiet(go.args(["install", "-trimpath", ACTIONLINT]))
    })?;
    let mut command = project.command(dir.join("actionlint"));
    command.arg("-shellcheck").arg(shellcheck()?);
    for file in project
        .path(".github/workflows")
        .read_dir()
        .context("read .github/workflows")?
    {
        command.arg(file?.path());
    }
    process::run(&mut command)
}

fn shellcheck() -> Result<PathBuf> {
    debian::binary("shellcheck", "shellcheck")
}

#[cfg(test)]
mod tests {
    use super::has_shebang;

    #[test]
    fn only_shell_shebangs_mark_a_script() {
        assert!(has_shebang("#!/bin/sh -e\n") && has_shebang("#!/usr/bin/env bash\n"));
        assert!(!has_shebang("#!/usr/bin/python3\n") && !has_shebang("text\n#!/bin/sh\n"));
    }
}
