//! Validates rendered user-data with the real kubeadm and cloud-init.
//!
//! `GUESTCLUSTER_KUBEADM` and `GUESTCLUSTER_CLOUD_INIT` point to the binaries, and
//! `GUESTCLUSTER_KUBEADM_1_31` and so on to older kubeadm releases.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]
#![allow(
    clippy::disallowed_methods,
    reason = "binary paths come from the environment"
)]

#[path = "support/guest.rs"]
mod guest;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use guest::{Guest, machine};
use guestcluster_bootstrap::{
    Binding, MachineConfig, NodeFile, Options, Role, Version, render, scrubbed,
};
use guestcluster_pki::{CA_LIFETIME, ClusterPki, SigningAlgorithm, Validity};
use serde_json::{Value, json};

const NOW: i64 = 1_796_000_000;

const PATCHES: &str = "/etc/kubernetes/patches";

/// Static Pods of a control plane.
const COMPONENTS: [&str; 4] = [
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "etcd",
];

fn binary(variable: &str) -> PathBuf {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.ok_or(format!("{variable} is not set; run `cargo xtask test`"))
        .unwrap()
}

fn run(binary: &Path, arguments: &[&str]) -> String {
    let output = Command::new(binary).args(arguments).output().unwrap();
    let text = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    let text = text.concat();
    assert!(
        output.status.success(),
        "{} {arguments:?}:\n{text}",
        binary.display()
    );
    text
}

fn temp_dir(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).unwrap();
    dir
}

fn version(kubeadm: &Path) -> Version {
    run(kubeadm, &["version", "-o", "short"])
        .trim()
        .parse()
        .unwrap()
}

fn every_machine() -> Vec<MachineConfig> {
    let mut machines = Vec::new();
    for binding in [Binding::Bridge, Binding::Masquerade] {
        for role in [
            Role::Init {
                etcd_disk: true,
                components: guest::components(),
            },
            Role::JoinControlPlane { etcd_disk: true },
            Role::JoinWorker,
        ] {
            machines.push(machine(binding, role));
        }
    }
    let init = Role::Init {
        etcd_disk: true,
        components: guest::components(),
    };
    machines.extend([init, Role::JoinControlPlane { etcd_disk: true }].map(guest::converged));
    machines
}

#[test]
#[ignore = "needs tools"]
fn b1_kubeadm_accepts_every_configuration() {
    assert_accepts(&binary("GUESTCLUSTER_KUBEADM"));
}

macro_rules! older_minor {
    ($name:ident, $minor:literal, $need:literal) => {
        #[test]
        #[ignore = $need]
        fn $name() {
            let kubeadm = binary(concat!("GUESTCLUSTER_KUBEADM_1_", $minor));
            assert_eq!(version(&kubeadm).minor(), $minor);
            assert_accepts(&kubeadm);
        }
    };
}

older_minor!(accepted_by_v1_31, 31, "needs kubeadm v1.31");
older_minor!(accepted_by_v1_32, 32, "needs kubeadm v1.32");
older_minor!(accepted_by_v1_33, 33, "needs kubeadm v1.33");
older_minor!(accepted_by_v1_34, 34, "needs kubeadm v1.34");
older_minor!(accepted_by_v1_35, 35, "needs kubeadm v1.35");

/// The options that change kubeadm's configuration or use a cloud-init module.
fn options() -> Options {
    let mut options = Options {
        ssh_authorized_keys: vec!["ssh-ed25519 AAAA".to_owned()],
        files: vec![NodeFile::new("/etc/a", "0600", [0, 255])],
        trusted_cas: vec![Guest::fixed().pki.etcd.certificate().pem().to_owned()],
        skip_kube_proxy: true,
        ntp_servers: vec!["ntp.example.com".to_owned()],
        image_repository: Some("registry.example.com/k8s".to_owned()),
        ..Options::default()
    };
    options.api_server.audit_policy = Some(serde_json::Map::new());
    options
        .kubelet
        .extra_args
        .insert("v".to_owned(), "2".to_owned());
    options
}

fn assert_accepts(kubeadm: &Path) {
    let guest = Guest::fixed();
    let config = temp_dir(&format!("accepts-{}", version(kubeadm))).join("kubeadm.yaml");
    for mut machine in every_machine() {
        machine.cluster.version = version(kubeadm);
        let user_data = render(&machine, &options(), &guest.secrets(&machine)).unwrap();
        fs::write(
            &config,
            guest::file(user_data.expose(), "/run/kubeadm/kubeadm.yaml").unwrap(),
        )
        .unwrap();
        let output = run(
            kubeadm,
            &["config", "validate", "--config", config.to_str().unwrap()],
        );
        assert!(
            !output.to_lowercase().contains("warning"),
            "{machine:?}: {output}"
        );
    }
}

/// Covers both generated CAs and imported ones in older key formats.
#[test]
#[ignore = "needs tools"]
fn b2_kubeadm_signs_with_provided_cas() {
    let kubeadm = binary("GUESTCLUSTER_KUBEADM");
    let validity = Validity::starting(NOW, CA_LIFETIME);
    let generated = ClusterPki::generate(validity, SigningAlgorithm::Es256).unwrap();
    let imported = Guest::fixed();
    let generated = Guest {
        pki: generated,
        token: imported.token.clone(),
    };
    for guest in [imported, generated] {
        let role = Role::Init {
            etcd_disk: false,
            components: guest::components(),
        };
        let mut machine = machine(Binding::Bridge, role);
        machine.cluster.version = version(&kubeadm);
        let user_data = render(&machine, &Options::default(), &guest.secrets(&machine)).unwrap();
        assert_kubeadm_signs(&kubeadm, user_data.expose());
    }
}

fn assert_kubeadm_signs(kubeadm: &Path, user_data: &str) {
    let root = temp_dir("signs");
    let under_root = |path: &str| root.join(path.trim_start_matches('/'));
    for file in guest::parse(user_data)["write_files"].as_array().unwrap() {
        let path = under_root(file["path"].as_str().unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, file["content"].as_str().unwrap()).unwrap();
    }
    let certificates = under_root("/etc/kubernetes/pki");
    let config = under_root("/run/kubeadm/kubeadm.yaml");
    let with_certs_dir = format!(
        "\"certificatesDir\": \"{}\",\n  \"clusterName\"",
        certificates.display()
    );
    let text = fs::read_to_string(&config)
        .unwrap()
        .replace("\"clusterName\"", &with_certs_dir);
    fs::write(&config, text).unwrap();
    run(
        kubeadm,
        &[
            "init",
            "phase",
            "certs",
            "all",
            "--config",
            config.to_str().unwrap(),
        ],
    );
    for issued in ["apiserver.crt", "etcd/peer.crt", "front-proxy-client.crt"] {
        assert!(certificates.join(issued).exists(), "{issued}");
    }
    for kept in [
        "ca.key",
        "etcd/ca.key",
        "front-proxy-ca.key",
        "sa.key",
        "sa.pub",
    ] {
        let ours = guest::file(user_data, &format!("/etc/kubernetes/pki/{kept}")).unwrap();
        assert_eq!(
            fs::read_to_string(certificates.join(kept)).unwrap(),
            ours,
            "{kept}"
        );
    }
}

/// Returns the static Pods by component, and the kubelet configuration as `config`.
fn dry_run_init(
    kubeadm: &Path,
    mut machine: MachineConfig,
    options: &Options,
) -> BTreeMap<String, Value> {
    let guest = Guest::fixed();
    machine.cluster.version = version(kubeadm);
    let user_data = render(&machine, options, &guest.secrets(&machine)).unwrap();
    let root = temp_dir(&format!("written-{}", options.files.len()));
    let [patches, output] = ["patches", "output"].map(|name| root.join(name));
    for dir in [&patches, &output] {
        fs::create_dir_all(dir).unwrap();
    }
    for file in guest::parse(user_data.expose())["write_files"]
        .as_array()
        .unwrap()
    {
        let path = Path::new(file["path"].as_str().unwrap());
        if path.starts_with(PATCHES) {
            let copy = patches.join(path.file_name().unwrap());
            let text = file["content"].as_str().unwrap();
            let decoded = (file["encoding"] == "b64").then(|| STANDARD.decode(text).unwrap());
            fs::write(copy, decoded.as_deref().unwrap_or(text.as_bytes())).unwrap();
        }
    }
    let config = root.join("kubeadm.yaml");
    let text = guest::file(user_data.expose(), "/run/kubeadm/kubeadm.yaml").unwrap();
    fs::write(&config, text.replace(PATCHES, patches.to_str().unwrap())).unwrap();
    for phase in [
        ["control-plane", "all"],
        ["etcd", "local"],
        ["kubelet-start", ""],
    ] {
        let result = Command::new(kubeadm)
            .args(["init", "phase"])
            .args(phase.iter().filter(|word| !word.is_empty()))
            .args(["--dry-run", "--config"])
            .arg(&config)
            .env("KUBEADM_INIT_DRYRUN_DIR", &output)
            .output()
            .unwrap();
        assert!(result.status.success(), "{phase:?}: {result:?}");
    }
    let read = |name: &str| {
        let text = fs::read_to_string(output.join(format!("{name}.yaml"))).unwrap();
        serde_saphyr::from_str(&text).unwrap()
    };
    COMPONENTS
        .into_iter()
        .chain(["config"])
        .map(|name| (name.to_owned(), read(name)))
        .collect()
}

#[test]
#[ignore = "needs tools"]
fn patches_with_the_names_of_ours_apply_after_them() {
    const ODD: &str = "a \u{2028} 😀";
    let patch = |name: &str, patch: Value| guestcluster_bootstrap::patch_file(name, &patch);
    let kubelet = json!({ "containerLogMaxFiles": 3, "podPidsLimit": 99 });
    let annotation = json!({ "metadata": { "annotations": { "own": ODD } } });
    let mut options = Options {
        files: vec![
            patch("kubeletconfiguration+strategic.json", kubelet),
            patch("./etcd+strategic.json", annotation),
        ],
        ..Options::default()
    };
    (options.kubelet.max_pods, options.kubelet.hardened) = (Some(64), true);
    options.api_server.oidc_args = [("oidc-client-id".to_owned(), ODD.to_owned())].into();
    let role = Role::Init {
        etcd_disk: false,
        components: guest::components(),
    };
    let written = dry_run_init(
        &binary("GUESTCLUSTER_KUBEADM"),
        guest::converged(role),
        &options,
    );
    let fields = [
        "maxPods",
        "seccompDefault",
        "containerLogMaxFiles",
        "podPidsLimit",
    ];
    assert_eq!(
        json!(fields.map(|field| &written["config"][field])),
        json!([64, true, 3, 99])
    );
    assert_eq!(written["etcd"]["metadata"]["annotations"]["own"], ODD);
    let container = |name: &str| &written[name]["spec"]["containers"][0];
    assert_ne!(
        container("etcd")["resources"]["requests"]["memory"],
        "100Mi"
    );
    let flags = container("kube-apiserver")["command"].as_array().unwrap();
    assert!(
        flags.contains(&json!(format!("--oidc-client-id={ODD}"))),
        "{flags:?}"
    );
}

/// The kubelet never evicts node-critical Pods, but kubeadm's default requests are close to zero.
#[test]
#[ignore = "needs tools"]
fn a8_static_pods_are_critical_and_request_reservation() {
    let kubeadm = binary("GUESTCLUSTER_KUBEADM");
    let role = || Role::Init {
        etcd_disk: false,
        components: guest::components(),
    };
    let dedicated = dry_run_init(
        &kubeadm,
        machine(Binding::Bridge, role()),
        &Options::default(),
    );
    let converged = dry_run_init(&kubeadm, guest::converged(role()), &Options::default());
    let requests = |manifests: &BTreeMap<String, Value>| {
        COMPONENTS.map(|component| {
            let spec = &manifests[component]["spec"];
            assert_eq!(spec["priorityClassName"], "system-node-critical");
            assert_eq!(spec["priority"], 2_000_001_000);
            spec["containers"][0]["resources"]["requests"].clone()
        })
    };
    assert_eq!(
        requests(&dedicated),
        [
            json!({ "cpu": "250m" }),
            json!({ "cpu": "200m" }),
            json!({ "cpu": "100m" }),
            json!({ "cpu": "100m", "memory": "100Mi" }),
        ]
    );
    assert_eq!(
        requests(&converged),
        [
            json!({ "cpu": "500m", "memory": "1Gi" }),
            json!({ "cpu": "200m" }),
            json!({ "cpu": "100m" }),
            json!({ "cpu": "250m", "memory": "512Mi" }),
        ]
    );
    let kubelet = |manifests: &BTreeMap<String, Value>, key: &str| manifests["config"][key].clone();
    assert_eq!(kubelet(&dedicated, "kubeReserved"), Value::Null);
    assert_eq!(
        kubelet(&converged, "kubeReserved"),
        json!({ "cpu": "140m", "memory": "512Mi" })
    );
    assert_eq!(
        kubelet(&converged, "evictionHard")["memory.available"],
        "256Mi"
    );
    assert_eq!(
        kubelet(&converged, "staticPodPath"),
        kubelet(&dedicated, "staticPodPath"),
        "unpatched fields must not change"
    );
}

/// Skipping an unknown phase would fail the bootstrap.
#[test]
#[ignore = "needs tools"]
fn a8_skipped_phases_exist() {
    let kubeadm = binary("GUESTCLUSTER_KUBEADM");
    for phase in [
        ["init", "phase", "mark-control-plane", "--help"].as_slice(),
        &[
            "join",
            "phase",
            "control-plane-join",
            "mark-control-plane",
            "--help",
        ],
    ] {
        let output = run(&kubeadm, phase);
        assert!(
            output.starts_with("Mark a node as a control-plane"),
            "{output}"
        );
    }
}

#[test]
#[ignore = "needs cloud-init"]
fn b1_cloud_init_accepts_user_data() {
    let cloud_init = binary("GUESTCLUSTER_CLOUD_INIT");
    let guest = Guest::fixed();
    let file = temp_dir("cloud-init").join("user-data");
    for machine in every_machine() {
        let first = render(&machine, &options(), &guest.secrets(&machine)).unwrap();
        for user_data in [first, scrubbed(&machine).unwrap()] {
            fs::write(&file, user_data.expose()).unwrap();
            run(&cloud_init, &["schema", "-c", file.to_str().unwrap()]);
        }
    }
}
