//! Finds settings that an import drops, by comparing the input with a re-export.

use std::fmt;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::GuestCluster;
use serde_json::Value;

use super::normalize::{Note, normalize};
use super::value::{quantity, text};
use super::workers;
use crate::export::{ApiVersion, Options, export};
use crate::spec_diff;

/// A setting that was not imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unread {
    /// Kind and name of the object.
    pub object: String,
    /// JSON pointer to the field; empty for the whole object.
    pub path: String,
    /// The explanation.
    pub why: String,
}

impl fmt::Display for Unread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.object, self.path, self.why)
    }
}

/// Compares the manifests with an export of the imported GuestCluster.
pub(super) fn find(given: &[Value], cluster: &GuestCluster) -> Vec<Unread> {
    let is_cluster = |object: &&Value| object["kind"] == "Cluster";
    let version = given
        .iter()
        .find(is_cluster)
        .map(|object| &object["apiVersion"]);
    let is_v1beta1 = version.and_then(Value::as_str) == Some("cluster.x-k8s.io/v1beta1");
    let options = Options {
        api_version: if is_v1beta1 {
            ApiVersion::V1Beta1
        } else {
            ApiVersion::V1Beta2
        },
        cas: None,
    };
    let reexported = match export(cluster, &options) {
        Ok(export) => export.objects,
        Err(error) => {
            return vec![Unread {
                object: "Cluster".to_owned(),
                path: String::new(),
                why: format!(
                    "cannot check for dropped settings because the imported spec is invalid: {error}"
                ),
            }];
        }
    };
    let mut list = Vec::new();
    for object in given {
        for pool in pools_of(given, object) {
            let counterpart = reexported.iter().find(|other| {
                other["kind"] == object["kind"] && pools_of(&reexported, other).contains(&pool)
            });
            let role = if pool.is_empty() {
                Role::ControlPlane
            } else {
                Role::Worker
            };
            for unread in compare(object, role, counterpart) {
                if !list.contains(&unread) {
                    list.push(unread);
                }
            }
        }
    }
    list
}

/// The worker pools that an object belongs to. An empty name stands for the cluster or its control plane.
fn pools_of(all: &[Value], object: &Value) -> Vec<String> {
    let kind = text(object, "/kind").unwrap_or_default();
    let name = text(object, "/metadata/name").unwrap_or_default();
    let of_kind = |kind: &'static str| all.iter().filter(move |item| item["kind"] == kind);
    let none = Value::Null;
    let cluster = of_kind("Cluster").next().unwrap_or(&none);
    match kind.as_str() {
        "KubevirtMachineTemplate" | "KubeadmConfigTemplate" => {
            let refers = |deployment: &&Value| {
                let spec = &deployment["spec"]["template"]["spec"];
                [&spec["infrastructureRef"], &spec["bootstrap"]["configRef"]]
                    .iter()
                    .any(|reference| reference["kind"] == *kind && reference["name"] == *name)
            };
            let owners = of_kind("MachineDeployment").filter(refers);
            let mut pools: Vec<_> = owners.map(|owner| workers::name(cluster, owner)).collect();
            let is_control_plane = of_kind("KubeadmControlPlane").any(|plane| {
                let machines = &plane["spec"]["machineTemplate"];
                let reference = &machines.get("spec").unwrap_or(machines)["infrastructureRef"];
                reference["kind"] == *kind && reference["name"] == *name
            });
            if is_control_plane || pools.is_empty() {
                pools.push(String::new());
            }
            pools
        }
        "MachineDeployment" | "MachineHealthCheck" => vec![workers::name(cluster, object)],
        _ => vec![String::new()],
    }
}

fn compare(object: &Value, role: Role, exported: Option<&Value>) -> Vec<Unread> {
    let field_text = |path: &str| text(object, path).unwrap_or_default();
    let notes = if let Some(exported) = exported {
        let mut object = object.clone();
        let mut notes = normalize(&mut object, role);
        notes.extend(missing("/spec", &object["spec"], &exported["spec"]));
        notes.sort();
        notes
    } else {
        vec![(
            String::new(),
            "a GuestCluster has no equivalent of this object".to_owned(),
        )]
    };
    let unread = |(path, reason)| Unread {
        object: format!("{} {}", field_text("/kind"), field_text("/metadata/name")),
        path,
        why: reason,
    };
    notes.into_iter().map(unread).collect()
}

/// Lists values in `given` that `exported` lacks. Lists are compared as sets.
fn missing(path: &str, given: &Value, exported: &Value) -> Vec<Note> {
    let is_same_quantity = || {
        path.contains("/resources/")
            && quantity(given).is_some_and(|item| Some(item) == quantity(exported))
    };
    // Template names contain a content hash.
    let is_name = path.ends_with("Ref/name") || path.ends_with("Ref/namespace");
    let is_name = is_name
        && !path.contains("/infraClusterSecretRef/")
        && !path.contains("/virtualMachineTemplate/");
    if given.is_null() || given == exported || is_name || is_same_quantity() {
        return Vec::new();
    }
    let not_imported = |value: &Value| format!("{} is not imported", redacted(path, value));
    let reason = match given {
        // In a VM an empty object switches something on, as in `tpm: {}`.
        Value::Object(fields)
            if fields.is_empty() && exported.is_null() && path.contains("/domain/") =>
        {
            not_imported(given)
        }
        Value::Object(fields) => {
            let diff_field = |(key, value): (&String, _)| {
                missing(
                    &format!("{path}/{}", spec_diff::escape(key)),
                    value,
                    &exported[key],
                )
            };
            return fields.iter().flat_map(diff_field).collect();
        }
        Value::Array(entries) => {
            let others = || exported.as_array().into_iter().flatten();
            let is_lost = |entry: &&Value| {
                !entry.is_null() && others().all(|other| !missing(path, entry, other).is_empty())
            };
            let lost: Vec<_> = entries.iter().filter(is_lost).cloned().collect();
            // An empty list of taints is a setting: it removes kubeadm's.
            let drops_taints = entries.is_empty()
                && path.starts_with("/spec/kubeadmConfigSpec/")
                && path.ends_with("/taints");
            if lost.is_empty() && !drops_taints {
                return Vec::new();
            }
            not_imported(&Value::Array(lost))
        }
        _ if exported.is_null() => not_imported(given),
        _ => format!(
            "{}; a GuestCluster would have {}",
            not_imported(given),
            redacted(path, exported)
        ),
    };
    vec![(path.to_owned(), reason)]
}

/// Free-form fields that may contain passwords or tokens.
const SENSITIVE_FIELDS: [&str; 8] = [
    "accessCredentials",
    "additionalConfig",
    "bootCommands",
    "files",
    "postKubeadmCommands",
    "preKubeadmCommands",
    "users",
    "volumes",
];

/// Formats a value, showing only names for sensitive fields.
fn redacted(path: &str, value: &Value) -> String {
    if !path
        .split('/')
        .any(|field| SENSITIVE_FIELDS.contains(&field))
    {
        return value.to_string();
    }
    let name = |item: &Value| text(item, "/path").or_else(|| text(item, "/name"));
    let names = value.as_array().into_iter().flatten().filter_map(name);
    let names: Vec<_> = names.collect();
    if names.is_empty() {
        "the value".to_owned()
    } else {
        names.join(", ")
    }
}
