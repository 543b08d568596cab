//! What git knows about the tested tree. The record itself never counts as a change.

use super::record;
use crate::project::Project;

/// Returns `None` without git, a repository or the commit.
fn git(project: &Project, args: &[&str]) -> Option<String> {
    // The developer may be committing at the same time.
    let output = project
        .command("git")
        .arg("--no-optional-locks")
        .args(args)
        .output()
        .ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    output.status.success().then(|| text.trim().to_owned())
}

fn git_on(project: &Project, args: &[&str], paths: &[&str]) -> Option<String> {
    let exclude = format!(":!{}", record::FILE);
    git(project, &[args, &["--", &exclude], paths].concat())
}

/// The hash of a commit.
pub fn resolve(project: &Project, name: &str) -> Option<String> {
    git(
        project,
        &["rev-parse", "--verify", &format!("{name}^{{commit}}")],
    )
}

/// The checked-out commit, unless the tree differs from it.
pub fn clean_commit(project: &Project) -> Option<String> {
    resolve(project, "HEAD").filter(|commit| matches(project, commit, &["."]))
}

/// Whether `paths` hold exactly what they hold in `commit`.
pub fn matches(project: &Project, commit: &str, paths: &[&str]) -> bool {
    let untracked = git_on(
        project,
        &["ls-files", "--others", "--exclude-standard"],
        paths,
    );
    untracked.is_some_and(|files| files.is_empty())
        && git_on(project, &["diff", "--quiet", commit], paths).is_some()
}

/// How many commits of `since` are missing from `commit`, if this clone has it.
pub fn behind(project: &Project, commit: &str, since: &str) -> Option<u32> {
    let range = format!("{commit}..{since}");
    git_on(project, &["rev-list", "--count", &range], &["."])?
        .parse()
        .ok()
}

/// The record without the passes since the last commit.
pub fn committed_record(project: &Project) -> Option<String> {
    git(project, &["show", &format!("HEAD:./{}", record::FILE)])
}
