//! Keeps one object that fails to deserialize from stopping a watch.
//!
//! Unlike kube's `DeserializeGuard`, this preserves metadata-only requests, so Secret data is not
//! fetched.

use std::borrow::Cow;

use kube::Resource;
use kube::api::ObjectMeta;
use kube::core::DynamicResourceScope;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// A deserialization error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unreadable(String);

/// An object of which only the metadata could be read.
#[derive(Clone, Debug)]
pub(super) struct InvalidObject {
    pub(super) meta: Box<ObjectMeta>,
    pub(super) error: Unreadable,
}

/// An object, or its metadata and deserialization error.
#[derive(Clone, Debug)]
pub(super) struct Guarded<K>(pub(super) Result<K, InvalidObject>);

impl<'de, K: DeserializeOwned> Deserialize<'de> for Guarded<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut object = Value::deserialize(deserializer)?;
        // Skip decoding `managedFields`, which is about half of the metadata.
        if let Some(meta) = object.get_mut("metadata").and_then(Value::as_object_mut) {
            meta.remove("managedFields");
        }
        let read = match K::deserialize(&object) {
            Ok(object) => Ok(object),
            Err(error) => {
                // Without metadata the object cannot be identified.
                let meta = object.get("metadata").unwrap_or(&Value::Null);
                let meta = Box::new(ObjectMeta::deserialize(meta).map_err(D::Error::custom)?);
                Err(InvalidObject {
                    meta,
                    error: Unreadable(error.to_string()),
                })
            }
        };
        Ok(Self(read))
    }
}

impl<K: Resource> Resource for Guarded<K> {
    type DynamicType = K::DynamicType;
    // Whether there is a namespace in the URL is decided by the `Api` that is wrapped.
    type Scope = DynamicResourceScope;

    fn metadata_api() -> bool {
        K::metadata_api()
    }

    fn kind(dt: &Self::DynamicType) -> Cow<'_, str> {
        K::kind(dt)
    }

    fn group(dt: &Self::DynamicType) -> Cow<'_, str> {
        K::group(dt)
    }

    fn version(dt: &Self::DynamicType) -> Cow<'_, str> {
        K::version(dt)
    }

    fn plural(dt: &Self::DynamicType) -> Cow<'_, str> {
        K::plural(dt)
    }

    fn meta(&self) -> &ObjectMeta {
        self.0
            .as_ref()
            .map_or_else(|invalid| &*invalid.meta, K::meta)
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        match &mut self.0 {
            Ok(object) => object.meta_mut(),
            Err(invalid) => &mut invalid.meta,
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{Pod, Secret};
    use kube::ResourceExt;
    use kube::core::PartialObjectMeta;
    use serde_json::json;

    use super::*;

    #[test]
    fn invalid_object_keeps_metadata_and_error() {
        let pod: Guarded<Pod> = serde_json::from_value(json!({
            "metadata": {"namespace": "n", "name": "p", "labels": {"l": "v"}},
            "spec": {"containers": 3},
        }))
        .unwrap();
        assert_eq!(
            (pod.name_any(), pod.labels()["l"].as_str()),
            ("p".to_owned(), "v")
        );
        assert!(
            pod.0
                .is_err_and(|invalid| invalid.error.to_string().contains('3'))
        );
    }

    #[test]
    fn preserves_metadata_only_requests() {
        assert!(Guarded::<PartialObjectMeta<Secret>>::metadata_api());
        assert!(!Guarded::<Secret>::metadata_api());
    }
}
