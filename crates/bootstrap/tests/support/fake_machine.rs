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

/// A machine whose root is a folder, and whose programs are a line of shell each.
pub(crate) struct FakeMachine {
    pub(crate) root: PathBuf,
}

impl FakeMachine {
    pub(crate) fn new(name: &str) -> Self {
        let root = Path::new(env!("CARGO_TARGET_TMPDIR"))
            .join("scripts")
            .join(name);
        let _ = fs::remove_dir_all(&root);
        for folder in ["bin", "dev", "run", "var/log", "etc"] {
            fs::create_dir_all(root.join(folder)).unwrap();
        }
        let machine = Self { root };
        for program in ["systemctl", "modprobe", "sysctl", "kubeadm"] {
            machine.program(program, "exit 0");
        }
        machine.program("kubelet", "echo Kubernetes v1.36.3");
        machine
    }

    /// Every call is written down before the line runs.
    pub(crate) fn program(&self, name: &str, line: &str) {
        let path = self.root.join("bin").join(name);
        let calls = self.root.join("calls");
        let text = format!(
            "#!/bin/sh\necho {name} \"$@\" >>{}\n{line}\n",
            calls.display()
        );
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// What cloud-init does: write the files, run the commands.
    pub(crate) fn boot(&self, document: &UserData) -> bool {
        let document = guest::parse(document.expose());
        for file in document["write_files"].as_array().unwrap() {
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
        let mut command = document["runcmd"][0].as_array().unwrap().iter();
        let command: Vec<String> = command
            .by_ref()
            .map(|part| self.relocated(part.as_str().unwrap()))
            .collect();
        self.run(&command[1..])
    }

    /// What systemd does at a later boot: `/run` is empty, the unit runs.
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

    /// Absolute paths of the machine moved below its root. Block devices are files here.
    pub(crate) fn relocated(&self, text: &str) -> String {
        let root = self.root.display();
        [
            "/usr/local/",
            "/var/",
            "/run/",
            "/etc/",
            "/dev/console",
            "/dev/disk/",
        ]
        .iter()
        .fold(text.to_owned(), |text, path| {
            // The root may hold one of these paths itself, so it is put in last.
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
