//! Arithmetic on untrusted timestamps.

use k8s_openapi::jiff::{SignedDuration, Timestamp};

/// Returns `since + by`, saturating. Plain addition would panic on extreme timestamps from an API.
pub fn after(since: Timestamp, by: SignedDuration) -> Timestamp {
    // Only calendar units can fail.
    since.saturating_add(by).unwrap_or(since)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saturates_at_both_ends() {
        let hour = SignedDuration::from_hours(1);
        assert_eq!(after(Timestamp::MAX, hour), Timestamp::MAX);
        assert_eq!(after(Timestamp::MIN, -hour), Timestamp::MIN);
        assert_eq!(after(Timestamp::UNIX_EPOCH, hour).as_second(), 3_600);
    }
}
