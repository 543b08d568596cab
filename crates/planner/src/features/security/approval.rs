//! Approves and denies the serving certificates of kubelets.
//!
//! Names and addresses come from the infrastructure cluster, because a kubelet can put any into its Node.

use guestcluster_api::quoted::quote;
use guestcluster_pki::SubjectAltName;

use crate::facts::Context;
use crate::facts::machines::MachineView;
use crate::facts::probes::needs_requests;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::Action;
use crate::model::security::{CertificateRequest, SecurityAction};

/// Only the guest limits the number of requests.
const BATCH: usize = 20;
/// For how many seconds after its start a machine's request is looked for more often.
const EXPECTED_WITHIN: i64 = 600;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let Some(requests) = &context.observed.security.requests else {
        return Flow::Next;
    };
    let pending = requests
        .iter()
        .filter(|request| !request.approved && request.denial.is_none());
    let mut answers: Vec<_> = pending
        .filter_map(|request| answer(context, request))
        .collect();
    // If the guest's owner has turned the requests on, an approver of theirs may accept more.
    let is_ours = needs_requests(&context.desired.security, &context.observed.secrets);
    answers.retain(|answer| is_ours || matches!(answer, SecurityAction::Approve(_)));
    answers.sort_by_key(|answer| matches!(answer, SecurityAction::Deny(..)));
    plan.inner
        .actions
        .extend(answers.into_iter().take(BATCH).map(Action::Security));
    let mut machines = context.machines.values();
    if is_ours && machines.any(|m| is_expected(context, m, requests)) {
        plan.requeue_at(context.in_seconds(3), "kubelet certificate");
    }
    Flow::Next
}

fn answer(context: &Context<'_>, request: &CertificateRequest) -> Option<SecurityAction> {
    let cause = if let Some(machine) = request
        .node
        .as_ref()
        .and_then(|node| context.machines.get(node))
    {
        machine.live_vmi()?.address.as_ref()?;
        objection(machine, request)
    } else {
        // Users may join Nodes of their own, and approve those themselves.
        let names = &request.identity.as_ref()?.names;
        let claimed = context
            .machines
            .values()
            .find(|m| names.iter().any(|name| has(m, name)))?;
        Some(format!(
            "it asks for the name or an address of {}, whose kubelet did not send it",
            claimed.name
        ))
    };
    Some(match cause {
        None => SecurityAction::Approve(request.clone()),
        Some(cause) => SecurityAction::Deny(request.clone(), cause),
    })
}

/// Returns why the kubelet's latest request gets no certificate. It asks again about twice a minute.
pub(crate) fn denial(machine: &MachineView<'_>, requests: &[CertificateRequest]) -> Option<String> {
    machine.live_vmi()?.address.as_ref()?;
    let own = requests
        .iter()
        .filter(|request| request.node.as_ref() == Some(&machine.name));
    let latest = own
        .max_by_key(|request| (request.created, request.approved))
        .filter(|request| !request.approved)?;
    // Our own objection comes back as the denial, and must not change the message then.
    let cause = latest.denial.clone().or_else(|| objection(machine, latest));
    cause.as_deref().map(quote)
}

/// The signer checks the usages.
fn objection(machine: &MachineView<'_>, request: &CertificateRequest) -> Option<String> {
    let (name, Some(identity)) = (&machine.name, &request.identity) else {
        return Some("it is not a kubelet's request for DNS names and IP addresses".to_owned());
    };
    let subject = &identity.subject;
    if subject.common_name != format!("system:node:{name}")
        || subject.organizations != ["system:nodes"]
    {
        return Some(format!("{name} asks for a subject other than its own"));
    }
    Some(
        match identity.names.iter().find(|san| !has(machine, san))? {
            SubjectAltName::Dns(host) => {
                let host = quote(&format!("{host:.253}"));
                format!("{name} asks for the name {host}, which is not its own")
            }
            SubjectAltName::Ip(ip) => {
                format!("{name} asks for the address {ip}, which is not its own")
            }
        },
    )
}

fn has(machine: &MachineView<'_>, name: &SubjectAltName) -> bool {
    let ip = match name {
        SubjectAltName::Dns(host) => return *host == machine.name,
        SubjectAltName::Ip(ip) => ip,
    };
    let pod = machine.live_vmi().and_then(|vmi| vmi.address.as_ref());
    let service = machine
        .service
        .and_then(|service| service.cluster_ip.as_ref());
    let mut nics = machine
        .user_data
        .iter()
        .flat_map(|secret| &secret.networks.nics);
    pod.into_iter()
        .chain(service)
        .any(|own| own.parse() == Ok(*ip))
        || nics.any(|nic| nic.ip().is_some_and(|own| own == *ip))
}

/// Returns whether the machine got its Node IP recently, and no certificate for it yet.
fn is_expected(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    requests: &[CertificateRequest],
) -> bool {
    let since = if context.desired.is_masqueraded() {
        machine.vm.and_then(|vm| vm.meta.created)
    } else {
        machine.live_vmi().and_then(|vmi| vmi.meta.created)
    };
    let is_own = |request: &CertificateRequest| {
        request.node.as_ref() == Some(&machine.name) && objection(machine, request).is_none()
    };
    since > Some(context.in_seconds(-EXPECTED_WITHIN))
        && machine.node.is_some()
        && !requests.iter().any(is_own)
}
