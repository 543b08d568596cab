//! Maps a pool's node and API server settings to bootstrap options.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{self, Oidc, Proxy};
use guestcluster_bootstrap::{ApiServerOptions, KubeletOptions, NodeFile, Options};
use sha2::{Digest, Sha256};

use crate::model::desired::{Desired, Pool};
use crate::model::digest::digest;
use crate::model::revision::staged::Staged;

/// Returns the options that follow from the spec. The caller adds files from Secrets and
/// ConfigMaps, and the encryption key.
pub fn bootstrap_options(desired: &Desired, pool: &Pool, endpoint_host: Option<&str>) -> Options {
    let node = pool.node.merged();
    let files = inline_files(desired, pool.role, &node.files, &node.pre_kubeadm_commands);
    let mirrors = node.registry_mirrors.into_iter();
    let proxy = node
        .proxy
        .map(|proxy| proxy_variables(desired, proxy, endpoint_host));
    Options {
        ssh_authorized_keys: node.ssh_authorized_keys,
        files,
        pre_kubeadm_commands: node.pre_kubeadm_commands,
        post_kubeadm_commands: node.post_kubeadm_commands,
        registry_mirrors: mirrors
            .map(|mirror| (mirror.registry, mirror.endpoints))
            .collect(),
        trusted_cas: node.trusted_cas,
        proxy: proxy.unwrap_or_default(),
        ntp_servers: node.ntp_servers,
        image_repository: desired.image_repository.clone(),
        kubelet: KubeletOptions {
            reserve_for: (pool.role == Role::Worker).then(|| pool.size()),
            max_pods: node.kubelet.max_pods,
            kube_reserved: node.kubelet.kube_reserved,
            system_reserved: node.kubelet.system_reserved,
            eviction_hard: node.kubelet.eviction_hard,
            extra_args: node.kubelet.extra_args,
            hardened: desired.security.hardened,
            requests_certificate: desired.security.effective_kubelet_certificates().is_some(),
        },
        api_server: match pool.role {
            Role::ControlPlane => api_server(desired),
            Role::Worker => ApiServerOptions::default(),
        },
        skip_kube_proxy: !desired.kube_proxy,
        cluster_ip_probe: None,
        snapshot_server: None,
        snapshot_gate: None,
        other_generation: None,
        secondary_networks: pool
            .machine
            .networks
            .iter()
            .map(|network| network.name.clone())
            .collect(),
        vip: desired
            .endpoint()
            .vip
            .clone()
            .filter(|_| pool.role == Role::ControlPlane),
        require_matching_kubeadm: false,
        waits_for_turn: false,
        kubeadm_timeout_seconds: Some(desired.kubeadm_timeout.as_secs()),
    }
}

fn inline_files(
    desired: &Desired,
    role: Role,
    files: &[spec::NodeFile],
    commands: &[String],
) -> Vec<NodeFile> {
    let inline = |file: &spec::NodeFile| Some(node_file(file, file.content.clone()?.into_bytes()));
    let mut all: Vec<_> = files.iter().filter_map(inline).collect();
    if role == Role::ControlPlane {
        all.extend(super::mounts::patches(
            &desired.control_plane,
            files,
            commands,
        ));
    }
    all
}

/// Combines a file from the spec with its content.
pub fn node_file(file: &spec::NodeFile, content: Vec<u8>) -> NodeFile {
    let default = default_mode(file.secret_key_ref.is_some());
    NodeFile::new(
        &file.path,
        file.permissions.as_deref().unwrap_or(default),
        content,
    )
}

/// Returns the digest of those `files` that the pool takes from Secrets and ConfigMaps, if it has any.
pub fn files_digest(pool: &Pool, files: &[NodeFile]) -> Option<String> {
    let mut sources = pool.node.merged().files;
    sources.retain(|source| source.content.is_none());
    let copies = files
        .iter()
        .filter(|file| sources.iter().any(|source| source.path == file.path));
    let hashes: BTreeMap<_, _> = copies
        .map(|file| (&file.path, Sha256::digest(&*file.content).to_vec()))
        .collect();
    (!hashes.is_empty()).then(|| digest(&serde_json::json!(hashes).to_string(), 8))
}

pub(super) const fn default_mode(is_secret: bool) -> &'static str {
    if is_secret { "0600" } else { "0644" }
}

fn proxy_variables(
    desired: &Desired,
    proxy: Proxy,
    endpoint_host: Option<&str>,
) -> BTreeMap<String, String> {
    let network = &desired.network;
    let domain = format!(".{}", network.dns_domain);
    let mut direct = vec![
        "localhost",
        "127.0.0.1",
        ".svc",
        &domain,
        &network.pod_cidr,
        &network.service_cidr,
    ];
    direct.extend(endpoint_host);
    direct.extend(proxy.no_proxy.iter().map(String::as_str));
    present([
        ("NO_PROXY", Some(direct.join(","))),
        ("HTTP_PROXY", proxy.http_proxy),
        ("HTTPS_PROXY", proxy.https_proxy),
    ])
}

fn api_server(desired: &Desired) -> ApiServerOptions {
    let (control_plane, security) = (&desired.control_plane, &desired.security);
    let (oidc, spec) = (control_plane.oidc.as_ref(), &desired.source.spec);
    // Tokens from before a guest got its issuer stay valid.
    let default = format!(
        "https://kubernetes.default.svc.{}",
        desired.network.dns_domain
    );
    let (issuer, other_issuer) = match desired.issuer() {
        Some(own) if own == default => (Some(own), None),
        Some(own) if Staged::Issuer.is_used(spec) => (Some(own), Some(default)),
        own => (None, own),
    };
    ApiServerOptions {
        audit_policy: control_plane.audit.clone().map(|audit| audit.policy),
        audit_webhook: control_plane.audit_webhook.clone().map(|mut webhook| {
            webhook.url = desired.expand_url(&webhook.url);
            webhook
        }),
        oidc_args: oidc.cloned().map_or_default(oidc_args),
        oidc_ca: oidc.and_then(|oidc| oidc.ca.clone()),
        encryption_at_rest: control_plane.encrypts(),
        only_decrypts: Staged::Encryption.is_accepted_only(spec),
        encryption_key: None,
        decryption_keys: Vec::new(),
        hardened: security.hardened,
        verifies_kubelets: Staged::Kubelets.is_used(spec),
        issuer,
        other_issuer,
        is_only_server: desired.control_plane_size() == 1,
    }
}

fn oidc_args(oidc: Oidc) -> BTreeMap<String, String> {
    present([
        ("oidc-issuer-url", Some(oidc.issuer_url)),
        ("oidc-client-id", Some(oidc.client_id)),
        ("oidc-username-claim", oidc.username_claim),
        ("oidc-username-prefix", oidc.username_prefix),
        ("oidc-groups-claim", oidc.groups_claim),
        (
            "oidc-groups-prefix",
            oidc.groups_prefix.filter(|own| !own.is_empty()),
        ),
    ])
}

fn present<const N: usize>(entries: [(&str, Option<String>); N]) -> BTreeMap<String, String> {
    let entries = entries.into_iter();
    entries
        .filter_map(|(name, value)| Some((name.to_owned(), value?)))
        .collect()
}
