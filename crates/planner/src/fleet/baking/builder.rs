//! Takes one bake from the import of its base disk to a stopped builder.

use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::Image;
use guestcluster_bootstrap::bake;
use guestcluster_bootstrap::console::{self, Boot};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::demand::Request;
use super::{Bake, BakeKey, Write};
use crate::facts::preflight::cdi_ignores_checksums;
use crate::manifests;
use crate::model::action::Blocker;
use crate::model::baking::{self, Claim, NodeImage, Phase, Record};
use crate::model::desired::Settings;
use crate::model::observed::{Infra, Meta, Vm, Vmi};

/// For the import, for the builder's scheduling, and from there to its result.
const TIMEOUT: SignedDuration = SignedDuration::from_mins(60);
/// How long CDI or KubeVirt may retry before its error needs manual intervention.
const GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(5);

/// The VM that bakes an image.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Builder {
    /// Its VirtualMachine.
    pub vm: Option<Vm>,
    /// Its VMI.
    pub vmi: Option<Vmi>,
    /// An excerpt of its console.
    pub console: Vec<String>,
}

pub(super) struct Step<'a> {
    pub(super) settings: &'a Settings,
    pub(super) infra: &'a Infra,
    pub(super) key: &'a BakeKey,
    pub(super) request: &'a Request,
    pub(super) now: Timestamp,
}

impl Step<'_> {
    /// Finds the request's unfinished image. A lost response can leave two.
    pub(super) fn begun<'a>(
        &self,
        images: &'a [(NodeImage, Option<Builder>)],
    ) -> Option<&'a (NodeImage, Option<Builder>)> {
        let open = images.iter().filter(|(image, _)| {
            let status = image.status();
            (&status.namespace, &status.version) == (&self.key.0, &self.key.1)
                && image.record.settings == self.request.digest
                && !image.is_baked()
                && !image.disk.meta.deleting
        });
        open.max_by_key(|(image, _)| &image.status().name)
    }

    /// Returns whether the bake has had no failure, and is young or at work.
    pub(super) fn is_well(&self, image: &NodeImage, builder: Option<&Builder>) -> bool {
        let (disk, vmi) = (
            &image.disk,
            builder.and_then(|builder| builder.vmi.as_ref()),
        );
        let is_at_work = matches!(
            disk.phase.as_deref(),
            Some("ImportInProgress" | "CloneInProgress")
        ) || vmi.is_some_and(|vmi| vmi.phase == "Running" && vmi.pause.is_none())
            || image.record.phase == Phase::Stopping;
        image.record.last_failure.is_none()
            && !disk.is_failing
            && (is_at_work || !self.is_past_grace(&disk.meta))
    }

    /// Imports the base disk. A failed builder leaves its disk in an unknown state, so a retry does too.
    pub(super) fn start<'a>(&self, failed: Option<&'a NodeImage>) -> Bake<'a> {
        let (site, disk) = (&self.settings.node_images, &self.request.disk);
        let mut record = Record {
            phase: Phase::Importing,
            is_shared: site.is_shared(),
            settings: self.request.digest.clone(),
            retry_at: None,
            ..failed.map_or_default(|image| image.record.clone())
        };
        let (image, base) = (&mut record.image, site.base());
        (image.namespace, image.version) = self.key.clone();
        image.name = baking::name(&image.version, self.now);
        (image.size, image.storage) = (disk.size.clone(), baking::storage(disk));
        image.contents = [("base".to_owned(), describe(&base))].into();
        let mut bake = report(&record, "importing the base disk", []);
        if base.http.is_some() && self.infra.cdi.as_deref().is_some_and(cdi_ignores_checksums) {
            bake.reject(
                self.key,
                "CDI before v1.65 cannot verify the checksum of nodeImages.base.http",
            );
            return bake;
        }
        let volume = manifests::baking::data_volume(site, disk, &record);
        bake.writes.extend(failed.map(Write::Delete));
        bake.writes.push(Write::Create(manifests::with_access_mode(
            self.infra, volume,
        )));
        bake
    }

    pub(super) fn advance<'a>(&self, image: &'a NodeImage, builder: Option<&Builder>) -> Bake<'a> {
        let record = &image.record;
        let Some(builder) = builder else {
            return report(record, "the builder cannot be read", []);
        };
        let is_running = builder.vm.as_ref().is_some_and(|vm| !vm.meta.deleting);
        let stop = is_running.then_some(Write::DeleteBuilder(image));
        match record.phase {
            Phase::Building | Phase::Stopping if image.claim == Claim::Replaced => {
                self.fail(image, "its PVC was deleted")
            }
            Phase::Importing if builder.vm.is_some() => {
                enter(image, Phase::Building, "starting the builder")
            }
            Phase::Importing => self.import(image),
            Phase::Building => self.watch(image, builder),
            Phase::Stopping if builder.vm.is_none() && builder.vmi.is_none() => {
                enter(image, Phase::Baked, "stopping the builder")
            }
            Phase::Stopping | Phase::Baked => report(record, "stopping the builder", stop),
            Phase::Failed => match record.retry_at.filter(|at| *at > self.now) {
                Some(at) => Bake {
                    failed: Some(image),
                    ..report(record, &format!("the next attempt is at {at:.0}"), stop)
                },
                None => self.start(Some(image)),
            },
        }
    }

    fn import<'a>(&self, image: &'a NodeImage) -> Bake<'a> {
        let (disk, record) = (&image.disk, &image.record);
        if disk.is_populated() {
            return match manifests::baking::builder(self.settings, image, &self.request.tolerations)
            {
                Ok(objects) => report(record, "starting the builder", objects.map(Write::Create)),
                Err(error) => self.fail(image, &error.to_string()),
            };
        }
        let state = disk.message.as_deref().unwrap_or("Pending");
        if self.is_late(disk.meta.created) {
            return self.fail(
                image,
                &format!(
                    "the base disk was not imported within {TIMEOUT:#}: {state}. Check its PVC"
                ),
            );
        }
        if disk.is_failing {
            let stage = format!(
                "the base disk is not imported: {state}. CDI keeps retrying: fix that, or nodeImages.base"
            );
            return self.stuck(record, &stage, &disk.meta);
        }
        report(record, &format!("importing the base disk ({state})"), [])
    }

    fn watch<'a>(&self, image: &'a NodeImage, builder: &Builder) -> Bake<'a> {
        let mut record = image.record.clone();
        let stage = match console::read(&builder.console.join("\n")) {
            Boot::Succeeded => {
                (record.phase, record.last_failure) = (Phase::Stopping, None);
                record
                    .image
                    .contents
                    .extend(bake::contents(&builder.console));
                return store(image, &record, "stopping the builder");
            }
            Boot::Failed { step, .. } => return self.fail(image, &console::mark_cause(&step)),
            Boot::Running { step } => step,
            Boot::Silent | Boot::Restarted => "starting the builder".to_owned(),
        };
        let vmi = builder.vmi.as_ref();
        let has_ended = vmi
            .is_some_and(|vmi| matches!(&*vmi.phase, "Succeeded" | "Failed") || vmi.meta.deleting);
        let is_stopped = |vm: &Vm| vm.run_strategy.as_deref() == Some("Halted");
        let Some(vm) = builder
            .vm
            .as_ref()
            .filter(|vm| !has_ended && !is_stopped(vm))
        else {
            return self.fail(image, "the builder stopped before it had finished");
        };
        // On host-local storage, only another import can bring the disk to a host that fits.
        if self.is_late(vmi.and_then(|vmi| vmi.scheduled_at).or(vm.meta.created)) {
            return self.fail(
                image,
                &format!("timed out after {TIMEOUT:#} while {stage}. Check the builder's console"),
            );
        }
        if vmi.is_some_and(|vmi| vmi.pause.is_some()) {
            return self.stuck(
                &record,
                "the builder is paused. Check that its storage is not full",
                &vm.meta,
            );
        }
        let obstacle = vmi.and_then(|vmi| vmi.failure.as_ref().or(vmi.unschedulable.as_ref()));
        match obstacle.or(vm.failure.as_ref()) {
            Some(cause) => self.stuck(&record, &format!("the builder cannot start: {cause}. It needs a host and quota for 2 CPUs and 2Gi"), &vm.meta),
            None => report(&record, &stage, []),
        }
    }

    fn is_late(&self, since: Option<Timestamp>) -> bool {
        since.is_some_and(|at| self.now.duration_since(at) > TIMEOUT)
    }

    fn stuck<'a>(&self, record: &Record, stage: &str, object: &Meta) -> Bake<'a> {
        let mut bake = report(record, stage, []);
        bake.progress.needs_intervention |= self.is_past_grace(object);
        bake
    }

    fn is_past_grace(&self, object: &Meta) -> bool {
        object
            .created
            .is_some_and(|at| self.now.duration_since(at) > GRACE_PERIOD)
    }

    /// Waits from 1 to 32 minutes, because each attempt downloads the base disk.
    fn fail<'a>(&self, image: &'a NodeImage, cause: &str) -> Bake<'a> {
        let failures = image.record.failures;
        let record = Record {
            phase: Phase::Failed,
            failures: failures.saturating_add(1),
            last_failure: Some(format!("{cause:.900}")),
            retry_at: Some(self.now + SignedDuration::from_mins(1 << failures.min(5))),
            ..image.record.clone()
        };
        store(image, &record, "stopping the builder")
    }
}

fn enter<'a>(image: &'a NodeImage, phase: Phase, stage: &str) -> Bake<'a> {
    store(
        image,
        &Record {
            phase,
            ..image.record.clone()
        },
        stage,
    )
}

fn store<'a>(image: &'a NodeImage, record: &Record, stage: &str) -> Bake<'a> {
    report(
        record,
        stage,
        [Write::Record(image, json!(record).to_string())],
    )
}

/// A failure stays in the message until an attempt succeeds.
fn report<'a>(
    record: &Record,
    stage: &str,
    writes: impl IntoIterator<Item = Write<'a>>,
) -> Bake<'a> {
    let image = &record.image;
    let state = format!(
        "Baking DataVolume {}/{}: {stage:.900}",
        image.namespace, image.name
    );
    let progress = match &record.last_failure {
        None => Blocker::wait(Reason::ImagePending, state),
        Some(cause) => Blocker::for_user(
            Reason::ImagePending,
            format!("The bake of {} failed: {cause}. {state}", image.version),
        ),
    };
    Bake {
        writes: writes.into_iter().collect(),
        progress,
        id: record.settings.clone(),
        failed: None,
    }
}

fn describe(base: &Image) -> String {
    let sources = [
        base.data_source
            .as_ref()
            .map(|source| format!("DataSource {}", source.name)),
        base.pvc.as_ref().map(|pvc| format!("PVC {}", pvc.name)),
        base.http
            .as_ref()
            .map(|http| format!("{} {}", http.url, http.checksum)),
        base.registry.clone(),
    ];
    sources.into_iter().flatten().next().unwrap_or_default()
}
