//! Tracks whether the caches reflect our own writes, like Kubernetes controller expectations.
//!
//! Planning on a stale cache would repeat a write or take the next step too early. Each write is
//! recorded under its owner, which is not planned again until [`Expectations::pending`] is empty.
//!
//! Resource versions of one kind are compared as numbers. Kubernetes guarantees this since 1.35,
//! and earlier releases behave the same. Non-numeric versions are compared only for equality.
//!
//! A write outside the store's selector is never observed. After [`EXPIRY`] it is
//! [`PendingWrite::expired`]: read the object live, then [`settle`](Expectations::settle) it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kube::Resource;

use crate::clock::Instant;
use crate::store::{NamespacedName, Store};

/// How long to wait for the cache before reading the object live.
pub(crate) const EXPIRY: Duration = Duration::from_secs(30);

/// A resource version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Version {
    /// A numeric, ordered version.
    Number(u64),
    /// A version that can only be compared for equality.
    Opaque(Box<str>),
}

impl Version {
    /// Parses a resource version.
    pub fn new(text: &str) -> Self {
        text.parse()
            .map_or_else(|_| Self::Opaque(text.into()), Self::Number)
    }

    /// Returns true if this version is known to be `other` or later.
    pub(crate) fn is_at_least(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Number(this), Self::Number(other)) => this >= other,
            _ => self == other,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Expected {
    /// The object is at this version or later, or was deleted since.
    Written(Version),
    /// No object has this UID.
    Gone { uid: Box<str> },
}

/// A type-erased [`Store`].
trait Cache: Send + Sync {
    fn satisfies(&self, name: &NamespacedName, expected: &Expected) -> bool;
}

impl<K: Resource + Send + Sync> Cache for Store<K> {
    fn satisfies(&self, name: &NamespacedName, expected: &Expected) -> bool {
        let (cached, newest) = self.get_with_version(name);
        match expected {
            Expected::Written(version) => {
                let actual = cached
                    .as_ref()
                    .and_then(|cached| cached.meta().resource_version.as_deref());
                actual.map(Version::new).is_some_and(|actual| actual.is_at_least(version))
                    // Absent although the watch is past our write, so it was deleted since.
                    || cached.is_none() && newest.is_some_and(|newest| newest.is_at_least(version))
            }
            Expected::Gone { uid } => {
                cached.is_none_or(|cached| cached.meta().uid.as_deref() != Some(&**uid))
            }
        }
    }
}

/// Group and kind, shared by full and metadata-only types.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    group: Box<str>,
    kind: Box<str>,
}

impl Kind {
    fn of<K: Resource<DynamicType = ()>>() -> Self {
        Self {
            group: (&*K::group(&())).into(),
            kind: (&*K::kind(&())).into(),
        }
    }
}

#[derive(Debug)]
struct Entry {
    expected: Expected,
    at: Instant,
}

type Entries = BTreeMap<(Kind, NamespacedName), Entry>;

/// A write that the cache does not reflect yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingWrite {
    /// The kind of the object.
    pub kind: Box<str>,
    /// The object.
    pub name: NamespacedName,
    /// How long ago it was written.
    pub age: Duration,
}

impl PendingWrite {
    /// Returns true once the object should be read live instead.
    pub fn expired(&self) -> bool {
        self.age >= EXPIRY
    }
}

/// Pending writes by owner. Clones share the state.
#[derive(Clone, Default)]
pub struct Expectations {
    stores: BTreeMap<Kind, Arc<dyn Cache>>,
    owners: Arc<Mutex<BTreeMap<NamespacedName, Entries>>>,
}

impl Debug for Expectations {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.stores.keys()).finish()
    }
}

impl Expectations {
    /// Creates expectations that track no store.
    pub fn new() -> Self {
        Self::default()
    }

    /// Tracks writes to this store's kind. Uncached kinds cannot be stale and are ignored.
    #[must_use]
    pub fn with<K>(mut self, store: &Store<K>) -> Self
    where
        K: Resource<DynamicType = ()> + Send + Sync + 'static,
    {
        self.stores.insert(Kind::of::<K>(), Arc::new(store.clone()));
        self
    }

    /// Records a create or update for `owner`. `object` is the server's response.
    pub fn wrote<K>(&self, owner: &NamespacedName, object: &K, now: Instant)
    where
        K: Resource<DynamicType = ()>,
    {
        if let Some(version) = object.meta().resource_version.as_deref() {
            let expected = Expected::Written(Version::new(version));
            self.insert::<K>(
                owner,
                NamespacedName::of(object),
                Entry { expected, at: now },
            );
        }
    }

    /// Records a delete for `owner`.
    pub fn removed<K>(&self, owner: &NamespacedName, object: &K, now: Instant)
    where
        K: Resource<DynamicType = ()>,
    {
        if let Some(uid) = object.meta().uid.as_deref() {
            let expected = Expected::Gone { uid: uid.into() };
            self.insert::<K>(
                owner,
                NamespacedName::of(object),
                Entry { expected, at: now },
            );
        }
    }

    /// Returns the owner's writes that the caches do not reflect yet, and drops the rest.
    pub fn pending(&self, owner: &NamespacedName, now: Instant) -> Vec<PendingWrite> {
        let mut owners = self.lock();
        let Some(entries) = owners.get_mut(owner) else {
            return Vec::new();
        };
        entries.retain(|(kind, name), entry| {
            self.stores
                .get(kind)
                .is_some_and(|store| !store.satisfies(name, &entry.expected))
        });
        let pending = entries
            .iter()
            .map(|((kind, name), entry)| PendingWrite {
                kind: kind.kind.clone(),
                name: name.clone(),
                age: now.saturating_duration_since(entry.at),
            })
            .collect();
        if entries.is_empty() {
            owners.remove(owner);
        }
        pending
    }

    /// Forgets one write, after the caller has read the object live.
    pub fn settle(&self, owner: &NamespacedName, pending: &PendingWrite) {
        if let Some(entries) = self.lock().get_mut(owner) {
            entries.retain(|(kind, name), _| kind.kind != pending.kind || *name != pending.name);
        }
    }

    /// Forgets all writes of a deleted owner.
    pub fn forget(&self, owner: &NamespacedName) {
        self.lock().remove(owner);
    }

    fn insert<K>(&self, owner: &NamespacedName, name: NamespacedName, entry: Entry)
    where
        K: Resource<DynamicType = ()>,
    {
        let kind = Kind::of::<K>();
        if self.stores.contains_key(&kind) {
            self.lock()
                .entry(owner.clone())
                .or_default()
                .insert((kind, name), entry);
        }
    }

    /// Ignores poisoning, because every update is a single operation.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NamespacedName, Entries>> {
        self.owners.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{ConfigMap, Secret};
    use rstest::rstest;

    use super::*;
    use crate::clock::monotonic;
    use crate::store::feed_tests::{Fixture, config_map};

    fn owner() -> NamespacedName {
        NamespacedName::new("n", "guest")
    }

    fn written(name: &str, version: u64) -> ConfigMap {
        serde_json::from_value(config_map(name, "x", version)).unwrap()
    }

    #[rstest]
    #[case("10", "9", true)]
    #[case("9", "9", true)]
    #[case("9", "10", false)]
    #[case("a", "a", true)]
    #[case("b", "a", false)]
    #[case("10", "a", false)]
    fn versions_compare_as_numbers_or_not_at_all(
        #[case] actual: &str,
        #[case] desired: &str,
        #[case] expected: bool,
    ) {
        assert_eq!(
            Version::new(actual).is_at_least(&Version::new(desired)),
            expected
        );
    }

    #[test]
    fn write_is_pending_until_cached() {
        let fixture = Fixture::new();
        let expectations = Expectations::new().with(&fixture.store);
        let start = monotonic();
        fixture.apply(config_map("a", "x", 4));
        expectations.wrote(&owner(), &written("a", 7), start);
        let pending = expectations.pending(&owner(), start + Duration::from_secs(2));
        assert_eq!(pending.len(), 1);
        assert_eq!(pending[0].name, NamespacedName::new("n", "a"));
        assert_eq!(
            (pending[0].age, pending[0].expired()),
            (Duration::from_secs(2), false)
        );

        fixture.apply(config_map("a", "x", 8));
        assert_eq!(expectations.pending(&owner(), start), []);
        // A satisfied expectation stays satisfied after a deletion.
        fixture.delete(config_map("a", "x", 9));
        assert_eq!(expectations.pending(&owner(), start), []);
    }

    #[test]
    fn write_is_satisfied_if_deleted_since() {
        let fixture = Fixture::new();
        let expectations = Expectations::new().with(&fixture.store);
        expectations.wrote(&owner(), &written("a", 7), monotonic());
        assert_eq!(
            expectations.pending(&owner(), monotonic()).len(),
            1,
            "not there yet"
        );
        fixture.apply(config_map("other", "x", 8));
        assert_eq!(expectations.pending(&owner(), monotonic()), []);
    }

    #[test]
    fn partial_list_does_not_prove_deletion() {
        let fixture = Fixture::new();
        let expectations = Expectations::new().with(&fixture.store);
        expectations.wrote(&owner(), &written("a", 7), monotonic());
        fixture.begin_list(config_map("newer", "x", 9));
        assert_eq!(
            expectations.pending(&owner(), monotonic()).len(),
            1,
            "it may be on the next page"
        );
        fixture.end_list();
        assert_eq!(expectations.pending(&owner(), monotonic()), []);
    }

    #[test]
    fn delete_is_pending_while_cached() {
        let fixture = Fixture::new();
        let expectations = Expectations::new().with(&fixture.store);
        fixture.apply(config_map("a", "x", 4));
        expectations.removed(&owner(), &written("a", 4), monotonic());
        assert_eq!(expectations.pending(&owner(), monotonic()).len(), 1);
        fixture.delete(config_map("a", "x", 5));
        assert_eq!(expectations.pending(&owner(), monotonic()), []);
    }

    #[test]
    fn expired_write_can_be_settled() {
        let fixture = Fixture::new();
        let expectations = Expectations::new().with(&fixture.store);
        let start = monotonic();
        expectations.wrote(&owner(), &written("a", 7), start);
        let pending = expectations.pending(&owner(), start + EXPIRY);
        assert!(pending[0].expired());
        expectations.settle(&owner(), &pending[0]);
        assert_eq!(expectations.pending(&owner(), start + EXPIRY), []);
    }

    #[test]
    fn ignores_other_owners_and_uncached_kinds() {
        let fixture = Fixture::new();
        let expectations = Expectations::new().with(&fixture.store);
        expectations.wrote(&owner(), &written("a", 7), monotonic());
        assert_eq!(
            expectations.pending(&NamespacedName::new("n", "other"), monotonic()),
            []
        );
        let mut secret = Secret::default();
        secret.metadata.resource_version = Some("9".to_owned());
        expectations.wrote(&NamespacedName::new("n", "other"), &secret, monotonic());
        assert_eq!(
            expectations.pending(&NamespacedName::new("n", "other"), monotonic()),
            []
        );
    }
}
