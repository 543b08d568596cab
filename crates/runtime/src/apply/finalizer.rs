//! Adds and removes finalizers with conditional JSON patches.

use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::Object;
use super::{Result, Writer};

impl Writer {
    /// Adds a finalizer. Returns `None` if it is already present.
    ///
    /// # Errors
    /// [`Error::Changed`](crate::error::Error::Changed) if the UID or the finalizers have changed.
    pub async fn add_finalizer<K: Object>(
        &self,
        api: &Api<K>,
        observed: &K,
        finalizer: &str,
    ) -> Result<Option<K>> {
        match add_patch(observed.uid().as_deref(), observed.finalizers(), finalizer) {
            Some(ops) => self.patch(api, &observed.name_any(), ops).await.map(Some),
            None => Ok(None),
        }
    }

    /// Removes a finalizer. Returns `None` if the finalizer or the object is already gone.
    ///
    /// # Errors
    /// [`Error::Changed`](crate::error::Error::Changed) if the UID or the finalizers have changed.
    pub async fn remove_finalizer<K: Object>(
        &self,
        api: &Api<K>,
        observed: &K,
        finalizer: &str,
    ) -> Result<Option<K>> {
        let Some(ops) = remove_patch(observed.uid().as_deref(), observed.finalizers(), finalizer)
        else {
            return Ok(None);
        };
        match self.patch(api, &observed.name_any(), ops).await {
            Ok(object) => Ok(Some(object)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn add_patch(uid: Option<&str>, observed: &[String], finalizer: &str) -> Option<Value> {
    if observed.iter().any(|present| present == finalizer) {
        return None;
    }
    let mut ops = vec![test_uid(uid)];
    if observed.is_empty() {
        // An absent list tests equal to null.
        ops.push(json!({"op": "test", "path": "/metadata/finalizers", "value": null}));
        ops.push(json!({"op": "add", "path": "/metadata/finalizers", "value": [finalizer]}));
    } else {
        // The server does not deduplicate finalizers, so the whole list is tested.
        ops.push(json!({"op": "test", "path": "/metadata/finalizers", "value": observed}));
        ops.push(json!({"op": "add", "path": "/metadata/finalizers/-", "value": finalizer}));
    }
    Some(Value::Array(ops))
}

fn remove_patch(uid: Option<&str>, observed: &[String], finalizer: &str) -> Option<Value> {
    let index = observed.iter().position(|present| present == finalizer)?;
    // Removal is by index, so test that the entry is still ours.
    let path = format!("/metadata/finalizers/{index}");
    Some(json!([
        test_uid(uid),
        {"op": "test", "path": path, "value": finalizer},
        {"op": "remove", "path": path},
    ]))
}

fn test_uid(uid: Option<&str>) -> Value {
    json!({"op": "test", "path": "/metadata/uid", "value": uid})
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(finalizers: &[&str]) -> Vec<String> {
        finalizers.iter().map(|&name| name.to_owned()).collect()
    }

    #[test]
    fn add_is_idempotent() {
        assert_eq!(add_patch(Some("u"), &list(&["a/b", "c/d"]), "c/d"), None);
    }

    #[test]
    fn first_finalizer_creates_list() {
        assert_eq!(
            add_patch(Some("u"), &[], "a/b"),
            Some(json!([
                {"op": "test", "path": "/metadata/uid", "value": "u"},
                {"op": "test", "path": "/metadata/finalizers", "value": null},
                {"op": "add", "path": "/metadata/finalizers", "value": ["a/b"]},
            ]))
        );
    }

    #[test]
    fn remove_tests_index() {
        assert_eq!(
            remove_patch(Some("u"), &list(&["x/y", "a/b"]), "a/b"),
            Some(json!([
                {"op": "test", "path": "/metadata/uid", "value": "u"},
                {"op": "test", "path": "/metadata/finalizers/1", "value": "a/b"},
                {"op": "remove", "path": "/metadata/finalizers/1"},
            ]))
        );
        assert_eq!(remove_patch(Some("u"), &list(&["x/y"]), "a/b"), None);
    }
}
