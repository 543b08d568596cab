//! What a CA rotation and hardening put into user-data.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "support/guest.rs"]
mod guest;

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guest::{Guest, file, machine};
use guestcluster_bootstrap::{Binding, Components, Options, OtherGeneration, PATCHES, Role};
use guestcluster_bootstrap::{NodeFile, render, second_patch_path};
use guestcluster_pki::{CertificateAuthority, ClientProfile, SubjectAltName, Validity};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};

const NOW: i64 = 1_800_000_000;

fn init() -> Role {
    Role::Init {
        etcd_disk: false,
        components: Components::default(),
    }
}

fn render_role(guest: &Guest, role: Role, options: &Options) -> String {
    let config = machine(Binding::Bridge, role);
    let user_data = render(&config, options, &guest.secrets(&config)).unwrap();
    user_data.expose().to_owned()
}

fn generation(constraints: BasicConstraints) -> Guest {
    let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::default());
    params
        .distinguished_name
        .push(DnType::CommonName, "kubernetes");
    params.is_ca = IsCa::Ca(constraints);
    let certificate = params.self_signed(&key).unwrap();
    let ca = CertificateAuthority::from_pem(&certificate.pem(), &key.serialize_pem()).unwrap();
    let mut guest = Guest::fixed();
    (guest.pki.kubernetes, guest.pki.etcd) = (ca.clone(), ca);
    guest
}

/// Returns the cross-signed CAs of Kubernetes and etcd on a machine that signs with `own`.
fn links(own: &Guest, other: &Guest, own_is_old: bool) -> [String; 2] {
    let other = OtherGeneration::between(&own.pki, &other.pki, own_is_old, NOW).unwrap();
    let options = Options {
        other_generation: Some(other),
        ..Options::default()
    };
    let user_data = render_role(own, init(), &options);
    ["", "etcd/"].map(|dir| {
        file(
            &user_data,
            &format!("/etc/kubernetes/pki/{dir}cross-signed.crt"),
        )
        .unwrap()
    })
}

/// Returns whether a peer that trusts only `root` accepts a server, and a client, of `issuer`.
#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn accepts(root: &Guest, link: &str, issuer: &Guest) -> (bool, bool) {
    let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = RootCertStore::empty();
    roots
        .add(der(root.pki.kubernetes.certificate().pem()))
        .unwrap();
    let (ca, validity) = (&issuer.pki.kubernetes, Validity::starting(NOW, 3600));
    let [server, client] = [
        ca.issue_server(&[SubjectAltName::Dns("api".to_owned())], validity),
        ca.issue_client(ClientProfile::Admin, validity),
    ]
    .map(|issued| der(issued.unwrap().certificate.pem()));
    let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.unsigned_abs()));
    let (chain, name) = ([der(link)], "api".try_into().unwrap());
    let servers = WebPkiServerVerifier::builder(roots.clone().into())
        .build()
        .unwrap();
    let clients = WebPkiClientVerifier::builder(roots.into()).build().unwrap();
    (
        servers
            .verify_server_cert(&server, &chain, &name, &[], now)
            .is_ok(),
        clients.verify_client_cert(&client, &chain, now).is_ok(),
    )
}

#[test]
fn a_cross_signed_old_ca_admits_no_old_client() {
    let [old, new] = [(); 2].map(|()| generation(BasicConstraints::Unconstrained));
    for link in links(&old, &new, true) {
        assert_eq!(accepts(&new, &link, &old), (true, false));
    }
    // A new API server is a client of the old kubelets.
    for link in links(&new, &old, false) {
        assert_eq!(accepts(&old, &link, &new), (true, true));
    }
}

#[test]
fn an_old_ca_with_pathlen_0_is_certified_for_servers_in_both_steps() {
    let old = generation(BasicConstraints::Constrained(0));
    let new = generation(BasicConstraints::Unconstrained);
    for link in [links(&old, &new, true), links(&new, &old, false)].concat() {
        assert_eq!(accepts(&new, &link, &old), (true, false));
    }
}

fn hardened(role: Role) -> String {
    let mut options = Options::default();
    (options.kubelet.hardened, options.api_server.hardened) = (true, role.is_control_plane());
    render_role(&Guest::fixed(), role, &options)
}

fn json_file(user_data: &str, path: &str) -> Value {
    serde_json::from_str(&file(user_data, path).unwrap()).unwrap()
}

/// The last occurrence of a flag counts.
fn flag(user_data: &str, component: &str, name: &str) -> Option<String> {
    let config = file(user_data, "/run/kubeadm/kubeadm.yaml").unwrap();
    let documents: Vec<Value> = serde_saphyr::from_multiple(&config).unwrap();
    let args = documents
        .iter()
        .find_map(|one| one[component]["extraArgs"].as_array())?;
    let arg = args.iter().rfind(|arg| arg["name"] == name)?;
    arg["value"].as_str().map(str::to_owned)
}

#[test]
fn hardening_sets_the_flags_of_the_cis_controls() {
    let (on, off) = (
        hardened(init()),
        render_role(&Guest::fixed(), init(), &Options::default()),
    );
    for (component, name, value) in [
        ("apiServer", "profiling", "false"),
        (
            "apiServer",
            "enable-admission-plugins",
            "NodeRestriction,DenyServiceExternalIPs",
        ),
        ("apiServer", "audit-log-maxage", "30"),
        ("apiServer", "audit-log-maxbackup", "10"),
        ("apiServer", "audit-log-maxsize", "100"),
        (
            "apiServer",
            "service-account-extend-token-expiration",
            "false",
        ),
        ("controllerManager", "profiling", "false"),
        ("controllerManager", "terminated-pod-gc-threshold", "1000"),
        ("scheduler", "profiling", "false"),
    ] {
        assert_eq!(flag(&on, component, name).as_deref(), Some(value), "{name}");
        assert_eq!(flag(&off, component, name), None, "{name}");
    }
    let own = hardened(Role::Init {
        etcd_disk: false,
        components: guest::components(),
    });
    assert_eq!(flag(&own, "apiServer", "audit-log-maxage").unwrap(), "7");
}

#[test]
fn every_hardened_member_has_the_files_that_its_flags_name() {
    let first = hardened(init());
    for member in [
        &first,
        &hardened(Role::JoinControlPlane { etcd_disk: false }),
    ] {
        let named = |name| {
            let content = file(member, &flag(&first, "apiServer", name).unwrap()).unwrap();
            serde_json::from_slice::<Value>(&STANDARD.decode(content).unwrap()).unwrap()
        };
        let admission = &named("admission-control-config-file")["plugins"][0]["configuration"];
        assert_eq!(admission["defaults"]["enforce"], "baseline");
        assert_eq!(
            admission["exemptions"],
            json!({ "namespaces": ["kube-system"] })
        );
        let policy = named("audit-policy-file");
        let rules = policy["rules"].as_array().unwrap();
        assert!(rules[0]["level"] == "Metadata" && rules[0].to_string().contains("secrets"));
        assert_eq!(rules.last(), Some(&json!({ "level": "Metadata" })));
        assert!(
            rules
                .iter()
                .all(|rule| rule["level"] == "Metadata" || rule["level"] == "None")
        );
    }
}

#[test]
fn every_hardened_kubelet_is_confined() {
    let ciphers = flag(&hardened(init()), "apiServer", "tls-cipher-suites").unwrap();
    let ciphers: Vec<_> = ciphers.split(',').collect();
    assert!(
        ciphers
            .iter()
            .all(|one| one.starts_with("TLS_ECDHE_") && one.contains("_GCM_"))
    );
    for role in [
        init(),
        Role::JoinControlPlane { etcd_disk: false },
        Role::JoinWorker,
    ] {
        let user_data = hardened(role);
        let kubelet = json_file(
            &user_data,
            &format!("{PATCHES}/kubeletconfiguration+strategic.json"),
        );
        assert_eq!(kubelet["seccompDefault"], true);
        assert_eq!(kubelet["enableProfilingHandler"], false);
        assert_eq!(kubelet["podPidsLimit"], 16384);
        assert_eq!(kubelet["tlsCipherSuites"], json!(ciphers));
        let unit = "/etc/systemd/system/kubelet.service.d/40-guestcluster-file-modes.conf";
        let unit = file(&user_data, unit).unwrap();
        let script = file(&user_data, unit.split_whitespace().next_back().unwrap());
        assert!(script.unwrap().contains("chmod go="));
    }
}

/// Returns the files of a machine that uses every feature, by path.
fn all_files(options: &mut Options) -> Vec<(String, Value)> {
    let [own, other] = [(); 2].map(|()| generation(BasicConstraints::Unconstrained));
    options.other_generation = OtherGeneration::between(&own.pki, &other.pki, true, NOW).ok();
    options.registry_mirrors = [("docker.io".to_owned(), vec!["https://a".to_owned()])].into();
    options.proxy = [("HTTP_PROXY".to_owned(), "http://a".to_owned())].into();
    options.secondary_networks = vec!["vlan".to_owned()];
    options.vip =
        serde_json::from_value(json!({ "network": "vlan", "address": "192.0.2.9" })).unwrap();
    options.snapshot_server = "192.0.2.1:8443".parse().ok();
    let server = &mut options.api_server;
    (
        server.hardened,
        server.is_only_server,
        options.kubelet.hardened,
    ) = (true, true, true);
    let config = guest::converged(Role::Init {
        etcd_disk: true,
        components: Components::default(),
    });
    let user_data = render(&config, options, &own.secrets(&config)).unwrap();
    let files = guest::parse(user_data.expose())["write_files"].take();
    let entry = |file: &Value| {
        (
            file["path"].as_str().unwrap().to_owned(),
            file["content"].clone(),
        )
    };
    files.as_array().unwrap().iter().map(entry).collect()
}

#[test]
fn each_of_our_files_is_reserved_or_makes_way() {
    let mut options = Options::default();
    let mut patches = all_files(&mut options);
    patches.retain(|(path, _)| !options.reserves(path));
    assert_eq!(patches.len(), 5, "{patches:?}");
    for (path, content) in patches {
        let ours = (second_patch_path(&path), content.clone());
        assert!(path.starts_with(PATCHES) && ours.0 < path, "{path}");

        options.files = vec![NodeFile::new(&path, "0644", "{}")];
        let mut files = all_files(&mut options);
        assert!(files.contains(&ours), "{path}");
        files.retain(|(other, _)| *other == path);
        assert_eq!(files, [(path.clone(), json!(STANDARD.encode("{}")))]);

        let mut scripted = Options {
            pre_kubeadm_commands: vec![format!("echo {{}} >{path}")],
            ..Options::default()
        };
        let files = all_files(&mut scripted);
        assert!(files.contains(&ours) && files.contains(&(path, content)));
    }
}

#[test]
fn a_path_is_reserved_in_any_spelling_but_only_with_its_setting() {
    let (plain, mut all) = (Options::default(), Options::default());
    all_files(&mut all);
    assert!(plain.reserves("/etc/kubernetes/./patches/../pki/ca.key"));
    for path in [
        "/etc/containerd/certs.d/docker.io/hosts.toml",
        "/etc/keepalived/keepalived.conf",
        "/etc/kubernetes/pki/audit-policy.json",
    ] {
        assert!(all.reserves(path) && !plain.reserves(path), "{path}");
    }
}
