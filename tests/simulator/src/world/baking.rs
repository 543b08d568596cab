//! The controller of node images, and its builders. Each takes one step in a tick.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};

use guestcluster_api::labels;
use guestcluster_planner::fleet::baking::{Builder, Quotas, Retention, Write, plan};
use guestcluster_planner::model::action::{Blocker, Kind, Object};
use guestcluster_planner::model::baking::{BakeSettings, NodeImage, NodeImages};
use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::observed::{Disk, Vm, Vmi};
use serde_json::json;

use super::{Fault, World};

/// CDI's message for a PVC beyond the quota.
pub(super) const REFUSED: &str = "exceeded quota";

#[derive(Clone, Debug, Default)]
pub(super) struct Bakes {
    settings: Option<std::sync::Arc<Settings>>,
    images: BTreeMap<String, (NodeImage, Builder)>,
    progress: BTreeMap<String, Blocker>,
    /// The annotation of each image's DataVolume.
    records: BTreeMap<String, String>,
    /// The copy of it that CDI made for the PVC.
    claims: BTreeMap<String, String>,
    /// The images whose PVC a builder has finished.
    finished: BTreeSet<String>,
    /// The images whose machines fail their bootstrap.
    broken: BTreeSet<String>,
    /// The source of each disk that clones an image directly.
    clones: BTreeMap<String, String>,
    /// How many PVCs the namespace may have.
    quota: Option<usize>,
    imports: usize,
    retention: Retention,
}

impl Hash for Bakes {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        for (name, (image, _)) in &self.images {
            (name, image.is_baked(), self.finished.contains(name)).hash(hasher);
        }
        for progress in self.progress.values() {
            progress.message.hash(hasher);
        }
    }
}

impl Bakes {
    pub(super) fn observe(&self) -> NodeImages {
        let mut seen = NodeImages::default();
        if self.images.is_empty() && self.progress.is_empty() {
            return seen;
        }
        let site = BakeSettings::default();
        let images = self
            .images
            .values()
            .map(|(image, _)| self.with_claim(image));
        let baked = images.filter(|image| image.serves(&site, &image.status().namespace, &[]));
        seen.baked = baked.map(|image| image.status().clone()).collect();
        seen.progress = self.progress.clone();
        seen
    }

    fn with_claim(&self, image: &NodeImage) -> NodeImage {
        let claim = self.claims.get(&image.status().name);
        image.clone().with_claim(claim.map(String::as_str))
    }

    fn delete(&mut self, name: &str) -> Option<()> {
        self.finished.remove(name);
        self.claims.remove(name);
        self.records.remove(name);
        self.images.remove(name).map(drop)
    }

    /// Whether CDI waits for the disk's source.
    pub(super) fn lacks_source(&self, disk: &str) -> bool {
        let source = self.clones.get(disk);
        source.is_some_and(|source| !self.claims.contains_key(source))
    }

    fn write(&mut self, namespace: &str, write: &Write<'_>) -> Option<()> {
        match write {
            Write::Create(object) if object.kind == Kind::DataVolume => {
                let record = object.body["metadata"]["annotations"][labels::BAKE].as_str()?;
                let image = NodeImage::parse(namespace, &object.name, Disk::default(), record)?;
                self.images
                    .insert(object.name.clone(), (image, Builder::default()));
                self.records.insert(object.name.clone(), record.to_owned());
                self.imports += 1;
            }
            Write::Create(object) => self.images.get_mut(&object.name)?.1.vm = Some(Vm::default()),
            Write::Record(image, record) => {
                let name = &image.status().name;
                let (stored, builder) = self.images.get_mut(name)?;
                *stored = NodeImage::parse(namespace, name, image.disk.clone(), record)?;
                self.records.insert(name.clone(), record.clone());
                (!stored.is_baked() || builder.vmi.is_none()).then_some(())?;
            }
            Write::DeleteBuilder(image) => self.images.get_mut(&image.status().name)?.1.vm = None,
            Write::Delete(image) => self.delete(&image.status().name)?,
        }
        Some(())
    }
}

impl World {
    /// Restarts the controller of node images with other settings.
    pub fn set_bake_settings(&mut self, settings: Settings) {
        self.bakes.settings = Some(settings.into());
        self.bakes.progress.clear();
    }

    /// Returns how often a base disk was imported, and the versions of the images that exist.
    pub fn bakes(&self) -> (usize, Vec<&str>) {
        let images = self.bakes.images.values();
        (
            self.bakes.imports,
            images.map(|(image, _)| &*image.status().version).collect(),
        )
    }

    /// Deletes the builders' VMs, as a user would.
    pub fn delete_builders(&mut self) {
        for (_, builder) in self.bakes.images.values_mut() {
            *builder = Builder::default();
        }
    }

    /// Deletes the DataVolumes of all baked images.
    pub fn delete_images(&mut self) {
        for name in self.bakes.records.clone().keys() {
            self.bakes.delete(name);
        }
    }

    /// Deletes their PVCs, which CDI imports from the base again.
    pub fn delete_image_claims(&mut self) {
        self.bakes.claims.clear();
        self.bakes.finished.clear();
    }

    /// Takes over the images and the clock of the world in which the guest was deleted.
    pub fn keep_images_of(&mut self, other: &Self) {
        (self.bakes, self.now) = (other.bakes.clone(), other.now);
        self.bakes.clones.clear();
    }

    /// Sets a quota with room for this many more PVCs.
    pub fn limit_claims(&mut self, more: usize) {
        self.bakes.quota = Some(self.claims() + more);
    }

    fn claims(&self) -> usize {
        let disks = self.objects.disks.values();
        self.bakes.claims.len() + disks.filter(|disk| disk.is_populated()).count()
    }

    pub(super) fn refuses_claims(&self) -> bool {
        self.bakes.quota.is_some_and(|hard| self.claims() >= hard)
    }

    /// Simulates the quota controller.
    fn count_claims(&mut self) {
        let Some(hard) = self.bakes.quota else {
            return;
        };
        let [hard, used] = [hard, self.claims()]
            .map(|count| json!({ "persistentvolumeclaims": count.to_string() }));
        let quota =
            serde_json::from_value(json!({ "spec": { "hard": hard }, "status": { "used": used } }));
        self.infra
            .quotas
            .insert("claims".to_owned(), quota.unwrap_or_default());
    }

    fn quotas(&self) -> Quotas {
        let images = self
            .bakes
            .images
            .iter()
            .map(|(name, (image, _))| (name, &image.disk));
        let refused = images
            .chain(&self.objects.disks)
            .filter(|(_, disk)| disk.message.as_deref() == Some(REFUSED));
        let mut quotas = Quotas::default();
        quotas.limits.clone_from(&self.infra.quotas);
        quotas.refused = refused.map(|(name, _)| name.clone()).collect();
        quotas
    }

    /// Checks the source of a new disk. Returns the version on it, if it comes from a baked image.
    pub(super) fn clone_image(&mut self, disk: &Object) -> Option<String> {
        let source = disk.body["spec"]["source"]["pvc"]["name"].as_str()?;
        let image = disk.body["metadata"]["labels"][labels::NODE_IMAGE].as_str();
        let golden = self.objects.disks.get(source);
        let is_of_image =
            image.is_some() || source.is_empty() || self.bakes.images.contains_key(source);
        if is_of_image && !golden.is_some_and(Disk::is_populated) {
            self.bakes
                .clones
                .insert(disk.name.clone(), source.to_owned());
            if !self.bakes.finished.contains(source) {
                self.invariants
                    .violate("a disk is cloned from an image that is not baked");
            }
        }
        if self.bakes.broken.contains(image?) {
            self.commands
                .failing
                .extend(disk.name.strip_suffix("-root").map(str::to_owned));
        }
        let (version, _) = image?.strip_prefix("guest-image-")?.rsplit_once('-')?;
        Some(version.replace('-', "."))
    }

    /// Simulates CDI, which also recreates a deleted PVC.
    fn import_bases(&mut self) {
        for (name, record) in self.bakes.records.clone() {
            let is_refused = !self.bakes.claims.contains_key(&name) && self.refuses_claims();
            let Some((image, _)) = self.bakes.images.get_mut(&name) else {
                continue;
            };
            (image.disk.is_failing, image.disk.message) =
                (is_refused, is_refused.then(|| REFUSED.to_owned()));
            if !is_refused {
                image.disk.phase = Some("Succeeded".to_owned());
                self.bakes.claims.entry(name).or_insert(record);
            }
        }
        self.count_claims();
    }

    pub(super) fn run_bakes(&mut self) {
        let has_image = self
            .cluster
            .as_ref()
            .is_none_or(|c| !c.spec.image.is_baked());
        if has_image && self.bakes.images.is_empty() {
            return;
        }
        let images = self.bakes.images.values().cloned();
        let images: Vec<_> = images
            .map(|(image, builder)| (self.bakes.with_claim(&image), Some(builder)))
            .collect();
        let settings = self.bakes.settings.clone().unwrap_or_default();
        let guest = self.in_force();
        let guests = &Vec::from_iter(&guest);
        let mut plan = plan(&settings, &self.infra, guests, &images, self.now);
        self.run_builders();
        for images in [&mut plan.unused, &mut plan.spare] {
            images.retain(|image| {
                let mut disks = self.objects.disks.values();
                disks.all(|disk| disk.node_image.as_ref() != Some(&image.status().name))
            });
        }
        let (quotas, retention) = (self.quotas(), &mut self.bakes.retention);
        let displaced =
            retention.displaced(&mut plan, &self.infra, guests, |_| quotas.clone(), self.now);
        for image in [
            plan.replaced,
            displaced,
            retention.expired(&settings, plan.unused, self.now),
        ]
        .concat()
        {
            self.bakes.delete(&image.status().name);
        }
        self.bakes.progress.clear();
        for ((namespace, version), bake) in plan.bakes {
            if bake
                .writes
                .iter()
                .any(|write| self.bakes.write(&namespace, write).is_none())
            {
                self.invariants
                    .violate("a bake wrote to a missing image, or ended beside its builder");
            }
            self.bakes.progress.insert(version, bake.progress);
        }
        self.import_bases();
    }

    fn run_builders(&mut self) {
        let fails = self.has(Fault::MirrorDown);
        let breaks = self.has(Fault::BadPackage);
        let result = if fails {
            "bootstrap failed: downloading https://mirror.example.com: refused"
        } else {
            "bootstrap succeeded"
        };
        for (name, (_, builder)) in &mut self.bakes.images {
            if builder.vmi.is_some() && builder.console.is_empty() {
                self.bakes.finished.extend((!fails).then(|| name.clone()));
                self.bakes.broken.extend(breaks.then(|| name.clone()));
                builder.console = ["contains os=Debian", result]
                    .map(|line| format!("guestcluster: {line}"))
                    .into();
            }
            builder.vmi = builder.vm.as_ref().map(|_| Vmi::default());
        }
    }
}
