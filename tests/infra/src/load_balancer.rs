//! Fake load balancer controller that assigns IPs to Services of type LoadBalancer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use crate::addresses;
use crate::context::InfraContext;
use crate::informer::{Change, Informer};
use crate::options::RunnerOptions;
use crate::sites::Allocator;

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Maps the last octet of each allocated IP to its Service UID.
#[derive(Debug, Default)]
struct IpPool(BTreeMap<u8, String>);

impl IpPool {
    /// Returns the IP of Service `uid`, allocating the lowest free one if needed.
    fn allocate(&mut self, uid: &str) -> Option<Ipv4Addr> {
        let existing = self
            .0
            .iter()
            .find(|(_, owner)| *owner == uid)
            .map(|(index, _)| *index);
        let index = existing.or_else(|| (1..=254).find(|index| !self.0.contains_key(index)))?;
        self.0.insert(index, uid.to_owned());
        Some(addresses::load_balancer(index))
    }

    /// Like MetalLB, gives a Service the address that it asks for, or none.
    fn reserve(&mut self, uid: &str, address: &str) -> Option<Ipv4Addr> {
        let address: Ipv4Addr = address.parse().ok()?;
        let index = address.octets()[3];
        (address == addresses::load_balancer(index)
            && self.0.entry(index).or_insert_with(|| uid.to_owned()) == uid)
            .then_some(address)
    }

    fn release(&mut self, uid: &str) {
        self.0.retain(|_, owner| owner != uid);
    }
}

/// Reconciles Services until dropped.
pub async fn run(ctx: Arc<InfraContext>) {
    let services: Informer<Service> = Informer::start(Api::all(ctx.clients.load_balancer.clone()));
    let mut changes = services.subscribe();
    let mut muted = ctx.muted.subscribe();
    let mut pool = IpPool::default();
    let mut failed = false;
    loop {
        let waiting = tokio::select! {
            Some(change) = changes.recv() => match change {
                Change::Applied(service) => vec![service],
                Change::Deleted(service) => {
                    pool.release(&service.uid().unwrap_or_default());
                    continue;
                }
            },
            Ok(()) = muted.changed() => services.list(|_| true),
            () = tokio::time::sleep(RETRY_INTERVAL), if failed => {
                failed = false;
                services.list(|_| true)
            }
            else => return,
        };
        for service in waiting {
            if needs_ip(&service) && !is_muted(&service, &muted.borrow()) {
                failed |= !assign_ip(&ctx, &service, &mut pool).await;
            } else if !is_managed(&service) {
                pool.release(&service.uid().unwrap_or_default());
            }
        }
    }
}

/// Returns the Service's addresses, or `None` while it must wait.
fn addresses_of(
    options: &RunnerOptions,
    service: &Service,
    pool: &mut IpPool,
) -> Option<Vec<Ipv4Addr>> {
    let uid = service.uid().unwrap_or_default();
    let annotated = service.annotations().get("kube-vip.io/loadbalancerIPs");
    let requested = annotated.or(service.spec.as_ref()?.load_balancer_ip.as_ref());
    match (options.site.allocator, requested) {
        (Allocator::Hosts, _) => Some(
            (1..=options.hosts)
                .map(addresses::kubelet)
                .chain([addresses::ROUTER])
                .collect(),
        ),
        (_, Some(address)) => Some(vec![pool.reserve(&uid, address)?]),
        (Allocator::OnRequest, None) => None,
        (Allocator::Pool, None) => Some(vec![pool.allocate(&uid)?]),
    }
}

/// Returns whether kube-vip v1.2 would serve it.
async fn has_backend_or_waiver(ctx: &InfraContext, service: &Service) -> Option<bool> {
    let waiver = service
        .annotations()
        .get("kube-vip.io/allow-reconcile-without-endpoints");
    if waiver.is_some_and(|value| value == "true")
        && service.spec.as_ref()?.external_traffic_policy.as_ref()? == "Cluster"
    {
        return Some(true);
    }
    let slices = Api::<EndpointSlice>::namespaced(ctx.clients.admin.clone(), &service.namespace()?);
    let own = ListParams::default().labels(&format!(
        "kubernetes.io/service-name={}",
        service.name_any()
    ));
    let slices = json!(slices.list(&own).await.ok()?.items);
    let mut endpoints = slices
        .as_array()?
        .iter()
        .filter_map(|slice| slice["endpoints"].as_array())
        .flatten();
    Some(endpoints.any(|endpoint| endpoint["conditions"]["ready"] == true))
}

async fn assign_ip(ctx: &InfraContext, service: &Service, pool: &mut IpPool) -> bool {
    if ctx.options.site.address_needs_backend
        && has_backend_or_waiver(ctx, service).await != Some(true)
    {
        return false;
    }
    let Some(addresses) = addresses_of(&ctx.options, service, pool) else {
        return false;
    };
    let api: Api<Service> = Api::namespaced(
        ctx.clients.load_balancer.clone(),
        &service.namespace().unwrap_or_default(),
    );
    let ingress = addresses
        .iter()
        .map(|ip| json!({"ip": ip, "ipMode": "VIP"}))
        .collect::<Vec<_>>();
    let patch = Patch::Merge(json!({"status": {"loadBalancer": {"ingress": ingress}}}));
    match api
        .patch_status(&service.name_any(), &PatchParams::default(), &patch)
        .await
    {
        Ok(_) => true,
        Err(kube::Error::Api(status)) if status.is_not_found() => true,
        Err(error) => {
            tracing::debug!(service = service.name_any(), %error, "failed to update Service status");
            false
        }
    }
}

fn is_managed(service: &Service) -> bool {
    let spec = service.spec.as_ref();
    spec.is_some_and(|spec| {
        spec.type_.as_deref() == Some("LoadBalancer") && spec.load_balancer_class.is_none()
    })
}

/// Ignores Services with a `loadBalancerClass`, which belong to another controller.
fn needs_ip(service: &Service) -> bool {
    let status = service
        .status
        .as_ref()
        .and_then(|status| status.load_balancer.as_ref());
    let has_ip = status
        .and_then(|status| status.ingress.as_ref())
        .is_some_and(|i| !i.is_empty());
    is_managed(service) && !has_ip && service.metadata.deletion_timestamp.is_none()
}

fn is_muted(service: &Service, muted: &BTreeSet<String>) -> bool {
    let namespace = service.namespace().unwrap_or_default();
    muted.contains(&format!("{namespace}/{}", service.name_any())) || muted.contains(&namespace)
}

#[cfg(test)]
mod tests {
    use super::{IpPool, is_muted, needs_ip};
    use k8s_openapi::api::core::v1::Service;
    use serde_json::json;

    fn service(spec: &serde_json::Value) -> Service {
        serde_json::from_value(
            json!({"metadata": {"name": "api", "namespace": "guests"}, "spec": spec}),
        )
        .unwrap()
    }

    #[test]
    fn ips_are_stable_until_released() {
        let mut pool = IpPool::default();
        let first = pool.allocate("a");
        assert_eq!(pool.allocate("a"), first);
        assert_ne!(pool.allocate("b"), first);
        pool.release("a");
        assert_eq!(pool.allocate("c"), first);
    }

    #[test]
    fn ignores_other_types_and_classes() {
        assert!(needs_ip(&service(&json!({"type": "LoadBalancer"}))));
        assert!(!needs_ip(&service(&json!({"type": "ClusterIP"}))));
        let classed = json!({"type": "LoadBalancer", "loadBalancerClass": "x/y"});
        assert!(!needs_ip(&service(&classed)));
    }

    #[test]
    fn mutes_namespace_or_service() {
        let service = service(&json!({"type": "LoadBalancer"}));
        assert!(is_muted(&service, &["guests".to_owned()].into()));
        assert!(is_muted(&service, &["guests/api".to_owned()].into()));
        assert!(!is_muted(&service, &["guests/other".to_owned()].into()));
    }
}
