//! Remembers failed writes between reconciles, for conditions and per-write backoff.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_runtime::clock::Instant;
use guestcluster_runtime::error::{Class, Classify};

use crate::error::Error;

const MIN_RETRY: Duration = Duration::from_secs(1);
const MAX_RETRY: Duration = Duration::from_secs(15);
/// A transient error that lasts this long is reported too. A webhook that is down causes one.
const PERSISTENT_AFTER: Duration = Duration::from_secs(10);
/// A write that was not attempted for this long is no longer planned.
const TTL: Duration = Duration::from_secs(120);
/// A guest's webhook chooses the message.
const MAX_MESSAGE_CHARS: usize = 1000;

/// The failed writes of one cluster, by action ID.
#[derive(Debug, Default)]
pub struct FailedWrites(BTreeMap<String, Failure>);

#[derive(Debug)]
struct Failure {
    first: Instant,
    last: Instant,
    /// `None` while the error may still be a brief one.
    message: Option<String>,
    /// The infrastructure could not process the write, as opposed to refusing it.
    unavailable: bool,
}

impl FailedWrites {
    /// Records the outcome of an attempt.
    pub fn record(&mut self, id: &str, error: Option<&Error>, now: Instant) {
        if matches!(error, Some(Error::NotLeading)) {
            return;
        }
        let previous = self.0.remove(id);
        let Some(error) = error else { return };
        let (first, earlier) = previous.map_or((now, None), |f| (f.first, f.message));
        let is_brief = matches!(error.class(), Class::Conflict | Class::Transient)
            && now.saturating_duration_since(first) < PERSISTENT_AFTER;
        let message = if is_brief {
            earlier
        } else {
            Some(error.explain().chars().take(MAX_MESSAGE_CHARS).collect())
        };
        self.0.insert(
            id.to_owned(),
            Failure {
                first,
                last: now,
                message,
                unavailable: matches!(error, Error::Infra(_)) && error.class() == Class::Transient,
            },
        );
    }

    /// Returns how long a rejected write must still wait. The delay doubles with each attempt.
    pub fn backoff(&self, id: &str, now: Instant) -> Option<Duration> {
        let failure = self.0.get(id).filter(|failure| failure.message.is_some())?;
        let due = failure.last + (failure.last - failure.first).clamp(MIN_RETRY, MAX_RETRY);
        (due > now).then(|| due - now)
    }

    /// Returns a short delay if this write last failed because the infrastructure was unavailable.
    pub(crate) fn retry_after_outage(&self, id: &str) -> Option<Duration> {
        self.0.get(id)?.unavailable.then_some(MIN_RETRY)
    }

    /// Returns whether a write keeps failing because the infrastructure is unavailable.
    pub(crate) fn has_outage(&self) -> bool {
        self.0
            .values()
            .any(|failure| failure.unavailable && failure.message.is_some())
    }

    /// Drops expired entries and returns the errors to report.
    pub fn rejections(&mut self, now: Instant) -> BTreeMap<String, String> {
        self.0
            .retain(|_, failure| now.saturating_duration_since(failure.last) < TTL);
        let all = self.0.iter();
        all.filter_map(|(id, failure)| Some((id.clone(), failure.message.clone()?)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_runtime::clock::monotonic;

    use super::*;

    #[test]
    fn only_lasting_infrastructure_errors_are_outages() {
        let timeout = || guestcluster_runtime::error::Error::Timeout {
            call: String::new(),
            limit: MIN_RETRY,
        };
        for (error, expected) in [
            (Error::Infra(timeout()), true),
            (Error::Guest(timeout()), false),
            (Error::Malformed(String::new()), false),
        ] {
            let (mut writes, now) = (FailedWrites::default(), monotonic());
            writes.record("a", Some(&error), now);
            assert!(!writes.has_outage());
            writes.record("a", Some(&error), now + PERSISTENT_AFTER);
            assert_eq!(writes.has_outage(), expected, "{error}");
        }
    }

    #[test]
    fn rejection_stays_until_the_write_succeeds() {
        let (mut writes, mut now) = (FailedWrites::default(), monotonic());
        for seconds in [1, 1, 2, 4, 8, 15, 15] {
            writes.record("a", Some(&Error::Malformed("no name".to_owned())), now);
            assert_eq!(writes.backoff("a", now), Some(Duration::from_secs(seconds)));
            now += Duration::from_secs(seconds);
            assert_eq!(writes.backoff("a", now), None);
            assert!(writes.rejections(now)["a"].contains("no name"));
        }
        writes.record("a", None, now);
        assert!(writes.rejections(now).is_empty());
    }

    #[test]
    fn transient_error_is_reported_only_while_it_lasts() {
        let (mut writes, now) = (FailedWrites::default(), monotonic());
        let error = Error::Gone("no endpoint".to_owned());
        writes.record("a", Some(&error), now);
        assert!(writes.rejections(now).is_empty());
        let later = now + PERSISTENT_AFTER;
        writes.record("a", Some(&error), later);
        assert_eq!(writes.rejections(later)["a"], "no endpoint");
        assert!(writes.rejections(later + TTL).is_empty());
    }
}
