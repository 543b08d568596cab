//! Hashes that decide when machines and kubeadm's configuration are outdated.

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{Image, NodeConfig, Profile, PullMethod, Topology};
use serde_json::{Value, json};

use super::digest;
use crate::desired::{Desired, Pool};

/// Returns the hash of a pool's machine template. It covers the spec rather than the rendered
/// objects, so that an operator upgrade with new defaults triggers no rollout.
pub fn template_hash(desired: &Desired, pool: &Pool) -> String {
    // How the image is fetched makes no difference to a machine.
    let image = Image {
        pull_secret: None,
        ca_config_map: None,
        pull_method: PullMethod::default(),
        ..desired.image.clone()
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
    if pool.node != NodeConfig::default() {
        template["node"] = json!(pool.node);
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
    digest(&template.to_string(), 16)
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
        "network": desired.network,
        "components": [
            control_plane.api_server,
            control_plane.controller_manager,
            control_plane.scheduler,
            control_plane.etcd,
        ],
    });
    add_control_plane_options(desired, &mut configuration);
    digest(&configuration.to_string(), 16)
}

/// Unset fields are omitted, so that stored hashes stay valid.
fn add_control_plane_options(desired: &Desired, hashed: &mut Value) {
    let control_plane = &desired.control_plane;
    for (key, value) in [
        ("imageRepository", json!(desired.image_repository)),
        ("audit", json!(control_plane.audit)),
        ("oidc", json!(control_plane.oidc)),
        (
            "encryptionAtRest",
            json!(control_plane.encryption_at_rest.then_some(true)),
        ),
    ] {
        if !value.is_null() {
            hashed[key] = value;
        }
    }
}
