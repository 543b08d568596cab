//! The security settings of a new guest.

use clap::Args;
use serde_json::{Value, json};

#[derive(Args)]
pub(super) struct Security {
    /// Leave out the hardening, the enforcement of NetworkPolicies and fixed addresses. With --class,
    /// the class decides.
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
    /// Sets the fields of `spec`. Those that do not apply are null.
    pub(super) fn add_to(&self, spec: &mut Value) {
        let on = (spec["classRef"]["name"].is_null() && !self.no_hardening).then_some(true);
        spec["security"] = json!({
            "hardened": on,
            "networkPolicies": on,
            "serviceAccountIssuer": self.service_account_issuer,
            "groupBindings": self.bind_group,
        });
        spec["loadBalancers"]["fixedAddresses"] = json!(on);
        if let Some(url) = &self.oidc_issuer_url {
            // Without a prefix, the provider could name a group system:masters.
            spec["controlPlane"]["oidc"] = json!({
                "issuerURL": url, "clientID": self.oidc_client_id, "groupsClaim": "groups", "groupsPrefix": "oidc:",
            });
        }
    }
}

fn binding(text: &str) -> Result<Value, &'static str> {
    let (group, role) = text
        .rsplit_once('=')
        .ok_or("expected a binding such as developers=edit")?;
    Ok(json!({ "group": group, "clusterRole": role }))
}
