//! What a GuestCluster cannot say of manifests: what they say beyond its own export.

use std::fmt;

use guestcluster_api::GuestCluster;
use guestcluster_api::labels::Role;
use serde_json::Value;

use super::normalize::{Note, normalize};
use super::value::{quantity, text};
use super::workers;
use crate::export::{ApiVersion, Options, export};
use crate::leaves;

/// Something that was not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unread {
    /// Kind and name of the object.
    pub object: String,
    /// Path in it, as a JSON pointer; empty for the whole object.
    pub path: String,
    /// Why.
    pub why: String,
}

impl fmt::Display for Unread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.object, self.path, self.why)
    }
}

/// Compares manifests with what the GuestCluster that was read from them would be exported as.
pub(super) fn unread(given: &[Value], cluster: &GuestCluster) -> Vec<Unread> {
    let is_old = |object: &&Value| object["kind"] == "Cluster";
    let version = given
        .iter()
        .find(is_old)
        .map(|object| &object["apiVersion"]);
    let is_old = version.and_then(Value::as_str) == Some("cluster.x-k8s.io/v1beta1");
    let options = Options {
        api_version: if is_old {
            ApiVersion::V1Beta1
        } else {
            ApiVersion::V1Beta2
        },
        authorities: None,
    };
    let again = match export(cluster, &options) {
        Ok(export) => export.objects,
        Err(error) => {
            return vec![Unread {
                object: "Cluster".to_owned(),
                path: String::new(),
                why: format!(
                    "it cannot be compared, since what was read is no GuestCluster yet: {error}"
                ),
            }];
        }
    };
    let mut list = Vec::new();
    for object in given {
        for place in places(given, object) {
            let same = again.iter().find(|other| {
                other["kind"] == object["kind"] && places(&again, other).contains(&place)
            });
            let role = if place.is_empty() {
                Role::ControlPlane
            } else {
                Role::Worker
            };
            for unread in compare(object, role, same) {
                if !list.contains(&unread) {
                    list.push(unread);
                }
            }
        }
    }
    list
}

/// The worker pools that an object belongs to. An empty name stands for the cluster or its control plane.
fn places(all: &[Value], object: &Value) -> Vec<String> {
    let kind = text(object, "/kind").unwrap_or_default();
    let name = text(object, "/metadata/name").unwrap_or_default();
    let of_kind = |kind: &'static str| all.iter().filter(move |one| one["kind"] == kind);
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
    let word = |path: &str| text(object, path).unwrap_or_default();
    let notes = if let Some(exported) = exported {
        let mut object = object.clone();
        let mut notes = normalize(&mut object, role);
        notes.extend(missing("/spec", &object["spec"], &exported["spec"]));
        notes.sort();
        notes
    } else {
        vec![(
            String::new(),
            "a GuestCluster has no counterpart of this object".to_owned(),
        )]
    };
    let unread = |(path, why)| Unread {
        object: format!("{} {}", word("/kind"), word("/metadata/name")),
        path,
        why,
    };
    notes.into_iter().map(unread).collect()
}

/// What `given` says and `exported` does not. Lists are compared as sets.
fn missing(path: &str, given: &Value, exported: &Value) -> Vec<Note> {
    let is_same_quantity = || {
        path.contains("/resources/")
            && quantity(given).is_some_and(|one| Some(one) == quantity(exported))
    };
    // Names of templates are made from what they hold.
    let is_name = path.ends_with("Ref/name") || path.ends_with("Ref/namespace");
    let is_name = is_name
        && !path.contains("/infraClusterSecretRef/")
        && !path.contains("/virtualMachineTemplate/");
    if given.is_null() || given == exported || is_name || is_same_quantity() {
        return Vec::new();
    }
    let not_read = |value: &Value| format!("{} is not read", shown(path, value));
    let why = match given {
        // In a VM an empty object switches something on, as in `tpm: {}`.
        Value::Object(fields)
            if fields.is_empty() && exported.is_null() && path.contains("/domain/") =>
        {
            not_read(given)
        }
        Value::Object(fields) => {
            let of_field = |(key, value): (&String, _)| {
                missing(
                    &format!("{path}/{}", leaves::escape(key)),
                    value,
                    &exported[key],
                )
            };
            return fields.iter().flat_map(of_field).collect();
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
            not_read(&Value::Array(lost))
        }
        _ if exported.is_null() => not_read(given),
        _ => format!(
            "{}; a GuestCluster would have {}",
            not_read(given),
            shown(path, exported)
        ),
    };
    vec![(path.to_owned(), why)]
}

/// Fields with which a machine is set up, by whatever its user likes: passwords and tokens may be among that.
const SECRETIVE: [&str; 8] = [
    "accessCredentials",
    "additionalConfig",
    "bootCommands",
    "files",
    "postKubeadmCommands",
    "preKubeadmCommands",
    "users",
    "volumes",
];

/// A value as anybody may read it: of what may hold secrets nothing but names.
fn shown(path: &str, value: &Value) -> String {
    if !path.split('/').any(|field| SECRETIVE.contains(&field)) {
        return value.to_string();
    }
    let name = |one: &Value| text(one, "/path").or_else(|| text(one, "/name"));
    let names = value.as_array().into_iter().flatten().filter_map(name);
    let names: Vec<_> = names.collect();
    if names.is_empty() {
        "what it says".to_owned()
    } else {
        names.join(", ")
    }
}
