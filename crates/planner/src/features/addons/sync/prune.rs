//! Deletes the objects that no add-on has any longer.

use std::collections::BTreeMap;

use guestcluster_api::labels::ADDON_NAME;
use guestcluster_api::status::AddonPhase;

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
        // The rank at which each add-on waits: what remains may need the objects below it.
        let (mut waiting, mut owners) = (BTreeMap::new(), Owners::default());
        for (id, entry) in obsolete {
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
                if let Err((phase, message)) = self.delete(&id, &entry, &mut owners).await {
                    self.worsen(&entry.addon, phase, &message);
                    waiting.insert(entry.addon, id.rank());
                } else {
                    self.inventory.remove(&id);
                }
            }
        }
    }

    /// Keeps an object without our label: a user has replaced or claimed it.
    async fn delete(
        &mut self,
        id: &ObjectId,
        entry: &Entry,
        owners: &mut Owners,
    ) -> Result<(), Remains> {
        let failed = |error| {
            let message = describe::<C>("delete", id, &error, false);
            (AddonPhase::Failed, message)
        };
        if entry.is_prunable(id)
            && !entry.may_be_restored(self.epoch)
            && let Some(path) = (self.client.relocate(id, &entry.version).await).map_err(failed)?
            && let Some(live) = self.client.get_metadata(&path).await.map_err(failed)?
            && live["metadata"]["labels"][ADDON_NAME].is_string()
        {
            if live["metadata"]["deletionTimestamp"].is_null() {
                // Built-in add-ons have no data, and nothing in the guest may keep a removed binding.
                if !entry.is_built_in() {
                    require_no_data(id, owners.dependent(&mut self.client, id, &live).await)?;
                }
                self.client.delete(&path, &live).await.map_err(failed)?;
                C::log(&entry.addon, id, "pruned");
            }
            if !live["metadata"]["finalizers"][0].is_null() {
                let message = format!("waiting for the finalizers of {id}");
                return Err((AddonPhase::Progressing, message));
            }
        }
        Ok(())
    }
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
