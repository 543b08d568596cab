//! Turns API server flags and their inline files into `audit` and `oidc`.

use guestcluster_api::spec::{Audit, ControlPlane, Oidc};
use guestcluster_bootstrap::ApiServerOptions;
use serde_json::{Map, Value};

use super::node::take;

pub(super) fn read(plane: &mut ControlPlane) {
    plane.audit = audit(plane);
    plane.oidc = oidc(plane);
}

fn audit(plane: &mut ControlPlane) -> Option<Audit> {
    let flags = &mut plane.api_server.extra_args;
    let parse = |text: &str| serde_saphyr::from_str::<Map<String, Value>>(text).ok();
    let mut policy = take(
        &mut plane.node.files,
        flags.get("audit-policy-file")?,
        parse,
    )?;
    policy.retain(|key, _| key != "apiVersion" && key != "kind");
    let implied = ApiServerOptions {
        audit_policy: Some(Map::new()),
        ..ApiServerOptions::default()
    }
    .args();
    flags.retain(|name, value| {
        implied
            .get(name)
            .is_none_or(|default| default != value && !value.starts_with('/'))
    });
    Some(Audit { policy })
}

fn oidc(plane: &mut ControlPlane) -> Option<Oidc> {
    let mut flags = plane.api_server.extra_args.clone();
    let mut flag = |name: &str| {
        flags
            .remove(&format!("oidc-{name}"))
            .filter(|value| !value.is_empty())
    };
    let oidc = Oidc {
        issuer_url: flag("issuer-url")?,
        client_id: flag("client-id")?,
        username_claim: flag("username-claim"),
        username_prefix: flag("username-prefix"),
        groups_claim: flag("groups-claim"),
        groups_prefix: flag("groups-prefix"),
        ca: match flag("ca-file") {
            // The file stays: it may be in the machine's trust store as well.
            Some(path) if !path.ends_with("/pki/oidc-ca.crt") => Some(
                plane
                    .node
                    .files
                    .iter()
                    .find(|file| file.path == path)?
                    .content
                    .clone()?,
            ),
            Some(path) => Some(take(&mut plane.node.files, &path, |pem| {
                Some(pem.to_owned())
            })?),
            None => None,
        },
    };
    plane.api_server.extra_args = flags;
    Some(oidc)
}
