//! The messages of etcd's JSON gateway, which members serve on their client port.

use serde::{Deserialize, Deserializer};

/// Path of the request that returns a [`Status`].
pub const STATUS_PATH: &str = "/v3/maintenance/status";

/// A member's view of itself.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    /// Who responded.
    pub header: Header,
    /// ID of the leader.
    #[serde(deserialize_with = "nonzero")]
    pub leader: Option<u64>,
    /// Whether the member does not vote yet.
    pub is_learner: bool,
    /// Release of etcd.
    pub version: Option<String>,
    /// Size of the database file in bytes.
    #[serde(deserialize_with = "nonzero")]
    pub db_size: Option<u64>,
    /// The part of it that a defragmentation would keep.
    #[serde(deserialize_with = "nonzero")]
    pub db_size_in_use: Option<u64>,
    /// Negative if disabled. Absent before etcd 3.6.
    pub db_size_quota: Option<String>,
    errors: Vec<String>,
}

/// The header of a response.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Header {
    /// ID of the member that responded.
    #[serde(deserialize_with = "nonzero")]
    pub member_id: Option<u64>,
    /// The revision that it has applied.
    #[serde(deserialize_with = "nonzero")]
    pub revision: Option<u64>,
}

impl Status {
    /// Returns the member ID and name of each alarm, from text such as `memberID:7 alarm:NOSPACE`.
    /// The alarm API would append to the Raft log on each call.
    pub fn alarms(&self) -> impl Iterator<Item = (u64, &str)> {
        self.errors.iter().filter_map(|text| {
            let field = |name: &str| text.split_once(name)?.1.split_whitespace().next();
            let member = field("memberID:").map_or(Ok(0), str::parse).ok()?;
            Some((member, field("alarm:")?))
        })
    }
}

/// Reads a 64-bit integer, which protobuf's JSON mapping writes as a string.
pub fn integer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map_err(serde::de::Error::custom)
}

/// Protobuf uses `0` for an unset number.
fn nonzero<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    integer(deserializer).map(|number| Some(number).filter(|number| *number != 0))
}
