//! Lists the guest's PVs that keep their data on machines.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use guestcluster_api::status::MachineStatus;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::observed::{LocalVolume, Observed, Probe};
use guestcluster_runtime::clock::{Instant, monotonic};
use k8s_openapi::api::core::v1::{
    NodeSelectorTerm, PersistentVolume, PersistentVolumeClaim, PersistentVolumeSpec,
};
use kube::api::ListParams;
use kube::core::PartialObjectMeta;
use kube::{Api, ResourceExt};

use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::targets::api_client_key;
use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};

/// Just below the shortest requeue delay of a settled cluster.
const INTERVAL: Duration = Duration::from_secs(45);
/// While a machine or its disks may be deleted.
const ACTIVE_INTERVAL: Duration = Duration::from_secs(2);
const PAGE_SIZE: u32 = 250;

/// The latest read.
#[derive(Debug, Default)]
pub struct LocalVolumeCheck {
    /// Its time, and the GuestCluster's generation.
    read: Option<(Instant, i64)>,
    found: Probe<Vec<LocalVolume>>,
}

/// Returns the local PVs. They are not part of the guest's probe, which is too frequent for a guest
/// with thousands of PVs.
pub(super) async fn check(
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    check: &mut LocalVolumeCheck,
) -> Probe<Vec<LocalVolume>> {
    let target = api_client_key(scope, observed).filter(|_| observed.guest.known().is_some());
    let (Some(target), Some(status)) = (target, &scope.cluster.status) else {
        check.read = None;
        return Probe::Unreachable("the guest API is unreachable".to_owned());
    };
    let may_go = |machine: &MachineStatus| machine.leaving.is_some();
    let is_restoring = status.restore.iter().any(|own| !own.phase.is_finished());
    let is_active = is_restoring || recorded(status).any(may_go) || check.found.known().is_none();
    let interval = if is_active { ACTIVE_INTERVAL } else { INTERVAL };
    let generation = scope.desired.identity.generation;
    let is_current = |(time, read_at)| read_at == generation && monotonic() < time + interval;
    if !check.read.is_some_and(is_current) {
        let prefix = format!("{}-", scope.key.name);
        let is_machine = |name: &str| {
            let is_ours = |rest: &str| {
                let (_, ordinal) = rest.rsplit_once('-').unwrap_or_default();
                ordinal.parse::<u32>().is_ok()
            };
            name.strip_prefix(&prefix).is_some_and(is_ours)
                || recorded(status).any(|machine| machine.name == name)
        };
        let guest = guests.api(&target);
        let read = with_probe_timeout(Box::pin(list(&guest, observed.vms.len(), &is_machine)));
        check.found = match guests.states.await_guest(scope.key, read).await {
            Ok(volumes) => Probe::Known(volumes),
            Err(error) => Probe::Unreachable(error.explain()),
        };
        check.read = Some((monotonic(), generation));
    }
    check.found.clone()
}

/// A PV that is or was bound, before its PVC has been read.
#[derive(Debug)]
struct Candidate {
    name: String,
    claim_uid: String,
    is_retained: bool,
    machines: BTreeSet<String>,
}

async fn list(
    guest: &GuestApi<'_>,
    machines: usize,
    is_machine: &(impl Fn(&str) -> bool + Sync),
) -> Result<Vec<LocalVolume>, Error> {
    let (client, params) = (
        guest.client().await?,
        ListParams::default().limit(PAGE_SIZE),
    );
    let lister = Lister::new(guest.calls, machines);
    let volumes = &Api::<PersistentVolume>::all(client.clone());
    let fetch = |params| async move {
        let page = volumes.list(&params).await?;
        let local = page.items.into_iter();
        let local = local.filter_map(|volume| candidate(volume, is_machine));
        Ok((local.collect(), page.metadata))
    };
    let found = lister.list_all("list PersistentVolumes", params.clone(), fetch);
    let found: Vec<Candidate> = found.await?;
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let uids: &BTreeSet<_> = &found.iter().map(|own| own.claim_uid.clone()).collect();
    let claims = &Api::<PartialObjectMeta<PersistentVolumeClaim>>::all(client);
    let fetch = |params| async move {
        let page = claims.list(&params).await?;
        let lasting = page.iter().filter_map(lasting_claim);
        let bound = lasting.filter(|(uid, _)| uids.contains(uid));
        Ok((bound.collect(), page.metadata))
    };
    let claims = lister.list_all("list PersistentVolumeClaims", params, fetch);
    Ok(with_claims(found, claims.await?.into_iter().collect()))
}

fn candidate(volume: PersistentVolume, is_machine: &impl Fn(&str) -> bool) -> Option<Candidate> {
    let name = volume.name_any();
    let PersistentVolumeSpec {
        claim_ref,
        node_affinity,
        persistent_volume_reclaim_policy: policy,
        ..
    } = volume.spec?;
    let mut machines = BTreeSet::new();
    // Any term admits a Node, so each must name machines.
    for term in node_affinity?.required?.node_selector_terms {
        machines.extend(named_machines(term, is_machine)?);
    }
    Some(Candidate {
        name,
        claim_uid: claim_ref?.uid?,
        is_retained: policy.as_deref() == Some("Retain"),
        machines,
    })
}

/// Local storage drivers have topology keys of their own, so only the values tell a Node from a zone.
fn named_machines(
    term: NodeSelectorTerm,
    is_machine: &impl Fn(&str) -> bool,
) -> Option<Vec<String>> {
    let requirements = [term.match_expressions, term.match_fields].into_iter();
    let requirements = requirements.flatten().flatten();
    let mut lists = requirements.filter_map(|own| own.values.filter(|_| own.operator == "In"));
    lists.find(|values| values.iter().all(|value| is_machine(value)))
}

/// Returns the UID and name of a PVC, unless it is being deleted or is a Pod's ephemeral volume.
fn lasting_claim(claim: &PartialObjectMeta<PersistentVolumeClaim>) -> Option<(String, String)> {
    let mut owners = claim.owner_references().iter();
    let is_ephemeral = owners.any(|owner| owner.kind == "Pod" && owner.controller == Some(true));
    let name = format!("{}/{}", claim.namespace()?, claim.name_any());
    (!is_ephemeral && claim.metadata.deletion_timestamp.is_none()).then_some((claim.uid()?, name))
}

fn with_claims(volumes: Vec<Candidate>, mut claims: BTreeMap<String, String>) -> Vec<LocalVolume> {
    let with_data = volumes.into_iter().filter_map(|volume| {
        let claim = claims.remove(&volume.claim_uid);
        (claim.is_some() || volume.is_retained).then_some(LocalVolume {
            name: volume.name,
            claim,
            machines: volume.machines,
        })
    });
    with_data.collect()
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use guestcluster_runtime::apply::Writer;
    use http::{Request, Response};
    use kube::Client;
    use kube::client::Body;
    use serde_json::{Value, json};

    use super::*;
    use crate::guest::api::Connection;

    const HOSTNAME: &str = "kubernetes.io/hostname";

    fn term(key: &str, value: &str) -> Value {
        json!({ "matchExpressions": [{ "key": key, "operator": "In", "values": [value] }] })
    }

    fn volume(claim: &str, policy: &str, terms: &[Value]) -> Value {
        let spec = json!({
            "claimRef": { "uid": claim },
            "persistentVolumeReclaimPolicy": policy,
            "nodeAffinity": { "required": { "nodeSelectorTerms": terms } },
        });
        json!({ "metadata": { "name": claim }, "spec": spec })
    }

    #[tokio::test]
    async fn lists_the_volumes_whose_data_is_on_a_machine() {
        let own = [term(HOSTNAME, "prod-w-1")];
        let zone = term("topology.kubernetes.io/zone", "a");
        let volumes = json!([
            volume("path", "Delete", &own),
            volume("lvm", "Delete", &[term("topolvm.io/node", "prod-w-2")]),
            volume("zonal", "Retain", std::slice::from_ref(&zone)),
            volume("either", "Retain", &[own[0].clone(), zone]),
            volume("scratch", "Delete", &own),
            volume("deleting", "Delete", &own),
            volume("released", "Retain", &own),
            { "metadata": { "name": "remote" }, "spec": { "claimRef": { "uid": "remote" } } },
        ]);
        let names = ["path", "lvm", "zonal", "either", "scratch", "deleting"];
        let mut claims = names
            .map(|name| json!({ "metadata": { "namespace": "db", "name": name, "uid": name } }));
        claims[4]["metadata"]["ownerReferences"] = json!([
            { "apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "p", "controller": true },
        ]);
        claims[5]["metadata"]["deletionTimestamp"] = json!("2027-01-01T00:00:00Z");
        let service = tower::service_fn(move |request: Request<Body>| {
            let is_claims = request.uri().path().ends_with("claims");
            let items = if is_claims {
                json!(claims)
            } else {
                volumes.clone()
            };
            let list = json!({ "metadata": {}, "items": items }).to_string();
            async { Ok::<_, Infallible>(Response::new(Body::from(list.into_bytes()))) }
        });
        let guest = GuestApi {
            connection: Connection::Client(Client::new(service, "default")),
            calls: &Writer::new("test", Duration::from_secs(60)),
        };
        let found = list(&guest, 2, &|name| name.starts_with("prod-")).await;
        let found = found.unwrap().into_iter();
        let found = found.map(|own| format!("{} {:?} {:?}", own.name, own.claim, own.machines));
        assert_eq!(
            found.collect::<Vec<_>>(),
            [
                r#"path Some("db/path") {"prod-w-1"}"#,
                r#"lvm Some("db/lvm") {"prod-w-2"}"#,
                r#"released None {"prod-w-1"}"#,
            ]
        );
    }
}
