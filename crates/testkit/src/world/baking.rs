//! The controller of node images, and its builders. Each takes one step in a tick.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

use guestcluster_api::labels;
use guestcluster_planner::Blocker;
use guestcluster_planner::action::Kind;
use guestcluster_planner::baking::{Builder, NodeImage, NodeImages, Retention, Write, plan};
use guestcluster_planner::desired::Settings;
use guestcluster_planner::observed::{Disk, Vm, Vmi};

use super::{Fault, World};

#[derive(Clone, Debug, Default)]
pub(super) struct Bakes {
    settings: Option<std::sync::Arc<Settings>>,
    images: BTreeMap<String, (NodeImage, Builder)>,
    progress: BTreeMap<String, Blocker>,
    imports: usize,
    retention: Retention,
}

impl Hash for Bakes {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        for (name, (image, _)) in &self.images {
            (name, image.is_baked()).hash(hasher);
        }
        for progress in self.progress.values() {
            progress.message.hash(hasher);
        }
    }
}

impl Bakes {
    pub(super) fn observe(&self) -> NodeImages {
        let mut seen = NodeImages::default();
        let baked = self.images.values().filter(|(image, _)| image.is_baked());
        seen.baked = baked.map(|(image, _)| image.status().clone()).collect();
        seen.progress = self.progress.clone();
        seen
    }

    fn write(&mut self, namespace: &str, write: &Write<'_>) -> Option<()> {
        match write {
            Write::Create(object) if object.kind == Kind::DataVolume => {
                let record = object.body["metadata"]["annotations"][labels::BAKE].as_str()?;
                let image = NodeImage::parse(namespace, &object.name, Disk::default(), record)?;
                self.images
                    .insert(object.name.clone(), (image, Builder::default()));
                self.imports += 1;
            }
            Write::Create(object) => self.images.get_mut(&object.name)?.1.vm = Some(Vm::default()),
            Write::Record(image, record) => {
                let name = &image.status().name;
                let (stored, builder) = self.images.get_mut(name)?;
                *stored = NodeImage::parse(namespace, name, image.disk.clone(), record)?;
                (!stored.is_baked() || builder.vmi.is_none()).then_some(())?;
            }
            Write::DeleteBuilder(image) => self.images.get_mut(&image.status().name)?.1.vm = None,
            Write::Delete(image) => drop(self.images.remove(&image.status().name)?),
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
            .map(|(image, builder)| (image, Some(builder)))
            .collect();
        let (settings, guest) = (
            self.bakes.settings.clone().unwrap_or_default(),
            self.in_force(),
        );
        let mut plan = plan(
            &settings,
            &self.infra,
            guest.as_deref().as_slice(),
            &images,
            self.now,
        );
        self.run_builders();
        plan.unused.retain(|image| {
            self.objects
                .disks
                .values()
                .all(|disk| disk.node_image.as_ref() != Some(&image.status().name))
        });
        for image in self
            .bakes
            .retention
            .expired(&settings, plan.unused, self.now)
        {
            self.bakes.images.remove(&image.status().name);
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
        for (image, _) in self.bakes.images.values_mut() {
            image.disk.phase = Some("Succeeded".to_owned());
        }
    }

    fn run_builders(&mut self) {
        let result = if self.has(Fault::MirrorDown) {
            "bootstrap failed: downloading https://mirror.example.com: refused"
        } else {
            "bootstrap succeeded"
        };
        for (_, builder) in self.bakes.images.values_mut() {
            if builder.vmi.is_some() && builder.console.is_empty() {
                builder.console = ["contains os=Debian", result]
                    .map(|line| format!("guestcluster: {line}"))
                    .into();
            }
            builder.vmi = builder.vm.as_ref().map(|_| Vmi::default());
        }
    }
}
