//! Reads what `spec.security` depends on. A guest pays only for what it uses.

use std::time::Duration;

use guestcluster_api::names;
use guestcluster_api::spec::Cni;
use guestcluster_pki::{CertificateAuthority, SecretData, ServiceAccountKeys};
use guestcluster_planner::facts::probes::needs_requests;
use guestcluster_planner::facts::steps::enforces_pod_security;
use guestcluster_planner::model::action::CaKind;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::security::SecurityState;
use guestcluster_runtime::clock::{Instant, monotonic};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use tracing::debug;

use super::guest_api;
use super::state::State;
use crate::controllers::guest_cluster::drift::Reader;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::targets::api_client_key;

/// Just below the shortest requeue delay of a settled cluster.
const INTERVAL: Duration = Duration::from_secs(45);
const POD_INTERVAL: Duration = Duration::from_secs(20);
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn observe(
    reader: Reader<'_>,
    observed: &Observed,
    state: &mut ClusterState,
) -> SecurityState {
    let (scope, responds, state) = (
        reader.scope,
        state.probes.guest.failures == 0,
        &mut state.security,
    );
    read_public_keys(reader, observed, state).await;
    state.found.awaits_label = false;
    if scope.desired.issuer().is_some() && is_due(&mut state.issuer_read, INTERVAL) {
        let api = Api::<ConfigMap>::namespaced(reader.infra.client.clone(), &scope.key.namespace);
        let live = reader
            .infra
            .writer
            .read(&api, &names::issuer(&scope.key.name))
            .await;
        let live = live.inspect_err(|error| debug!(%error, "cannot read the issuer's ConfigMap"));
        state.found.published = live.ok().map(|live| Box::new(live.unwrap_or_default()));
    }
    if responds && observed.guest.known().is_some() {
        reader
            .guests
            .states
            .await_guest(scope.key, async {
                read_guest(reader, observed, state).await;
                Box::pin(check_pods(reader, observed, state)).await;
            })
            .await;
    } else {
        (state.pods_checked, state.found.refused_pods) = (None, None);
        (state.guest_read, state.found.requests) = (None, None);
    }
    state.found.clone()
}

fn is_due(last: &mut Option<Instant>, interval: Duration) -> bool {
    let is_due = last.is_none_or(|last| monotonic() >= last + interval);
    if is_due {
        *last = Some(monotonic());
    }
    is_due
}

async fn read_guest(reader: Reader<'_>, observed: &Observed, state: &mut State) {
    let (desired, found) = (reader.scope.desired, &mut state.found);
    // The guest's owner can also turn the requests on, in its ConfigMap kubelet-config.
    let is_used = found.requests.iter().any(|all| !all.is_empty());
    let is_expected = is_used || needs_requests(&desired.security, &observed.secrets);
    let interval = if is_expected {
        REQUEST_INTERVAL
    } else {
        INTERVAL
    };
    let Some(target) =
        api_client_key(reader.scope, observed).filter(|_| is_due(&mut state.guest_read, interval))
    else {
        return;
    };
    let guest = reader.guests.api(&target);
    let listed = guest_api::serving_requests(&guest, &observed.vms).await;
    // The first error stands, because each change is a status write.
    let first = found.requests_error.take();
    found.requests_error = listed
        .as_ref()
        .err()
        .filter(|_| is_expected)
        .map(|error| first.unwrap_or_else(|| format!("{:.600}", error.explain())));
    found.requests = listed.ok();
    let is_on = desired.security.network_policies == Some(true);
    found.has_policies = if desired.cni == Cni::Flannel && !is_on {
        guest_api::has_network_policies(&guest)
            .await
            .ok()
            .or(found.has_policies)
    } else {
        None
    };
}

async fn check_pods(reader: Reader<'_>, observed: &Observed, state: &mut State) {
    let target = api_client_key(reader.scope, observed);
    let Some(target) = target.filter(|_| enforces_pod_security(reader.scope.desired)) else {
        (state.pods_checked, state.found.refused_pods) = (None, None);
        return;
    };
    if is_due(&mut state.pods_checked, POD_INTERVAL) {
        let guest = reader.guests.api(&target);
        let refused = guest.refused_workloads(observed.vms.len()).await;
        state.found.awaits_label = matches!(refused, Ok(None));
        let refused = refused.map_err(|error| format!("{:.600}", error.explain()));
        state.found.refused_pods = refused.transpose();
    }
}

/// Reads a Secret when it changes. Its earlier keys are never passed off as current.
async fn read_public_keys(reader: Reader<'_>, observed: &Observed, state: &mut State) {
    let (key, desired) = (reader.scope.key, reader.scope.desired);
    let needed = [
        (CaKind::Kubernetes, desired.control_plane.oidc.is_some()),
        (CaKind::ServiceAccount, desired.issuer().is_some()),
    ];
    for ((kind, is_needed), known) in needed.into_iter().zip(&mut state.versions) {
        let name = kind.secret(&key.name);
        let version = observed
            .secrets
            .get(&name)
            .map(|secret| &secret.meta.resource_version);
        if !is_needed || version == known.as_ref() {
            continue;
        }
        let data = reader.secrets.read(&key.namespace, &name).await.ok();
        *known = data.as_ref().and(version).cloned();
        if kind == CaKind::Kubernetes {
            let pem = |data: &_| {
                Some(
                    CertificateAuthority::from_secret(data)
                        .ok()?
                        .certificate()
                        .pem()
                        .trim()
                        .to_owned()
                        + "\n",
                )
            };
            state.found.ca_bundle = generations(data, pem).map(|all| all.concat());
        } else {
            state.found.keys = generations(data, |data| {
                ServiceAccountKeys::from_secret(data).ok()?.jwk().ok()
            });
        }
    }
}

fn generations<T>(
    data: Option<SecretData>,
    parse: impl Fn(&SecretData) -> Option<T>,
) -> Option<Vec<T>> {
    let data = data?;
    std::iter::once(&data)
        .chain(&data.other())
        .map(parse)
        .collect()
}
