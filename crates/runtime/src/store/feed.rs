//! Runs a watch, updates its store and notifies the listener.

use std::fmt::Debug;
use std::sync::{Arc, RwLock};

use futures::StreamExt;
use kube::api::ListParams;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, Event, watcher};
use kube::{Api, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tracing::warn;

use super::contents::{Contents, Entry, IndexKey};
use super::guarded::Guarded;
use super::packed::Codec;
use super::{NamespacedName, Store, slim_meta};

const ABSENT_RETRY: std::time::Duration = std::time::Duration::from_secs(10);

/// Balances list speed against peak memory.
const PAGE_SIZE: u32 = 100;

/// Builder for a watch and its store.
#[derive(Debug)]
pub struct Watch<K> {
    api: Api<K>,
    config: watcher::Config,
    index_label: Option<&'static str>,
    slim: fn(&mut K),
    codec: Option<Codec<K>>,
    index_key: Option<IndexKey<K>>,
}

impl<K> Watch<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    /// Watches all objects in the scope of `api`.
    pub fn new(api: Api<K>) -> Self {
        let config = watcher::Config::default().page_size(PAGE_SIZE);
        Self {
            api,
            config,
            index_label: None,
            slim: |_| {},
            codec: None,
            index_key: None,
        }
    }

    /// Sets the label selector.
    #[must_use]
    pub fn labels(mut self, selector: &str) -> Self {
        self.config = self.config.labels(selector);
        self
    }

    /// Sets the field selector.
    #[must_use]
    pub fn fields(mut self, selector: &str) -> Self {
        self.config = self.config.fields(selector);
        self
    }

    /// Keeps an index by the value of this label, for [`Store::labelled`].
    #[must_use]
    pub fn indexed_by(mut self, label: &'static str) -> Self {
        self.index_label = Some(label);
        self
    }

    /// Like [`Self::indexed_by`], for a value that is not a label.
    #[must_use]
    pub fn indexed_with(mut self, key: fn(&K) -> Option<&str>) -> Self {
        self.index_key = Some(key);
        self
    }

    /// Sets a function that strips unused fields before caching, in addition to [`slim_meta`].
    #[must_use]
    pub fn slim(mut self, slim: fn(&mut K)) -> Self {
        self.slim = slim;
        self
    }

    /// Stores objects as compressed JSON, which takes a fraction of the memory. Every read then parses
    /// them, so this suits kinds that are numerous and read a few at a time. `K` must come back from
    /// its JSON unchanged.
    #[must_use]
    pub fn packed(mut self) -> Self
    where
        K: Serialize,
    {
        self.codec = Some(Codec::json());
        self
    }

    /// Sets how many objects a list holds in memory before they are slimmed.
    #[must_use]
    pub fn page_size(mut self, objects: u32) -> Self {
        self.config = self.config.page_size(objects);
        self
    }

    /// Streams the initial list, which saves memory on both sides. Needs the WatchList feature.
    #[must_use]
    pub fn streaming_lists(mut self, on: bool) -> Self {
        if on {
            self.config = self.config.streaming_lists();
        }
        self
    }

    /// Lists once, and returns a store that never changes.
    pub async fn list(mut self) -> Result<Store<K>, kube::Error> {
        let (store, writer) = self.store();
        let mut params = ListParams {
            label_selector: self.config.label_selector,
            field_selector: self.config.field_selector,
            limit: self.config.page_size,
            ..ListParams::default()
        };
        writer.handle(Event::Init, &mut |_| {});
        loop {
            let page = self.api.list(&params).await?;
            for object in page.items {
                writer.apply(Guarded(Ok(object)), &mut |_| {});
            }
            params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
            if params.continue_token.is_none() {
                writer.handle(Event::InitDone, &mut |_| {});
                return Ok(store);
            }
        }
    }

    /// Returns the empty store and the feed that fills it.
    pub fn split(mut self) -> (Store<K>, Feed<K>) {
        let (store, writer) = self.store();
        (
            store,
            Feed {
                api: self.api,
                config: self.config,
                writer,
            },
        )
    }

    fn store(&mut self) -> (Store<K>, StoreWriter<K>) {
        let (store, writer) = StoreWriter::new(self.index_label, self.slim);
        store.write().codec = self.codec.take();
        store.write().index_key = self.index_key;
        (store, writer)
    }
}

/// Keeps a [`Store`] up to date while it runs.
#[derive(Debug)]
pub struct Feed<K> {
    api: Api<K>,
    config: watcher::Config,
    writer: StoreWriter<K>,
}

impl<K> Feed<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    /// Watches forever with backoff, calling `on_change` for every add, update and delete. If the
    /// index label changes, it is also called with the old object, so that both owners are
    /// notified.
    ///
    /// Objects that fail to deserialize are logged and stored, but not passed to `on_change`.
    pub async fn run(self, mut on_change: impl FnMut(&K) + Send) {
        let events = watcher(guarded(self.api), self.config).default_backoff();
        let mut events = std::pin::pin!(events);
        while let Some(event) = events.next().await {
            match event {
                Ok(event) => self.writer.handle(event, &mut on_change),
                // An optional API may never be installed.
                Err(watcher::Error::InitialListFailed(error))
                    if crate::error::is_absent(&error) =>
                {
                    tracing::debug!(kind = %K::kind(&()), "API is not installed");
                    tokio::time::sleep(ABSENT_RETRY).await;
                }
                // Usually a dropped connection, but administrators must see RBAC errors.
                Err(error) => warn!(kind = %K::kind(&()), %error, "watch interrupted"),
            }
        }
    }
}

/// Applies watch events to a store.
#[derive(Debug)]
pub(crate) struct StoreWriter<K> {
    store: Store<K>,
    is_ready: watch::Sender<bool>,
    index_label: Option<&'static str>,
    slim: fn(&mut K),
}

impl<K: Resource<DynamicType = ()>> StoreWriter<K> {
    pub(crate) fn new(index_label: Option<&'static str>, slim: fn(&mut K)) -> (Store<K>, Self) {
        let (is_ready, ready) = watch::channel(false);
        let contents = Arc::new(RwLock::new(Contents::new(index_label)));
        let store = Store { contents, ready };
        (
            store.clone(),
            Self {
                store,
                is_ready,
                index_label,
                slim,
            },
        )
    }

    /// Updates the store, then notifies the listener.
    fn handle(&self, event: Event<Guarded<K>>, on_change: &mut impl FnMut(&K)) {
        match event {
            Event::Init => self.store.write().begin_list(),
            Event::InitApply(object) | Event::Apply(object) => self.apply(object, on_change),
            Event::Delete(object) => {
                let before = self.store.write().remove(&object);
                match object.0 {
                    // Prefer the server's final state to the cached one.
                    Ok(object) => on_change(&object),
                    Err(_) => notify(before.as_ref(), on_change),
                }
            }
            Event::InitDone => {
                let gone = self.store.write().end_list();
                for entry in &gone {
                    notify(Some(entry), on_change);
                }
                self.is_ready.send_replace(true);
            }
        }
    }

    fn apply(&self, mut object: Guarded<K>, on_change: &mut impl FnMut(&K)) {
        slim_meta(&mut object);
        if let Ok(object) = &mut object.0 {
            (self.slim)(object);
        }
        let name = NamespacedName::of(&object);
        let (after, before) = self.store.write().apply(object);
        if let Entry::Unreadable(invalid) = &after {
            warn!(kind = %K::kind(&()), object = %name, why = %invalid.error, "failed to deserialize object");
        }
        if self.index_changed(before.as_ref(), &after) {
            notify(before.as_ref(), on_change);
        }
        notify(Some(&after), on_change);
    }

    /// Returns true if the index label changed or the object became unreadable. Only the old state
    /// then identifies the previous owner.
    fn index_changed(&self, before: Option<&Entry<K>>, after: &Entry<K>) -> bool {
        let Some(label) = self.index_label else {
            return false;
        };
        match (before, after) {
            (Some(Entry::Readable(before)), Entry::Readable(after)) => {
                before.labels().get(label) != after.labels().get(label)
            }
            (Some(Entry::Readable(_)), Entry::Unreadable(_)) => true,
            (Some(Entry::Unreadable(_)) | None, _) => false,
        }
    }
}

fn notify<K>(entry: Option<&Entry<K>>, on_change: &mut impl FnMut(&K)) {
    if let Some(Entry::Readable(object)) = entry {
        on_change(object);
    }
}

/// Wraps the `Api` to tolerate objects that fail to deserialize.
fn guarded<K: Resource<DynamicType = ()>>(api: Api<K>) -> Api<Guarded<K>> {
    match api.namespace().map(str::to_owned) {
        Some(namespace) => Api::namespaced_with(api.into_client(), &namespace, &()),
        None => Api::all_with(api.into_client(), &()),
    }
}

#[cfg(test)]
pub(crate) mod tests;
