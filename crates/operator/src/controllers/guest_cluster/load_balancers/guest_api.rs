//! Lists and watches a guest's LoadBalancer Services, and writes their status.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::Duration;

use futures::StreamExt;
use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_planner::model::load_balancers::guest_service::{
    CONDITION, GuestService, ServiceRef, ServiceStatus,
};
use guestcluster_planner::model::load_balancers::limits::Limits;
use guestcluster_runtime::apply::Object;
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ListParams, Patch, PatchParams, WatchEvent, WatchParams};
use kube::core::PartialObjectMeta;
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use crate::cache::views::SERVICE_NAME;
use crate::error::Error;
use crate::guest::api::GuestApi;
use crate::guest::api::list::{Lister, with_probe_timeout};

/// Read timeout for the client of a watch. Longer than the server's timeout.
pub(crate) const WATCH_TIMEOUT: Duration = Duration::from_secs(300);
const EVENT_TIMEOUT: Duration = Duration::from_millis(500);
/// Supported since Kubernetes 1.31.
const LOAD_BALANCERS: &str = "spec.type=LoadBalancer";
const PAGE_SIZE: u32 = 50;

/// Where watches continue after a list.
pub(crate) struct Position {
    /// Resource version of the Services.
    services: String,
    /// Label selector and resource version of the EndpointSlices, if a Service needs them.
    slices: Option<(String, String)>,
}

impl Position {
    /// Returns `true` at the first change since the list, or `false` when a watch fails or ends.
    pub(crate) async fn wait_for_change(self, client: Client) -> bool {
        let params = WatchParams::default().disable_bookmarks();
        let services = first_event::<Service>(
            client.clone(),
            params.clone().fields(LOAD_BALANCERS),
            self.services,
        );
        let Some((selector, version)) = self.slices else {
            return services.await;
        };
        let slices = Box::pin(first_event::<EndpointSlice>(
            client,
            params.labels(&selector),
            version,
        ));
        tokio::select! {
            changed = services => changed,
            changed = slices => changed,
        }
    }
}

async fn first_event<K: Object>(client: Client, params: WatchParams, version: String) -> bool {
    let api = Api::<PartialObjectMeta<K>>::all(client);
    let Ok(events) = Box::pin(api.watch(&params, &version)).await else {
        return false;
    };
    let event = pin!(events).next().await;
    !matches!(event, None | Some(Err(_) | Ok(WatchEvent::Error(_))))
}

/// Lists the LoadBalancer Services, oldest first.
pub(super) async fn load_balancers(
    guest: &GuestApi<'_>,
    limits: &Limits,
    machines: usize,
) -> Result<(Vec<GuestService>, Position), Error> {
    with_probe_timeout(Box::pin(async {
        let (client, lister) = (guest.client().await?, Lister::new(guest.calls, machines));
        let params = ListParams::default().fields(LOAD_BALANCERS);
        let convert = |service| GuestService::new(service, limits);
        let (mut services, version) = list(&client, &lister, params, convert).await?;
        services.sort_by_key(|service| service.created);
        let slices = add_local_nodes(&client, &lister, &mut services).await?;
        Ok((
            services,
            Position {
                services: version,
                slices,
            },
        ))
    }))
    .await
}

/// Writes or clears the addresses and the condition of a Service.
pub(super) async fn set_service_status(
    guest: &GuestApi<'_>,
    id: &ServiceRef,
    status: Option<&ServiceStatus>,
    now: Timestamp,
) -> Result<(), Error> {
    let client = guest.client().await?;
    let api = Api::<Service>::namespaced(client.clone(), &id.namespace);
    let params = PatchParams {
        field_manager: Some(labels::managers::GUEST.to_owned()),
        ..PatchParams::default()
    };
    let patch = Patch::Strategic(status_patch(id, status, now));
    let call = format!("patch the status of Service {id}");
    let written = match guest
        .calls
        .with_timeout(call, api.patch_status(&id.name, &params, &patch))
        .await
    {
        Err(error) if error.is_not_found() => return Ok(()),
        result => result.map_err(Error::Guest)?,
    };
    // `kubectl describe service` shows events, but no conditions.
    if let Some(status) = status {
        let events = Events::new(client, labels::OPERATOR, labels::OPERATOR);
        let _ = tokio::time::timeout(
            EVENT_TIMEOUT,
            Box::pin(events.publish(&written, event(status))),
        )
        .await;
    }
    Ok(())
}

/// Lists and converts objects of all namespaces. Also returns the list's resource version.
async fn list<K: Object, T: Debug>(
    client: &Client,
    lister: &Lister<'_>,
    params: ListParams,
    convert: impl Fn(K) -> Option<T>,
) -> Result<(Vec<T>, String), Error> {
    let (api, convert, version) = (&Api::<K>::all(client.clone()), &convert, &OnceLock::new());
    let fetch = |params| async move {
        let page = api.list(&params).await?;
        version.get_or_init(|| page.metadata.resource_version.clone());
        Ok((
            page.items.into_iter().filter_map(convert).collect(),
            page.metadata,
        ))
    };
    let call = format!("list {}s", K::kind(&()));
    let items = lister
        .list_all(&call, params.limit(PAGE_SIZE), fetch)
        .await?;
    Ok((items, version.get().cloned().flatten().unwrap_or_default()))
}

/// Finds the Nodes with ready endpoints of the Services whose traffic policy is `Local`.
async fn add_local_nodes(
    client: &Client,
    lister: &Lister<'_>,
    services: &mut [GuestService],
) -> Result<Option<(String, String)>, Error> {
    let local = services
        .iter()
        .filter(|service| service.local_nodes.is_some());
    let names: Vec<_> = local.map(|service| service.id.name.as_str()).collect();
    if names.is_empty() {
        return Ok(None);
    }
    let selector = format!("{SERVICE_NAME} in ({})", names.join(","));
    let convert = |slice: EndpointSlice| {
        let endpoints = slice.endpoints.iter();
        let ready =
            endpoints.filter(|e| e.conditions.as_ref().and_then(|c| c.ready) != Some(false));
        let nodes: BTreeSet<_> = ready
            .filter_map(|endpoint| endpoint.node_name.clone())
            .collect();
        Some((
            slice.namespace()?,
            slice.labels().get(SERVICE_NAME)?.clone(),
            nodes,
        ))
    };
    let (slices, version) = list(
        client,
        lister,
        ListParams::default().labels(&selector),
        convert,
    )
    .await?;
    for (namespace, name, nodes) in slices {
        let service = services
            .iter_mut()
            .find(|s| s.id.namespace == namespace && s.id.name == name);
        if let Some(all) = service.and_then(|service| service.local_nodes.as_mut()) {
            all.extend(nodes);
        }
    }
    Ok(Some((selector, version)))
}

fn status_patch(id: &ServiceRef, status: Option<&ServiceStatus>, now: Timestamp) -> Value {
    let addresses = status.into_iter().flat_map(|status| &status.addresses);
    // Without `Proxy`, the guest's kube-proxy would bypass the load balancer.
    let ingress = addresses.map(|address| match address.parse::<IpAddr>() {
        Ok(_) => json!({ "ip": address, "ipMode": "Proxy" }),
        Err(_) => json!({ "hostname": address }),
    });
    let condition = match status {
        Some(status) => json!({
            "type": CONDITION,
            "status": if status.reason == Reason::Available.as_str() { "True" } else { "False" },
            "reason": status.reason,
            "message": status.message,
            "lastTransitionTime": now.to_string(),
        }),
        None => json!({ "type": CONDITION, "$patch": "delete" }),
    };
    json!({
        "metadata": { "uid": id.uid },
        "status": { "loadBalancer": { "ingress": ingress.collect::<Vec<_>>() }, "conditions": [condition] },
    })
}

/// Uses the reasons of Kubernetes' own service controller.
fn event(status: &ServiceStatus) -> EventRecord {
    let (severity, reason) = if status.reason == Reason::Available.as_str() {
        (Severity::Normal, "EnsuredLoadBalancer")
    } else if status.reason == Reason::LoadBalancerPending.as_str() {
        (Severity::Normal, "EnsuringLoadBalancer")
    } else {
        (Severity::Warning, "SyncLoadBalancerFailed")
    };
    EventRecord {
        severity,
        reason,
        action: "Mirror",
        text: status.message.clone(),
        about: None,
    }
}
