//! What the annotations of a GuestCluster ask for.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_api::requests::Request;
use kube::ResourceExt;

use super::Desired;
use crate::model::resolved::ResolvedGuest;
use crate::model::window::Calendar;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Requests {
    /// The guest's UID, by machine.
    pub(crate) replace: BTreeMap<String, String>,
    /// The VMI's UID, by machine.
    pub(crate) restart: BTreeMap<String, String>,
    pub(crate) open_until: Option<String>,
}

impl Requests {
    pub(super) fn of(cluster: &ResolvedGuest) -> Self {
        let annotations = cluster.annotations();
        let by_machine = |request: Request| {
            let entry = |(key, uid): (&String, &String)| {
                Some((key.strip_prefix(request.prefix())?.to_owned(), uid.clone()))
            };
            annotations.iter().filter_map(entry).collect()
        };
        Self {
            replace: by_machine(Request::Replace),
            restart: by_machine(Request::Restart),
            open_until: annotations.get(labels::OPEN_UNTIL).cloned(),
        }
    }
}

impl Desired {
    pub(crate) fn asks_to_replace(&self, machine: &str) -> bool {
        self.source.requests.replace.get(machine) == Some(&self.identity.uid)
    }

    pub(crate) fn calendar(&self) -> Calendar<'_> {
        Calendar {
            spec: &self.source.spec.maintenance,
            open_until: self.source.requests.open_until.as_ref(),
        }
    }
}
