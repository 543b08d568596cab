//! Debian's HAProxy, unpacked from the mirror's packages.

use std::fs;
use std::process::Command;

use anyhow::Result;
use tempfile::TempDir;

use super::Process;
use crate::addresses::ROUTER;
use crate::build_command::{child_command, run};
use crate::node_image::stock;
use crate::progress::Progress;
use crate::tools::Release;

/// A running HAProxy. It ends on drop, or with the thread that started it.
pub struct Haproxy {
    process: Process,
    _root: TempDir,
}

impl Haproxy {
    /// Starts it in a directory with `files`, which include `haproxy.cfg`, and waits until `url` answers.
    pub fn start(files: &[(&str, &str)], url: &str) -> Result<Self> {
        let root = tempfile::tempdir()?;
        let unpack = r#"for file in haproxy.deb lib*.deb; do dpkg-deb -x "$file" "$0"; done"#;
        run(Command::new("sh")
            .current_dir(stock::components(Release::Current, &Progress::detect())?.join("packages"))
            .args(["-ec", unpack])
            .arg(root.path()))?;
        let libraries = root.path().join("usr/lib/x86_64-linux-gnu");
        let mut command = child_command(root.path().join("usr/sbin/haproxy"));
        command
            .env("LD_LIBRARY_PATH", libraries)
            .args(["-db", "-f", "haproxy.cfg"]);
        let mut process = Process::start(&mut command, ROUTER, files)?;
        process.wait_for(Command::new("curl").args(["-ksS", "-m5", "--noproxy", "*", url]))?;
        Ok(Self {
            process,
            _root: root,
        })
    }

    /// Returns its output so far.
    pub fn output(&self) -> Result<String> {
        let bytes = fs::read(self.process.dir.path().join("log"))?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}
