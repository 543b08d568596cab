//! API writes: server-side apply, create, delete with preconditions, finalizers and status.
//!
//! # Guarantees
//! - Every call ends within the writer's timeout, although kube retries 429, 503 and 504 for
//!   minutes.
//! - No PUT or merge patch is used, so fields unknown to our types survive.
//! - Deletes and finalizer patches check the UID, so they never affect a recreated object.
//!
//! # Caveats
//! - An apply removes fields that the same field manager applied earlier and now omits.
//! - A call that timed out may have taken effect. Observe before retrying.
//! - An unknown field fails an apply as [`Rejected`](crate::error::Class::Rejected) regardless of
//!   `fieldValidation`. A create drops the field with a warning.
//! - A status write can land on a recreated object until its first reconcile, because the API
//!   server does not compare the UID on a custom resource's status.

mod finalizer;
mod status;

pub use status::{StatusWrite, TIMESTAMP_FIELDS, equal_ignoring};

use std::fmt::Debug;
use std::future::Future;
use std::time::Duration;

use kube::api::{
    DeleteParams, Patch, PatchParams, PostParams, Preconditions, PropagationPolicy, Request,
};
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::Error;

/// The outcome of a write.
pub type Result<T> = std::result::Result<T, Error>;

/// Writes objects as one field manager.
#[derive(Clone, Debug)]
pub struct Writer {
    manager: &'static str,
    timeout: Duration,
    strict: bool,
}

/// The result of a create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Created<K> {
    /// This call created the object.
    New(K),
    /// The object already existed with the same controller.
    Existing(K),
}

impl<K> Created<K> {
    /// Returns the live object.
    pub fn into_object(self) -> K {
        match self {
            Self::New(object) | Self::Existing(object) => object,
        }
    }
}

/// The result of a delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deleted<K> {
    /// The object no longer exists.
    Gone,
    /// Finalizers or a grace period delay the deletion.
    Terminating(Box<K>),
}

/// A kind that can be read and written.
pub trait Object: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned {}

impl<K> Object for K where K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned {}

/// The object to delete, with preconditions.
#[derive(Clone, Debug)]
pub struct Target<'a> {
    /// The object's name.
    pub name: &'a str,
    /// UID precondition.
    pub uid: &'a str,
    /// Resource version precondition, for decisions that depend on the object's content.
    pub resource_version: Option<&'a str>,
    /// How dependents are deleted.
    pub propagation: PropagationPolicy,
}

impl Writer {
    /// Creates a writer. `timeout` applies to each call.
    pub fn new(manager: &'static str, timeout: Duration) -> Self {
        Self {
            manager,
            timeout,
            strict: false,
        }
    }

    /// Returns a writer whose creates fail on unknown fields instead of dropping them.
    #[must_use]
    pub fn strict(&self) -> Self {
        Self {
            strict: true,
            ..self.clone()
        }
    }

    /// Returns the per-call timeout.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Force-applies `manifest`, which must have `apiVersion`, `kind` and `metadata.name`. With
    /// `metadata.uid`, it only updates that object and never creates one.
    pub async fn apply<K: Object, P: Serialize>(&self, api: &Api<K>, manifest: &P) -> Result<K> {
        let (name, body) = body::<K, P>("apply", manifest)?;
        let call = describe_call::<K>("apply", &name);
        self.with_timeout(
            call,
            api.patch(&name, &self.apply_params(), &Patch::Apply(&body)),
        )
        .await
    }

    /// Creates an object, or returns the existing one if it has the same controller (or neither has
    /// one). Content is not compared.
    ///
    /// # Errors
    /// [`Error::Taken`] if the existing object has another controller.
    pub async fn create<K: Object, P: Serialize>(
        &self,
        api: &Api<K>,
        manifest: &P,
    ) -> Result<Created<K>> {
        let (name, body) = body::<K, P>("create", manifest)?;
        let call = describe_call::<K>("create", &name);
        match self.with_timeout(call.clone(), self.post(api, &body)).await {
            Ok(object) => Ok(Created::New(object)),
            Err(Error::Kube {
                source: kube::Error::Api(status),
                ..
            }) if status.is_already_exists() => {
                let live = self.with_timeout(call.clone(), api.get(&name)).await?;
                let owner = controller_uid(live.meta());
                if owner == manifest_controller_uid(&body) {
                    Ok(Created::Existing(live))
                } else {
                    Err(Error::Taken {
                        call,
                        owner: describe_owner(&live),
                    })
                }
            }
            Err(error) => Err(error),
        }
    }

    /// Deletes the observed object.
    ///
    /// # Errors
    /// A [`Conflict`](crate::error::Class::Conflict) if a precondition fails.
    pub async fn delete<K: Object>(&self, api: &Api<K>, target: Target<'_>) -> Result<Deleted<K>> {
        let params = DeleteParams {
            propagation_policy: Some(target.propagation),
            preconditions: Some(Preconditions {
                uid: Some(target.uid.to_owned()),
                resource_version: target.resource_version.map(str::to_owned),
            }),
            ..DeleteParams::default()
        };
        let call = describe_call::<K>("delete", target.name);
        match self
            .with_timeout(call, api.delete(target.name, &params))
            .await
        {
            // Some kinds return the object even when it was deleted immediately.
            Ok(either) => Ok(either
                .left()
                .filter(is_terminating)
                .map_or(Deleted::Gone, |object| {
                    Deleted::Terminating(Box::new(object))
                })),
            Err(error) if error.is_not_found() => Ok(Deleted::Gone),
            Err(error) => Err(error),
        }
    }

    /// Reads an object from the API server, bypassing the cache.
    pub async fn read<K: Object>(&self, api: &Api<K>, name: &str) -> Result<Option<K>> {
        self.with_timeout(describe_call::<K>("get", name), api.get_opt(name))
            .await
    }

    /// Applies a JSON patch (RFC 6902).
    ///
    /// # Errors
    /// [`Error::Changed`] if a `test` operation fails.
    pub async fn patch<K>(&self, api: &Api<K>, name: &str, operations: Value) -> Result<K>
    where
        K: Clone + DeserializeOwned + Debug,
    {
        let call = format!("patch {name}");
        let patch = serde_json::from_value(operations).map_err(|error| Error::Malformed {
            call: call.clone(),
            reason: error.to_string(),
        })?;
        let params = PatchParams {
            field_manager: Some(self.manager.to_owned()),
            ..PatchParams::default()
        };
        let patch = Patch::Json::<()>(patch);
        match self
            .with_timeout(call, api.patch(name, &params, &patch))
            .await
        {
            Err(Error::Kube {
                call,
                source: kube::Error::Api(status),
            }) if is_failed_test(&status) => Err(Error::Changed { call }),
            other => other,
        }
    }

    /// Runs a client call with the writer's timeout. `call` describes it in errors.
    pub async fn with_timeout<T>(
        &self,
        call: String,
        future: impl Future<Output = kube::Result<T>>,
    ) -> Result<T> {
        match tokio::time::timeout(self.timeout, future).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(source)) => Err(Error::Kube { call, source }),
            Err(_elapsed) => Err(Error::Timeout {
                call,
                limit: self.timeout,
            }),
        }
    }

    /// Returns the parameters of its server-side applies.
    pub fn apply_params(&self) -> PatchParams {
        PatchParams::apply(self.manager).force()
    }

    /// Like `Api::create`, but the body may have fields that the partial type `K` lacks.
    async fn post<K: Object>(&self, api: &Api<K>, body: &Value) -> kube::Result<K> {
        let params = PostParams {
            field_manager: Some(self.manager.to_owned()),
            ..PostParams::default()
        };
        let bytes = serde_json::to_vec(body).map_err(kube::Error::SerdeError)?;
        let mut request = Request::new(api.resource_url())
            .create(&params, bytes)
            .map_err(kube::Error::BuildRequest)?;
        if self.strict {
            // kube's `PostParams` has no field validation.
            let uri = format!("{}&fieldValidation=Strict", request.uri()).parse::<http::Uri>();
            *request.uri_mut() = uri.map_err(|error| kube::Error::HttpError(error.into()))?;
        }
        api.clone().into_client().request(request).await
    }
}

fn is_terminating<K: Resource>(object: &K) -> bool {
    object.meta().deletion_timestamp.is_some()
}

/// A failed `test` operation is Invalid without causes. Validation errors name a field.
fn is_failed_test(status: &kube::core::Status) -> bool {
    let causes = status.details.as_ref().map(|details| &details.causes);
    status.is_invalid() && causes.is_none_or(Vec::is_empty)
}

fn describe_call<K: Resource<DynamicType = ()>>(verb: &str, name: &str) -> String {
    format!("{verb} {} {name}", K::kind(&()))
}

/// Returns the manifest's name and its JSON without `managedFields`.
fn body<K, P>(verb: &str, manifest: &P) -> Result<(String, Value)>
where
    K: Resource<DynamicType = ()>,
    P: Serialize,
{
    let malformed = |reason: String| Error::Malformed {
        call: describe_call::<K>(verb, "?"),
        reason,
    };
    let mut body = serde_json::to_value(manifest).map_err(|error| malformed(error.to_string()))?;
    let name = body
        .pointer("/metadata/name")
        .and_then(Value::as_str)
        .map(str::to_owned);
    let Some(name) = name else {
        return Err(malformed("the manifest has no metadata.name".to_owned()));
    };
    if let Some(meta) = body.get_mut("metadata").and_then(Value::as_object_mut) {
        meta.remove("managedFields");
    }
    for (field, value) in [("apiVersion", K::api_version(&())), ("kind", K::kind(&()))] {
        if body.get(field).and_then(Value::as_str) != Some(&*value) {
            return Err(malformed(format!("the manifest's {field} is not {value}")));
        }
    }
    Ok((name, body))
}

fn controller_uid(meta: &kube::api::ObjectMeta) -> Option<String> {
    let owners = meta.owner_references.iter().flatten();
    owners
        .into_iter()
        .find(|owner| owner.controller == Some(true))
        .map(|owner| owner.uid.clone())
}

fn manifest_controller_uid(body: &Value) -> Option<String> {
    let owners = body
        .pointer("/metadata/ownerReferences")
        .and_then(Value::as_array);
    let controller = |owner: &&Value| owner.get("controller") == Some(&Value::Bool(true));
    let owner = owners.into_iter().flatten().find(controller)?;
    owner.get("uid").and_then(Value::as_str).map(str::to_owned)
}

fn describe_owner<K: Resource>(object: &K) -> String {
    let owners = object.owner_references();
    owners
        .iter()
        .find(|owner| owner.controller == Some(true))
        .map_or_else(
            || "an object without an owner".to_owned(),
            |owner| format!("{} {}", owner.kind, owner.name),
        )
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use serde_json::json;

    use super::*;
    use crate::error::{Class, Classify};

    #[tokio::test(start_paused = true)]
    async fn hung_call_times_out() {
        let writer = Writer::new("test", Duration::from_secs(10));
        let start = tokio::time::Instant::now();
        let hang = std::future::pending::<kube::Result<()>>();
        let error = writer
            .with_timeout("get something".to_owned(), hang)
            .await
            .unwrap_err();
        assert_eq!(start.elapsed(), Duration::from_secs(10));
        assert_eq!(error.class(), Class::Transient);
        assert_eq!(
            error.to_string(),
            "cannot get something: timed out after 10s"
        );
    }

    #[test]
    fn manifest_needs_name_and_matching_kind() {
        let sent = |manifest| body::<ConfigMap, _>("apply", &manifest).map(|(name, _)| name);
        let meta = json!({"name": "a", "managedFields": []});
        let named = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta});
        assert_eq!(sent(named).unwrap(), "a");
        for wrong in [
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}}),
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": meta}),
            json!({"metadata": meta}),
        ] {
            assert_eq!(sent(wrong).unwrap_err().class(), Class::Bug);
        }
    }
}
