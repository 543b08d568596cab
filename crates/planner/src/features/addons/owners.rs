//! Finds the objects whose deletion would make the garbage collector delete data.
//!
//! Such an object is kept. Removing the owner references instead would not last, because their
//! controller adds them again.

use std::collections::BTreeMap;

use guestcluster_api::quoted::quote;
use serde_json::Value;

use super::guest_objects::GuestObjects;
use super::inventory::ObjectId;

/// The kinds that are never pruned, with their API, resource and page size. A CRD's metadata can hold
/// its whole manifest.
const DATA: [(&str, &str, &str, u32); 4] = [
    (PVC, "/api/v1", "persistentvolumeclaims", 100),
    ("PersistentVolume", "/api/v1", "persistentvolumes", 100),
    ("Namespace", "/api/v1", "namespaces", 100),
    (
        "CustomResourceDefinition",
        "/apis/apiextensions.k8s.io/v1",
        "customresourcedefinitions",
        15,
    ),
];
const PVC: &str = "PersistentVolumeClaim";
/// Bounds the memory of one sync.
const MAX_OWNERS: usize = 10_000;

/// Returns whether deleting an object of this kind deletes data that its add-on did not create.
pub(super) fn holds_data(kind: &str) -> bool {
    DATA.iter().any(|(data, ..)| *data == kind)
}

/// The direct and indirect owners of data, read at most once in a sync.
#[derive(Default)]
pub(super) struct Owners {
    /// Whether each namespace could be read. The empty one stands for the whole guest.
    scopes: BTreeMap<String, Result<(), String>>,
    /// One dependent of each owner, by the owner's UID.
    dependents: BTreeMap<String, String>,
}

impl Owners {
    /// Returns data that would be deleted with the object, or why that is unknown.
    pub(super) async fn dependent(
        &mut self,
        client: &mut impl GuestObjects,
        id: &ObjectId,
        live: &Value,
    ) -> Result<Option<&str>, String> {
        if !self.scopes.contains_key(&id.namespace) {
            let complete = self.dependents.clone();
            let result = self.read(client, &id.namespace).await;
            // A failed read leaves chains that a later one would take for complete.
            if result.is_err() {
                self.dependents = complete;
            }
            self.scopes.insert(id.namespace.clone(), result);
        }
        self.scopes[&id.namespace].clone()?;
        let uid = text(&live["metadata"]["uid"]);
        Ok(self.dependents.get(uid).map(String::as_str))
    }

    async fn read<C: GuestObjects>(
        &mut self,
        client: &mut C,
        namespace: &str,
    ) -> Result<(), String> {
        for (kind, api, resource, limit) in DATA {
            // An object in a namespace owns only objects there.
            let path = match namespace {
                "" => format!("{api}/{resource}"),
                _ if kind == PVC => format!("{api}/namespaces/{namespace}/{resource}"),
                _ => continue,
            };
            let mut query = format!("?limit={limit}");
            loop {
                let page = client.list_metadata(&format!("{path}{query}")).await;
                let page = page.map_err(|error| C::explain(&error))?;
                let page = page.unwrap_or_default();
                for item in page["items"].as_array().into_iter().flatten() {
                    self.add(client, kind, &item["metadata"]).await?;
                }
                match text(&page["metadata"]["continue"]) {
                    "" => break,
                    token => query = format!("?limit={limit}&continue={token}"),
                }
            }
        }
        Ok(())
    }

    /// Follows the owner references of one object up to their ends.
    async fn add<C: GuestObjects>(
        &mut self,
        client: &mut C,
        kind: &str,
        metadata: &Value,
    ) -> Result<(), String> {
        if !metadata["deletionTimestamp"].is_null() {
            return Ok(());
        }
        let data = ObjectId {
            group: String::new(),
            kind: kind.to_owned(),
            namespace: text(&metadata["namespace"]).to_owned(),
            name: text(&metadata["name"]).to_owned(),
        };
        let mut pending = references(metadata);
        pending.retain(|owner| !is_ephemeral(&data, owner));
        while let Some(owner) = pending.pop() {
            let uid = format!("{:.64}", text(&owner["uid"]));
            if self.dependents.contains_key(&uid) {
                continue;
            }
            if self.dependents.len() + pending.len() >= MAX_OWNERS {
                return Err(format!("the guest's data has over {MAX_OWNERS} owners"));
            }
            self.dependents.insert(uid, quote(&data.to_string()));
            let live = find(client, &data.namespace, &owner).await;
            let live = live.map_err(|error| C::explain(&error))?;
            pending.extend(live.iter().flat_map(|live| references(&live["metadata"])));
        }
        Ok(())
    }
}

/// Returns the metadata of an owner, unless it is gone.
async fn find<C: GuestObjects>(
    client: &mut C,
    namespace: &str,
    owner: &Value,
) -> Result<Option<Value>, C::Error> {
    let api_version = text(&owner["apiVersion"]);
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let id = ObjectId {
        group: format!("{group:.253}"),
        kind: format!("{:.253}", text(&owner["kind"])),
        namespace: namespace.to_owned(),
        name: text(&owner["name"]).to_owned(),
    };
    let Some(path) = client.relocate(&id, &format!("{version:.63}")).await? else {
        return Ok(None);
    };
    let live = client.get_metadata(&path).await?;
    Ok(live.filter(|live| live["metadata"]["uid"] == owner["uid"]))
}

/// The PVC of a generic ephemeral volume is named after its Pod, and is meant to end with it.
fn is_ephemeral(data: &ObjectId, owner: &Value) -> bool {
    let prefix = format!("{}-", text(&owner["name"]));
    owner["apiVersion"] == "v1" && owner["kind"] == "Pod" && data.name.starts_with(&prefix)
}

fn references(metadata: &Value) -> Vec<Value> {
    let owners = metadata["ownerReferences"].as_array();
    owners.cloned().unwrap_or_default()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
