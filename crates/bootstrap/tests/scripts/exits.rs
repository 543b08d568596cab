//! Components that exit while kubeadm waits for them.

use super::*;

/// Boots with a kubeadm that waits until the console has a warning, and returns that warning.
fn warning_during_kubeadm(machine: &FakeMachine) -> String {
    let wait = "for _ in $(seq 300); do grep -q warning /dev/console && exit 0; /bin/sleep 0.1; done; exit 1";
    machine.stub("kubeadm", &machine.relocated(wait));
    machine.stub("sleep", "/bin/sleep 0.1");
    assert!(machine.boot(&init(false)), "{}", machine.console());
    let log = machine.console();
    assert_eq!(console::read(&log), Boot::Succeeded);
    log.lines().find_map(console::warning).unwrap().to_owned()
}

/// A machine on which kubeadm has configured the kubelet and these components.
fn configured(name: &str, components: &[&str]) -> FakeMachine {
    let machine = FakeMachine::new(name);
    machine.write("var/lib/kubelet/config.yaml", "");
    for component in components {
        machine.write(&format!("etc/kubernetes/manifests/{component}.yaml"), "");
    }
    machine
}

/// Boots with a kubeadm that fails, after which the components are checked once.
fn console_after_failure(machine: &FakeMachine) -> String {
    machine.stub("kubeadm", "exit 1");
    assert!(!machine.boot(&init(false)));
    let log = machine.console();
    assert!(log.contains("bootstrap failed: kubeadm init"), "{log}");
    log
}

/// The container's log is what `command` prints.
fn with_exited(name: &str, component: &str, command: &str) -> FakeMachine {
    let machine = configured(name, &[component]);
    let script = format!("case $* in *exited*{component}*) echo 1a ;; logs*1a) {command} ;; esac");
    machine.stub("crictl", &script);
    machine
}

#[test]
fn quotes_an_exited_container_without_secrets() {
    let command = format!("echo starting; echo bad token {TOKEN} >&2");
    let machine = with_exited("exit-container", "kube-scheduler", &command);
    assert_eq!(
        warning_during_kubeadm(&machine),
        "kube-scheduler exited: bad token <token>"
    );
}

#[test]
#[ignore = "needs tools"]
#[allow(
    clippy::disallowed_methods,
    reason = "the tools' path comes from the environment"
)]
fn quotes_the_error_of_each_real_component() {
    let tools = std::env::var("GUESTCLUSTER_TOOLS").unwrap();
    for name in [
        "etcd",
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
        "kubelet",
    ] {
        let command = format!("{tools}/{name} --no-such-flag=1 2>&1");
        let machine = with_exited(&format!("exit-{name}"), name, &command);
        if name == "kubelet" {
            machine.stub(
                "systemctl",
                "case $* in *SubState*) echo auto-restart ;; esac",
            );
            machine.stub("journalctl", &command);
        }
        let warning = warning_during_kubeadm(&machine);
        let is_quoted = warning.starts_with(&format!("{name} exited: "));
        assert!(is_quoted && warning.contains("no-such-flag"), "{warning}");
    }
}

#[test]
fn failed_kubeadm_quotes_the_exited_container() {
    let machine = with_exited("exited", "kube-apiserver", "echo unknown flag");
    assert!(console_after_failure(&machine).contains("kube-apiserver exited: unknown flag"));
}

#[test]
fn ignores_a_restarted_container() {
    let machine = configured("exit-recovered", &["etcd"]);
    machine.stub("crictl", "echo 1a");
    assert!(!console_after_failure(&machine).contains("exited"));
    assert!(machine.calls().contains("--state running"));
}

#[test]
fn stops_and_ignores_an_unconfigured_kubelet() {
    let machine = FakeMachine::new("exit-unconfigured");
    machine.stub("systemctl", "echo auto-restart");
    assert!(!console_after_failure(&machine).contains("exited"));
    let calls = machine.calls();
    let (before, _) = calls.split_once("kubeadm init").unwrap();
    assert!(before.contains("systemctl stop kubelet"), "{calls}");
}

#[test]
fn asks_only_about_components_that_should_run_and_do_not() {
    let machine = configured("exit-running", &["etcd", "kube-controller-manager"]);
    for (pid, name) in ["kubelet", "etcdutl", "kube-controller"].iter().enumerate() {
        machine.write(&format!("proc/{pid}/comm"), &format!("{name}\n"));
    }
    console_after_failure(&machine);
    let calls = machine.calls();
    assert!(calls.contains("--name ^etcd$"), "{calls}");
    assert!(!calls.contains("--name ^kube"), "{calls}");
    assert!(!calls.contains("SubState"), "{calls}");
}
