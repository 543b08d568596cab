//! Collects what the steps plan.

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use k8s_openapi::jiff::Timestamp;

use crate::facts::removal::{self, Grounds};
use crate::facts::{Context, local_volumes};
use crate::manifests;
use crate::model::action::{Action, Blocker, Kind, Plan, Requeue, VersionedRef};
use crate::model::observed::Meta;

/// Collects the output of the steps.
#[derive(Default)]
pub(crate) struct PlanBuilder {
    pub(crate) inner: Plan,
    /// Machines that must stop receiving load balancer traffic.
    pub(crate) withdrawn: std::collections::BTreeSet<String>,
}

/// Whether later steps run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Next,
    Stop,
}

impl PlanBuilder {
    pub(crate) fn push(&mut self, action: Action) {
        self.inner.actions.push(action);
    }

    /// Plans the deletion of the observed version of an object, unless it is already terminating.
    pub(crate) fn delete(&mut self, kind: Kind, name: &str, meta: &Meta, reason: &str) {
        let holds_data = matches!(
            kind,
            Kind::VirtualMachine | Kind::DataVolume | Kind::Claim | Kind::VolumeSnapshot
        );
        debug_assert!(!holds_data, "{name} needs a verdict: use `destroy`");
        if !holds_data {
            self.push_delete(kind, name, meta, reason);
        }
    }

    /// Like [`Self::delete`], for a machine's objects and whatever else can hold data. A disk that may
    /// hold a local PV is retained instead, unless its guest is deleted.
    pub(crate) fn destroy(
        &mut self,
        context: &Context<'_>,
        grounds: Grounds,
        (kind, name, meta): (Kind, &str, &Meta),
        reason: &str,
    ) {
        let machine = meta.machine.as_deref();
        let has_local_volume = |machine| {
            name != names::etcd_disk(machine)
                && (local_volumes::only_on(context.observed, machine).next()).is_some()
        };
        let retains = kind == Kind::DataVolume
            && grounds != Grounds::Deletion
            && !meta.deleting
            && machine.is_some_and(has_local_volume);
        match removal::verdict(context, meta, grounds) {
            Ok(()) if retains => self.push(Action::RetainDisk {
                object: VersionedRef::new(kind, name, meta),
                labels: manifests::retained_labels(context.desired, machine),
            }),
            Ok(()) => self.push_delete(kind, name, meta, reason),
            Err(cause) => self.block(
                Reason::Pending,
                format!("{} {name} is kept, because {cause}", kind.name()),
            ),
        }
    }

    fn push_delete(&mut self, kind: Kind, name: &str, meta: &Meta, reason: &str) {
        if !meta.deleting {
            self.push(Action::Delete {
                object: VersionedRef::new(kind, name, meta),
                why: reason.to_owned(),
            });
        }
    }

    pub(crate) fn has_disruption(&self) -> bool {
        self.inner.actions.iter().any(Action::disruptive)
    }

    /// Returns whether this plan decides on the machine's removal, or removes its etcd member.
    pub(crate) fn removes(&self, name: &str) -> bool {
        self.inner.actions.iter().any(|action| match action {
            Action::RecordDeparture { machine, .. } | Action::RemoveEtcdMember { machine, .. } => {
                machine == name
            }
            _ => false,
        })
    }

    /// Returns the failure domains that this plan assigns machines of `pool` to.
    pub(crate) fn failure_domains(&self, pool: &str) -> Vec<&str> {
        let domains = self.inner.actions.iter().filter_map(|action| match action {
            Action::WriteUserData(data) if data.pool == pool => {
                data.metadata["annotations"][guestcluster_api::labels::FAILURE_DOMAIN].as_str()
            }
            _ => None,
        });
        domains.collect()
    }

    pub(crate) fn block(&mut self, reason: Reason, message: impl Into<String>) {
        self.inner.blockers.push(Blocker::wait(reason, message));
    }

    pub(crate) fn block_on_user(&mut self, reason: Reason, message: impl Into<String>) {
        self.inner.blockers.push(Blocker::for_user(reason, message));
    }

    /// Adds a blocker unless the plan already has it.
    pub(crate) fn block_once(&mut self, blocker: Blocker) {
        if !self.inner.blockers.contains(&blocker) {
            self.inner.blockers.push(blocker);
        }
    }

    /// Returns whether an object of another owner has this name, and reports the conflict.
    pub(crate) fn block_if_taken(&mut self, context: &Context<'_>, name: &str) -> bool {
        let Some(owner) = context.observed.name_conflicts.get(name) else {
            return false;
        };
        let message = format!(
            "The name {name} is taken by {owner}, which does not belong to this cluster: give the \
             GuestCluster another name or namespace, unless that object is being deleted"
        );
        self.block_on_user(Reason::NameTaken, message);
        true
    }

    pub(crate) fn requeue_at(&mut self, at: Timestamp, cause: &'static str) {
        let requeue = std::mem::take(&mut self.inner.requeue);
        self.inner.requeue = requeue.sooner(Requeue::At(at, cause));
    }
}

/// Messages quote the guest's errors, and every machine can have one in status.
const MAX_MESSAGE_CHARS: usize = 1000;

impl PlanBuilder {
    /// Reports an eviction in progress, unless it is blocked.
    pub(crate) fn report_eviction(&mut self, machine: &str, waiting: Option<&str>) {
        let eviction = self.inner.evictions.entry(machine.to_owned()).or_default();
        if !eviction.blocked {
            eviction.message = waiting.map(|text| format!("{text:.MAX_MESSAGE_CHARS$}"));
        }
    }

    /// Adds a blocker that keeps a machine on its host.
    pub(crate) fn block_eviction(&mut self, machine: &str, reason: Reason, message: String) {
        self.report_eviction(machine, Some(&message));
        self.inner
            .evictions
            .entry(machine.to_owned())
            .or_default()
            .blocked = true;
        self.block(reason, message);
    }
}
