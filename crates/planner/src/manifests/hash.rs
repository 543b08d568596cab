//! Hashes that decide when machines and kubeadm's configuration are outdated.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{Image, NodeConfig, Profile, PullMethod, Topology};
use serde_json::{Value, json};

use super::{canonical, spread};
use crate::model::address;
use crate::model::desired::{Desired, Pool};
use crate::model::digest::digest;
use crate::model::observed::Observed;
use crate::model::revision::staged;

/// Returns the hash of a pool's machine template. It covers the spec rather than the rendered
/// objects, so that an operator upgrade with new defaults triggers no rollout.
pub fn template_hash(desired: &Desired, pool: &Pool) -> String {
    digest(&template(desired, pool).to_string(), 16)
}

/// Returns the hashes that an up-to-date machine may have: one for each known spelling of the
/// pool's template.
pub(crate) fn template_hashes(desired: &Desired, pool: &Pool) -> BTreeSet<String> {
    let (literal, canonical) = literal_and_canonical(desired, pool);
    let mut aliases = desired.template_aliases.clone();
    aliases.retain(|_, target| *target == canonical);
    aliases.into_keys().chain([literal, canonical]).collect()
}

/// Returns the next `status.templateAliases`. A hash cannot be canonicalized once the spec has
/// changed, so the result is kept while a VM or disk has that hash.
pub(crate) fn template_aliases(desired: &Desired, observed: &Observed) -> BTreeMap<String, String> {
    let mut aliases = desired.template_aliases.clone();
    aliases.retain(|alias, _| {
        let of_vms = observed.vms.values().map(|vm| &vm.template_hash);
        let of_disks = observed.disks.values().map(|disk| &disk.template_hash);
        of_vms.chain(of_disks).flatten().any(|hash| hash == alias)
    });
    let current = desired
        .pools
        .iter()
        .map(|pool| literal_and_canonical(desired, pool));
    aliases.extend(current.filter(|(literal, canonical)| literal != canonical));
    aliases
}

fn literal_and_canonical(desired: &Desired, pool: &Pool) -> (String, String) {
    let mut template = template(desired, pool);
    let literal = digest(&template.to_string(), 16);
    canonical::template(&mut template, &desired.identity.namespace);
    (literal, digest(&template.to_string(), 16))
}

fn template(desired: &Desired, pool: &Pool) -> Value {
    // How the image is fetched makes no difference to a machine.
    let image = Image {
        pull_secret: None,
        ca_config_map: None,
        pull_method: PullMethod::default(),
        ..desired.image_of(pool).clone()
    };
    let mut template = json!({
        "version": desired.version,
        "image": image,
        "machine": pool.machine,
        "placement": pool.placement,
        "network": desired.network.machine,
    });
    // Unset fields are omitted, so that existing machines keep their hash.
    if pool.has_devices() {
        template["devices"] = json!(pool.devices);
    }
    if let Some(mtu) = desired.network.mtu.machine {
        template["mtu"] = json!(mtu);
    }
    if let Some(cap) = spread::enforced_cap(desired) {
        template["maxPerHost"] = json!(cap);
    }
    if desired.security.hardened {
        template["hardened"] = json!(true);
    }
    if desired.security.effective_kubelet_certificates().is_some() {
        template["signedKubelet"] = json!(true);
    }
    let node = pool.node.merged();
    if node != NodeConfig::default() {
        template["node"] = json!(node);
    }
    if pool.role == Role::ControlPlane {
        let control_plane = &desired.control_plane;
        template["components"] = json!([
            control_plane.api_server,
            control_plane.controller_manager,
            control_plane.scheduler,
            control_plane.etcd,
        ]);
        add_control_plane_options(desired, &mut template);
        // Defaults are omitted for the same reason.
        if desired.topology != Topology::default() {
            template["topology"] = json!(desired.topology);
        }
        if desired.profile != Profile::default() {
            template["profile"] = json!(desired.profile);
        }
    }
    template
}

/// Returns the digest of the certificate settings, which stored template hashes do not cover.
pub(crate) fn certificate_digest(desired: &Desired) -> String {
    let sans = desired.endpoint().cert_sans.iter();
    let sans: BTreeSet<_> = sans.map(|name| address::canonical(name)).collect();
    digest(
        &json!([sans, desired.certificate_validity.as_secs()]).to_string(),
        8,
    )
}

/// Returns the digest of the inputs of kubeadm-config.
pub fn configuration_digest(
    desired: &Desired,
    endpoint: &(String, u16),
    names: &[String],
) -> String {
    let control_plane = &desired.control_plane;
    let mut configuration = json!({
        "version": desired.version,
        "endpoint": endpoint,
        "certSANs": names,
        "certificateValidityPeriod": control_plane.certificate_validity_period,
        "network": desired.network.immutable_part(),
        "components": [
            control_plane.api_server,
            control_plane.controller_manager,
            control_plane.scheduler,
            control_plane.etcd,
        ],
    });
    add_control_plane_options(desired, &mut configuration);
    if let Some(names) = staged::accepted_only(&desired.source.spec) {
        configuration["acceptsOnly"] = json!(names);
    }
    digest(&configuration.to_string(), 16)
}

/// Unset fields are omitted, so that stored hashes stay valid.
fn add_control_plane_options(desired: &Desired, hashed: &mut Value) {
    let control_plane = &desired.control_plane;
    for (key, value) in [
        ("imageRepository", json!(desired.image_repository)),
        ("audit", json!(control_plane.audit)),
        ("auditWebhook", json!(control_plane.audit_webhook)),
        ("oidc", json!(control_plane.oidc)),
        ("hardened", json!(desired.security.hardened.then_some(true))),
        (
            "kubeletCertificates",
            json!(desired.security.effective_kubelet_certificates()),
        ),
        ("issuer", json!(desired.issuer())),
        (
            "encryptionAtRest",
            json!(control_plane.encrypts().then_some(true)),
        ),
    ] {
        if !value.is_null() {
            hashed[key] = value;
        }
    }
}
