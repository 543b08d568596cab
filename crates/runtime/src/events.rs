//! Publishes `events.k8s.io/v1` Events. Needs RBAC to `create` and `patch` them.
//!
//! Publishing never fails a reconcile or blocks it beyond [`TIMEOUT`]: failures are logged and
//! dropped. Long messages lose their middle.
//!
//! An event that repeats within six minutes is counted instead of published again.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{Event, EventType, Recorder, Reporter};
use kube::{Client, Resource};
use tracing::warn;

use crate::clock::{Instant, monotonic};

/// Timeout for publishing one event.
pub const TIMEOUT: Duration = Duration::from_secs(15);

/// How long kube's recorder remembers an event.
const SERIES_TTL: Duration = Duration::from_mins(6);

/// The API's limit for an Event's `note`.
const MAX_NOTE_BYTES: usize = 1024;

/// The type of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Normal operation.
    Normal,
    /// A problem that may need attention.
    Warning,
}

/// An event to publish.
#[derive(Clone, Debug)]
pub struct EventRecord {
    /// The event type.
    pub severity: Severity,
    /// Machine-readable reason, in CamelCase.
    pub reason: &'static str,
    /// The action taken or attempted, in CamelCase.
    pub action: &'static str,
    /// Human-readable message.
    pub text: String,
    /// The related object, such as a VM.
    pub about: Option<ObjectReference>,
}

/// Publishes a controller's events. Clones share the deduplication state.
#[derive(Clone)]
pub struct Events {
    client: Client,
    reporter: Reporter,
    /// One for each message, with its last use. A recorder merges events that differ only in their
    /// message, and would show the first one again.
    recorders: Arc<Mutex<HashMap<String, (Recorder, Instant)>>>,
}

impl std::fmt::Debug for Events {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Events")
    }
}

impl Events {
    /// Creates a publisher. `controller` is a qualified name and `instance` the Pod name.
    pub fn new(client: Client, controller: &str, instance: &str) -> Self {
        let reporter = Reporter {
            controller: controller.to_owned(),
            instance: Some(instance.to_owned()),
        };
        Self {
            client,
            reporter,
            recorders: Arc::default(),
        }
    }

    fn recorder(&self, note: &str) -> Recorder {
        let mut recorders = self
            .recorders
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let now = monotonic();
        recorders.retain(|_, (_, used)| now < *used + SERIES_TTL);
        let (recorder, used) = recorders.entry(note.to_owned()).or_insert_with(|| {
            (
                Recorder::new(self.client.clone(), self.reporter.clone()),
                now,
            )
        });
        *used = now;
        recorder.clone()
    }

    /// Publishes an event about an object.
    pub async fn publish<K>(&self, object: &K, record: EventRecord)
    where
        K: Resource<DynamicType = ()>,
    {
        let note = truncate(record.text, MAX_NOTE_BYTES);
        let recorder = self.recorder(&note);
        let event = Event {
            type_: match record.severity {
                Severity::Normal => EventType::Normal,
                Severity::Warning => EventType::Warning,
            },
            reason: record.reason.to_owned(),
            note: Some(note),
            action: record.action.to_owned(),
            secondary: record.about,
        };
        let reference = object.object_ref(&());
        let publish = recorder.publish(&event, &reference);
        match tokio::time::timeout(TIMEOUT, publish).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!(reason = record.reason, %error, "failed to publish event"),
            Err(_elapsed) => warn!(reason = record.reason, "timed out publishing event"),
        }
    }
}

/// Truncates `text` to `limit` bytes, including an ellipsis. Both ends stay, because a message
/// starts with its subject and ends with its cause.
fn truncate(mut text: String, limit: usize) -> String {
    const ELLIPSIS: &str = "…";
    if text.len() > limit {
        let is_boundary = |index: &usize| text.is_char_boundary(*index);
        let start = (0..=limit / 4).rfind(is_boundary).unwrap_or_default();
        let excess = text.len() + ELLIPSIS.len() - limit;
        let end = (start + excess..text.len()).find(is_boundary);
        text.replace_range(start..end.unwrap_or(text.len()), ELLIPSIS);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncates_the_middle_at_char_boundaries() {
        assert_eq!(truncate("short".to_owned(), 1024), "short");
        for (subject, cause) in [("a", "z"), ("ab", "z"), ("a", "yz"), ("ab", "yz")] {
            let text = truncate(format!("{subject}{}{cause}", "ä".repeat(600)), 1024);
            assert!((1023..=1024).contains(&text.len()), "{} bytes", text.len());
            assert_eq!(text.replace('ä', ""), format!("{subject}…{cause}"));
        }
    }
}
