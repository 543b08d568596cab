//! Decides when an image goes: after it has been unused for long, or when its quota is needed.

use std::collections::BTreeMap;

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_capacity::Requests;
use k8s_openapi::api::core::v1::ResourceQuota;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{BakeKey, BakePlan};
use crate::facts::quota;
use crate::model::action::Blocker;
use crate::model::baking::NodeImage;
use crate::model::desired::{Desired, Settings};
use crate::model::observed::Infra;
use crate::model::resolved::ResolvedGuest;

/// Longer than the 1,000 s that CDI may wait before it requests a refused PVC again.
const PAUSE: SignedDuration = SignedDuration::from_mins(20);

/// The ResourceQuotas of a namespace.
#[derive(Clone, Debug, Default)]
pub struct Quotas {
    /// By name.
    pub limits: BTreeMap<String, ResourceQuota>,
    /// The DataVolumes that CDI cannot fill because of them.
    pub refused: Vec<String>,
}

/// Since when each image has been unused. A restart of the operator only delays deletions.
#[derive(Clone, Debug, Default)]
pub struct Retention {
    unused_since: BTreeMap<(String, String), Timestamp>,
    /// The failed bakes that have given up their quota: until when, and with what message.
    paused: BTreeMap<(BakeKey, String), (Timestamp, Blocker)>,
}

impl Retention {
    /// Returns the images to delete. A finished one waits, because its guests may be coming back from
    /// a backup.
    pub fn expired<'a>(
        &mut self,
        settings: &Settings,
        mut unused: Vec<&'a NodeImage>,
        now: Timestamp,
    ) -> Vec<&'a NodeImage> {
        let before = std::mem::take(&mut self.unused_since);
        unused.retain(|image| {
            let key = (
                image.status().namespace.clone(),
                image.status().name.clone(),
            );
            let since = before.get(&key).copied().unwrap_or(now);
            self.unused_since.insert(key, since);
            !image.is_baked() || now.duration_since(since) >= settings.node_images.keep_unused
        });
        unused
    }

    /// Returns the images whose quota is needed: the unused ones, or else those of failed bakes, or
    /// else the spare ones. `plan` must list none that a root disk names.
    pub fn displaced<'a>(
        &mut self,
        plan: &mut BakePlan<'a>,
        infra: &Infra,
        guests: &[&ResolvedGuest],
        quotas: impl Fn(&str) -> Quotas,
        now: Timestamp,
    ) -> Vec<&'a NodeImage> {
        let need =
            |image: &NodeImage| need(image, infra, guests, &quotas(&image.status().namespace));
        let mut images: Vec<_> = plan
            .unused
            .extract_if(.., |image| need(image) > Need::None)
            .collect();
        // One at a time, because that may be enough.
        let mut gives_way = |image: &'a NodeImage| {
            let is_first = images
                .iter()
                .all(|other| other.status().namespace != image.status().namespace);
            let goes = is_first && need(image) == Need::Now;
            images.extend(goes.then_some(image));
            goes
        };
        self.paused.retain(|_, (until, _)| now < *until);
        let others = plan.others.iter_mut().map(|(key, bake)| (&*key, bake));
        for (key, bake) in others.chain(&mut plan.bakes) {
            let id = (key.clone(), bake.id.clone());
            if let Some(image) = bake.failed.filter(|image| gives_way(image)) {
                let (until, mut progress) = (now + PAUSE, bake.progress.clone());
                progress.message = format!(
                    "The bake of {} failed: {}. Its ResourceQuota is needed, so the next attempt is at {until:.0}",
                    key.1,
                    image.record.last_failure.as_deref().unwrap_or_default()
                );
                self.paused.insert(id.clone(), (until, progress));
            }
            if let Some((_, progress)) = self.paused.get(&id) {
                (bake.writes, bake.progress) = (Vec::new(), progress.clone());
            }
        }
        plan.spare.retain(|image| !gives_way(image));
        images
    }
}

/// How much others need an image's quota.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    None,
    /// The disks of a guest's next machine would not fit.
    Next,
    /// A disk or a rollout waits for it.
    Now,
}

fn need(image: &NodeImage, infra: &Infra, guests: &[&ResolvedGuest], quotas: &Quotas) -> Need {
    let own = image.status();
    if quotas.limits.is_empty() {
        return Need::None;
    }
    let class = own
        .storage
        .split('/')
        .next()
        .filter(|class| !class.is_empty());
    let held = quota::disk_usage(class.or(infra.default_storage_class.as_deref()), &own.size);
    let is_refused = quotas.refused.iter().any(|name| *name != own.name);
    // Only the limits that the image counts against. CDI adds up to two temporary PVCs.
    let is_short = |usage: &Requests| {
        let factor = if is_refused { 3 } else { 1 };
        let needed = held
            .iter()
            .map(|(key, _)| (key.to_owned(), usage.of(key) * factor));
        quota::shortfall_in(&quotas.limits, None, &needed.collect()).is_some()
    };
    if is_refused && is_short(&held) {
        return Need::Now;
    }
    let neighbours = guests.iter().filter(|guest| {
        guest.metadata.namespace.as_ref() == Some(&own.namespace) && guest.is_accepted
    });
    let needs = neighbours.filter_map(|guest| {
        let (status, desired) = (
            guest.status.as_ref()?,
            Desired::of(guest, &Settings::default()).ok()?,
        );
        desired
            .pools
            .iter()
            .find(|pool| is_short(&quota::disks_usage(infra, pool)))?;
        let is_stuck = status.conditions.iter().any(|c| {
            c.type_ == ConditionType::Stalled.as_str() && c.reason == Reason::Outdated.as_str()
        });
        Some(if is_refused || is_stuck || status.rejected_writes > 0 {
            Need::Now
        } else {
            Need::Next
        })
    });
    needs.max().unwrap_or(Need::None)
}
