//! Rejection of invalid input, and properties of valid input.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "support/guest.rs"]
mod guest;

use std::net::Ipv4Addr;

use guest::{Guest, machine, parse};
use guestcluster_bootstrap::{
    Binding, Error, MachineConfig, Options, Role, Secrets, Version, render, scrubbed,
};
use proptest::prelude::*;

fn init() -> MachineConfig {
    machine(
        Binding::Bridge,
        Role::Init {
            etcd_disk: false,
            components: guest::components(),
        },
    )
}

fn worker(binding: Binding) -> MachineConfig {
    machine(binding, Role::JoinWorker)
}

/// Returns the error, which `render` and `scrubbed` must agree on.
fn render_error(config: &MachineConfig) -> String {
    let guest = Guest::fixed();
    let error = render(config, &Options::default(), &guest.secrets(config)).unwrap_err();
    assert_eq!(scrubbed(config).unwrap_err(), error);
    error.to_string()
}

#[test]
fn rejects_invalid_config() {
    type Change = fn(&mut MachineConfig);
    let changes: [(&str, Change); 16] = [
        ("name with a dot", |c| c.name = "prod.cp".to_owned()),
        ("name too long", |c| c.name = "a".repeat(64)),
        ("cluster name", |c| c.cluster.name = "Prod".to_owned()),
        ("endpoint host", |c| {
            c.cluster.endpoint.host = "https://a".to_owned();
        }),
        ("endpoint address", |c| {
            c.cluster.endpoint.host = "10.0.0.256".to_owned();
        }),
        ("endpoint port", |c| c.cluster.endpoint.port = 0),
        ("domain", |c| {
            c.cluster.dns_domain = "cluster_local".to_owned();
        }),
        ("pod CIDR without prefix", |c| {
            c.cluster.pod_cidr = "10.200.0.0".to_owned();
        }),
        ("pod CIDR with host bits", |c| {
            c.cluster.pod_cidr = "10.200.0.1/16".to_owned();
        }),
        ("pod CIDR too small", |c| {
            c.cluster.pod_cidr = "10.200.0.0/25".to_owned();
        }),
        ("service CIDR too large", |c| {
            c.cluster.service_cidr = "10.0.0.0/11".to_owned();
        }),
        ("CIDRs overlap", |c| {
            c.cluster.service_cidr = "10.200.128.0/20".to_owned();
        }),
        ("no Service address", |c| c.service_address = None),
        ("loopback", |c| {
            c.service_address = Some(Ipv4Addr::LOCALHOST);
        }),
        ("label", |c| {
            c.labels
                .insert("node-role.kubernetes.io/worker".to_owned(), String::new());
        }),
        ("taint", |c| c.taints[0].key = "a b".to_owned()),
    ];
    let table: Vec<String> = changes
        .iter()
        .map(|(case, change)| {
            let mut config = init();
            change(&mut config);
            format!("{case}: {}", render_error(&config))
        })
        .collect();
    insta::assert_snapshot!(table.join("\n"));
}

#[test]
fn worker_needs_service_address_only_with_masquerade() {
    let mut config = worker(Binding::Masquerade);
    let address = config.service_address.take();
    assert!(render_error(&config).contains("needs a Service address"));
    let mut config = worker(Binding::Bridge);
    config.service_address = address;
    assert!(render_error(&config).contains("must not have a Service address"));
}

#[test]
fn rejects_non_canonical_and_enclosed_pod_cidrs() {
    for (cidr, expected) in [
        ("010.200.0.0/16", "is not an IPv4 CIDR"),
        ("11.0.0.0/08", "is not an IPv4 CIDR"),
        ("fd00::/16", "is not an IPv4 CIDR"),
        ("10.201.5.0/24", "overlaps"),
    ] {
        let mut config = init();
        config.cluster.pod_cidr = cidr.to_owned();
        assert!(render_error(&config).contains(expected), "{cidr}");
    }
}

#[test]
fn rejects_converged_worker() {
    let mut config = worker(Binding::Bridge);
    config.converged = guest::converged(init().role).converged;
    assert!(render_error(&config).contains("only a control-plane machine can be converged"));
}

#[test]
fn rejects_reserved_args() {
    for argument in [
        "listen-peer-urls",
        "peer-skip-client-san-verification",
        "data-dir",
    ] {
        let mut components = guest::components();
        components.etcd.insert(argument.to_owned(), "x".to_owned());
        let config = machine(
            Binding::Bridge,
            Role::Init {
                etcd_disk: false,
                components,
            },
        );
        assert_eq!(
            render_error(&config),
            format!("etcd argument `{argument}` is managed by the operator: remove it")
        );
    }
}

#[test]
fn rejects_control_plane_secrets_for_worker() {
    let guest = Guest::fixed();
    let config = worker(Binding::Bridge);
    let secrets = Secrets::ControlPlane {
        pki: &guest.pki,
        token: &guest.token,
    };
    assert_eq!(
        render(&config, &Options::default(), &secrets).unwrap_err(),
        Error::WrongSecrets("prod-general-1".to_owned())
    );
}

#[test]
fn accepts_kubelet_labels() {
    let guest = Guest::fixed();
    let mut config = worker(Binding::Bridge);
    for key in [
        "topology.kubernetes.io/zone",
        "x.node.kubernetes.io/y",
        "notkubernetes.io/z",
    ] {
        config.labels.insert(key.to_owned(), "a".to_owned());
    }
    render(&config, &Options::default(), &guest.secrets(&config)).unwrap();
}

#[test]
fn parses_only_supported_versions() {
    for text in ["v1.34.0", "v1.36.3", "v1.37.12", "v1.38.0"] {
        assert_eq!(text.parse::<Version>().unwrap().to_string(), text);
    }
    for text in [
        "1.36.3",
        "v1.30.9",
        "v1.36",
        "v1.36.03",
        "v1.36.3-rc.0",
        "v1.36.3+k3s1",
        "v1.36.65536",
        "v1.36.3 ",
        "v2.36.1",
        "",
    ] {
        assert_eq!(
            text.parse::<Version>().unwrap_err(),
            Error::UnsupportedVersion(text.to_owned())
        );
    }
}

prop_compose! {
    /// Generates a mix of valid and invalid configurations.
    fn machines()(
        which in 0..3,
        masquerade: bool,
        name in "[a-z0-9]([a-z0-9-]{0,20}[a-z0-9])?|.{0,9}",
        host in "[a-z]{1,9}([.][a-z]{1,9}){0,2}|.{0,9}",
        value in "[A-Za-z0-9]{0,9}|.{0,9}",
        argument in "(.|\\n){0,20}",
        address: u32,
    ) -> MachineConfig {
        let mut components = guest::components();
        components.api_server.insert("audit-log-path".to_owned(), argument);
        let role = match which {
            0 => Role::Init { etcd_disk: true, components },
            1 => Role::JoinControlPlane { etcd_disk: true },
            _ => Role::JoinWorker,
        };
        let binding = if masquerade { Binding::Masquerade } else { Binding::Bridge };
        let mut config = machine(binding, role);
        config.name = name;
        config.cluster.endpoint.host = host;
        config.labels.insert("pool".to_owned(), value);
        config.service_address = config.service_address.map(|_| address.into());
        config
    }
}

proptest! {
    #[test]
    fn valid_config_round_trips_through_yaml(config in machines()) {
        let guest = Guest::fixed();
        let Ok(user_data) = render(&config, &Options::default(), &guest.secrets(&config)) else { return Ok(()) };
        prop_assert_eq!(&parse(user_data.expose())["hostname"], &config.name);
        let kubeadm = guest::file(user_data.expose(), "/run/kubeadm/kubeadm.yaml").unwrap();
        for part in kubeadm.split("\n---\n") {
            let part: serde_json::Value = serde_saphyr::from_str(part).unwrap();
            if let Some(node) = part.get("nodeRegistration") {
                prop_assert_eq!(&node["name"], &config.name);
            }
            if let Some(networking) = part.get("networking") {
                prop_assert_eq!(&networking["podSubnet"], &config.cluster.pod_cidr);
            }
        }
        prop_assert_eq!(&parse(scrubbed(&config).unwrap().expose())["hostname"], &config.name);
    }
}
