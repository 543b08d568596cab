//! The security settings of the manifest.

use clap::Args;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::store::NamespacedName;
use serde_json::{Value, json};

#[derive(Args)]
pub(super) struct Security {
    /// Leave out `security.hardened`. With --class, the class decides.
    #[arg(long, conflicts_with = "class")]
    no_hardening: bool,
    /// HTTPS URL of the guest's service account issuer. It cannot be set later.
    #[arg(long, value_name = "URL")]
    service_account_issuer: Option<String>,
    /// HTTPS URL of the OIDC provider that people sign in with.
    #[arg(long, value_name = "URL", requires = "oidc_client_id")]
    oidc_issuer_url: Option<String>,
    /// The guest's client ID at that provider.
    #[arg(long, value_name = "ID", requires = "oidc_issuer_url")]
    oidc_client_id: Option<String>,
    /// Grant a ClusterRole to a group of the provider. Repeatable.
    #[arg(long, value_name = "GROUP=ROLE", value_parser = binding)]
    bind_group: Vec<Value>,
}

impl Security {
    /// Returns whether neither a class nor a flag overrides the default.
    pub(super) fn hardens(&self, spec: &Value) -> bool {
        spec["classRef"]["name"].is_null() && !self.no_hardening
    }

    /// Sets the fields of `spec`. Those that do not apply are null.
    pub(super) fn add_to(&self, spec: &mut Value) {
        let on = self.hardens(spec).then_some(true);
        spec["security"] = json!({
            "hardened": on,
            "serviceAccountIssuer": self.service_account_issuer,
            "groupBindings": self.bind_group,
        });
        if let Some(url) = &self.oidc_issuer_url {
            // Without a prefix, the provider could name a group system:masters.
            spec["controlPlane"]["oidc"] = json!({
                "issuerURL": url, "clientID": self.oidc_client_id, "groupsClaim": "groups", "groupsPrefix": "oidc:",
            });
        }
    }
}

/// Replaces the defaults with an existing guest's settings, and returns a note on that.
///
/// Group bindings are not kept, because leaving out a `--bind-group` must revoke it.
pub(super) fn keep(guest: &ResolvedGuest, spec: &mut Value) -> String {
    let own = json!(*guest.running);
    for (section, field) in [
        ("security", "hardened"),
        ("security", "networkPolicies"),
        ("security", "kubeletCertificates"),
        ("loadBalancers", "fixedAddresses"),
        ("controlPlane", "encryptionAtRest"),
    ] {
        spec[section][field] = own[section][field].clone();
    }
    let (security, issuer) = (
        &guest.running.security,
        &mut spec["security"]["serviceAccountIssuer"],
    );
    if issuer.is_null() {
        *issuer = json!(security.service_account_issuer);
    }
    format!(
        "GuestCluster {} exists, so the manifest keeps its security settings (hardened: {}, networkPolicies: {})",
        NamespacedName::of(guest),
        security.hardened,
        security
            .network_policies
            .map_or("unset".to_owned(), |on| on.to_string())
    )
}

fn binding(text: &str) -> Result<Value, &'static str> {
    let (group, role) = text
        .rsplit_once('=')
        .ok_or("expected a binding such as developers=edit")?;
    Ok(json!({ "group": group, "clusterRole": role }))
}
