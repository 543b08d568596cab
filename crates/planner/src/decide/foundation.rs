//! What a cluster needs before its machines: authorities, endpoint, kubeconfig; and the pod
//! network once it answers.

use std::borrow::Cow;

use guestcluster_api::Reason;
use guestcluster_api::labels::secret_purpose;
use guestcluster_api::names;
use guestcluster_api::spec::{Cni, EndpointType};

use super::{Context, Draft, Flow, storage};
use crate::action::{Action, Authority, Hold, Kind, Victim};
use crate::cidr::Cidr;
use crate::render;
use crate::wanted::{Pool, Wanted};

/// What a machine that is made now would lack to join. Whoever takes one away before its successor comes
/// asks this first: the steps below come later in a plan, when it would be gone.
pub(super) fn lacking(context: &Context<'_>, pool: &str) -> Option<String> {
    let seen = context.seen;
    let mut authorities =
        Authority::required(context.wanted).map(|one| one.secret(&context.wanted.identity.name));
    let is_sound =
        |name: &String| seen.secrets.contains_key(name) && !seen.damaged_secrets.contains_key(name);
    if let Some(name) = authorities.find(|name| !is_sound(name)) {
        return Some(format!("Secret {name} is gone or damaged"));
    }
    if context.endpoint().is_none() {
        return Some("the endpoint has no address".to_owned());
    }
    // Without workers nobody tells whether others get through where we do not.
    if seen.is_endpoint_dark() && seen.has_workers() {
        return Some("nobody gets through at the endpoint".to_owned());
    }
    let blocker = creation_blocker(context, context.wanted.pool(pool)?);
    blocker.map(|hold| hold.message)
}

/// What keeps the pool from getting a new machine.
pub(super) fn creation_blocker(context: &Context<'_>, pool: &Pool) -> Option<Hold> {
    user_data_blocker(context, pool).or_else(|| storage::image_blocker(context, pool))
}

fn user_data_blocker(context: &Context<'_>, pool: &Pool) -> Option<Hold> {
    let error = context.seen.user_data_errors.get(&pool.name)?;
    Some(Hold {
        reason: Reason::UserDataInvalid,
        message: format!("Cannot render user-data for pool {}: {error}", pool.name),
        needs_person: true,
    })
}

/// A missing authority is made only while nothing depends on it. Afterwards a new one would not
/// match the certificates on the machines: a person must bring the old one back.
pub(super) fn authorities(context: &Context<'_>, draft: &mut Draft) -> Flow {
    let cluster = &context.wanted.identity.name;
    if let Some((name, complaint)) = context.seen.damaged_secrets.iter().next() {
        draft.hold_for_person(
            Reason::CertificateDamaged,
            format!("Secret {name} is damaged: {complaint}; restore it from a backup"),
        );
        return Flow::Stop;
    }
    let missing = Authority::required(context.wanted)
        .filter(|authority| {
            !context
                .seen
                .secrets
                .contains_key(&authority.secret(cluster))
        })
        .collect::<Vec<_>>();
    let depended_on = context
        .machines
        .values()
        .any(|machine| machine.vm.is_some() || machine.user_data.is_some());
    if let (Some(authority), true) = (missing.first(), depended_on) {
        draft.hold_for_person(
            Reason::CertificateDamaged,
            format!(
                "Secret {} is gone while machines depend on it; restore it from a backup",
                authority.secret(cluster)
            ),
        );
        return Flow::Stop;
    }
    for authority in missing {
        let name = authority.secret(cluster);
        if is_taken(context, draft, &name) {
            return Flow::Stop;
        }
        let metadata = render::secret_metadata(context.wanted, &name, secret_purpose::AUTHORITY);
        draft.act(Action::MintAuthority {
            authority,
            metadata,
        });
    }
    Flow::Next
}

/// The spec with the machines' own addresses added to `sourceRanges`: kubelets and flannel use the
/// endpoint too. This exposes nothing new, because Pods can reach the Service's ClusterIP anyway.
fn admitting_machines<'a>(context: &Context<'a>) -> Cow<'a, Wanted> {
    let (wanted, seen) = (context.wanted, context.seen);
    if wanted
        .endpoint()
        .source_ranges
        .as_ref()
        .is_none_or(Vec::is_empty)
    {
        return Cow::Borrowed(wanted);
    }
    let pods = seen
        .infra
        .pod_ranges
        .iter()
        .chain(&wanted.settings.infra_pod_ranges);
    // A CNI with its own IPAM may assign addresses outside the known CIDRs.
    let addresses = seen
        .instances
        .values()
        .filter_map(|vmi| vmi.address.as_ref());
    let machines = addresses.filter_map(|address| format!("{address}/32").parse().ok());
    let mut wanted = wanted.clone();
    let ranges = wanted
        .control_plane
        .endpoint
        .source_ranges
        .get_or_insert_default();
    for cidr in Cidr::aggregate(pods.copied().chain(machines))
        .iter()
        .map(Cidr::to_string)
    {
        if !ranges.contains(&cidr) {
            ranges.push(cidr);
        }
    }
    Cow::Owned(wanted)
}

pub(super) fn endpoint(context: &Context<'_>, draft: &mut Draft) -> Flow {
    let name = names::endpoint_service(&context.wanted.identity.name);
    if is_taken(context, draft, &name) {
        return Flow::Stop;
    }
    let service = context.seen.services.get(&name);
    let wanted = admitting_machines(context);
    let digest = render::endpoint_digest(&wanted);
    if let Some(address) = former_address(context).filter(|_| service.is_none()) {
        let service = render::former_endpoint_service(context.wanted, &address);
        draft.act(Action::Create(service));
    } else if service.and_then(|service| service.render.as_ref()) != Some(&digest) {
        draft.act(Action::Apply(render::endpoint_service(&wanted)));
    }
    if context.endpoint().is_some() {
        return Flow::Next;
    }
    draft.hold(
        Reason::EndpointPending,
        format!(
            "Service {name} has no address yet: the infrastructure cluster's load balancer must \
             give it one, or choose another spec.controlPlane.endpoint.type"
        ),
    );
    Flow::Stop
}

/// The address that the endpoint's Service has had inside the infrastructure cluster, if it is by that one that
/// machines and their certificates know the guest's API.
fn former_address(context: &Context<'_>) -> Option<String> {
    let wanted = context.wanted;
    let endpoint = wanted.endpoint();
    let is_own = endpoint.type_ == EndpointType::ClusterIp && endpoint.host.is_none();
    let (host, _) = super::endpoint::in_kubeconfig(wanted, context.seen)?;
    is_own.then_some(host)
}

pub(super) fn kubeconfig(context: &Context<'_>, draft: &mut Draft) -> Flow {
    let cluster = &context.wanted.identity.name;
    let name = names::secrets::kubeconfig(cluster);
    let authority = Authority::Kubernetes.secret(cluster);
    let ready = context.seen.secrets.contains_key(&authority);
    let endpoint = context.endpoint().filter(|_| ready);
    let former = context.seen.secrets.get(&name);
    let is_good = |server: &str| {
        former.is_some_and(|former| {
            let lasts = former.renew_at.is_none_or(|at| context.now < at);
            lasts && former.server.as_deref() == Some(server)
        })
    };
    let endpoint = endpoint.filter(|endpoint| !is_good(&super::endpoint::server(endpoint)));
    if let Some(endpoint) = endpoint {
        if is_taken(context, draft, &name) {
            return Flow::Stop;
        }
        let metadata = render::secret_metadata(context.wanted, &name, secret_purpose::KUBECONFIG);
        let former = former.map(|former| Victim {
            kind: Kind::Secret,
            name: name.clone(),
            uid: former.meta.uid.clone(),
            resource_version: former.meta.resource_version.clone(),
        });
        draft.act(Action::MintKubeconfig {
            endpoint,
            metadata,
            former,
        });
    }
    Flow::Next
}

pub(super) fn cni(context: &Context<'_>, draft: &mut Draft) -> Flow {
    let guest = context.seen.guest.known();
    let ours = guest.filter(|_| context.wanted.cni == Cni::Flannel);
    let (Some(guest), Some((host, port))) = (ours, context.endpoint()) else {
        return Flow::Next;
    };
    let digest = render::cni_digest(context.wanted, (&host, port));
    if guest.cni.as_ref() != Some(&digest) {
        draft.act(Action::ApplyCni {
            digest,
            objects: render::flannel(context.wanted, (&host, port)),
        });
    }
    Flow::Next
}

/// Somebody else holds a name that we need: said, and nothing of theirs is touched.
pub(super) fn is_taken(context: &Context<'_>, draft: &mut Draft, name: &str) -> bool {
    let Some(holder) = context.seen.taken.get(name) else {
        return false;
    };
    draft.hold_for_person(
        Reason::NameTaken,
        format!(
            "the name {name} is taken by {holder}, which does not belong to this cluster: remove \
             or rename it"
        ),
    );
    true
}
