//! A kubeconfig without secrets, which signs its user in with kubelogin.

use anyhow::{Context as _, Result};
use guestcluster_planner::model::desired::Identity;
use guestcluster_planner::model::resolved::ResolvedGuest;
use k8s_openapi::ByteString;
use serde_json::json;

use super::merge::Access;

/// The scopes that providers commonly want for a claim.
const SCOPES: [(&str, &str); 3] = [
    ("email", "email"),
    ("name", "profile"),
    ("preferred_username", "profile"),
];

pub(super) fn access(cluster: &ResolvedGuest, scopes: &[String]) -> Result<Access> {
    let Identity {
        name,
        namespace,
        uid,
        ..
    } = Identity::of(cluster);
    let oidc = cluster.running.control_plane.oidc.clone();
    let oidc = oidc.with_context(|| {
        format!("GuestCluster {name} has no OIDC provider: set spec.controlPlane.oidc")
    })?;
    let server = cluster.status.clone().and_then(|status| {
        status
            .endpoint
            .zip(status.credentials?.certificate_authority)
    });
    let (endpoint, ca) = server.with_context(|| {
        format!("GuestCluster {name} has no endpoint or CA yet: see `kubectl guestcluster describe {name}`")
    })?;
    let encode = |pem: String| json!(ByteString(pem.into_bytes()));
    let implied = SCOPES
        .iter()
        .filter(|(claim, _)| oidc.username_claim.as_deref() == Some(claim));
    let scopes = implied
        .map(|(_, scope)| *scope)
        .chain(scopes.iter().map(String::as_str));
    // Each value is joined to its flag, so that none can be read as another flag.
    let mut args = vec![
        "oidc-login".to_owned(),
        "get-token".to_owned(),
        format!("--oidc-issuer-url={}", oidc.issuer_url),
        format!("--oidc-client-id={}", oidc.client_id),
    ];
    args.extend(scopes.map(|scope| format!("--oidc-extra-scope={scope}")));
    // Users may edit the arguments, so other settings get entries of their own.
    let uid = format!("{uid}/{}", args[2..].concat());
    if let Some(ca) = oidc.ca.map(encode) {
        args.push(format!(
            "--certificate-authority-data={}",
            ca.as_str().unwrap_or_default()
        ));
    }
    Ok(Access {
        name: format!("{namespace}/{name}/oidc"),
        uid,
        cluster: json!({ "server": format!("https://{endpoint}"), "certificate-authority-data": encode(ca) }),
        user: json!({ "exec": {
            "apiVersion": "client.authentication.k8s.io/v1",
            "command": "kubectl",
            "args": args,
            "interactiveMode": "IfAvailable",
        }}),
    })
}

#[cfg(test)]
mod tests {
    use guestcluster_api::spec::GuestCluster;

    use super::*;
    use crate::kubeconfig::text::Text;

    #[test]
    fn merges_again_after_a_rotation() {
        let oidc = json!({ "issuerURL": "https://id.example", "clientID": "a b", "usernameClaim": "email" });
        let mut text = Text::parse("kind: Config\n".to_owned()).unwrap();
        for ca in ["old", "new"] {
            let spec = serde_json::from_value(json!({ "controlPlane": { "oidc": oidc } })).unwrap();
            let mut cluster = GuestCluster::new("prod", spec);
            assert!(access(&ResolvedGuest::new(cluster.clone()), &[]).is_err());
            let status = cluster.status.get_or_insert_default();
            status.endpoint = Some("192.0.2.1:6443".to_owned());
            status
                .credentials
                .get_or_insert_default()
                .certificate_authority = Some(ca.to_owned());
            access(&ResolvedGuest::new(cluster), &[])
                .unwrap()
                .merge(&mut text, &[])
                .unwrap();
        }
        let (users, clusters) = (&text.value["users"], &text.value["clusters"]);
        assert!(users[1].is_null() && clusters[1].is_null());
        assert_eq!(clusters[0]["cluster"]["certificate-authority-data"], "bmV3");
        assert_eq!(users[0]["user"]["exec"]["args"][3], "--oidc-client-id=a b");
        assert_eq!(
            users[0]["user"]["exec"]["args"][4],
            "--oidc-extra-scope=email"
        );
    }
}
