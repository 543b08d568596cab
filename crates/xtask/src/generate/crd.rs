//! Generates the CRDs as plain manifests and as chart templates.

use anyhow::{Context, Result};
use guestcluster_api::{GuestCluster, HostMaintenance};
use kube::CustomResourceExt;
use serde_json::{Value, json};

const HEADER: &str = "# Written by `cargo xtask gen` from crates/api; do not edit.\n";

/// Returns the GuestCluster CRD.
pub fn guest_cluster() -> Result<Value> {
    serde_json::to_value(GuestCluster::crd()).context("serialize the GuestCluster CRD")
}

/// Returns the HostMaintenance CRD.
pub fn host_maintenance() -> Result<Value> {
    serde_json::to_value(HostMaintenance::crd()).context("serialize the HostMaintenance CRD")
}

/// Renders a CRD as a plain manifest.
pub fn plain(crd: &Value) -> Result<String> {
    Ok(format!("{HEADER}{}", yaml(crd)?))
}

/// Renders a CRD as a chart template, because Helm never upgrades files in `crds/`. The `keep`
/// policy stops an uninstall from deleting every guest.
pub fn chart_template(crd: &Value) -> Result<String> {
    let mut crd = crd.clone();
    crd["metadata"]["annotations"] = json!({ "helm.sh/resource-policy": "keep" });
    Ok(format!(
        "{HEADER}{{{{- if .Values.crds.install }}}}\n{}{{{{- end }}}}\n",
        yaml(&crd)?
    ))
}

/// Serializes YAML without folding lines, so messages can be found with `grep`.
pub fn yaml(value: &Value) -> Result<String> {
    let options = serde_saphyr::ser_options! { prefer_block_scalars: false };
    serde_saphyr::to_string_with_options(value, options).context("write YAML")
}
