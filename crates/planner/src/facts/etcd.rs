//! Determines whether etcd's alarms, quota or version block changes to the guest.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use semver::Version;

use super::Context;
use crate::model::action::Blocker;
use crate::model::desired::Pool;
use crate::model::observed::{AlarmKind, Etcd, EtcdDatabase};
use crate::model::version::minor_release;

/// Share of the quota above which a database is reported as nearly full.
pub(crate) const NEARLY_FULL_PERCENT: u64 = 80;
/// Share of the quota above which a NOSPACE alarm stays armed, as it would soon fire again.
pub(crate) const FULL_PERCENT: u64 = 90;

const DEFAULT_QUOTA: u64 = 2 << 30;
const QUOTA_FLAG: &str = "quota-backend-bytes";

/// Describes the most severe alarm.
pub(crate) fn alarm(etcd: &Etcd) -> Option<Blocker> {
    let alarm = etcd.alarms.iter().max_by_key(|alarm| alarm.kind)?;
    let (reason, message) = match alarm.kind {
        AlarmKind::NoSpace => {
            let quota = etcd.databases().filter_map(|database| database.quota).min();
            let quota = quota.map(|quota| format!(" of {}", mebibytes(quota)));
            let message = format!(
                "etcd reached its quota{} and rejects writes (NOSPACE alarm). Delete objects in \
                 the guest: the operator reclaims their space and disarms the alarm below \
                 {FULL_PERCENT}% of the quota. A larger {QUOTA_FLAG} rolls out only after that",
                quota.unwrap_or_default()
            );
            (Reason::EtcdNoSpace, message)
        }
        AlarmKind::Corrupt => {
            let member = etcd.members.iter().find(|m| m.id == alarm.member);
            let message = format!(
                "etcd rejects requests because the data of {} ({:x}) is inconsistent (CORRUPT \
                 alarm). Remove that member with etcdctl, or run `kubectl guestcluster restore`",
                member.map_or("an unknown member", |member| &member.name),
                alarm.member
            );
            (Reason::EtcdCorrupt, message)
        }
    };
    Some(Blocker::for_user(reason, message))
}

/// Describes a database near its quota. Omits the exact size, which would cause status writes.
pub(crate) fn quota_warning(etcd: &Etcd) -> Option<String> {
    let database = etcd.databases().find(|d| d.exceeds(NEARLY_FULL_PERCENT))?;
    Some(format!(
        "The etcd database is above {NEARLY_FULL_PERCENT}% of its quota of {}: delete objects in \
         the guest, or raise {QUOTA_FLAG} in spec.controlPlane.etcd.extraArgs",
        mebibytes(database.quota?)
    ))
}

/// Returns why etcd cannot accept a new machine. Every join writes to etcd.
pub(crate) fn creation_blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let etcd = context.observed.etcd.known()?;
    let of_members =
        || too_old_to_upgrade(context, etcd).or_else(|| quota_too_small(context, etcd));
    alarm(etcd).or_else(|| of_members().filter(|_| pool.role == Role::ControlPlane))
}

/// Holds the first etcd 3.6 member back while an existing one is older than 3.5.24. Those releases
/// can pass on stale membership data, with which a 3.6 member does not start.
fn too_old_to_upgrade(context: &Context<'_>, etcd: &Etcd) -> Option<Blocker> {
    const FIRST_WITH_ETCD_3_6: (u32, u32) = (1, 34);
    let from = context.old_control_plane_version?;
    let is_crossing = minor_release(from)? < FIRST_WITH_ETCD_3_6
        && minor_release(&context.desired.version)? >= FIRST_WITH_ETCD_3_6;
    let versions = || {
        let members = etcd.members.iter();
        members.filter_map(|m| Some((Version::parse(m.version.as_ref()?).ok()?, &m.name)))
    };
    // Once a 3.6 member runs, only finishing the upgrade helps.
    let has_begun = versions().any(|(version, _)| version >= Version::new(3, 6, 0));
    let (oldest, member) = versions().min().filter(|_| is_crossing && !has_begun)?;
    (oldest < Version::new(3, 5, 24)).then(|| Blocker::for_user(Reason::VersionSkew, format!(
            "The upgrade to {} needs etcd 3.5.24 or later, but {member} runs etcd {oldest}: first \
             set spec.version and any spec.image to v1.33.6 or a later patch release",
            context.desired.version
        )))
}

/// A new member receives a copy of the whole file. If that exceeds its quota, it raises an alarm,
/// which also blocks the rollout that would revert the quota.
fn quota_too_small(context: &Context<'_>, etcd: &Etcd) -> Option<Blocker> {
    let flag = context
        .desired
        .control_plane
        .etcd
        .extra_args
        .get(QUOTA_FLAG);
    let quota = match flag.map_or(Ok(0), |value| value.parse::<u64>()).ok()? {
        0 => DEFAULT_QUOTA,
        quota => quota,
    };
    let would_be_full = |current: EtcdDatabase| {
        let copy = EtcdDatabase {
            quota: Some(quota),
            ..current
        };
        current.quota.is_none_or(|current| quota < current) && copy.exceeds(FULL_PERCENT)
    };
    etcd.databases().any(would_be_full).then(|| {
        Blocker::for_user(
            Reason::EtcdNoSpace,
            format!(
                "The etcd database is too large for the new quota of {}: raise {QUOTA_FLAG} in \
             spec.controlPlane.etcd.extraArgs",
                mebibytes(quota)
            ),
        )
    })
}

fn mebibytes(bytes: u64) -> String {
    format!("{}Mi", bytes >> 20)
}
