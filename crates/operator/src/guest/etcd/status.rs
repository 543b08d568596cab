//! A member's status response.

use guestcluster_planner::observed::{AlarmKind, EtcdAlarm, EtcdDatabase};
use serde::Deserialize;

use super::optional_id;

/// Far more than two alarms for each member.
const MAX_ALARMS: usize = 64;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    pub header: Header,
    #[serde(deserialize_with = "optional_id")]
    pub leader: Option<u64>,
    errors: Vec<String>,
    version: Option<String>,
    #[serde(deserialize_with = "optional_id")]
    pub db_size: Option<u64>,
    #[serde(deserialize_with = "optional_id")]
    db_size_in_use: Option<u64>,
    /// Negative if disabled. Absent before etcd 3.6.
    pub db_size_quota: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Header {
    #[serde(deserialize_with = "optional_id")]
    pub member_id: Option<u64>,
    #[serde(deserialize_with = "optional_id")]
    pub revision: Option<u64>,
}

impl Status {
    /// Returns the alarms of all members. The alarm API would append to the Raft log on each probe.
    pub fn alarms(&self) -> impl Iterator<Item = EtcdAlarm> {
        self.errors
            .iter()
            .filter_map(|error| parse_alarm(error))
            .take(MAX_ALARMS)
    }

    /// The guest controls the text, which status may quote.
    pub fn version(&self) -> Option<String> {
        Some(format!("{:.32}", self.version.as_ref()?))
    }

    pub fn database(&self) -> Option<EtcdDatabase> {
        let quota: i64 = self.db_size_quota.as_ref()?.parse().ok()?;
        Some(EtcdDatabase {
            size: self.db_size?,
            in_use: self.db_size_in_use?,
            quota: u64::try_from(quota).ok(),
        })
    }
}

/// Parses protobuf text such as `memberID:7 alarm:NOSPACE`.
fn parse_alarm(text: &str) -> Option<EtcdAlarm> {
    let field = |name: &str| text.split_once(name)?.1.split_whitespace().next();
    let name = field("alarm:")?;
    Some(EtcdAlarm {
        member: field("memberID:").map_or(Ok(0), str::parse).ok()?,
        kind: AlarmKind::ALL
            .into_iter()
            .find(|kind| kind.as_str() == name)?,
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
        let alarms: Vec<_> = status.alarms().map(|a| (a.member, a.kind)).collect();
        assert_eq!(alarms, [(7, AlarmKind::NoSpace), (0, AlarmKind::Corrupt)]);
        assert_eq!(status.database().unwrap().quota, None);
    }
}
