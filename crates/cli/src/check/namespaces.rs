//! Checks the namespaces that hold guests.

use guestcluster_api::labels::GUESTS_NAMESPACE;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::finding::{Outcome, Unknown, names};
use super::snapshot::{Read, Snapshot};

/// OVN-Kubernetes requires this label, with any value, on a namespace with a primary UDN.
const PRIMARY_UDN: &str = "k8s.ovn.org/primary-user-defined-network";
pub const ALLOW_LAUNCHERS: &str = "set the namespace label pod-security.kubernetes.io/enforce=baseline, or \
                                   spec.configuration.seccompConfiguration of the KubeVirt object";

pub fn label(cluster: &Snapshot, requested: Option<&str>) -> Read<Outcome> {
    let namespaces = cluster.namespaces.as_ref()?;
    let name = requested.unwrap_or("NAME");
    let label = format!("kubectl label --overwrite namespace {name} {GUESTS_NAMESPACE}=true");
    let Some(namespace) = namespaces.first() else {
        let fix = format!("run `kubectl create namespace {name} && {label}`");
        return Ok(match requested {
            Some(_) => Outcome::fail(format!("namespace {name} does not exist"), fix),
            None => Outcome::warn("no namespace is labelled for guests", fix),
        });
    };
    let value = namespace.labels().get(GUESTS_NAMESPACE);
    Ok(if value.is_some_and(|value| value == "true") {
        Outcome::pass(format!("labelled for guests: {}", names(namespaces)))
    } else {
        Outcome::fail(
            format!("namespace {name} is not labelled for guests"),
            format!("if it holds nothing but guests, run `{label}`"),
        )
    })
}

pub fn primary_network(cluster: &Snapshot) -> Read<Outcome> {
    let namespaces = cluster.namespaces.as_ref()?;
    if namespaces.is_empty() {
        return Err(Unknown::new(
            "no namespace to check",
            "resolve the `namespace` finding first",
        ));
    }
    let isolated: Vec<_> = namespaces
        .iter()
        .filter(|namespace| namespace.labels().contains_key(PRIMARY_UDN))
        .collect();
    if isolated.is_empty() {
        return Ok(Outcome::pass("guests use the default pod network"));
    }
    Ok(Outcome::fail(
        format!(
            "the OVN-Kubernetes primary user-defined network of {} ignores the operator's \
             EndpointSlices",
            names(isolated)
        ),
        format!("put guests in a namespace created without the label {PRIMARY_UDN}"),
    ))
}

pub fn pod_security(cluster: &Snapshot) -> Read<Outcome> {
    const LEVEL: &str = "pod-security.kubernetes.io/enforce";
    let mut restricted: Vec<_> = cluster.namespaces.as_ref()?.iter().collect();
    restricted.retain(|namespace| {
        namespace
            .labels()
            .get(LEVEL)
            .is_some_and(|level| level == "restricted")
    });
    if restricted.is_empty() {
        return Ok(Outcome::pass("no guest namespace is labelled restricted"));
    }
    Ok(if launcher_seccomp(cluster)?.is_null() {
        let names = names(restricted);
        let message = format!("the level restricted rejects every launcher Pod in {names}");
        Outcome::fail(message, ALLOW_LAUNCHERS)
    } else {
        Outcome::pass("launcher Pods have a seccomp profile")
    })
}

/// Launcher Pods have no seccomp profile unless KubeVirt is given one.
pub fn launcher_seccomp(cluster: &Snapshot) -> Read<Value> {
    let seccomp =
        &super::hosts::kubevirt(cluster)?["spec"]["configuration"]["seccompConfiguration"];
    let profile = &seccomp["virtualMachineInstanceProfile"]["customProfile"];
    Ok(match profile["localhostProfile"].as_str() {
        Some(file) => json!({ "type": "Localhost", "localhostProfile": file }),
        None if profile["runtimeDefaultProfile"] == true => json!({ "type": "RuntimeDefault" }),
        None => Value::Null,
    })
}

/// CSI controllers and autoscalers need the infrastructure's API server.
pub fn api_access(cluster: &Snapshot) -> Read<Outcome> {
    const LABEL: &str = "policy.cozystack.io/allow-to-apiserver";
    let mut closed: Vec<_> = cluster.namespaces.as_ref()?.iter().collect();
    closed.retain(|namespace| {
        namespace
            .labels()
            .keys()
            .any(|key| key.starts_with("tenant.cozystack.io/"))
    });
    if closed.is_empty() || cluster.helper_pod()?["metadata"]["labels"][LABEL] == "true" {
        return Ok(Outcome::pass(
            "no known policy keeps helper Pods from the API server",
        ));
    }
    let outcome = Outcome::warn(
        format!(
            "in {}, volumes and autoscaling need the Pod label {LABEL}",
            names(closed)
        ),
        "add it to the chart value helperPods.labels",
    );
    Ok(outcome.value("helperPods.labels", json!({ LABEL: "true" })))
}
