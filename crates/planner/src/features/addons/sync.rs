//! One sync of a guest's add-ons: compare, record, apply, prune.
//!
//! # Guarantees
//! - An object is in the inventory before it is created, so that an interrupted sync leaks nothing.
//! - Nothing is pruned while any source is missing or invalid: the object may have moved there.
//! - Nothing is pruned on the word of an entry from before a restore.
//! - Nothing is pruned that owns data, directly or through other objects.
//! - A built-in APIService never replaces another, and is registered only once its server is ready.
//! - A sync without changes or drift only reads.

mod prune;

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::quoted::quote;
use guestcluster_api::status::{AddonPhase, AddonStatus};
use kube::core::Status;
use serde_json::Value;

use super::MAX_REMOVED;
use super::guest_objects::GuestObjects;
use super::inventory::{Inventory, ObjectId, fingerprint};
use super::manifest::Manifest;
use super::readiness::waiting_for;
use super::refusal;
use crate::model::addons::{Addon, Request, Source};

/// An add-on with its objects, or with what the user must fix.
pub type Loaded<'a> = (&'a Addon, Result<Vec<Manifest>, String>);

/// Built-in objects of these kinds are recreated when an immutable field changes.
const RECREATED: [&str; 2] = ["StorageClass", "CSIDriver"];
const SERVER: &str = "/spec/service/name";

/// Syncs the add-ons, and returns their state. Fails only if the inventory cannot be read.
pub async fn sync<C: GuestObjects>(
    client: C,
    addons: &[Loaded<'_>],
    Request {
        epoch,
        held,
        is_upgrade_waiting,
        flannel,
        ..
    }: &Request,
) -> Result<Vec<AddonStatus>, C::Error> {
    let stored = client.read_inventory().await?;
    let mut run = Run {
        client,
        epoch,
        flannel,
        addons,
        inventory: stored.clone(),
        stored,
        desired: BTreeMap::new(),
        unresolved: BTreeSet::new(),
        incomplete: BTreeSet::new(),
        report: BTreeMap::new(),
    };
    let mut changes = Vec::new();
    for (addon, manifests) in addons {
        run.status(&addon.name).revision = addon.revision();
        match manifests {
            Ok(manifests) if held.contains(&addon.name) => {
                run.hold(addon, manifests, *is_upgrade_waiting);
            }
            Ok(manifests) => changes.extend(run.compare_all(addon, manifests).await),
            Err(reason) => run.fail(&addon.name, reason),
        }
    }
    // Updates and pruning go on, because they may fix whatever rejects the inventory.
    if !run.save().await {
        changes.retain(|change| change.exists);
    }
    changes.sort_by_key(|change| change.id.rank());
    for change in changes {
        if let Err(error) = run.apply(&change).await {
            let is_secret =
                change.id.is_secret() || matches!(change.addon.source, Source::Secret(..));
            run.fail(
                &change.addon.name,
                &describe::<C>("apply", &change.id, &error, is_secret),
            );
        }
    }
    // A held add-on that is not installed yet may be the successor of one that was removed.
    let is_new = |addon: &Addon| {
        run.inventory
            .values()
            .all(|entry| entry.addon != addon.name)
    };
    let unusable = addons.iter().find(|(addon, manifests)| {
        manifests.is_err() || (held.contains(&addon.name) && is_new(addon))
    });
    run.prune(unusable.map(|(addon, _)| *addon)).await;
    run.save().await;
    // The report stays in memory, and the guest can fill the inventory with names.
    let is_listed =
        |status: &AddonStatus| addons.iter().any(|(addon, _)| addon.name == status.name);
    let (mut report, removed): (Vec<_>, Vec<_>) = run.report.into_values().partition(is_listed);
    report.extend(removed.into_iter().take(MAX_REMOVED));
    Ok(report)
}

struct Run<'a, C> {
    client: C,
    epoch: &'a str,
    flannel: &'a [[String; 3]],
    addons: &'a [Loaded<'a>],
    inventory: Inventory,
    /// The inventory as the guest has it.
    stored: Inventory,
    /// The add-on of each desired object.
    desired: BTreeMap<ObjectId, String>,
    /// Kind and name of desired objects whose scope is unknown.
    unresolved: BTreeSet<(String, String)>,
    /// Add-ons that keep their old objects, because a replacement may be missing.
    incomplete: BTreeSet<String>,
    report: BTreeMap<String, AddonStatus>,
}

/// An object that is missing, changed or has drifted.
struct Change<'a> {
    addon: &'a Addon,
    manifest: &'a Manifest,
    id: ObjectId,
    path: String,
    exists: bool,
}

impl<C: GuestObjects> Run<'_, C> {
    async fn compare_all<'m>(
        &mut self,
        addon: &'m Addon,
        manifests: &'m [Manifest],
    ) -> Vec<Change<'m>> {
        let prune = addon
            .prune
            .unwrap_or_else(|| !manifests.iter().any(|manifest| manifest.is_cni));
        let mut changes = Vec::new();
        for manifest in manifests {
            let is_ready =
                changes.is_empty() && self.status(&addon.name).phase == AddonPhase::Ready;
            let result = match self.skips_api(addon, manifest, is_ready).await {
                Ok(true) => continue,
                Ok(false) => self.compare(addon, manifest, prune).await,
                Err(error) => Err(error),
            };
            match result {
                Ok(change) => changes.extend(change),
                Err(error) => {
                    self.mark_unresolved(addon, &manifest.id);
                    self.fail(
                        &addon.name,
                        &describe::<C>("read", &manifest.id, &error, false),
                    );
                }
            }
        }
        // An explicit setting also covers the objects that the same edit removes.
        for entry in self
            .inventory
            .values_mut()
            .filter(|entry| entry.addon == addon.name)
        {
            entry.prune = addon.prune.unwrap_or(entry.prune);
        }
        changes
    }

    /// An APIService without a server breaks discovery, and with it the deletion of namespaces.
    async fn skips_api(
        &mut self,
        addon: &Addon,
        manifest: &Manifest,
        is_ready: bool,
    ) -> Result<bool, C::Error> {
        let id = &manifest.id;
        if id.kind != "APIService" || !matches!(addon.source, Source::BuiltIn(_)) {
            return Ok(false);
        }
        let others = self
            .addons
            .iter()
            .filter(|(other, _)| other.name != addon.name);
        let mut others = others.flat_map(|(_, manifests)| manifests.iter().flatten());
        if others.any(|other| other.id.kind == id.kind && other.id.name == id.name) {
            return Ok(true);
        }
        let Some((id, path)) = self.client.locate(id, &manifest.version).await? else {
            return Ok(false);
        };
        let Some(live) = self.client.get(&path).await? else {
            let cause = (!is_ready).then(|| format!("{id} waits for its server"));
            self.wait(&addon.name, cause);
            return Ok(!is_ready);
        };
        let own: Value = serde_json::from_str(&manifest.body).unwrap_or_default();
        let is_foreign = live.pointer(SERVER) != own.pointer(SERVER);
        if is_foreign {
            // It is now for whoever has taken it over to delete.
            self.inventory
                .retain(|key, entry| *key != id || entry.addon != addon.name);
        }
        Ok(is_foreign)
    }

    async fn compare<'m>(
        &mut self,
        addon: &'m Addon,
        manifest: &'m Manifest,
        prune: bool,
    ) -> Result<Option<Change<'m>>, C::Error> {
        let Some((id, path)) = self.client.locate(&manifest.id, &manifest.version).await? else {
            let (id, version) = (&manifest.id, &manifest.version);
            self.mark_unresolved(addon, id);
            let message = format!(
                "the guest does not serve {id} in version {version}: check its apiVersion and CRD"
            );
            self.wait(&addon.name, Some(message));
            return Ok(None);
        };
        if let Some(other) = self.desired.get(&id) {
            let message = format!("{id} is already defined in add-on {other}: remove one copy");
            self.fail(&addon.name, &message);
            return Ok(None);
        }
        self.desired.insert(id.clone(), addon.name.clone());
        let key = [&id.kind, &id.namespace, &id.name];
        if self.flannel.iter().any(|own| own.each_ref() == key) {
            let message = format!(
                "{id} belongs to the operator's flannel: remove it from the add-on, or set \
                 spec.addons.cni to None"
            );
            self.fail(&addon.name, &message);
            return Ok(None);
        }
        let live = self.client.get(&path).await?;
        let exists = live.is_some();
        let entry = self.inventory.entry(id.clone()).or_default();
        entry.addon.clone_from(&addon.name);
        entry.version.clone_from(&manifest.version);
        entry.created |= !exists;
        entry.prune = prune;
        self.epoch.clone_into(&mut entry.epoch);
        if let Some(live) = live.filter(|live| fingerprint(manifest, live) == entry.applied) {
            let cause = refusal::explain(&self.client, &addon.source, &id, &live).await;
            self.wait(&addon.name, cause);
            return Ok(None);
        }
        Ok(Some(Change {
            addon,
            manifest,
            id,
            path,
            exists,
        }))
    }

    async fn apply(&mut self, change: &Change<'_>) -> Result<(), C::Error> {
        let Change {
            addon,
            manifest,
            id,
            path,
            ..
        } = change;
        let mut result = self.client.apply(path, &manifest.body).await;
        let may_recreate = matches!(addon.source, Source::BuiltIn(_))
            && RECREATED.contains(&&*id.kind)
            && self.inventory.get(id).is_some_and(|entry| entry.created);
        if may_recreate
            && result
                .as_ref()
                .err()
                .and_then(C::rejection)
                .is_some_and(Status::is_invalid)
            && let Some(live) = self.client.get(path).await?
        {
            self.client.delete(path, &live).await?;
            result = self.client.apply(path, &manifest.body).await;
        }
        let live = result?;
        C::log(&addon.name, id, "applied");
        self.inventory.entry(id.clone()).or_default().applied = fingerprint(manifest, &live);
        self.wait(&addon.name, waiting_for(id, &live));
        Ok(())
    }

    /// Writes the inventory if it has changed. Returns whether it is stored.
    async fn save(&mut self) -> bool {
        self.client.start_phase();
        if self.inventory == self.stored {
            return true;
        }
        let Err(error) = self.client.write_inventory(&self.inventory).await else {
            self.stored.clone_from(&self.inventory);
            return true;
        };
        let unsaved = self
            .inventory
            .iter()
            .filter(|(id, entry)| self.stored.get(id) != Some(entry));
        let addons: BTreeSet<_> = unsaved.map(|(_, entry)| entry.addon.clone()).collect();
        for addon in addons {
            self.fail(&addon, &C::explain(&error));
        }
        false
    }

    /// Keeps the add-on's objects, and those that move into it from another add-on.
    fn hold(&mut self, addon: &Addon, manifests: &[Manifest], is_upgrade_waiting: bool) {
        self.incomplete.insert(addon.name.clone());
        for manifest in manifests {
            self.mark_unresolved(addon, &manifest.id);
        }
        let status = self.status(&addon.name);
        "waiting for the upgrade of the control plane".clone_into(&mut status.message);
        if !is_upgrade_waiting {
            status.phase = AddonPhase::Progressing;
        }
    }

    fn mark_unresolved(&mut self, addon: &Addon, id: &ObjectId) {
        self.unresolved.insert((id.kind.clone(), id.name.clone()));
        self.incomplete.insert(addon.name.clone());
    }

    fn wait(&mut self, addon: &str, message: Option<String>) {
        if let Some(message) = message {
            self.worsen(addon, AddonPhase::Progressing, &message);
        }
    }

    fn fail(&mut self, addon: &str, message: &str) {
        self.incomplete.insert(addon.to_owned());
        self.worsen(addon, AddonPhase::Failed, message);
    }

    /// Keeps the first message of the worst phase.
    fn worsen(&mut self, addon: &str, phase: AddonPhase, message: &str) {
        let status = self.status(addon);
        if phase > status.phase {
            (status.phase, status.message) = (phase, format!("{message:.600}"));
        }
    }

    fn status(&mut self, addon: &str) -> &mut AddonStatus {
        self.report
            .entry(addon.to_owned())
            .or_insert_with(|| AddonStatus {
                // A guest's administrator can put anything into the inventory.
                name: format!("{addon:.63}"),
                phase: AddonPhase::Ready,
                ..AddonStatus::default()
            })
    }
}

/// The server's message can quote values, so only the field names of secret objects are shown.
fn describe<C: GuestObjects>(
    verb: &str,
    id: &ObjectId,
    error: &C::Error,
    is_secret: bool,
) -> String {
    let cause = match C::rejection(error) {
        None => return C::explain(error),
        Some(status) if is_secret && status.code != 404 => {
            let causes = status.details.iter().flat_map(|details| &details.causes);
            let words: Vec<_> = [&*status.reason]
                .into_iter()
                .chain(causes.map(|cause| &*cause.field))
                .collect();
            format!(
                "{} {} (for details, which may be secret, run kubectl apply --server-side --dry-run=server)",
                status.code,
                words.join(" ")
            )
        }
        Some(status) => quote(&status.message),
    };
    format!("cannot {verb} {id}: {cause}")
}
