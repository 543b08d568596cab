//! A watch-backed cache of one kind, with a label index and change notifications.
//!
//! # Guarantees
//! - The store and its index are updated under one lock, before the listener is notified.
//! - The listener sees every add, update and delete, including deletes missed during a watch
//!   outage. kube's reflector swaps its content silently on a relist, and its shared streams omit
//!   deletes.
//! - An object that fails to deserialize neither stops the watch nor appears absent: see
//!   [`Store::unreadable`].
//! - `PartialObjectMeta<K>` uses metadata-only requests, so Secret data is never fetched.
//!
//! # Caveats
//! - The store only updates while its [`Feed`] runs.
//! - It lags behind the API server. Check [`crate::expectations`] before planning on it.

mod contents;
mod feed;
mod guarded;
mod packed;

#[cfg(test)]
pub(crate) use feed::tests as feed_tests;
pub use feed::{Feed, Watch};
pub use guarded::Unreadable;

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use kube::api::{ObjectMeta, PartialObjectMeta};
use kube::{Resource, ResourceExt};
use tokio::sync::watch;

use contents::Contents;

use crate::expectations::Version;

/// The namespace and name of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NamespacedName {
    /// Empty for cluster-scoped objects.
    pub namespace: Box<str>,
    /// The name.
    pub name: Box<str>,
}

impl NamespacedName {
    /// Creates a namespaced name.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Returns the namespaced name of `object`.
    pub fn of<K: Resource>(object: &K) -> Self {
        Self::of_meta(object.meta())
    }

    fn of_meta(meta: &ObjectMeta) -> Self {
        let text = |field: &Option<String>| field.as_deref().unwrap_or_default().into();
        Self {
            namespace: text(&meta.namespace),
            name: text(&meta.name),
        }
    }
}

impl fmt::Display for NamespacedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() {
            f.write_str(&self.name)
        } else {
            write!(f, "{}/{}", self.namespace, self.name)
        }
    }
}

/// The cached objects of a watch. Clones share them.
#[derive(Debug)]
pub struct Store<K> {
    contents: Arc<RwLock<Contents<K>>>,
    ready: watch::Receiver<bool>,
}

/// An empty store that never becomes ready, because no watch feeds it.
impl<K> Default for Store<K> {
    fn default() -> Self {
        Self {
            contents: Arc::new(RwLock::new(Contents::new(None))),
            ready: watch::channel(false).1,
        }
    }
}

impl<K> Clone for Store<K> {
    fn clone(&self) -> Self {
        Self {
            contents: Arc::clone(&self.contents),
            ready: self.ready.clone(),
        }
    }
}

impl<K> Store<K> {
    /// Returns the cached object, if any.
    pub fn get(&self, name: &NamespacedName) -> Option<Arc<K>> {
        self.read().get(name)
    }

    /// Returns the objects whose index label has this value, sorted by name. Empty without an
    /// index.
    pub fn labelled(&self, value: &str) -> Vec<Arc<K>> {
        self.read().labelled(value)
    }

    /// Returns the objects with this index value that failed to deserialize. Callers that need a
    /// complete view must wait until there are none.
    pub fn unreadable(&self, value: &str) -> Vec<(PartialObjectMeta<K>, Unreadable)> {
        self.read().unreadable(value)
    }

    /// Folds over all objects in name order. Holds the lock, so `step` must be quick and must not
    /// use the store.
    pub fn fold<T>(&self, initial: T, mut step: impl FnMut(T, &Arc<K>) -> T) -> T {
        self.read()
            .objects()
            .fold(initial, |sum, object| step(sum, &object))
    }

    /// Like [`fold`](Self::fold), over the objects that have an annotation. Unpacks no others.
    pub fn fold_annotated<T>(&self, key: &str, initial: T, mut step: impl FnMut(T, &K) -> T) -> T
    where
        K: Resource,
    {
        self.read()
            .mentioning(key)
            .filter(|object| object.annotations().contains_key(key))
            .fold(initial, |sum, object| step(sum, &object))
    }

    /// Returns the objects of a namespace, sorted by name, without visiting the others.
    pub fn in_namespace(&self, namespace: &str) -> Vec<Arc<K>> {
        self.read().in_namespace(namespace, "").collect()
    }

    /// Returns the objects of a namespace that have a label, with this value if one is given.
    pub fn with_label(&self, namespace: &str, key: &str, value: Option<&str>) -> Vec<Arc<K>>
    where
        K: Resource,
    {
        // Label keys and values have no characters that JSON escapes.
        let hint = format!(r#""{key}":"{}"#, value.unwrap_or_default());
        let matches = |found: &String| value.is_none_or(|value| found == value);
        self.read()
            .in_namespace(namespace, &hint)
            .filter(|object| object.labels().get(key).is_some_and(matches))
            .collect()
    }

    /// Returns all objects, sorted by name. Prefer [`labelled`](Self::labelled) where it applies.
    pub fn all(&self) -> Vec<Arc<K>> {
        self.read().objects().collect()
    }

    /// Returns the number of objects.
    pub fn len(&self) -> usize {
        self.read().len()
    }

    /// Returns a number that grows with every change.
    pub fn revision(&self) -> u64 {
        self.read().revision
    }

    /// Returns true if there are no objects.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns true once the initial list is complete.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow()
    }

    /// Waits for the initial list. Returns false if the feed is dropped first.
    pub async fn wait_until_ready(&self) -> bool {
        self.ready.clone().wait_for(|ready| *ready).await.is_ok()
    }

    /// Atomically reads an object and the newest resource version of the watch.
    pub(crate) fn get_with_version(
        &self,
        name: &NamespacedName,
    ) -> (Option<Arc<K>>, Option<Version>) {
        let contents = self.read();
        (contents.get(name), contents.newest().cloned())
    }

    /// Ignores poisoning, because every update is a single call to [`Contents`].
    fn read(&self) -> RwLockReadGuard<'_, Contents<K>> {
        self.contents.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Contents<K>> {
        self.contents
            .write()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// A cache that can report whether it has synced.
pub trait Readiness: Send + Sync {
    /// Returns true once the initial list is complete.
    fn is_ready(&self) -> bool;
}

impl<K: Send + Sync> Readiness for Store<K> {
    fn is_ready(&self) -> bool {
        Store::is_ready(self)
    }
}

/// Drops `managedFields` (about half of the metadata) and kubectl's last-applied annotation.
pub(crate) fn slim_meta<K: Resource>(object: &mut K) {
    object.meta_mut().managed_fields = None;
    if object.meta().annotations.is_some() {
        let annotations = object.annotations_mut();
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
        if annotations.is_empty() {
            object.meta_mut().annotations = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Store;

    #[tokio::test]
    async fn default_store_is_empty_and_never_ready() {
        let store = Store::<()>::default();
        assert!(store.is_empty());
        assert!(!store.wait_until_ready().await);
    }
}
