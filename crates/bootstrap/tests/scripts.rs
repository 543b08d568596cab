//! Runs the bootstrap scripts in a real shell on a fake machine.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "support/guest.rs"]
mod guest;

#[path = "scripts/exits.rs"]
mod exits;
#[path = "support/fake_machine.rs"]
mod fake_machine;
#[path = "scripts/options.rs"]
mod options;
#[path = "scripts/restore.rs"]
mod restore;
#[path = "scripts/turn.rs"]
mod turn;
#[path = "scripts/wait_for_api.rs"]
mod wait_for_api;

use std::fs;

use fake_machine::FakeMachine;
use guest::{Guest, TOKEN, machine};
use guestcluster_bootstrap::{
    Binding, Options, Role, UserData,
    console::{self, Boot},
    render, scrubbed,
};

const SUCCESS: &str = "run/cluster-api/bootstrap-success.complete";

fn user_data(role: Role) -> UserData {
    let guest = Guest::fixed();
    let config = machine(Binding::Bridge, role);
    render(&config, &Options::default(), &guest.secrets(&config)).unwrap()
}

fn scrubbed_user_data() -> UserData {
    scrubbed(&machine(Binding::Bridge, Role::JoinWorker)).unwrap()
}

fn init(etcd_disk: bool) -> UserData {
    user_data(Role::Init {
        etcd_disk,
        components: guest::components(),
    })
}

#[test]
fn first_boot_logs_progress_and_removes_token() {
    let machine = FakeMachine::new("success");
    assert!(machine.boot(&init(false)));
    assert_eq!(
        machine.console(),
        "guestcluster: kubeadm init started\nguestcluster: bootstrap succeeded\n"
    );
    assert_eq!(
        fs::read_to_string(machine.root.join(SUCCESS)).unwrap(),
        "success\n"
    );
    assert!(!machine.has("run/kubeadm/kubeadm.yaml"));
    let calls = machine.calls();
    assert!(calls.contains("kubeadm init --config"), "{calls}");
    assert!(calls.contains("--skip-token-print"), "{calls}");
    assert!(
        calls.contains("systemctl enable --now guestcluster-address.service"),
        "{calls}"
    );
}

#[test]
fn b4_failure_logs_step_and_redacted_output() {
    let machine = FakeMachine::new("failure");
    let digest = "0f".repeat(32);
    machine.stub(
        "kubeadm",
        &format!("seq 1 30; echo join --token {TOKEN} --hash sha256:{digest}; exit 3"),
    );
    assert!(!machine.boot(&user_data(Role::JoinWorker)));
    assert!(!machine.console().contains(TOKEN) && !machine.console().contains(&digest));
    let mut output: Vec<String> = (12..=30).map(|line| line.to_string()).collect();
    output.push("join --token <token> --hash sha256:<digest>".to_owned());
    assert_eq!(
        console::read(&machine.console()),
        Boot::Failed {
            step: "kubeadm join".to_owned(),
            output
        }
    );
    assert!(!machine.has(SUCCESS) && !machine.has("run/kubeadm/kubeadm.yaml"));
}

#[test]
fn b4_reports_failed_step_before_kubeadm() {
    let machine = FakeMachine::new("address");
    machine.stub("systemctl", "case $* in *address*) exit 1;; esac");
    assert!(!machine.boot(&init(false)));
    assert_eq!(
        machine.console(),
        "guestcluster: bootstrap failed: setting the address of the machine\n"
    );
    assert!(!machine.calls().contains("kubeadm"));
}

#[test]
fn b3_restarts_with_scrubbed_user_data() {
    let machine = FakeMachine::new("restart");
    assert!(machine.boot(&user_data(Role::JoinWorker)));
    let joins = machine.calls();
    assert!(machine.restart());
    assert_eq!(machine.console(), "guestcluster: machine restarted\n");
    assert!(machine.has(SUCCESS));
    // A new instance ID makes cloud-init run the user-data again on the same disk.
    assert!(machine.boot(&scrubbed_user_data()));
    assert_eq!(console::read(&machine.console()), Boot::Restarted);
    assert_eq!(machine.calls(), joins, "kubeadm ran once");
}

#[test]
fn b3_scrubbed_user_data_fails_on_new_disk() {
    let machine = FakeMachine::new("new-disk");
    assert!(!machine.boot(&scrubbed_user_data()));
    assert_eq!(
        console::read(&machine.console()),
        Boot::Failed {
            step: "this machine has joined before, but its disk is new".to_owned(),
            output: Vec::new()
        }
    );
}

#[test]
fn interrupted_bootstrap_is_not_retried() {
    let machine = FakeMachine::new("interrupted");
    machine.stub("kubeadm", "kill -9 $PPID; exit 1");
    assert!(!machine.boot(&init(false)));
    assert_eq!(
        console::read(&machine.console()),
        Boot::Running {
            step: "kubeadm init".to_owned()
        }
    );
    let interrupted = Boot::Failed {
        step: "the first boot was interrupted".to_owned(),
        output: Vec::new(),
    };
    assert!(!machine.restart());
    assert_eq!(console::read(&machine.console()), interrupted);
    assert!(!machine.boot(&init(false)));
    assert_eq!(console::read(&machine.console()), interrupted);
    assert_eq!(machine.calls().matches("kubeadm init").count(), 1);
}

/// Runs the etcd disk script with stubbed commands.
fn mount_etcd_disk(name: &str, mounted: bool, blkid: u8, member: bool) -> (bool, FakeMachine) {
    let machine = FakeMachine::new(name);
    machine.stub("mountpoint", if mounted { "exit 0" } else { "exit 1" });
    machine.stub("blkid", &format!("exit {blkid}"));
    machine.stub("mkfs.ext4", "exit 0");
    machine.stub("mount", "mkdir \"$4/lost+found\"");
    for dir in ["dev/disk/by-id/virtio-etcd", "etc/kubernetes/manifests"] {
        fs::create_dir_all(machine.root.join(dir)).unwrap();
    }
    if member {
        fs::write(machine.root.join("etc/kubernetes/manifests/etcd.yaml"), "").unwrap();
    }
    machine.boot(&init(true));
    let script = machine.relocated("/usr/local/lib/guestcluster/etcd-disk");
    (machine.run(&[script]), machine)
}

#[test]
fn formats_blank_etcd_disk() {
    let (mounted, machine) = mount_etcd_disk("disk-empty", false, 2, false);
    assert!(mounted);
    assert!(
        machine.calls().contains("mkfs.ext4 -q -L etcd"),
        "{}",
        machine.calls()
    );
    assert!(machine.has("var/lib/etcd") && !machine.has("var/lib/etcd/lost+found"));
}

#[test]
fn mounts_used_etcd_disk_without_formatting() {
    let (mounted, machine) = mount_etcd_disk("disk-full", false, 0, true);
    assert!(mounted);
    assert!(!machine.calls().contains("mkfs"), "{}", machine.calls());
}

#[test]
fn skips_mounted_etcd_disk() {
    let (mounted, machine) = mount_etcd_disk("disk-mounted", true, 2, false);
    assert!(mounted);
    assert!(!machine.calls().contains("mkfs"), "{}", machine.calls());
}

#[test]
fn s5_never_formats_wiped_or_unreadable_etcd_disk() {
    for (name, blkid, member) in [("disk-lost", 2, true), ("disk-unclear", 8, false)] {
        let (mounted, machine) = mount_etcd_disk(name, false, blkid, member);
        assert!(!mounted);
        assert!(!machine.calls().contains("mkfs"), "{}", machine.calls());
        assert!(
            machine.console().contains("guestcluster: | etcd disk: "),
            "{}",
            machine.console()
        );
    }
}

#[test]
fn restart_reports_missing_etcd_disk() {
    let machine = FakeMachine::new("disk-gone");
    machine.stub("mountpoint", "exit 0");
    assert!(machine.boot(&init(true)));
    machine.stub("mountpoint", "exit 1");
    assert!(!machine.restart());
    assert_eq!(
        console::read(&machine.console()),
        Boot::Failed {
            step: "mounting the etcd disk".to_owned(),
            output: Vec::new()
        }
    );
}
