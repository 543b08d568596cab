//! Determines whether a pool's root disks can be cloned.

use guestcluster_api::conditions::Reason;
use guestcluster_capacity::Host;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::baking;
use super::preflight::cdi_ignores_checksums;
use crate::manifests;
use crate::model::action::Blocker;
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Observed;

/// How long CDI may retry a new import before its error needs manual intervention.
const IMPORT_GRACE_PERIOD: SignedDuration = SignedDuration::from_mins(5);

/// The clone sources of one desired state, which need not be in force.
#[derive(Clone, Copy)]
pub(crate) struct Images<'a> {
    pub(crate) desired: &'a Desired,
    pub(crate) observed: &'a Observed,
    pub(crate) initialised: bool,
    pub(crate) now: Timestamp,
}

impl<'a> Images<'a> {
    /// Returns why a clone would not complete now.
    pub(crate) fn obstacle(self, pool: &Pool) -> Option<Blocker> {
        self.blocker(pool).or_else(|| self.unreadable(pool))
    }

    /// Returns why no clone may be requested yet.
    pub(crate) fn blocker(self, pool: &Pool) -> Option<Blocker> {
        let name = self.source(pool);
        if self.is_imported(&name) {
            return None;
        }
        let baking = baking::blocker(self.desired, self.observed, pool);
        if baking.is_some() || !manifests::has_golden(self.desired, pool) {
            return baking;
        }
        let image = self.observed.disks.get(&name);
        if let (None, Some(release)) = (image, self.unverifying_cdi(pool)) {
            return Some(Blocker::for_user(
                Reason::CdiUnsupported,
                format!(
                    "CDI {release} cannot verify spec.image.http.checksum: upgrade CDI to v1.65 or later, \
                     or use another image source"
                ),
            ));
        }
        let message = match image.and_then(|image| image.message.as_ref()) {
            Some(cause) => format!("DataVolume {name} is not imported: {cause}"),
            None => format!("DataVolume {name} is not imported yet"),
        };
        let failing = image.filter(|image| image.is_failing);
        let since = failing.and_then(|image| image.first_failure.or(image.meta.created));
        if since.is_some_and(|at| self.now.duration_since(at) > IMPORT_GRACE_PERIOD) {
            let message = format!("{message}. CDI keeps retrying: fix that, or correct the spec");
            return Some(Blocker::for_user(Reason::ImagePending, message));
        }
        Some(Blocker::wait(Reason::ImagePending, message))
    }

    /// Returns why CDI cannot read the source. A clone may wait for that, but no machine goes meanwhile.
    pub(crate) fn unreadable(self, pool: &Pool) -> Option<Blocker> {
        let name = self.source(pool);
        let is_users = manifests::local_pvc(self.desired, self.desired.image_of(pool)).is_some();
        let message = if is_users && !self.observed.volumes.as_ref()?.contains_key(&name) {
            format!("The image PVC {name} is missing or not bound: restore it, or change the image")
        } else if self.is_stranded(&name, |host| host.ready && !host.unschedulable) {
            let other = if is_users {
                "change the image"
            } else {
                "delete its DataVolume to have it recreated"
            };
            format!(
                "The image PVC {name} is on a host that is down or cordoned: bring the host back, or {other}"
            )
        } else {
            return None;
        };
        Some(Blocker::wait(Reason::ImagePending, message))
    }

    /// Returns whether the PVC's node affinity matches no usable host.
    pub(crate) fn is_stranded(self, pvc: &str, is_usable: fn(&Host) -> bool) -> bool {
        let volumes = self.observed.volumes.as_ref();
        let reach = volumes.and_then(|volumes| volumes.get(pvc)?.affinity.as_ref());
        let mut hosts = self.observed.infra.hosts.iter();
        reach.is_some_and(|reach| !hosts.any(|host| is_usable(host) && reach.matches(host)))
    }

    /// Returns the PVC to clone for a pool. A running guest falls back on the common golden image that
    /// the first release imported, because the source may no longer exist.
    pub(crate) fn source(self, pool: &Pool) -> String {
        let own = manifests::golden_name_for(self.desired, pool);
        if self.is_imported(&own)
            || !self.initialised
            || pool.image.is_some()
            || self.desired.image.is_baked()
        {
            return own;
        }
        Some(manifests::golden_name(self.desired))
            .filter(|name| self.is_imported(name))
            .unwrap_or(own)
    }

    /// Returns the CDI release if it would import `image.http` without verifying it.
    pub(crate) fn unverifying_cdi(self, pool: &Pool) -> Option<&'a str> {
        let release = self.observed.infra.cdi.as_deref();
        release.filter(|release| {
            self.desired.image_of(pool).http.is_some() && cdi_ignores_checksums(release)
        })
    }

    fn is_imported(self, name: &str) -> bool {
        let image = self.observed.disks.get(name);
        image.is_some_and(|image| image.is_populated() && !image.meta.deleting)
    }
}
