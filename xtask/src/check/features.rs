//! Finds the dependencies that cargo would compile twice, because their features depend on which
//! package is built.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::process;
use crate::project::Project;

/// Compares the dependencies of the operator, which is built alone, with the workspace's.
pub fn differences(project: &Project) -> Result<Vec<String>> {
    let tree = |args: &str| -> Result<BTreeSet<String>> {
        let mut cargo = project.cargo();
        cargo.args([
            "tree",
            "--locked",
            "--edges=normal,no-proc-macro",
            "--prefix=none",
        ]);
        let text = process::output(cargo.arg("--format={p} [{f}]").args(args.split(' ')))?;
        Ok(text.lines().map(|line| line.replace(" (*)", "")).collect())
    };
    let workspace = tree("--workspace")?;
    let operator = tree("-p guestcluster-operator --features tokio/test-util")?;
    let package = |line: &str| line.split(" [").next().unwrap_or_default().to_owned();
    let own: BTreeSet<_> = operator
        .difference(&workspace)
        .map(|line| package(line))
        .collect();
    let needed = workspace.iter().filter(|line| own.contains(&package(line)));
    Ok(needed
        .map(|line| format!("the operator must enable {line}"))
        .collect())
}
