//! Renders the public documents of a guest's service account issuer.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::{labels, names};
use guestcluster_bootstrap::JWKS_PATH;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::manifests;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

/// Returns the ConfigMap's data, once the keys are known.
fn documents(desired: &Desired, observed: &Observed) -> Option<BTreeMap<String, String>> {
    // Sorted, so that it makes no difference which key signs.
    let keys: BTreeSet<_> = observed.security.keys.as_ref()?.iter().collect();
    let algorithms: BTreeSet<_> = keys.iter().filter_map(|key| key.get("alg")).collect();
    let issuer = desired.issuer()?;
    let discovery = json!({
        "issuer": issuer,
        "jwks_uri": format!("{issuer}{JWKS_PATH}"),
        // AWS's guide for self-hosted issuers has these two, which the API server's own document lacks.
        "authorization_endpoint": "urn:kubernetes:programmatic_authorization",
        "claims_supported": ["sub", "iss"],
        "response_types_supported": ["id_token"],
        "subject_types_supported": ["public"],
        "id_token_signing_alg_values_supported": algorithms,
    });
    let files = [
        ("openid-configuration", discovery),
        ("jwks", json!({ "keys": keys })),
    ];
    Some(
        files
            .map(|(name, content)| (name.to_owned(), content.to_string()))
            .into(),
    )
}

pub(crate) fn config_map(desired: &Desired, observed: &Observed, now: Timestamp) -> Option<Value> {
    let data = documents(desired, observed)?;
    Some(manifest(desired, &data, &now.to_string()))
}

/// Returns the guest's ConfigMap with its content unchanged, if it has lost its owner.
pub(crate) fn with_owner(desired: &Desired, observed: &Observed) -> Option<Value> {
    let live = observed.security.published.as_ref()?;
    let meta = &live.metadata;
    let since = meta.annotations.as_ref()?.get(labels::PUBLISHED_AT)?;
    let is_orphaned = meta.labels.as_ref()?.get(labels::CLUSTER) == Some(&desired.identity.name)
        && meta.owner_references.as_ref().is_none_or(Vec::is_empty);
    let data = live.data.as_ref().filter(|_| is_orphaned)?;
    Some(manifest(desired, data, since))
}

fn manifest(desired: &Desired, data: &BTreeMap<String, String>, since: &str) -> Value {
    let name = names::issuer(&desired.identity.name);
    let mut metadata = manifests::metadata(desired, &name, &manifests::cluster_labels(desired));
    metadata["labels"][labels::ISSUER] = json!("true");
    metadata["annotations"][labels::PUBLISHED_AT] = json!(since);
    json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data })
}

/// Returns since when the ConfigMap is known to have exactly the trusted keys.
pub(crate) fn current_since(desired: &Desired, observed: &Observed) -> Option<Timestamp> {
    let live = observed.security.published.as_ref()?;
    let (data, mut owners) = (
        live.data.as_ref()?,
        live.metadata.owner_references.iter().flatten(),
    );
    let is_current = owners.any(|owner| owner.uid == desired.identity.owner_uid())
        && documents(desired, observed)?
            .iter()
            .all(|(name, text)| data.get(name) == Some(text));
    let since = live
        .metadata
        .annotations
        .as_ref()?
        .get(labels::PUBLISHED_AT)?;
    since.parse().ok().filter(|_| is_current)
}
