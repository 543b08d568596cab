//! Reads managed objects and compares them with their manifests.
//!
//! The stores hold only part of each object, so a watched object is read whenever it changes. The
//! others are polled. Only the results are kept.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::names;
use guestcluster_pki::KubeconfigFacts;
use guestcluster_planner::facts::drift::managed;
use guestcluster_planner::facts::drift::{applied, manifest};
use guestcluster_planner::features::drift::{compare, is_tolerated};
use guestcluster_planner::model::drift::{Finding, Managed, State};
use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::clock::{Instant, monotonic};
use kube::api::Patch;
use serde_json::json;
use tracing::debug;

use super::guest_clients::GuestClients;
use super::scope::Scope;
use super::state::{ClusterState, DriftCheck};
use super::targets::api_client_key;
use crate::error::Error;
use crate::guest::api::dynamic;
use crate::infra_api::InfraApi;
use crate::secrets::SecretReader;
use crate::task::on_worker;

/// Time between polls of a guest, and between repairs of one object. Just below the shortest
/// requeue delay of a settled cluster.
const INTERVAL: Duration = Duration::from_secs(45);
/// All guests share the infrastructure API server.
const INFRA_POLL_INTERVAL: Duration = Duration::from_secs(300);
/// Reads that would start later than this are left to the next reconcile.
const BUDGET: Duration = Duration::from_secs(1);

/// Reads the objects of one guest, in either cluster.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    pub infra: InfraApi<'a>,
    pub secrets: &'a SecretReader,
    pub guests: GuestClients<'a>,
    pub scope: &'a Scope<'a>,
}

impl Reader<'_> {
    /// Returns the state of each managed object of a running guest.
    pub(super) async fn check(
        self,
        observed: &Observed,
        state: &mut ClusterState,
    ) -> BTreeMap<Managed, Finding> {
        let (identity, mut findings) = (&self.scope.desired.identity, BTreeMap::new());
        if identity.deleting || !(self.scope.is_initialised() || state.probes.init_finished) {
            return findings;
        }
        let started = monotonic();
        let mut objects = managed(self.scope.desired, observed);
        // Longest overdue first, so that the budget starves none.
        objects.sort_by_key(|(object, _)| state.drift.get(object).and_then(|check| check.expires));
        for (object, version) in objects {
            let check = state.drift.entry(object.clone()).or_default();
            let inputs = (identity.generation, version);
            let is_stale = check.inputs != inputs || check.expires.is_some_and(|at| at <= started);
            let is_reachable = !object.is_in_guest() || state.probes.guest.failures == 0;
            let mut due = false;
            if is_stale && is_reachable && monotonic() < started + BUDGET {
                check.is_tried &= check.inputs == inputs;
                let result = self
                    .read_drift(observed, &object, &mut check.is_tried)
                    .await;
                let result =
                    result.inspect_err(|error| debug!(%error, ?object, "cannot check for drift"));
                check.inputs = inputs;
                due = record(check, &object, result.ok(), started);
            }
            let finding = Finding {
                state: check.state.clone(),
                due,
                deferred: check.state == State::Unknown && check.expires.is_none(),
            };
            findings.insert(object, finding);
        }
        state
            .drift
            .retain(|object, _| findings.contains_key(object));
        findings
    }

    async fn read_drift(
        self,
        observed: &Observed,
        object: &Managed,
        is_tried: &mut bool,
    ) -> Result<State, Error> {
        if *object == Managed::Kubeconfig {
            return self.kubeconfig_drift(observed).await;
        }
        let Some(manifest) = manifest(object, self.scope.desired, observed) else {
            return Ok(State::Matches);
        };
        let (client, calls) = match (object.is_in_guest(), api_client_key(self.scope, observed)) {
            (false, _) => (self.infra.client.clone(), self.infra.writer),
            (true, Some(target)) => (self.guests.cache.get(&target).await?, self.guests.calls),
            (true, None) => return Ok(State::Unknown),
        };
        let (api, name) = dynamic(&client, &manifest)?;
        let read = {
            let (api, name, calls) = (api.clone(), name.clone(), calls.clone());
            async move {
                calls
                    .with_timeout(format!("get {name}"), api.get_opt(&name))
                    .await
            }
        };
        let live = on_worker(read).await?;
        let live = live.map(|live| json!(live));
        let state = compare(&manifest, live.as_ref());
        // A webhook would undo every repair, and only the API server can tell its work from an edit.
        if let Some(live) = live.filter(|_| state.has_drifted())
            && let Some(repair) = applied(object, self.scope.desired, observed).map(|own| own.body)
        {
            let (params, patch) = (calls.apply_params().dry_run(), Patch::Apply(&repair));
            let dry_run = async {
                calls
                    .with_timeout(format!("try {name}"), api.patch(&name, &params, &patch))
                    .await
            };
            let admitted = until_answered(is_tried, dry_run).await;
            if admitted.is_some_and(|admitted| is_tolerated(&manifest, &json!(admitted), &live)) {
                return Ok(State::Matches);
            }
        }
        Ok(state)
    }

    async fn kubeconfig_drift(self, observed: &Observed) -> Result<State, Error> {
        let name = names::secrets::kubeconfig(&self.scope.key.name);
        let data = self.secrets.read(&self.scope.key.namespace, &name).await?;
        let server = observed
            .secrets
            .get(&name)
            .and_then(|secret| secret.server.as_deref());
        Ok(match KubeconfigFacts::from_secret(&data) {
            Ok(facts) if facts.server.strip_prefix("https://") == server => State::Matches,
            _ => State::Altered(".data.value".to_owned()),
        })
    }
}

/// Sends a request unless it was answered before, so that lasting drift costs no more of them.
async fn until_answered<T, E>(
    is_answered: &mut bool,
    request: impl Future<Output = Result<T, E>>,
) -> Option<T> {
    if *is_answered {
        return None;
    }
    request.await.ok().inspect(|_| *is_answered = true)
}

/// Records a read, which is `None` if it failed. Returns whether a repair is due.
fn record(check: &mut DriftCheck, object: &Managed, result: Option<State>, time: Instant) -> bool {
    check.expires = Some(time + INTERVAL);
    let Some(state) = result else {
        return false;
    };
    let due = state.has_drifted() && check.repaired.is_none_or(|at| at + INTERVAL <= time);
    if due {
        // The next reconcile verifies the repair.
        (check.repaired, check.expires) = (Some(time), Some(time));
    } else if state == State::Matches && !object.is_in_guest() {
        let is_watched = check.inputs.1.is_some();
        check.expires = (!is_watched).then_some(time + INFRA_POLL_INTERVAL);
    }
    check.state = state;
    due
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn repeats_only_a_dry_run_that_failed() {
        let mut is_tried = false;
        for (response, expected) in [(Err(()), None), (Ok(1), Some(1)), (Ok(2), None)] {
            assert_eq!(
                until_answered(&mut is_tried, async { response }).await,
                expected
            );
        }
    }

    #[test]
    fn limits_repairs_and_never_repairs_after_a_failed_read() {
        let (mut check, start) = (DriftCheck::default(), monotonic());
        let mut is_due = |result, time| record(&mut check, &Managed::Endpoint, result, time);
        assert!(is_due(Some(State::Missing), start));
        assert!(!is_due(Some(State::Matches), start));
        assert!(!is_due(Some(State::Missing), start + INTERVAL / 2));
        assert!(!is_due(None, start + INTERVAL));
        assert!(is_due(Some(State::Missing), start + INTERVAL));
    }
}
