//! Extends CAPK's CRDs to Cluster API's provider contract v1beta2.

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

/// The CRD label with which Cluster API reads a kind by the contract v1beta2.
pub const LABEL: &str = "cluster.x-k8s.io/v1beta2";
/// Selects the Lease of CAPK's controller, which does not serve that contract.
pub const CAPK_LEASE: &str = "metadata.name=controller-leader-election-capk";
/// How often the provider looks for a change of the CRDs, in seconds.
pub const POLL_SECONDS: u64 = 5;

/// Adds the contract's fields and label to one of CAPK's CRDs. CAPK can still write its own status.
pub fn declare_v1beta2(crd: &mut Value) {
    crd["metadata"]["labels"][LABEL] = json!("v1alpha1");
    let kind = crd["spec"]["names"]["kind"].clone();
    let version = &mut crd["spec"]["versions"][0];
    let fields = &mut version["schema"]["openAPIV3Schema"]["properties"];
    let strings = json!({ "type": "object", "additionalProperties": { "type": "string" } });
    if kind == "KubevirtCluster" || kind == "KubevirtMachine" {
        let status = &mut fields["status"]["properties"];
        status["initialization"] = object(&json!({ "provisioned": { "type": "boolean" } }));
        // `reason` and `message` stay optional, because a paused object keeps its older conditions.
        let condition = &mut status["conditions"]["items"]["properties"];
        condition["observedGeneration"] =
            json!({ "type": "integer", "format": "int64", "minimum": 0 });
        condition["message"] = json!({ "type": "string", "maxLength": 32768 });
    } else {
        let metadata = &mut fields["spec"]["properties"]["template"]["properties"]["metadata"];
        if metadata.is_null() {
            *metadata = object(&json!({ "labels": strings, "annotations": strings }));
        }
    }
    if kind == "KubevirtCluster" {
        let mut domain = object(&json!({
            "name": { "type": "string", "minLength": 1, "maxLength": 256 },
            "controlPlane": { "type": "boolean" },
            "attributes": strings,
        }));
        domain["required"] = json!(["name"]);
        fields["status"]["properties"]["failureDomains"] =
            json!({ "type": "array", "items": domain });
    } else if kind == "KubevirtMachineTemplate" && fields["status"].is_null() {
        let capacity = json!({ "type": "object", "additionalProperties": { "x-kubernetes-int-or-string": true } });
        fields["status"] = object(&json!({ "capacity": capacity }));
        version["subresources"] = json!({ "status": {} });
    }
}

fn object(properties: &Value) -> Value {
    json!({ "type": "object", "properties": properties })
}

/// Describes CAPK's Lease and its holder, unless the Lease is released or expired.
pub fn active_holder(lease: &Lease, now: Timestamp) -> Option<String> {
    let spec = lease.spec.as_ref()?;
    let holder = spec
        .holder_identity
        .as_deref()
        .filter(|holder| !holder.is_empty())?;
    let duration = SignedDuration::from_secs(spec.lease_duration_seconds.unwrap_or(15).into());
    let namespace = lease.metadata.namespace.as_deref().unwrap_or_default();
    (now.duration_since(spec.renew_time.as_ref()?.0) < duration)
        .then(|| format!("Lease {namespace}/controller-leader-election-capk held by {holder}"))
}
