//! User-data for each role and binding.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

#[path = "support/guest.rs"]
mod guest;

use std::collections::BTreeMap;

use guest::{Guest, TOKEN, machine, parse};
use guestcluster_bootstrap::{Binding, MachineConfig, Options, Role, render, scrubbed};
use serde_json::Value;

/// Far below a Secret's 1 MiB, to catch content that was included by accident.
const MAX_USER_DATA_BYTES: usize = 64 * 1024;

fn roles() -> [(&'static str, Role); 3] {
    [
        (
            "init",
            Role::Init {
                etcd_disk: true,
                components: guest::components(),
            },
        ),
        (
            "join-control-plane",
            Role::JoinControlPlane { etcd_disk: false },
        ),
        ("join-worker", Role::JoinWorker),
    ]
}

#[test]
fn renders_each_role_and_binding() {
    let guest = Guest::fixed();
    for binding in [Binding::Bridge, Binding::Masquerade] {
        for (name, role) in roles() {
            let config = machine(binding, role);
            let user_data = render(&config, &Options::default(), &guest.secrets(&config)).unwrap();
            assert!(
                user_data.expose().len() < MAX_USER_DATA_BYTES,
                "{} bytes",
                user_data.expose().len()
            );
            let readable = guest::without_secrets(&guest::pretty_print(user_data.expose()));
            insta::assert_snapshot!(format!("{name}-{binding:?}").to_lowercase(), readable);
        }
    }
}

#[test]
fn converged_reserves_resources_and_skips_marking() {
    let guest = Guest::fixed();
    for (name, role) in &roles()[..2] {
        let dedicated = files(&guest, &machine(Binding::Bridge, role.clone()));
        let mut converged = files(&guest, &guest::converged(role.clone()));
        converged.retain(|path, content| dedicated.get(path) != Some(content));
        let readable: Vec<String> = converged
            .iter()
            .map(|(path, content)| format!("=== {path}\n{content}"))
            .collect();
        insta::assert_snapshot!(format!("converged-{name}"), readable.join("\n"));
    }
}

fn files(guest: &Guest, config: &MachineConfig) -> BTreeMap<String, String> {
    let user_data = render(config, &Options::default(), &guest.secrets(config)).unwrap();
    let user_data = parse(user_data.expose());
    let files = user_data["write_files"].as_array().unwrap().iter();
    let text = |file: &Value, key: &str| file[key].as_str().unwrap().to_owned();
    files
        .map(|file| (text(file, "path"), text(file, "content")))
        .collect()
}

#[test]
fn scrubbed_user_data_is_role_independent() {
    let texts: Vec<String> = roles()
        .into_iter()
        .map(|(_, role)| {
            let config = machine(Binding::Masquerade, role);
            scrubbed(&config)
                .unwrap()
                .expose()
                .replace(&config.name, "NAME")
        })
        .collect();
    assert_eq!(texts[0], texts[1]);
    assert_eq!(texts[0], texts[2]);
    insta::assert_snapshot!("scrubbed", guest::pretty_print(&texts[0]));
}

#[test]
fn x4_scrubbed_user_data_has_no_secrets() {
    let guest = Guest::fixed();
    for (_, role) in roles() {
        let config = machine(Binding::Masquerade, role);
        let before = render(&config, &Options::default(), &guest.secrets(&config)).unwrap();
        assert!(before.expose().contains(TOKEN));
        let after = scrubbed(&config).unwrap();
        for secret in guest::secret_lines() {
            assert!(!after.expose().contains(&secret), "{secret} is left");
        }
    }
}

#[test]
fn worker_gets_no_private_key() {
    let guest = Guest::fixed();
    let config = machine(Binding::Bridge, Role::JoinWorker);
    let user_data = render(&config, &Options::default(), &guest.secrets(&config)).unwrap();
    assert!(!user_data.expose().contains("PRIVATE KEY"));
}

#[test]
fn secret_files_are_root_only() {
    let guest = Guest::fixed();
    for (_, role) in roles() {
        let config = machine(Binding::Bridge, role);
        let user_data = render(&config, &Options::default(), &guest.secrets(&config)).unwrap();
        for file in parse(user_data.expose())["write_files"].as_array().unwrap() {
            let content = file["content"].as_str().unwrap();
            let secret = guest::secret_lines()
                .iter()
                .any(|secret| content.contains(secret));
            let expected = if secret { "0600" } else { "0644" };
            assert_eq!(file["permissions"], expected, "{}", file["path"]);
            assert_eq!(file["owner"], "root:root", "{}", file["path"]);
        }
    }
}

#[test]
fn no_user_is_added() {
    let guest = Guest::fixed();
    let config = machine(Binding::Bridge, Role::JoinWorker);
    let user_data = parse(
        render(&config, &Options::default(), &guest.secrets(&config))
            .unwrap()
            .expose(),
    );
    for key in ["users", "ssh_authorized_keys", "chpasswd", "password"] {
        assert!(user_data.get(key).is_none(), "{key}");
    }
}

#[test]
fn rendering_is_deterministic() {
    let guest = Guest::fixed();
    let config = machine(Binding::Masquerade, roles()[0].1.clone());
    let once = render(&config, &Options::default(), &guest.secrets(&config)).unwrap();
    let twice = render(&config, &Options::default(), &guest.secrets(&config)).unwrap();
    assert_eq!(once.expose(), twice.expose());
}

#[test]
fn debug_output_shows_no_secret() {
    let guest = Guest::fixed();
    let config = machine(Binding::Bridge, Role::JoinControlPlane { etcd_disk: true });
    let secrets = guest.secrets(&config);
    let user_data = render(&config, &Options::default(), &secrets).unwrap();
    let shown = format!("{secrets:?} {user_data:?} {:?}", user_data.to_secret());
    for secret in guest::secret_lines() {
        assert!(!shown.contains(&secret), "{shown}");
    }
}

#[test]
fn control_plane_kubelets_use_their_own_api_server_in_every_version() {
    for (version, gate) in [("v1.31.0", true), ("v1.32.9", true), ("v1.33.0", false)] {
        let mut cluster = machine(Binding::Bridge, Role::JoinWorker).cluster;
        cluster.version = version.parse().unwrap();
        let text = guestcluster_bootstrap::cluster_configuration(
            &cluster,
            &guest::components(),
            &Options::default(),
        );
        let text = text.unwrap();
        assert_eq!(
            text.contains(r#""ControlPlaneKubeletLocalMode": true"#),
            gate,
            "{text}"
        );
    }
}
