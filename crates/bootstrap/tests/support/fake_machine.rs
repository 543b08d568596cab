//! Runs user-data in a directory instead of a VM.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use guestcluster_bootstrap::UserData;

use crate::guest;

/// A machine with a directory as its root and shell stubs as its binaries.
pub(crate) struct FakeMachine {
    pub(crate) root: PathBuf,
}

impl FakeMachine {
    pub(crate) fn new(name: &str) -> Self {
        let root = Path::new(env!("CARGO_TARGET_TMPDIR"))
            .join("scripts")
            .join(name);
        let _ = fs::remove_dir_all(&root);
        for dir in ["bin", "dev", "run", "var/log", "etc"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        let machine = Self { root };
        for binary in [
            "systemctl",
            "modprobe",
            "sysctl",
            "kubeadm",
            "crictl",
            "containerd",
        ] {
            machine.stub(binary, "exit 0");
        }
        machine.stub("kubelet", "echo Kubernetes v1.36.3");
        machine
    }

    /// Installs a binary that records each call and then runs `line`.
    pub(crate) fn stub(&self, name: &str, line: &str) {
        let path = self.root.join("bin").join(name);
        let calls = self.root.join("calls");
        let text = format!(
            "#!/bin/sh\necho {name} \"$@\" >>{}\n{line}\n",
            calls.display()
        );
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    pub(crate) fn write(&self, path: &str, content: &str) {
        let path = self.root.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Acts as cloud-init: writes the files and runs the command.
    pub(crate) fn boot(&self, user_data: &UserData) -> bool {
        let user_data = guest::parse(user_data.expose());
        for file in user_data["write_files"].as_array().unwrap() {
            let path = self
                .root
                .join(file["path"].as_str().unwrap().trim_start_matches('/'));
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let content = file["content"].as_str().unwrap();
            if file["encoding"] == "b64" {
                fs::write(path, STANDARD.decode(content).unwrap()).unwrap();
            } else {
                fs::write(path, self.relocated(content)).unwrap();
            }
        }
        let mut command = user_data["runcmd"][0].as_array().unwrap().iter();
        let command: Vec<String> = command
            .by_ref()
            .map(|part| self.relocated(part.as_str().unwrap()))
            .collect();
        self.run(&command[1..])
    }

    /// Simulates a reboot: clears `/run` and runs the restart unit.
    pub(crate) fn restart(&self) -> bool {
        fs::remove_dir_all(self.root.join("run")).unwrap();
        let _ = fs::remove_file(self.root.join("dev/console"));
        self.run(&[self.relocated("/usr/local/lib/guestcluster/restart")])
    }

    pub(crate) fn run(&self, script: &[String]) -> bool {
        let path = format!("{}:/usr/bin:/bin", self.root.join("bin").display());
        let output = Command::new("/bin/sh")
            .args(script)
            .env("PATH", path)
            .output()
            .unwrap();
        output.status.success()
    }

    /// Rewrites absolute paths to point below the root. Files replace block devices.
    pub(crate) fn relocated(&self, text: &str) -> String {
        let root = self.root.display();
        [
            "/usr/local/",
            "/var/",
            "/run/",
            "/etc/",
            "/dev/console",
            "/dev/disk/",
            "/proc/[0-9]",
        ]
        .iter()
        .fold(text.to_owned(), |text, path| {
            // The root may itself contain one of these paths, so substitute it last.
            text.replace(path, &format!("\u{1}{path}"))
        })
        .replace('\u{1}', &root.to_string())
        .replace("[ -b ", "[ -e ")
    }

    pub(crate) fn console(&self) -> String {
        fs::read_to_string(self.root.join("dev/console")).unwrap_or_default()
    }

    pub(crate) fn calls(&self) -> String {
        fs::read_to_string(self.root.join("calls")).unwrap_or_default()
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.root.join(path).exists()
    }
}
