//! Creates the cluster-wide objects: CAs, endpoint Service, kubeconfig and CNI.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{Role, secret_purpose};
use guestcluster_api::names;
use guestcluster_api::spec::{Cni, EndpointType};

use super::{Flow, PlanBuilder, gateway};
use crate::facts::machines::MachineView;
use crate::facts::{Context, endpoint, rotation};
use crate::manifests;
use crate::model::action::{Action, CaKind};
use crate::model::keys::Keys;
use crate::model::revision::staged::Staged;
use crate::model::site::load_balancing::REQUESTED_ADDRESS;
use crate::model::{self, address};

/// Generates missing CAs, but only before any machine exists. A new CA would not match existing
/// certificates, so a lost one must be restored by hand.
pub(crate) fn certificate_authorities(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let cluster = &context.desired.identity.name;
    if let Some((name, error)) = context.observed.damaged_secrets.iter().next() {
        plan.block_on_user(
            Reason::CertificateDamaged,
            format!("Secret {name} is invalid ({error}): restore it from a backup"),
        );
        return Flow::Stop;
    }
    if let Some(blocker) = rotation::outdated_secret(context) {
        plan.block_once(blocker);
        return Flow::Stop;
    }
    let missing = CaKind::required(context.desired)
        .filter(|ca| !context.observed.secrets.contains_key(&ca.secret(cluster)))
        .collect::<Vec<_>>();
    let in_use = context
        .machines
        .values()
        .any(|machine| machine.vm.is_some() || machine.user_data.is_some());
    if missing == [CaKind::EncryptionKey] && in_use && is_key_unused(context) {
        if !plan.block_if_taken(context, &CaKind::EncryptionKey.secret(cluster)) {
            plan.push(first_encryption_key(context));
        }
        return Flow::Stop;
    }
    if let (Some(ca), true) = (missing.first(), in_use) {
        plan.block_on_user(
            Reason::CertificateDamaged,
            format!(
                "Secret {} is missing and existing machines depend on it: restore it from a backup",
                ca.secret(cluster)
            ),
        );
        return Flow::Stop;
    }
    for ca in missing {
        let name = ca.secret(cluster);
        if plan.block_if_taken(context, &name) {
            return Flow::Stop;
        }
        let metadata =
            manifests::secret_metadata(context.desired, &name, secret_purpose::AUTHORITY);
        plan.push(Action::MintAuthority { ca, metadata });
    }
    Flow::Next
}

/// Returns whether the running step adds encryption, and no machine has been made from it.
fn is_key_unused(context: &Context<'_>) -> bool {
    let has_key = |m: &MachineView<'_>| {
        let hash = m.root_disk.and_then(|disk| disk.template_hash.as_ref());
        m.role == Role::ControlPlane
            && m.user_data.is_some()
            && hash.is_some_and(|hash| context.is_current_hash(&m.pool, hash))
    };
    Staged::Encryption.is_accepted_only(&context.desired.source.spec)
        && !context.machines.values().any(has_key)
}

/// The key arrives as the last step of a rotation. That step rewrites the guest's Secrets, and does so
/// again whenever an older backup is restored.
pub(crate) fn first_encryption_key(context: &Context<'_>) -> Action {
    let (ca, keys) = (CaKind::EncryptionKey, context.keys);
    // A rotation in progress has yet to take that step.
    let serial = keys.serial.saturating_add(keys.other.is_none().into());
    let name = ca.secret(&context.desired.identity.name);
    let metadata = manifests::secret_metadata(context.desired, &name, secret_purpose::AUTHORITY);
    let metadata = rotation::label(Keys { serial, ..keys }, metadata);
    Action::MintAuthority { ca, metadata }
}

pub(crate) fn endpoint(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let name = names::endpoint_service(&context.desired.identity.name);
    if plan.block_if_taken(context, &name) {
        return Flow::Stop;
    }
    let service = context.observed.services.get(&name);
    let desired = endpoint::with_machine_source_ranges(context.desired, context.observed);
    let digest = manifests::endpoint_digest(&desired);
    if let Some(address) = previous_cluster_ip(context).filter(|_| service.is_none()) {
        let service = manifests::former_endpoint_service(context.desired, &address);
        plan.push(Action::Create(service));
    } else if service.and_then(|service| service.manifest_digest.as_ref()) != Some(&digest)
        && !context.observed.is_endpoint_closed()
    {
        let mut object = manifests::applied_endpoint(&desired);
        if service.is_none() {
            object = manifests::with_ipv4(object);
        }
        // Workers and kubeconfigs use the node port that a deleted Service was allocated.
        if service.is_none()
            && desired.endpoint().type_ == EndpointType::NodePort
            && let Some((_, port)) = address::in_kubeconfig(&desired, context.observed)
        {
            object.body["spec"]["ports"][0]["nodePort"] = port.into();
        }
        plan.push(Action::Apply(object));
    }
    if gateway::sync_route(context, plan) == Flow::Stop {
        return Flow::Stop;
    }
    await_address(context, plan, &name)
}

fn await_address(context: &Context<'_>, plan: &mut PlanBuilder, name: &str) -> Flow {
    let (desired, service) = (context.desired, context.observed.services.get(name));
    if let Some(current) = &context.endpoint {
        if service.is_some_and(|own| own.load_balancer.is_empty())
            && address::bypasses_load_balancer(context.desired, context.observed, current)
        {
            let server = endpoint::server(current);
            let message = format!(
                "Service {name} has no load balancer address yet, so the endpoint stays {server}"
            );
            plan.block(Reason::Outdated, message);
        }
        return Flow::Next;
    }
    if let Some(blocker) = model::gateway::problem(context.desired, context.observed) {
        plan.block_once(blocker);
        return Flow::Stop;
    }
    let needs_request = context.observed.infra.load_balancing.only_on_request
        && desired.endpoint().load_balancer_class.is_none();
    let message = match (service, desired.endpoint().type_) {
        (None, _) => format!("Creating Service {name}"),
        (_, EndpointType::LoadBalancer) if needs_request => format!(
            "Service {name} has no load balancer address yet, and only Services that ask for one \
             have one here. Name a free address in spec.controlPlane.endpoint.annotations, with \
             your load balancer's key, such as {REQUESTED_ADDRESS}"
        ),
        (_, EndpointType::LoadBalancer) => format!(
            "Service {name} has no load balancer address yet. Check that the infrastructure \
             cluster has a load balancer with a free IP. Without one, recreate the GuestCluster \
             with endpoint type NodePort"
        ),
        (_, EndpointType::NodePort) => format!("Service {name} has no node port yet"),
        (_, EndpointType::ClusterIp) => format!("Service {name} has no cluster IP yet"),
        (_, EndpointType::Vip) => "spec.controlPlane.endpoint.vip is not set".to_owned(),
        (_, EndpointType::External) => "spec.controlPlane.endpoint.host is not set".to_owned(),
    };
    plan.block(Reason::EndpointPending, message);
    Flow::Stop
}

/// Returns the ClusterIP that the endpoint Service must keep, if machines and certificates refer to
/// it.
pub(super) fn previous_cluster_ip(context: &Context<'_>) -> Option<String> {
    let desired = context.desired;
    let endpoint = desired.endpoint();
    let uses_cluster_ip = endpoint.type_ == EndpointType::ClusterIp;
    let (host, _) = address::in_kubeconfig(desired, context.observed)?;
    (uses_cluster_ip && host.parse::<std::net::IpAddr>().is_ok()).then_some(host)
}

pub(crate) fn cni(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let guest = context.observed.guest.known();
    let managed = guest.filter(|_| context.desired.cni == Cni::Flannel);
    let (Some(guest), Some((host, port))) = (managed, context.endpoint.clone()) else {
        return Flow::Next;
    };
    let digest = manifests::cni_digest(context.desired, (&host, port));
    if guest.cni.as_ref() != Some(&digest) {
        plan.push(Action::ApplyCni {
            digest,
            objects: manifests::flannel(context.desired, (&host, port)),
        });
    }
    Flow::Next
}
