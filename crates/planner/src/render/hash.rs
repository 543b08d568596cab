//! Hashes that decide when machines and kubeadm's configuration are outdated.

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{Image, NodeConfig, Profile, PullMethod, Topology};
use serde_json::{Value, json};

use super::digest;
use crate::wanted::{Pool, Wanted};

/// Digest of all that makes a machine of this pool what it is. It is taken over the specification,
/// never over the rendered object, so that another release of the operator with other defaults
/// finds no machine outdated.
pub fn template_hash(wanted: &Wanted, pool: &Pool) -> String {
    // How the image is fetched makes no difference to a machine.
    let image = Image {
        pull_secret: None,
        ca_config_map: None,
        pull_method: PullMethod::default(),
        ..wanted.image.clone()
    };
    let mut template = json!({
        "version": wanted.version,
        "image": image,
        "machine": pool.machine,
        "placement": pool.placement,
        "network": wanted.network.machine,
    });
    // What a pool has none of is not written: machines older than this field keep their hash.
    if pool.has_devices() {
        template["devices"] = json!(pool.devices);
    }
    if pool.node != NodeConfig::default() {
        template["node"] = json!(pool.node);
    }
    if pool.role == Role::ControlPlane {
        let control_plane = &wanted.control_plane;
        template["components"] = json!([
            control_plane.api_server,
            control_plane.controller_manager,
            control_plane.scheduler,
            control_plane.etcd,
        ]);
        add_control_plane_options(wanted, &mut template);
        // What is as it always was is not written: machines older than these fields keep their hash.
        if wanted.topology != Topology::default() {
            template["topology"] = json!(wanted.topology);
        }
        if wanted.profile != Profile::default() {
            template["profile"] = json!(wanted.profile);
        }
    }
    digest(&template.to_string(), 16)
}

/// Digest of kubeadm's configuration in the guest, taken over what it is rendered from.
pub fn configuration_digest(wanted: &Wanted, endpoint: &(String, u16), names: &[String]) -> String {
    let control_plane = &wanted.control_plane;
    let mut configuration = json!({
        "version": wanted.version,
        "endpoint": endpoint,
        "certSANs": names,
        "certificateValidityPeriod": control_plane.certificate_validity_period,
        "network": wanted.network,
        "components": [
            control_plane.api_server,
            control_plane.controller_manager,
            control_plane.scheduler,
            control_plane.etcd,
        ],
    });
    add_control_plane_options(wanted, &mut configuration);
    digest(&configuration.to_string(), 16)
}

/// Unset fields are omitted, so that stored hashes stay valid.
fn add_control_plane_options(wanted: &Wanted, hashed: &mut Value) {
    let control_plane = &wanted.control_plane;
    for (key, value) in [
        ("imageRepository", json!(wanted.image_repository)),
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
