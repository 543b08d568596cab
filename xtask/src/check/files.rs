//! Keeps binary and large files out of the repository, whose history would hold them for ever.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::process;
use crate::project::Project;

const MAX_BYTES: u64 = 1 << 20;

/// The directories that may have binary files, and how those must start.
const ALLOWED: [(&str, &[u8]); 2] = [
    ("docs/images", b"\x89PNG"),
    ("crates/backup/tests/fixtures", b"age-encryption.org/"),
];

/// Checks the files that git tracks, or all files of a source archive.
pub fn check(project: &Project) -> Result<()> {
    let files = if project.path(".git").exists() {
        tracked(project.root())?
    } else {
        project.files("")?
    };
    let problems = violations(project.root(), &files)?;
    ensure!(
        problems.is_empty(),
        "{}: remove such files from your commits, and build or download them instead",
        problems.join(", ")
    );
    Ok(())
}

fn tracked(root: &Path) -> Result<Vec<PathBuf>> {
    let names = process::output(
        Command::new("git")
            .current_dir(root)
            .args(["ls-files", "-z"]),
    )?;
    Ok(names
        .split_terminator('\0')
        .map(|name| root.join(name))
        .collect())
}

fn violations(root: &Path, files: &[PathBuf]) -> Result<Vec<String>> {
    let mut problems = Vec::new();
    // git still lists a file whose deletion is not staged.
    for file in files.iter().filter(|file| file.is_file()) {
        let name = file.strip_prefix(root)?;
        if file.metadata()?.len() > MAX_BYTES {
            problems.push(format!("{} exceeds 1 MiB", name.display()));
            continue;
        }
        let bytes = fs::read(file).with_context(|| format!("read {}", name.display()))?;
        let is_text = !bytes.contains(&0) && str::from_utf8(&bytes).is_ok();
        let is_allowed = ALLOWED
            .iter()
            .any(|(dir, start)| name.starts_with(dir) && bytes.starts_with(start));
        if !is_text && !is_allowed {
            problems.push(format!("{} is binary", name.display()));
        }
    }
    Ok(problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_tracked_binary_and_large_files() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let write = |name: &str, bytes: &[u8]| fs::write(root.join(name), bytes).unwrap();
        fs::create_dir_all(root.join("docs/images")).unwrap();
        write(".a tool", b"\x7fELF\0");
        write("deleted", b"\0");
        write("docs/images/map.png", b"\x89PNG\0");
        write("docs/images/tool.png", b"\x7fELF\0");
        write("fits", &vec![b'a'; 1 << 20]);
        write("large", &vec![b'a'; (1 << 20) + 1]);
        for args in [["init", "--quiet"], ["add", "."]] {
            process::output(Command::new("git").current_dir(root).args(args)).unwrap();
        }
        write("untracked", b"\0");
        fs::remove_file(root.join("deleted")).unwrap();
        assert_eq!(
            violations(root, &tracked(root).unwrap()).unwrap(),
            [
                ".a tool is binary",
                "docs/images/tool.png is binary",
                "large exceeds 1 MiB"
            ]
        );
    }
}
