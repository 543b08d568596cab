//! Simulates a user's edits, and the plugin's `restore` command.

use guestcluster_api::names;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::{GuestClusterSpec, Rotation};
use serde_json::{from_str, from_value, json};

use super::commands::FAILING;
use super::{Step, World};

/// The pool that steps autoscale.
pub(crate) const ELASTIC_POOL: &str = "elastic";

/// The flags of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreKind {
    /// None.
    Plain,
    /// `--volumes`.
    Volumes,
    /// A `--patch` that lowers each pool's replicas to 0, and its maximum to 1.
    Shrinking,
}

impl World {
    pub(super) fn edit_spec(&mut self, step: Step) {
        self.record(format!("a user makes the edit {step:?}"));
        if step == Step::Revoke {
            self.note_revocation();
        }
        self.edit(|cluster| edit(&mut cluster.spec, step));
    }

    pub(super) fn back_up(&mut self) {
        let is_restoring = self
            .restore_phase()
            .is_some_and(|phase| !phase.is_finished());
        if self.status().initialised && self.has_quorum() && !is_restoring {
            self.take_backup();
            self.snapshot_volumes(true);
        }
    }

    pub(super) fn request_size(&mut self, size: u32) {
        let name = names::machine_set(self.cluster_name(), ELASTIC_POOL);
        if self.objects.autoscaler.requested.contains_key(&name) {
            self.invariants.causes.note_elastic_size(size.into());
            self.autoscale(&name, size, &[]);
        }
    }

    /// Returns the phase of the request in the spec.
    pub fn requested_restore(&self) -> Option<RestorePhase> {
        let request = self.cluster.as_ref()?.spec.restore.as_ref()?;
        let accepted = self
            .restore()
            .filter(|restore| restore.request.id == request.id);
        Some(accepted.map_or_default(|restore| restore.phase))
    }

    /// Whether status reports the edit of a restore that did not complete.
    pub(crate) fn holds_patch(&self) -> bool {
        let mut conditions = self.status().conditions.into_iter();
        conditions.any(|c| c.reason == guestcluster_api::conditions::Reason::RestoreFailed.as_str())
    }

    /// Returns the patch that reverts the edit of a restore that did not complete.
    fn due_revert(&self) -> Option<String> {
        let has_failed = matches!(
            self.requested_restore()?,
            RestorePhase::Failed | RestorePhase::Cancelled
        );
        self.cluster
            .as_ref()?
            .spec
            .restore
            .as_ref()?
            .revert_patch
            .clone()
            .filter(|_| has_failed)
    }

    pub(super) fn run_restore(&mut self, kind: RestoreKind) {
        if self
            .requested_restore()
            .is_some_and(|phase| !phase.is_finished())
            || self.due_revert().is_some()
        {
            return;
        }
        self.request_restore(None);
        self.edit(|cluster| {
            let spec = &mut cluster.spec;
            let Some(request) = &mut spec.restore else {
                return;
            };
            request.volumes = kind == RestoreKind::Volumes;
            if kind == RestoreKind::Shrinking {
                request.revert_patch =
                    Some(json!({ "spec": { "workers": spec.workers } }).to_string());
                for pool in &mut spec.workers {
                    pool.replicas = 0;
                    pool.autoscaling
                        .iter_mut()
                        .for_each(|range| range.max_replicas = 1);
                }
            }
        });
    }

    pub(super) fn run_cancel(&mut self) {
        self.record("a user runs restore --cancel");
        let Some(patch) = self.due_revert() else {
            return self.cancel_restore();
        };
        self.edit(|cluster| {
            let mut object = json!({ "spec": cluster.spec });
            json_patch::merge(&mut object, &from_str(&patch).unwrap_or_default());
            object["spec"]["restore"]["revertPatch"].take();
            cluster.spec = from_value(object["spec"].take()).unwrap_or_default();
        });
    }
}

/// Downgrades are ignored.
fn edit(spec: &mut GuestClusterSpec, step: Step) {
    let pools = spec.workers.iter_mut();
    match step {
        Step::Scale(replicas) => spec.control_plane.replicas = replicas,
        Step::Hibernate(hibernated) => spec.hibernated = hibernated,
        Step::RemoveImage => spec.image = guestcluster_api::spec::Image::default(),
        Step::VerifyKubelets => {
            spec.security.kubelet_certificates =
                Some(guestcluster_api::spec::KubeletCertificates::Verified);
        }
        Step::Pause(paused) => spec.paused = paused,
        Step::Revoke => spec.credentials.kubeconfig_generation += 1,
        Step::BindGroup(is_bound) => spec.security.group_bindings = super::groups::admins(is_bound),
        Step::Rotate(step) => spec.credentials.rotation = step.map(|step| Rotation::new(2, step)),
        Step::Rename(number) => {
            spec.control_plane.endpoint.host = Some(format!("api-{number}.example.com"));
        }
        Step::RenamePool(is_renamed) => {
            for pool in pools.take(1) {
                let name = if is_renamed { "renamed" } else { "general" };
                for path in spec.class_ref.iter_mut().flat_map(|own| &mut own.explicit) {
                    *path = path.replace(&format!("[{}]", pool.name), &format!("[{name}]"));
                }
                name.clone_into(&mut pool.name);
            }
        }
        Step::ReplaceWorkers(surge, unavailable) => {
            for pool in pools {
                pool.machine.cpu = 1 + pool.machine.cpu % 2;
                pool.rollout.max_surge = surge.into();
                pool.rollout.max_unavailable = unavailable.into();
            }
        }
        Step::Upgrade(patch) => spec.version = format!("v1.36.{patch}").max(spec.version.clone()),
        Step::Autoscaling(is_on) => {
            for pool in pools.filter(|pool| pool.name == ELASTIC_POOL) {
                pool.autoscaling = from_value(json!({ "maxReplicas": 3 }))
                    .ok()
                    .filter(|_| is_on);
            }
        }
        Step::BreakStorageClass(is_broken) => {
            spec.control_plane.machine.root_disk.storage_class_name =
                is_broken.then(|| "missing".to_owned());
        }
        Step::BreakBootstrap(is_broken) => {
            spec.node.pre_kubeadm_commands = Vec::from_iter(is_broken.then(|| FAILING.to_owned()));
        }
        Step::BreakSpec(is_broken) => {
            let period = if is_broken { "a year" } else { "8760h" };
            period.clone_into(&mut spec.control_plane.certificate_validity_period);
        }
        _ => {
            let more = if step == Step::AddWorker { 1 } else { -1 };
            for pool in pools.filter(|pool| pool.name != ELASTIC_POOL) {
                pool.replicas = (pool.replicas + more).clamp(0, 4);
            }
        }
    }
}
