//! Simulates a guest's ControllerRevisions.

use std::sync::Arc;

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::lifecycle::history::{Write, writes};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::history::{Content, DIGEST, StoredRevision};
use guestcluster_planner::model::resolved::ResolvedGuest;
use serde_json::{from_value, json};

use super::World;

pub(super) type History = Vec<(StoredRevision, Arc<Content>)>;

impl World {
    /// Also stores ControllerRevisions, which costs time in every reconcile.
    #[must_use]
    pub fn with_history(mut self) -> Self {
        self.history = Some(History::new());
        self
    }

    /// Returns the stored revisions with their numbers, oldest first.
    pub fn history(&self) -> Vec<(i64, &Content)> {
        let all = self.history.iter().flatten();
        all.map(|(own, content)| (own.number, &**content)).collect()
    }

    pub(super) fn revisions(&self) -> Vec<StoredRevision> {
        self.history
            .iter()
            .flatten()
            .map(|(own, _)| own.clone())
            .collect()
    }

    pub(super) fn large_revision(&self, cluster: &GuestCluster) -> Option<String> {
        let name = cluster
            .status
            .as_ref()?
            .revision
            .as_ref()?
            .stored_in
            .as_ref()?;
        let (_, content) = self
            .history
            .iter()
            .flatten()
            .find(|(own, _)| own.name == *name)?;
        Some(json!(content.spec).to_string())
    }

    pub(super) fn keep_history(&mut self, guest: &ResolvedGuest, desired: &Desired) {
        let stored = self.revisions();
        let Some(history) = &mut self.history else {
            return;
        };
        for write in writes(guest, desired, &stored) {
            match write {
                Write::Create(mut manifest) => {
                    let text =
                        |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
                    let revision = StoredRevision {
                        name: text(&manifest["metadata"]["name"]),
                        number: manifest["revision"].as_i64().unwrap_or_default(),
                        digest: text(&manifest["metadata"]["annotations"][DIGEST]),
                        ..StoredRevision::default()
                    };
                    history.extend(
                        from_value(manifest["data"].take()).map(|own| (revision, Arc::new(own))),
                    );
                }
                Write::Delete(old) => history.retain(|(own, _)| own != old),
                // These revisions have no owners to lose.
                Write::SetOwner(..) => {}
            }
        }
    }
}
