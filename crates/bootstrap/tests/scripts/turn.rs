//! The wait for a machine's turn to join.

use guestcluster_bootstrap::{Binding, Options, Role, UserData, console, join_token, render};

use crate::fake_machine::FakeMachine;
use crate::guest::{self, Guest, TOKEN};

fn user_data() -> UserData {
    let config = guest::machine(Binding::Bridge, Role::JoinWorker);
    let options = Options {
        waits_for_turn: true,
        ..Options::default()
    };
    render(&config, &options, &Guest::fixed().secrets(&config)).unwrap()
}

#[test]
fn waits_before_kubeadm_without_the_secret_and_joins_even_if_that_fails() {
    let machine = FakeMachine::new("turn");
    machine.stub("python3", "echo no route; exit 1");
    assert!(machine.boot(&user_data()), "{}", machine.console());
    let calls = machine.calls();
    let (before, _) = calls.split_once("kubeadm join").unwrap();
    assert!(
        before.contains(" jws-kubeconfig-abcdef ") && !calls.contains(TOKEN),
        "{calls}"
    );
    let lines = console::excerpt(&machine.console());
    assert_eq!(console::wait_cause(&lines[..1]), Some("no route"));
    assert_eq!(console::wait_cause(&lines), None);
}

#[test]
fn the_token_can_be_read_back() {
    let token = join_token(user_data().expose().as_bytes()).unwrap();
    assert_eq!(token.expose().as_str(), TOKEN);
    assert!(join_token(crate::scrubbed_user_data().expose().as_bytes()).is_none());
}

#[test]
fn restarts_a_members_kubelet_once_as_soon_as_its_api_server_is_ready() {
    const RESTART: &str = "systemctl restart --no-block kubelet.service";
    let machine = FakeMachine::new("early-restart");
    machine.stub("python3", "exit 0");
    let marker = machine.relocated("/run/guestcluster/kubelet-restarted");
    let wait =
        format!("for _ in $(seq 300); do [ -e {marker} ] && exit 0; sleep 0.1; done; exit 1");
    machine.stub("kubeadm", &wait);
    assert!(machine.boot(&crate::user_data(Role::JoinControlPlane {
        etcd_disk: false
    })));
    assert_eq!(machine.calls().matches(RESTART).count(), 1);
}
