//! `cargo xtask`: reports missing prerequisites before the minutes that xtask takes to compile.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

const XTASK: &str = "guestcluster-xtask";

fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let words: Vec<_> = arguments.iter().filter_map(|word| word.to_str()).collect();
    let mut errors = guestcluster_preflight::missing(&words);
    if errors.is_empty() {
        errors.extend(run().err().map(|error| format!("run {XTASK}: {error}")));
    }
    for error in errors {
        eprintln!("error: {error}");
    }
    ExitCode::FAILURE
}

/// Builds xtask and replaces this process with it. Returns `Ok` if cargo has reported an error.
fn run() -> io::Result<()> {
    let mut cargo = command(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // With the features of the whole workspace, so that the tests reuse every library.
    cargo.args(["build", "--workspace", "--bin", XTASK]);
    let xtask = std::env::current_exe()?.with_file_name(XTASK);
    if !cargo.status()?.success() {
        return Ok(());
    }
    Err(command(xtask).args(std::env::args_os().skip(1)).exec())
}

/// Drops the package variables set by `cargo run`: build scripts that track them would run again.
fn command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    command
}
