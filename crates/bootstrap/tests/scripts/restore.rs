//! The restore of etcd before `kubeadm init`.

use guestcluster_bootstrap::console::{self, Boot};
use guestcluster_bootstrap::{Binding, Options, Role, UserData, render};

use crate::fake_machine::FakeMachine;
use crate::guest::{self, Guest};

fn user_data() -> UserData {
    user_data_for("v1.36.3")
}

fn user_data_for(version: &str) -> UserData {
    gated_user_data(version, None)
}

fn gated_user_data(version: &str, snapshot_gate: Option<u16>) -> UserData {
    let role = Role::Init {
        etcd_disk: false,
        components: guest::components(),
    };
    let mut config = guest::machine(Binding::Bridge, role);
    config.cluster.version = version.parse().unwrap();
    let options = Options {
        snapshot_server: "127.0.0.1:8443".parse().ok(),
        snapshot_gate,
        ..Options::default()
    };
    render(&config, &options, &Guest::fixed().secrets(&config)).unwrap()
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

/// Both ports fail more often than a download would try.
#[test]
fn restores_before_the_gate_opens_and_starts_after() {
    let machine = machine("gate", "etcdutl");
    let curl = r#"until [ "$1" = --output ]; do shift; done
        case $3 in *:8445/*) count=$2.gate ;; *) count=$2.server ;; esac
        echo >>"$count"
        [ "${2##*/}" = snapshot.db ] || [ "$(wc -l <"$count")" -gt 40 ] ||
            { echo refused >&2; exit 7; }
        echo 77 >"$2""#;
    machine.stub("curl", curl);
    let user_data = gated_user_data("v1.36.3", Some(8445));
    assert!(machine.boot(&user_data), "{}", machine.console());
    let calls = machine.calls();
    let (_, restored) = calls.split_once("etcdutl snapshot restore").unwrap();
    let (waiting, _) = restored.split_once("kubeadm init --config").unwrap();
    assert_eq!(waiting.matches("https://snapshot:8445/").count(), 41);
    let lines = console::excerpt(&machine.console());
    let causes = (0..lines.len()).filter_map(|end| console::wait_cause(&lines[..end]));
    assert_eq!(
        causes.collect::<Vec<_>>(),
        [8443, 8445].map(|port| format!("127.0.0.1:{port} does not answer: refused"))
    );
}

#[test]
fn reports_each_new_cause_of_a_wait_up_to_a_limit() {
    let machine = machine("causes", "etcdutl");
    let curl = r#"until [ "$1" = --output ]; do shift; done
        echo 77 >"$2"
        case $3 in *:8445/*) echo >>"$2.gate" ;; *) exit 0 ;; esac
        n=$(wc -l <"$2.gate")
        case $n in
        50) exit 0 ;;
        ? | ?[13579]) echo "timed out after $n ms" ;;
        *) echo bad certificate ;;
        esac
        exit 7"#;
    machine.stub("curl", curl);
    assert!(machine.boot(&gated_user_data("v1.36.3", Some(8445))));
    let lines = console::excerpt(&machine.console());
    let waits = (0..lines.len()).map(|end| &lines[..end]);
    let waits = waits.filter(|lines| console::read(&lines.join("\n")).is_restoring());
    let causes: Vec<_> = waits.filter_map(console::wait_cause).collect();
    assert_eq!(causes.len(), 8, "{lines:?}");
    assert!(causes[0].ends_with("timed out after 1 ms"), "{causes:?}");
    assert!(causes[1].ends_with("bad certificate"), "{causes:?}");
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

/// The etcd image of Kubernetes v1.34.1 has only an etcdctl that cannot restore.
#[test]
fn takes_etcdutl_from_the_server() {
    let machine = machine("served", "etcdctl");
    machine.stub("kubelet", "echo Kubernetes v1.34.1");
    machine.stub("etcdctl", "echo unknown command; exit 1");
    machine.stub("served", r#"mkdir -p "$5/member""#);
    let download = r#"until [ "$1" = --output ]; do shift; done
        case $2 in */etcdutl) cat "$(command -v served)" ;; *) echo 77 ;; esac >"$2""#;
    machine.stub("curl", download);
    assert!(
        machine.boot(&user_data_for("v1.34.1")),
        "{}",
        machine.console()
    );
    assert!(machine.has("var/lib/etcd/member"));
}

#[test]
fn subtracts_the_revision_if_the_server_cannot() {
    let machine = machine("unknown-revision", "etcdutl");
    machine.stub(
        "curl",
        r#"until [ "$1" = --output ]; do shift; done; echo -1000 >"$2""#,
    );
    let tool = r#"if [ "$2" = status ]; then echo 'fe01cf57, 77, 9, 2.1 MB'; else mkdir -p "$5/member"; fi"#;
    machine.stub("etcdutl", tool);
    assert!(machine.boot(&user_data()), "{}", machine.console());
    assert!(machine.calls().contains("--bump-revision 923 "));
}
