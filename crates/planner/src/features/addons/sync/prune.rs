//! Deletes the objects that no add-on has any longer.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::labels::ADDON_NAME;
use guestcluster_api::status::AddonPhase;
use serde_json::Value;

use super::{Run, describe};
use crate::features::addons::guest_objects::GuestObjects;
use crate::features::addons::inventory::{Entry, ObjectId};
use crate::features::addons::owners::Owners;
use crate::model::addons::Addon;
use crate::model::security::GROUP_BINDINGS;

/// Why an object is still there.
type Remains = (AddonPhase, String);

impl<C: GuestObjects> Run<'_, C> {
    pub(super) async fn prune(&mut self, unusable: Option<&Addon>) {
        self.client.start_phase();
        let mut obsolete = self.inventory.clone();
        obsolete.retain(|id, entry| {
            !self.desired.contains_key(id)
                && !self
                    .unresolved
                    .contains(&(id.kind.clone(), id.name.clone()))
                && !self.incomplete.contains(&entry.addon)
        });
        let mut obsolete: Vec<_> = obsolete.into_iter().collect();
        // In reverse apply order, so that no webhook outlives its server. Built-in add-ons go first,
        // because the search for owners may use up the time.
        obsolete.sort_by_key(|(id, entry)| std::cmp::Reverse((entry.is_built_in(), id.rank())));
        let mut holding = None;
        // The rank at which each add-on waits: what remains may need the objects below it.
        let mut waiting = BTreeMap::new();
        for (id, entry) in obsolete.clone() {
            if unusable.is_none() && !entry.is_built_in() && holding.is_none() {
                holding = Some(self.holding_data(&obsolete).await);
            }
            let is_held = holding.iter().any(|addons| addons.contains(&entry.addon));
            if is_held && !self.binds_only_people(&id, &entry).await {
                continue;
            }
            // A removed binding must not grant access until some other add-on is fixed.
            if let Some(Addon { name, .. }) = unusable.filter(|_| entry.addon != GROUP_BINDINGS) {
                self.wait(
                    &entry.addon,
                    Some(format!("pruning waits for the source of add-on {name}")),
                );
            } else if waiting
                .get(&entry.addon)
                .is_none_or(|rank| *rank == id.rank())
            {
                if let Err((phase, message)) = self.delete(&id, &entry).await {
                    self.worsen(&entry.addon, phase, &message);
                    waiting.insert(entry.addon, id.rank());
                } else {
                    self.inventory.remove(&id);
                }
            }
        }
    }

    /// Returns the add-ons with an object that owns data. They stay whole, because that object may need
    /// any other: its operator, its Secret, its NetworkPolicy or its backups.
    async fn holding_data(&mut self, obsolete: &[(ObjectId, Entry)]) -> BTreeSet<String> {
        let (mut addons, mut owners) = (BTreeSet::new(), Owners::default());
        for (id, entry) in obsolete {
            // Built-in add-ons have no data.
            if entry.is_built_in() || addons.contains(&entry.addon) || !may_own_data(id) {
                continue;
            }
            let verdict = match self.find(id, entry).await {
                Ok(Some((_, live))) if live["metadata"]["deletionTimestamp"].is_null() => {
                    require_no_data(id, owners.dependent(&mut self.client, id, &live).await)
                }
                found => found.map(drop),
            };
            if let Err((phase, message)) = verdict {
                self.worsen(&entry.addon, phase, &message);
                addons.insert(entry.addon.clone());
            }
        }
        addons
    }

    /// No workload needs such a binding, and access must not wait for data.
    async fn binds_only_people(&mut self, id: &ObjectId, entry: &Entry) -> bool {
        if !is_binding(id) {
            return false;
        }
        let Ok(Some((path, _))) = self.find(id, entry).await else {
            return false;
        };
        let Ok(Some(live)) = self.client.get(&path).await else {
            return false;
        };
        let mut subjects = live["subjects"].as_array().into_iter().flatten();
        subjects.all(|subject| subject["kind"] != "ServiceAccount")
    }

    /// Returns the path and metadata of an object to prune. One without our label is kept: a user has
    /// replaced or claimed it.
    async fn find(
        &mut self,
        id: &ObjectId,
        entry: &Entry,
    ) -> Result<Option<(String, Value)>, Remains> {
        let failed = |error| Self::failure(id, &error);
        if entry.is_prunable(id)
            && !entry.may_be_restored(self.epoch)
            && let Some(path) = (self.client.relocate(id, &entry.version).await).map_err(failed)?
            && let Some(live) = self.client.get_metadata(&path).await.map_err(failed)?
            && live["metadata"]["labels"][ADDON_NAME].is_string()
        {
            return Ok(Some((path, live)));
        }
        Ok(None)
    }

    async fn delete(&mut self, id: &ObjectId, entry: &Entry) -> Result<(), Remains> {
        let Some((path, live)) = self.find(id, entry).await? else {
            return Ok(());
        };
        if live["metadata"]["deletionTimestamp"].is_null() {
            let deleted = self.client.delete(&path, &live).await;
            deleted.map_err(|error| Self::failure(id, &error))?;
            C::log(&entry.addon, id, "pruned");
        }
        if live["metadata"]["finalizers"][0].is_null() {
            return Ok(());
        }
        let message = format!("waiting for the finalizers of {id}");
        Err((AddonPhase::Progressing, message))
    }

    fn failure(id: &ObjectId, error: &C::Error) -> Remains {
        (
            AddonPhase::Failed,
            describe::<C>("delete", id, error, false),
        )
    }
}

fn is_binding(id: &ObjectId) -> bool {
    id.group == "rbac.authorization.k8s.io" && id.kind.ends_with("Binding")
}

/// Nothing in the guest may keep a removed binding or webhook, not even an owner that cannot be read.
fn may_own_data(id: &ObjectId) -> bool {
    !is_binding(id) && id.group != "admissionregistration.k8s.io"
}

fn require_no_data(id: &ObjectId, dependent: Result<Option<&str>, String>) -> Result<(), Remains> {
    let message = match dependent {
        Ok(None) => return Ok(()),
        Ok(Some(data)) => format!(
            "{id} is not pruned, because that would delete {data}. Delete it in the guest to give up \
             that data, or add it to an add-on with prune: false to keep it"
        ),
        Err(cause) => format!("{id} is not pruned, because what it owns is unknown: {cause}"),
    };
    Err((AddonPhase::Failed, message))
}
