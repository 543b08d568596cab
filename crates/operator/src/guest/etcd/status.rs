//! Converts a member's status for the planner.

use guestcluster_external_apis::etcd::Status;
use guestcluster_planner::model::observed::{AlarmKind, EtcdAlarm, EtcdDatabase};

/// Far more than two alarms for each member.
const MAX_ALARMS: usize = 64;

pub(super) fn alarms(status: &Status) -> impl Iterator<Item = EtcdAlarm> {
    let known = status.alarms().filter_map(|(member, name)| {
        let kind = AlarmKind::ALL
            .into_iter()
            .find(|kind| kind.as_str() == name)?;
        Some(EtcdAlarm { member, kind })
    });
    known.take(MAX_ALARMS)
}

/// The guest controls the text, which status may quote.
pub(super) fn version(status: &Status) -> Option<String> {
    Some(format!("{:.32}", status.version.as_ref()?))
}

pub(super) fn database(status: &Status) -> Option<EtcdDatabase> {
    let quota: i64 = status.db_size_quota.as_ref()?.parse().ok()?;
    Some(EtcdDatabase {
        size: status.db_size?,
        in_use: status.db_size_in_use?,
        quota: u64::try_from(quota).ok(),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn parses_alarms_and_disabled_quota() {
        let errors = [
            "etcdserver: no leader",
            "memberID:7  alarm:NOSPACE ",
            "alarm:CORRUPT",
        ];
        let status = json!({
            "errors": errors, "dbSize": "2", "dbSizeInUse": "1", "dbSizeQuota": "-1",
        });
        let status: Status = from_value(status).unwrap();
        let alarms: Vec<_> = alarms(&status).map(|a| (a.member, a.kind)).collect();
        assert_eq!(alarms, [(7, AlarmKind::NoSpace), (0, AlarmKind::Corrupt)]);
        assert_eq!(database(&status).unwrap().quota, None);
    }
}
