//! Components that exit while kubeadm waits for them.

use super::*;

/// Boots with a kubeadm that waits until the console has a warning, and returns that warning.
fn warning_during_kubeadm(machine: &FakeMachine) -> String {
    let wait = "mkdir -p /var/lib/kubelet; : >/var/lib/kubelet/config.yaml; \
        for _ in $(seq 300); do grep -q warning /dev/console && exit 0; sleep 0.1; done; exit 1";
    machine.stub("kubeadm", &machine.relocated(wait));
    assert!(machine.boot(&init(false)), "{}", machine.console());
    let log = machine.console();
    assert_eq!(console::read(&log), Boot::Succeeded);
    log.lines().find_map(console::warning).unwrap().to_owned()
}

/// The container's log is what `command` prints.
fn with_exited(name: &str, component: &str, command: &str) -> FakeMachine {
    let machine = FakeMachine::new(name);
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
fn ignores_a_restarted_container_and_an_unconfigured_kubelet() {
    let machine = FakeMachine::new("exit-recovered");
    machine.stub("crictl", "echo 1a");
    machine.stub("systemctl", "echo auto-restart");
    // Returns during the second check, so the first is complete.
    let calls = machine.root.join("calls");
    let wait = format!(
        "for _ in $(seq 300); do [ $(grep -c 'running.*etcd' {}) -lt 2 ] || exit 0; sleep 0.1; done; exit 1",
        calls.display()
    );
    machine.stub("kubeadm", &wait);
    assert!(machine.boot(&init(false)));
    assert!(
        !machine.console().contains("warning"),
        "{}",
        machine.console()
    );
}
