//! Detects a running CAPK controller manager, which would fight this provider over every object.
//!
//! Detection looks for CAPK's Lease in any namespace. It misses a manager without `--leader-elect`
//! (set in CAPK's manifests, off by default): nothing else shows that one is still running.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use guestcluster_external_apis::capk::contract::{CAPK_LEASE, active_holder};
use guestcluster_runtime::clock::now;
use k8s_openapi::api::coordination::v1::Lease;

use kube::api::ListParams;
use kube::{Api, Client};
use tracing::{info, warn};

use crate::mutex::lock;

/// A starting manager is detected within two intervals.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// A shared handle to the detection result.
#[derive(Clone, Debug, Default)]
pub struct CapkDetector(Arc<Mutex<State>>);

#[derive(Clone, Debug, Default)]
enum State {
    /// No check has succeeded yet.
    #[default]
    Unknown,
    Absent,
    /// Describes the Lease and its holder.
    Running(String),
}

impl CapkDetector {
    /// Returns why the provider must not act. An unknown result blocks too.
    pub fn blocker(&self) -> Option<String> {
        match &*lock(&self.0) {
            State::Unknown => {
                Some("checking whether the CAPK controller manager is running".to_owned())
            }
            State::Absent => None,
            State::Running(holder) => Some(format!(
                "the CAPK controller manager is running ({holder}): scale it to 0 so that this \
                 operator can take over"
            )),
        }
    }

    /// Polls the Lease forever.
    pub async fn watch(self, client: Client) {
        let api = Api::<Lease>::all(client);
        let params = ListParams::default().fields(CAPK_LEASE);
        loop {
            match api.list(&params).await {
                Ok(leases) => self.set(leases.iter().find_map(|lease| active_holder(lease, now()))),
                Err(error) => warn!(%error, "cannot list CAPK Leases"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn set(&self, holder: Option<String>) {
        let mut state = lock(&self.0);
        match (&*state, &holder) {
            (State::Running(_), None) => info!("the CAPK controller manager has stopped"),
            (State::Unknown | State::Absent, Some(holder)) => {
                warn!(
                    holder,
                    "the CAPK controller manager is running; provider paused"
                );
            }
            _ => {}
        }
        *state = holder.map_or(State::Absent, State::Running);
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::jiff::Timestamp;
    use serde_json::json;

    use super::*;

    #[test]
    fn ignores_expired_and_released_leases() {
        let renewed = |holder: &str, time: &str| -> Lease {
            serde_json::from_value(json!({
                "metadata": { "namespace": "capk-system" },
                "spec": {
                    "holderIdentity": holder, "leaseDurationSeconds": 15,
                    "renewTime": time,
                },
            }))
            .unwrap()
        };
        let lease = |holder: &str| renewed(holder, "2026-12-01T00:00:00.000000Z");
        let at = |time: &str| time.parse::<Timestamp>().unwrap();
        let holder = active_holder(&lease("a_1"), at("2026-12-01T00:00:14Z")).unwrap();
        assert!(
            holder.contains("capk-system") && holder.contains("a_1"),
            "{holder}"
        );
        assert_eq!(
            active_holder(&lease("a_1"), at("2026-12-01T00:00:16Z")),
            None
        );
        assert_eq!(active_holder(&lease(""), at("2026-12-01T00:00:01Z")), None);
        let far = renewed("a_1", "9999-12-30T21:59:59.000000Z");
        assert!(active_holder(&far, at("2026-12-01T00:00:00Z")).is_some());
    }

    #[test]
    fn blocks_until_capk_is_known_to_be_absent() {
        let detector = CapkDetector::default();
        assert!(detector.blocker().is_some());
        detector.set(Some("there".to_owned()));
        assert!(
            detector
                .blocker()
                .is_some_and(|reason| reason.contains("there"))
        );
        detector.set(None);
        assert_eq!(detector.blocker(), None);
    }
}
