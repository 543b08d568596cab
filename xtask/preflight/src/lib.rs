//! What the development tasks need from the machine. Each error says how to get it.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::Command;

/// Environment variable that overrides the cache location.
pub const CACHE_VARIABLE: &str = "GUESTCLUSTER_CACHE";

/// The oldest Go release that the modules in `tests/tools` accept.
pub const MIN_GO_VERSION: (u32, u32, u32) = (1, 27, 0);

/// Returns `$GUESTCLUSTER_CACHE`, or `~/.cache/guestcluster` by default.
pub fn cache_dir() -> Option<PathBuf> {
    let own = std::env::var_os(CACHE_VARIABLE).map(PathBuf::from);
    own.or_else(|| Some(std::env::home_dir()?.join(".cache/guestcluster")))
}

/// Searches `PATH` and the sbin directories, which a user's `PATH` may lack.
pub fn find_binary(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain(["/usr/sbin".into(), "/sbin".into()])
        .map(|dir| dir.join(name))
        .find(|candidate| candidate.is_file())
}

/// Fails if Go is missing or too old.
pub fn check_go() -> Result<(), String> {
    let output = Command::new("go").arg("version").output();
    let version = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    let found = match version.as_deref().map(str::trim) {
        Ok(version) if parse_go_version(version) >= Some(MIN_GO_VERSION) => return Ok(()),
        Ok(version) => version,
        Err(_) => "none in PATH",
    };
    let (major, minor, patch) = MIN_GO_VERSION;
    let needed = format!("{major}.{minor}.{patch}");
    Err(format!(
        "Go {needed} or later is needed to build the tools, found {found}. To install it, run:\n  \
         curl -fsSL https://go.dev/dl/go{needed}.linux-amd64.tar.gz | tar -xz -C /opt && \
         export PATH=/opt/go/bin:$PATH"
    ))
}

/// Reads the release from "go version go1.26.8 linux/amd64".
pub fn parse_go_version(version: &str) -> Option<(u32, u32, u32)> {
    let mut numbers = version
        .split_whitespace()
        .nth(2)?
        .strip_prefix("go")?
        .split(['.', '-']);
    let mut next = || numbers.next()?.parse::<u32>().ok();
    Some((next()?, next()?, next()?))
}

/// Returns what is missing for `cargo xtask ARGUMENTS`, if that is the demo or the tests of CI.
///
/// The other tasks need less, depending on their flags, and report it themselves.
pub fn missing(arguments: &[&str]) -> Vec<String> {
    let is_test = matches!(arguments, ["test"] | ["test", "--from-source"]);
    let is_help = arguments.iter().any(|word| ["-h", "--help"].contains(word));
    if is_help || !(is_test || arguments.first() == Some(&"demo")) {
        return Vec::new();
    }
    let mut missing = Vec::new();
    if std::fs::metadata("/proc/self").is_ok_and(|process| process.uid() != 0) {
        missing.push(format!(
            "root is needed to run the local infrastructure. Run:\n  \
             sudo --preserve-env=HOME env \"PATH=$PATH\" cargo xtask {}",
            arguments.join(" ")
        ));
    }
    if find_binary("apt-get").is_none() && find_binary("debootstrap").is_none() {
        missing.push(
            "apt-get is needed to install debootstrap, iptables and other packages. Use Debian 12 \
             or later, for example in a VM"
                .to_owned(),
        );
    }
    if is_test && find_binary("git").is_none() {
        missing.push("git is needed. To install it, run:\n  apt-get install git".to_owned());
    }
    // Only xtask can tell whether a cache that has tools has the current ones.
    let tools = cache_dir().and_then(|cache| cache.join("tools").read_dir().ok());
    let mut entries = tools.into_iter().flatten().flatten();
    if !entries.any(|entry| entry.path().join("bin").is_dir()) {
        missing.extend(check_go().err());
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_go_version() {
        assert_eq!(
            parse_go_version("go version go1.26.8 linux/amd64\n"),
            Some((1, 26, 8))
        );
        assert_eq!(parse_go_version("go version go1.27rc1 linux/amd64"), None);
        assert_eq!(parse_go_version("gopher"), None);
    }

    #[test]
    fn finds_binaries_by_name() {
        assert!(find_binary("sh").is_some());
        assert!(find_binary("no-such-program").is_none());
    }
}
