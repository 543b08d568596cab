//! Optional settings, and the checks that run before kubeadm.

use std::fs;

use guestcluster_bootstrap::console::{self, Boot};
use guestcluster_bootstrap::{
    Binding, Error, KubeletOptions, MAX_OPTIONS_BYTES, NodeFile, Options, Role, UserData,
    cluster_configuration, render,
};

use crate::fake_machine::FakeMachine;
use crate::guest::{self, Guest, machine};

fn render_role(role: Role, options: &Options) -> Result<UserData, Error> {
    let config = machine(Binding::Bridge, role);
    render(&config, options, &Guest::fixed().secrets(&config))
}

fn worker(edit: impl FnOnce(&mut Options)) -> UserData {
    let mut options = Options::default();
    edit(&mut options);
    render_role(Role::JoinWorker, &options).unwrap()
}

#[test]
fn bytes_arrive_unchanged() {
    let (machine, bytes) = (FakeMachine::new("bytes"), (0..=255).collect::<Vec<u8>>());
    let key = "ssh-ed25519 AAAA a\u{85}b\u{2028}c\u{7f}é🔑";
    let user_data = worker(|options| {
        options
            .files
            .push(NodeFile::new("/etc/blob", "0640", bytes.clone()));
        options.ssh_authorized_keys.push(key.to_owned());
    });
    assert!(machine.boot(&user_data));
    assert_eq!(fs::read(machine.root.join("etc/blob")).unwrap(), bytes);
    assert!(
        !user_data
            .expose()
            .contains(['\u{85}', '\u{2028}', '\u{7f}'])
    );
    assert_eq!(
        guest::parse(user_data.expose())["users"][0]["ssh_authorized_keys"][0],
        key
    );
}

#[test]
fn size_limit_fits_secret() {
    let init = |bytes| {
        let options = Options {
            files: vec![NodeFile::new("/a", "0644", vec![0; bytes])],
            ..Options::default()
        };
        render_role(
            Role::Init {
                etcd_disk: true,
                components: guest::components(),
            },
            &options,
        )
    };
    let max_bytes = MAX_OPTIONS_BYTES / 4 * 3;
    assert!(init(max_bytes - 1000).unwrap().expose().len() < 1 << 20);
    assert!(matches!(init(max_bytes), Err(Error::TooLarge { size, limit }) if size > limit));
}

#[test]
fn commands_run_around_kubeadm_with_proxy() {
    let machine = FakeMachine::new("commands");
    machine.stub("note", "exit 0");
    machine.stub("kubeadm", "note \"kubeadm[$HTTPS_PROXY]\"");
    assert!(machine.boot(&worker(|options| {
        options
            .proxy
            .insert("HTTPS_PROXY".to_owned(), "http://proxy.invalid".to_owned());
        options.pre_kubeadm_commands = vec![
            "word='$a \"b\"'".to_owned(),
            "note \"$word\" $https_proxy".to_owned(),
        ];
        options.post_kubeadm_commands = vec!["note after".to_owned(), "false".to_owned()];
    })));
    let calls = machine.calls();
    let notes: Vec<_> = calls
        .lines()
        .filter_map(|line| line.strip_prefix("note "))
        .collect();
    assert_eq!(
        [notes[0], notes[2]],
        ["$a \"b\" http://proxy.invalid", "after"]
    );
    assert!(!notes[1].contains("proxy.invalid"));
    assert!(calls.contains("try-restart containerd"));
    assert!(
        machine
            .console()
            .contains("warning: postKubeadmCommands failed")
    );
    assert_eq!(console::read(&machine.console()), Boot::Succeeded);
}

#[test]
fn failed_command_stops_bootstrap_and_is_reported() {
    let machine = FakeMachine::new("failed-command");
    let commands = ["echo broken", "false", "echo unreachable"].map(str::to_owned);
    assert!(!machine.boot(&worker(
        |options| options.pre_kubeadm_commands = commands.into()
    )));
    let log = machine.console() + &"cloud-init: host key\r\n".repeat(100);
    let (step, output) = ("preKubeadmCommands".to_owned(), vec!["broken".to_owned()]);
    assert_eq!(
        console::read(&console::excerpt(&log).join("\n")),
        Boot::Failed { step, output }
    );
    assert!(!machine.calls().contains("kubeadm"));
}

#[test]
fn upgrade_requires_matching_kubeadm() {
    for (installed, joins) in [("v1.35.4", false), ("v1.36.0", true)] {
        let machine = FakeMachine::new("upgrade");
        machine.stub("kubeadm", &format!("echo {installed}"));
        let user_data = worker(|options| options.require_matching_kubeadm = true);
        assert_eq!(machine.boot(&user_data), joins);
        assert_eq!(machine.calls().contains("kubeadm join"), joins);
        let boot = console::read(&machine.console());
        assert_eq!(boot.mismatched_version(), (!joins).then_some(installed));
    }
}

#[test]
fn rejects_only_incompatible_image_versions() {
    for (installed, fails) in [
        ("v1.37.0", true),
        ("v1.33.6", true),
        ("v1.36.9", false),
        ("v1.35.1", false),
        ("", false),
    ] {
        let machine = FakeMachine::new("version");
        machine.stub("kubelet", &format!("echo Kubernetes {installed}"));
        assert_eq!(machine.boot(&worker(|_| {})), !fails);
        assert_eq!(
            console::read(&machine.console()).mismatched_version(),
            fails.then_some(installed)
        );
    }
}

#[test]
fn an_unreachable_cluster_ip_names_the_cilium_setting() {
    for (exit, warns) in [("exit 124", true), ("exit 0", false)] {
        let machine = FakeMachine::new("cluster-ip");
        machine.stub("timeout", exit);
        assert!(machine.boot(&worker(
            |options| options.cluster_ip_probe = "127.0.0.1:1".parse().ok()
        )));
        assert!(machine.calls().contains("/dev/tcp/127.0.0.1/1"));
        assert_eq!(
            machine.console().contains("socketLB.hostNamespaceOnly"),
            warns
        );
    }
}

#[test]
fn cloud_inits_copy_of_the_user_data_is_removed() {
    let machine = FakeMachine::new("cache");
    let cache = machine.root.join("var/lib/cloud/instance");
    fs::create_dir_all(cache.join("sem")).unwrap();
    for file in [
        "obj.pkl",
        "user-data.txt",
        "user-data.txt.i",
        "cloud-config.txt",
    ] {
        fs::write(cache.join(file), "key").unwrap();
    }
    assert!(machine.boot(&worker(|_| {})));
    let left: Vec<_> = fs::read_dir(cache)
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(left, ["sem"]);
}

#[test]
fn strips_infra_search_domains() {
    let machine = FakeMachine::new("resolv");
    assert!(machine.boot(&worker(|_| {})));
    let lease = "nameserver 10.96.0.10\nsearch a.svc.cluster.local svc.cluster.local cluster.local example.com\n";
    // The second run is that of a kubelet which starts before DHCP has answered.
    for resolv_conf in [lease, ""] {
        fs::write(machine.root.join("etc/resolv.conf"), resolv_conf).unwrap();
        assert!(machine.run(&[machine.relocated("/usr/local/lib/guestcluster/resolv-conf")]));
        let written = fs::read_to_string(machine.root.join("etc/kubernetes/resolv.conf"));
        assert_eq!(
            written.unwrap(),
            "nameserver 10.96.0.10\nsearch example.com\n"
        );
    }
}

#[test]
fn one_eviction_threshold_does_not_disable_the_others() {
    let eviction_hard = [("nodefs.available".to_owned(), "5%".to_owned())].into();
    let patch = KubeletOptions {
        eviction_hard,
        ..KubeletOptions::default()
    }
    .patch();
    assert_eq!(patch["evictionHard"]["nodefs.available"], "5%");
    assert_eq!(patch["evictionHard"]["memory.available"], "100Mi");
}

#[test]
fn control_plane_requires_encryption_key() {
    let mut options = Options::default();
    options.api_server.encryption_at_rest = true;
    let rendered = render_role(Role::JoinControlPlane { etcd_disk: false }, &options);
    assert!(matches!(rendered, Err(Error::WrongSecrets(_))));
}

#[test]
fn etcd_gets_the_flag_name_of_its_release() {
    for (version, flag) in [
        ("v1.33.6", "\"experimental-peer-skip"),
        ("v1.34.0", "\"peer-skip"),
    ] {
        let mut cluster = machine(Binding::Bridge, Role::JoinWorker).cluster;
        cluster.version = version.parse().unwrap();
        assert!(
            cluster_configuration(&cluster, &guest::components(), &Options::default())
                .unwrap()
                .contains(flag)
        );
    }
}

fn settings_warning(machine: &FakeMachine) -> Option<String> {
    console::settings_warning(&console::excerpt(&machine.console()))
}

/// Boots with a mirror and this containerd configuration. Returns the machine and the effective configuration.
fn boot_with_mirror(name: &str, containerd: &str, config: &str) -> (FakeMachine, String) {
    let machine = FakeMachine::new(name);
    let file = machine.root.join("etc/containerd/config.toml");
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(&file, machine.relocated(config)).unwrap();
    machine.stub(
        "containerd",
        &containerd.replace("CONFIG", &file.display().to_string()),
    );
    let mirrors = [(
        "example.com".to_owned(),
        vec!["https://mirror.invalid".to_owned()],
    )];
    assert!(machine.boot(&worker(|options| options.registry_mirrors = mirrors.into())));
    let dump = std::process::Command::new(machine.root.join("bin/containerd"))
        .args(["config", "dump"])
        .output();
    (machine, String::from_utf8(dump.unwrap().stdout).unwrap())
}

const REGISTRY: &str = "[plugins.'io.containerd.cri.v1.images'.registry]";

#[test]
fn containerd_is_made_to_read_the_mirrors() {
    let (own, list) = (
        "/etc/containerd/certs.d",
        "/etc/containerd/certs.d:/etc/docker/certs.d",
    );
    for (version, before, after) in [
        ("v1.7.27", "", own),
        ("v1.7.27", own, own),
        ("v2.0.5", list, list),
        ("v2.1.4", list, own),
        ("v2.4.2", "", own),
        ("v2.4.2", "/etc/hosts.d", "/etc/hosts.d"),
    ] {
        let stub = format!("[ $1 = --version ] && echo containerd {version} || cat CONFIG");
        let config = |path| {
            format!("{REGISTRY}\n  config_path = \"{path}\"\n[transfer]\n  config_path = ''\n")
        };
        let (machine, dump) = boot_with_mirror("mirrors", &stub, &config(before));
        assert_eq!(
            dump,
            machine.relocated(&config(after)),
            "{version} {before}"
        );
        assert_eq!(
            machine.calls().contains("try-restart containerd"),
            before != after
        );
        let dir = after.split(':').next().unwrap();
        assert!(machine.has(&format!(".{dir}/example.com/hosts.toml")));
        assert_eq!(settings_warning(&machine), None);
    }
}

#[test]
fn inline_mirrors_are_kept_with_a_warning() {
    let config = "[plugins.'io.containerd.grpc.v1.cri'.registry.mirrors.'docker.io']\n";
    let (machine, dump) = boot_with_mirror("inline-mirrors", "cat CONFIG", config);
    assert_eq!(dump, config);
    assert!(
        settings_warning(&machine)
            .unwrap()
            .contains("registry.mirrors")
    );
}

#[test]
#[ignore = "needs tools"]
#[expect(
    clippy::disallowed_methods,
    reason = "`cargo xtask test` passes the path"
)]
fn the_real_containerd_accepts_the_rewritten_configuration() {
    let tools = std::env::var("GUESTCLUSTER_TOOLS").unwrap();
    let stub = format!("exec {tools}/containerd --config CONFIG \"$@\"");
    let config = "version = 2\n[plugins.'io.containerd.grpc.v1.cri']\nsandbox_image = 'example.com/pause:1'\n";
    let (machine, dump) = boot_with_mirror("real-containerd", &stub, config);
    assert!(
        dump.contains(&machine.relocated("config_path = '/etc/containerd/certs.d'")),
        "{dump}"
    );
    assert!(dump.contains("example.com/pause:1"), "{dump}");
    assert_eq!(settings_warning(&machine), None);
}

#[test]
fn failed_post_command_is_quoted() {
    let machine = FakeMachine::new("post-command");
    let commands = vec!["echo no such unit; false".to_owned()];
    assert!(machine.boot(&worker(|options| options.post_kubeadm_commands = commands)));
    assert_eq!(
        settings_warning(&machine).unwrap(),
        "postKubeadmCommands failed; last output: no such unit"
    );
}
