//! A watch-backed cache of one kind, with change notifications.
//!
//! Unlike kube's shared reflector, it notifies subscribers of deletions, including those missed
//! during an outage. The fake kubelet depends on that.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::StreamExt;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

/// Short, because injected outages are brief.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// A change to a cached object.
#[derive(Debug)]
pub enum Change<K> {
    /// Created or updated.
    Applied(Arc<K>),
    /// Deleted, with the last known state.
    Deleted(Arc<K>),
}

impl<K> Clone for Change<K> {
    fn clone(&self) -> Self {
        match self {
            Self::Applied(object) => Self::Applied(object.clone()),
            Self::Deleted(object) => Self::Deleted(object.clone()),
        }
    }
}

/// Shared handle to the cache.
pub struct Informer<K> {
    state: Arc<Mutex<State<K>>>,
}

impl<K> Clone for Informer<K> {
    fn clone(&self) -> Self {
        Self {
            state: self.state.clone(),
        }
    }
}

struct State<K> {
    /// Keyed by UID, so that a recreated object is distinct.
    objects: HashMap<String, Arc<K>>,
    subscribers: Vec<mpsc::UnboundedSender<Change<K>>>,
}

impl<K> Informer<K>
where
    K: Resource + Clone + DeserializeOwned + Debug + Send + Sync + 'static,
{
    /// Starts watching all objects of `api`.
    pub fn start(api: Api<K>) -> Self {
        let informer = Self::empty();
        tokio::spawn(informer.clone().run(api));
        informer
    }

    fn empty() -> Self {
        let state = State {
            objects: HashMap::new(),
            subscribers: Vec::new(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns a channel that yields the current objects, then every change.
    pub fn subscribe(&self) -> mpsc::UnboundedReceiver<Change<K>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let mut state = self.lock();
        for object in state.objects.values() {
            // Cannot fail: the receiver is still alive.
            let _ = sender.send(Change::Applied(object.clone()));
        }
        state.subscribers.push(sender);
        receiver
    }

    /// Lists the objects that match `filter`.
    pub fn list(&self, filter: impl Fn(&K) -> bool) -> Vec<Arc<K>> {
        self.lock()
            .objects
            .values()
            .filter(|object| filter(object))
            .cloned()
            .collect()
    }

    /// Looks up an object by name.
    pub fn find(&self, namespace: &str, name: &str) -> Option<Arc<K>> {
        let is_match = |object: &Arc<K>| {
            let meta = object.meta();
            meta.name.as_deref() == Some(name)
                && meta.namespace.as_deref().unwrap_or_default() == namespace
        };
        self.lock()
            .objects
            .values()
            .find(|object| is_match(object))
            .cloned()
    }

    /// Looks up an object by UID.
    pub fn get(&self, uid: &str) -> Option<Arc<K>> {
        self.lock().objects.get(uid).cloned()
    }

    async fn run(self, api: Api<K>) {
        let mut stream = watcher(api, watcher::Config::default()).boxed();
        let mut listed = HashMap::new();
        while let Some(event) = stream.next().await {
            match event {
                Ok(Event::Init) => listed.clear(),
                Ok(Event::InitApply(mut object)) => {
                    strip_managed_fields(&mut object);
                    listed.insert(uid(&object), Arc::new(object));
                }
                Ok(Event::InitDone) => self.replace(std::mem::take(&mut listed)),
                Ok(Event::Apply(object)) => self.apply(object),
                Ok(Event::Delete(object)) => self.delete(&object),
                Err(error) => {
                    tracing::debug!(%error, "watch failed");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    fn replace(&self, listed: HashMap<String, Arc<K>>) {
        let mut state = self.lock();
        let old = std::mem::replace(&mut state.objects, listed);
        let deleted: Vec<_> = old
            .into_iter()
            .filter(|(uid, _)| !state.objects.contains_key(uid))
            .map(|(_, object)| Change::Deleted(object))
            .collect();
        let present: Vec<_> = state
            .objects
            .values()
            .cloned()
            .map(Change::Applied)
            .collect();
        for change in deleted.into_iter().chain(present) {
            state.notify(&change);
        }
    }

    fn apply(&self, mut object: K) {
        strip_managed_fields(&mut object);
        let uid = uid(&object);
        let object = Arc::new(object);
        let mut state = self.lock();
        state.objects.insert(uid, object.clone());
        state.notify(&Change::Applied(object));
    }

    fn delete(&self, object: &K) {
        let mut state = self.lock();
        state.objects.remove(&uid(object));
        state.notify(&Change::Deleted(Arc::new(object.clone())));
    }

    fn lock(&self) -> MutexGuard<'_, State<K>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K> State<K> {
    fn notify(&mut self, change: &Change<K>) {
        self.subscribers
            .retain(|subscriber| subscriber.send(change.clone()).is_ok());
    }
}

/// Drops managedFields, which are large and unused. An update without them leaves them unchanged.
fn strip_managed_fields<K: Resource>(object: &mut K) {
    object.meta_mut().managed_fields = None;
}

fn uid<K: Resource>(object: &K) -> String {
    object.meta().uid.clone().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{Change, Informer, uid};
    use k8s_openapi::api::core::v1::Pod;
    use std::sync::Arc;

    fn pod(name: &str) -> Arc<Pod> {
        let mut pod = Pod::default();
        pod.metadata.name = Some(name.to_owned());
        pod.metadata.uid = Some(format!("uid-{name}"));
        Arc::new(pod)
    }

    #[test]
    fn relist_reports_missed_deletions() {
        let informer = Informer::<Pod>::empty();
        informer.replace([pod("a"), pod("b")].map(|pod| (uid(&*pod), pod)).into());
        let mut updates = informer.subscribe();
        while updates.try_recv().is_ok() {}
        informer.replace([pod("b")].map(|pod| (uid(&*pod), pod)).into());
        let Ok(Change::Deleted(deleted)) = updates.try_recv() else {
            panic!("nothing was reported")
        };
        assert_eq!(deleted.metadata.name.as_deref(), Some("a"));
        assert!(matches!(updates.try_recv(), Ok(Change::Applied(_))));
    }
}
