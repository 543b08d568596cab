//! Reads and writes objects of any kind in a guest, during one sync.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use guestcluster_api::labels::managers::GUEST_MANIFESTS;
use guestcluster_planner::features::addons::guest_objects::GuestObjects;
use guestcluster_planner::features::addons::inventory::{Entry, Inventory, ObjectId};
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::error::Error as CallError;
use http::Method;
use k8s_openapi::ByteString;
use kube::Client;
use kube::core::Status;
use serde_json::{Value, json};

use super::response;
use crate::error::Error;
use crate::guest::patient::CALL_TIMEOUT;
use crate::mutex::lock;

/// In the guest, so that it has the objects of a restored guest. A Secret, because it
/// has digests of Secrets.
const INVENTORY: &str = "/api/v1/namespaces/kube-system/secrets/guestcluster-addons";
/// Limits the delays in each phase of a sync, since a hanging webhook costs one timeout for each
/// object.
const PHASE_TIMEOUT: Duration = Duration::from_secs(45);
/// Only a request's time beyond this is a delay, so that a sync of any size finishes.
const NORMAL_CALL: Duration = Duration::from_secs(1);
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// The client of one sync.
pub struct ObjectClient<'a> {
    client: Client,
    may_write: &'a (dyn Fn() -> bool + Sync),
    delays: Mutex<Duration>,
    /// The plural name and whether it is namespaced, by API path and kind.
    resources: BTreeMap<(String, String), Option<(String, bool)>>,
}

impl<'a> ObjectClient<'a> {
    /// `may_write` is asked before each write.
    pub fn new(client: Client, may_write: &'a (dyn Fn() -> bool + Sync)) -> Self {
        Self {
            client,
            may_write,
            delays: Mutex::default(),
            resources: BTreeMap::new(),
        }
    }
}

impl GuestObjects for ObjectClient<'_> {
    type Error = Error;

    fn rejection(error: &Error) -> Option<&Status> {
        rejection(error)
    }

    fn explain(error: &Error) -> String {
        error.explain()
    }

    fn log(addon: &str, id: &ObjectId, verb: &str) {
        tracing::info!(addon, resource = %id, "{verb} add-on object");
    }

    fn start_phase(&mut self) {
        self.delays = Mutex::default();
    }

    async fn locate(
        &mut self,
        id: &ObjectId,
        version: &str,
    ) -> Result<Option<(ObjectId, String)>, Error> {
        let api = match &*id.group {
            "" => format!("/api/{version}"),
            group => format!("/apis/{group}/{version}"),
        };
        let key = (api.clone(), id.kind.clone());
        if !self.resources.contains_key(&key) {
            let list = self.get(&api).await?.unwrap_or_default();
            let found = list["resources"]
                .as_array()
                .into_iter()
                .flatten()
                .find_map(|resource| {
                    let plural = resource["name"]
                        .as_str()
                        .filter(|name| !name.contains('/'))?;
                    (resource["kind"] == id.kind)
                        .then(|| (format!("{plural:.253}"), resource["namespaced"] == true))
                });
            self.resources.insert(key.clone(), found);
        }
        Ok(self.resources[&key]
            .as_ref()
            .map(|(plural, is_namespaced)| {
                let (scope, namespace) = match (is_namespaced, &*id.namespace) {
                    (false, _) => ("", ""),
                    (true, "") => ("/namespaces/", "default"),
                    (true, namespace) => ("/namespaces/", namespace),
                };
                let path = format!("{api}{scope}{namespace}/{plural}/{}", id.name);
                (
                    ObjectId {
                        namespace: namespace.to_owned(),
                        ..id.clone()
                    },
                    path,
                )
            }))
    }

    async fn relocate(&mut self, id: &ObjectId, version: &str) -> Result<Option<String>, Error> {
        let mut found = self.locate(id, version).await?;
        if found.is_none()
            && let Some(group) = self.get(&format!("/apis/{}", id.group)).await?
            && let Some(preferred) = group["preferredVersion"]["version"].as_str()
        {
            found = self.locate(id, preferred).await?;
        }
        Ok(found.map(|(_, path)| path))
    }

    async fn get(&self, path: &str) -> Result<Option<Value>, Error> {
        optional(self.send(Method::GET, path, "").await)
    }

    async fn get_metadata(&self, path: &str) -> Result<Option<Value>, Error> {
        let text = optional(self.send_text(Method::GET, path, "").await)?;
        text.as_deref().map(response::metadata).transpose()
    }

    async fn list_metadata(&self, path: &str) -> Result<Option<Value>, Error> {
        let text = optional(self.request(Method::GET, path, "", METADATA_LIST).await)?;
        text.as_deref().map(response::parse).transpose()
    }

    async fn apply(&self, path: &str, body: &str) -> Result<Value, Error> {
        self.send(Method::PATCH, path, body).await
    }

    async fn delete(&self, path: &str, live: &Value) -> Result<(), Error> {
        let options = json!({ "propagationPolicy": "Background", "preconditions": { "uid": live["metadata"]["uid"] } });
        optional(
            self.send_text(Method::DELETE, path, &options.to_string())
                .await,
        )
        .map(drop)
    }

    async fn read_inventory(&self) -> Result<Inventory, Error> {
        let secret = self.get(INVENTORY).await?.unwrap_or_default();
        let bytes: ByteString =
            serde_json::from_value(secret["data"]["inventory"].clone()).unwrap_or_default();
        let entries: Vec<(ObjectId, Entry)> = serde_json::from_slice(&bytes.0).unwrap_or_default();
        Ok(entries.into_iter().collect())
    }

    async fn write_inventory(&self, inventory: &Inventory) -> Result<(), Error> {
        let bytes = ByteString(
            json!(inventory.iter().collect::<Vec<_>>())
                .to_string()
                .into(),
        );
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": { "name": INVENTORY.rsplit('/').next() },
            "data": { "inventory": bytes },
        });
        self.apply(INVENTORY, &secret.to_string()).await.map(drop)
    }
}

impl ObjectClient<'_> {
    async fn send(&self, method: Method, path: &str, body: &str) -> Result<Value, Error> {
        response::parse(&self.send_text(method, path, body).await?)
    }

    async fn send_text(&self, method: Method, path: &str, body: &str) -> Result<String, Error> {
        self.request(method, path, body, "application/json").await
    }

    async fn request(
        &self,
        method: Method,
        path: &str,
        body: &str,
        accept: &str,
    ) -> Result<String, Error> {
        let call = format!("{method} {path}");
        if *lock(&self.delays) >= PHASE_TIMEOUT {
            return Err(Error::Guest(CallError::Timeout {
                call,
                limit: PHASE_TIMEOUT,
            }));
        }
        if method != Method::GET && !(self.may_write)() {
            return Err(Error::NotLeading);
        }
        let (uri, content_type) = if method == Method::PATCH {
            (
                format!("{path}?fieldManager={GUEST_MANIFESTS}&force=true"),
                "application/apply-patch+yaml",
            )
        } else {
            (path.to_owned(), "application/json")
        };
        let request = http::Request::builder()
            .method(method)
            .uri(uri)
            .header(http::header::ACCEPT, accept)
            .header(http::header::CONTENT_TYPE, content_type);
        let request = request
            .body(body.into())
            .map_err(|error| Error::Malformed(error.to_string()))?;
        let (start, response) = (monotonic(), Box::pin(self.client.request_text(request)));
        let writer = Writer::new(GUEST_MANIFESTS, CALL_TIMEOUT);
        let result = writer.with_timeout(call, response).await;
        *lock(&self.delays) += (monotonic() - start).saturating_sub(NORMAL_CALL);
        result.map_err(Error::Guest)
    }
}

/// Returns the guest's response, if it sent one.
fn rejection(error: &Error) -> Option<&Status> {
    match error {
        Error::Guest(CallError::Kube {
            source: kube::Error::Api(status),
            ..
        }) => Some(status),
        _ => None,
    }
}

fn optional<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if rejection(&error).is_some_and(|status| status.code == 404) => Ok(None),
        result => result.map(Some),
    }
}
