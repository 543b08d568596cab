//! Checks a guest against the behaviour of its site.

use guestcluster_api::conditions::Reason;
use guestcluster_api::names;
use guestcluster_api::spec::EndpointType;

use super::PreflightIssue;
use crate::manifests;
use crate::model::desired::Desired;
use crate::model::observed::Observed;

fn is_on_hosts(desired: &Desired, observed: &Observed) -> bool {
    let endpoint = desired.endpoint();
    let class = endpoint.load_balancer_class.as_deref();
    endpoint.type_ == EndpointType::LoadBalancer && observed.infra.load_balancing.is_on_hosts(class)
}

/// On port 6443, the Service would divert the site's own API, and with it the request that deletes it.
pub(super) fn endpoint_on_host_port(
    desired: &Desired,
    observed: &Observed,
) -> Option<PreflightIssue> {
    let may_conflict = is_on_hosts(desired, observed) || !desired.endpoint().annotations.is_empty();
    let manifest = may_conflict.then(|| manifests::endpoint_service(desired))?;
    let live = observed.services.get(&manifest.name);
    let held = live.map_or(&[][..], |service| &service.exposed_ports);
    let conflict = observed
        .infra
        .load_balancing
        .conflict(&manifest.body, held)?;
    let fix = if !is_on_hosts(desired, observed) {
        "ask for a free address"
    } else if observed.vms.is_empty() {
        "set spec.controlPlane.endpoint.type to NodePort, and its host to a DNS name or address of the hosts"
    } else {
        "if the guest may have that port, the administrator can set the chart value loadBalancers.hostAddresses to Never"
    };
    Some(PreflightIssue {
        reason: Reason::HostPortConflict,
        message: format!("{conflict}: {fix}"),
    })
}

pub(super) fn endpoint_on_one_host(
    desired: &Desired,
    observed: &Observed,
) -> Option<PreflightIssue> {
    (is_on_hosts(desired, observed) && desired.endpoint().host.is_none()).then(|| PreflightIssue {
        reason: Reason::EndpointOnHost,
        message: format!(
            "Service {} has the hosts' own addresses, and the guest uses one. If that host fails, the \
             endpoint changes and every machine is replaced: set spec.controlPlane.endpoint.host to a \
             DNS name of several hosts",
            names::endpoint_service(&desired.identity.name)
        ),
    })
}

pub(super) fn altered_machine(desired: &Desired, observed: &Observed) -> Option<PreflightIssue> {
    desired.pools.iter().find_map(|pool| {
        let current = std::cell::LazyCell::new(|| manifests::template_hashes(desired, pool));
        let mut vms = observed.vms.iter().filter(|(_, vm)| !vm.meta.adopted && vm.meta.pool.as_ref() == Some(&pool.name));
        vms.find_map(|(name, vm)| {
            let shortfall = observed.vmis.get(name)?.guarantees.shortfall(pool)?;
            current.contains(vm.template_hash.as_ref()?).then(|| PreflightIssue {
                reason: Reason::MachineAltered,
                message: format!(
                    "A webhook or an edit has altered {name}, which {shortfall}. Reconciliation \
                     continues. Platforms that overcommit VMs usually spare those with machine.dedicatedCPU"
                ),
            })
        })
    })
}
