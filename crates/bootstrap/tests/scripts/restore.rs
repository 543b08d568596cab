//! The restore of etcd before `kubeadm init`.

use guestcluster_bootstrap::console::{self, Boot};
use guestcluster_bootstrap::{Binding, Options, Role, UserData, render_with};

use crate::fake_machine::FakeMachine;
use crate::guest::{self, Guest};

fn user_data() -> UserData {
    let role = Role::Init {
        etcd_disk: false,
        components: guest::components(),
    };
    let config = guest::machine(Binding::Bridge, role);
    let options = Options {
        snapshot_server: "127.0.0.1:8443".parse().ok(),
        ..Options::default()
    };
    render_with(&config, &options, &Guest::fixed().secrets(&config)).unwrap()
}

/// Returns a machine whose etcd image contains `tool`.
fn machine(name: &str, tool: &str) -> FakeMachine {
    let machine = FakeMachine::new(name);
    machine.stub("sleep", "");
    machine.stub(
        "kubeadm",
        "echo example.com/pause:3; echo example.com/etcd:3",
    );
    machine.stub(
        "curl",
        r#"until [ "$1" = --output ]; do shift; done; echo 77 >"$2""#,
    );
    machine.stub(tool, r#"mkdir -p "$5/member""#);
    let mount =
        format!(r#"[ "$4" != mount ] || install -D -t "$6/usr/local/bin" "$(command -v {tool})""#);
    machine.stub("ctr", &mount);
    machine
}

#[test]
fn restores_with_either_tool_before_init() {
    for tool in ["etcdutl", "etcdctl"] {
        let machine = machine(tool, tool);
        assert!(machine.boot(&user_data()), "{}", machine.console());
        let calls = machine.calls();
        let (before, _) = calls.split_once("kubeadm init --config").unwrap();
        assert!(before.contains("mount example.com/etcd:3 "), "{calls}");
        assert!(
            before.contains("--bump-revision 77 --mark-compacted"),
            "{calls}"
        );
        assert!(machine.has("var/lib/etcd/member"));
        assert!(!machine.has("var/lib/guestcluster/restore/snapshot.db"));
    }
}

#[test]
fn failed_restore_never_starts_an_empty_cluster() {
    for broken in ["curl", "ctr", "etcdutl"] {
        let machine = machine(&format!("broken-{broken}"), "etcdutl");
        machine.stub(broken, "echo the cause; exit 1");
        assert!(!machine.boot(&user_data()));
        assert!(!machine.calls().contains("kubeadm init --config"));
        let Boot::Failed { step, output } = console::read(&machine.console()) else {
            panic!("{}", machine.console());
        };
        assert_eq!(
            (&*step, &**output.last().unwrap()),
            ("etcd restore", "the cause")
        );
    }
}
