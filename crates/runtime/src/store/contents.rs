//! A store's data: objects by name, and a label index.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use kube::Resource;
use kube::api::{ObjectMeta, PartialObjectMeta, PartialObjectMetaExt};

use super::NamespacedName;
use super::guarded::{Guarded, InvalidObject, Unreadable};
use super::packed::Codec;
use crate::expectations::Version;

pub(super) enum Entry<K> {
    Readable(Arc<K>),
    Unreadable(InvalidObject),
}

enum Stored<K> {
    Plain(Entry<K>),
    Packed(Box<[u8]>),
}

impl<K> Clone for Entry<K> {
    fn clone(&self) -> Self {
        match self {
            Self::Readable(object) => Self::Readable(Arc::clone(object)),
            Self::Unreadable(invalid) => Self::Unreadable(invalid.clone()),
        }
    }
}

pub(super) type IndexKey<K> = fn(&K) -> Option<&str>;

pub(super) struct Contents<K> {
    entries: BTreeMap<Arc<NamespacedName>, Stored<K>>,
    /// Set if readable objects are stored packed.
    pub(super) codec: Option<Codec<K>>,
    index_label: Option<&'static str>,
    /// Takes the place of the label for readable objects.
    pub(super) index_key: Option<IndexKey<K>>,
    index: BTreeMap<String, BTreeSet<Arc<NamespacedName>>>,
    unreadable: usize,
    /// Counts the changes.
    pub(super) revision: u64,
    /// The newest resource version observed.
    newest: Option<Version>,
    /// Names seen so far in the current relist.
    listed: Option<BTreeSet<Arc<NamespacedName>>>,
}

impl<K> fmt::Debug for Contents<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Contents({} objects)", self.entries.len())
    }
}

impl<K> Contents<K> {
    pub(super) fn new(index_label: Option<&'static str>) -> Self {
        Self {
            entries: BTreeMap::new(),
            codec: None,
            index_key: None,
            index_label,
            index: BTreeMap::new(),
            unreadable: 0,
            revision: 0,
            newest: None,
            listed: None,
        }
    }

    pub(super) fn get(&self, name: &NamespacedName) -> Option<Arc<K>> {
        self.readable(self.entries.get(name)?)
    }

    fn readable(&self, stored: &Stored<K>) -> Option<Arc<K>> {
        self.readable_with(stored, "")
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = Arc<K>> {
        self.mentioning("")
    }

    /// Skips packed objects that do not mention `hint`.
    pub(super) fn in_namespace(&self, namespace: &str, hint: &str) -> impl Iterator<Item = Arc<K>> {
        self.entries
            .range::<NamespacedName, _>(NamespacedName::new(namespace, "")..)
            .take_while(move |(name, _)| *name.namespace == *namespace)
            .filter_map(move |(_, stored)| self.readable_with(stored, hint))
    }

    /// Like [`Self::objects`], but skips packed objects that do not mention `hint`.
    pub(super) fn mentioning(&self, hint: &str) -> impl Iterator<Item = Arc<K>> {
        let all = self.entries.values();
        all.filter_map(move |stored| self.readable_with(stored, hint))
    }

    fn readable_with(&self, stored: &Stored<K>, hint: &str) -> Option<Arc<K>> {
        match stored {
            Stored::Plain(Entry::Readable(object)) => Some(Arc::clone(object)),
            Stored::Plain(Entry::Unreadable(_)) => None,
            Stored::Packed(packed) => self.codec.as_ref()?.unpack(packed, hint).map(Arc::new),
        }
    }

    pub(super) fn labelled(&self, value: &str) -> Vec<Arc<K>> {
        self.names(value)
            .filter_map(|name| self.get(name))
            .collect()
    }

    pub(super) fn unreadable(&self, value: &str) -> Vec<(PartialObjectMeta<K>, Unreadable)> {
        let unreadable = |name: &NamespacedName| match self.entries.get(name)? {
            Stored::Plain(Entry::Unreadable(InvalidObject {
                meta,
                error: reason,
            })) => Some(((**meta).clone().into_response_partial(), reason.clone())),
            Stored::Plain(Entry::Readable(_)) | Stored::Packed(_) => None,
        };
        self.names(value).filter_map(unreadable).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.unreadable
    }

    /// Returns `None` during a relist, whose objects are not ordered by resource version.
    pub(super) fn newest(&self) -> Option<&Version> {
        self.newest.as_ref().filter(|_| self.listed.is_none())
    }

    fn names(&self, value: &str) -> impl Iterator<Item = &NamespacedName> {
        self.index
            .get(value)
            .into_iter()
            .flatten()
            .map(AsRef::as_ref)
    }
}

impl<K: Resource> Contents<K> {
    /// Starts a relist. Existing objects stay visible until it ends.
    pub(super) fn begin_list(&mut self) {
        self.listed = Some(BTreeSet::new());
    }

    /// Inserts an object and returns the new and the previous entry.
    pub(super) fn apply(&mut self, arrived: Guarded<K>) -> (Entry<K>, Option<Entry<K>>) {
        let name = Arc::new(NamespacedName::of(&arrived));
        self.record_version(&arrived);
        if let Some(listed) = &mut self.listed {
            listed.insert(Arc::clone(&name));
        }
        let before = self.take(&name);
        let entry = match arrived.0 {
            Ok(object) => Entry::Readable(Arc::new(object)),
            Err(invalid) => Entry::Unreadable(invalid),
        };
        if let Some(value) = self.index_value(&entry) {
            self.index
                .entry(value)
                .or_default()
                .insert(Arc::clone(&name));
        }
        self.unreadable += usize::from(matches!(entry, Entry::Unreadable(_)));
        let packed = match (&entry, &mut self.codec) {
            (Entry::Readable(object), Some(codec)) => codec.pack(object),
            _ => None,
        };
        let stored = packed.map_or_else(|| Stored::Plain(entry.clone()), Stored::Packed);
        self.entries.insert(name, stored);
        (entry, before)
    }

    pub(super) fn remove(&mut self, gone: &Guarded<K>) -> Option<Entry<K>> {
        self.record_version(gone);
        self.take(&NamespacedName::of(gone))
    }

    /// Ends a relist, removing and returning the objects that it did not include.
    pub(super) fn end_list(&mut self) -> Vec<Entry<K>> {
        let listed = self.listed.take().unwrap_or_default();
        let gone: Vec<_> = self
            .entries
            .keys()
            .filter(|name| !listed.contains(*name))
            .cloned()
            .collect();
        gone.iter().filter_map(|name| self.take(name)).collect()
    }

    fn take(&mut self, name: &NamespacedName) -> Option<Entry<K>> {
        self.revision += 1;
        let entry = match self.entries.remove(name)? {
            Stored::Plain(entry) => entry,
            packed @ Stored::Packed(_) => Entry::Readable(self.readable(&packed)?),
        };
        self.unreadable -= usize::from(matches!(entry, Entry::Unreadable(_)));
        if let Some(value) = self.index_value(&entry)
            && let Some(names) = self.index.get_mut(&value)
        {
            names.remove(name);
            if names.is_empty() {
                self.index.remove(&value);
            }
        }
        Some(entry)
    }

    fn index_value(&self, entry: &Entry<K>) -> Option<String> {
        let meta: &ObjectMeta = match (entry, self.index_key) {
            (Entry::Readable(object), Some(key)) => return key(object).map(str::to_owned),
            (Entry::Readable(object), None) => object.meta(),
            (Entry::Unreadable(invalid), _) => &invalid.meta,
        };
        meta.labels.as_ref()?.get(self.index_label?).cloned()
    }

    fn record_version(&mut self, object: &Guarded<K>) {
        let Some(version) = object.meta().resource_version.as_deref().map(Version::new) else {
            return;
        };
        // A version that cannot be compared counts as newer, because watches only move forward.
        if self
            .newest
            .as_ref()
            .is_none_or(|newest| !newest.is_at_least(&version))
        {
            self.newest = Some(version);
        }
    }
}
