//! Creates missing machines. [`turns`] decides when each may boot and join.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::DataDisk;
use k8s_openapi::jiff::SignedDuration;

use super::{
    Flow, PlanBuilder, addresses, boot_record, disruption, networks, scale, storage, turns,
};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::{
    Context, count, endpoint, kept_address, priority, rotation, spread, stand_in, standby,
};
use crate::manifests::{self, nics};
use crate::model::action::{Action, UserData};
use crate::model::desired::{Desired, Pool};
use crate::model::networks::NicRecord;
use crate::model::observed::Probe;
use crate::model::restore;
use crate::model::turn::Turn;

/// Number of workers whose manifests one plan may hold. The next reconcile follows immediately.
const WORKERS_PER_PLAN: usize = 32;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let pools = context
        .desired
        .pools
        .iter()
        .map(|pool| (pool, machine_names(context, plan, pool)))
        .collect::<Vec<_>>();
    report_stopped(context, plan);
    turns::call_next(context, plan);
    let unrecorded = pools
        .iter()
        .filter_map(|(pool, names)| Some((pool.name.clone(), names.record?)))
        .collect::<BTreeMap<_, _>>();
    if !unrecorded.is_empty() {
        plan.push(Action::RecordOrdinals(unrecorded));
        return Flow::Stop;
    }
    let machines = pools
        .iter()
        .flat_map(|(pool, names)| names.all.iter().map(|name| (*pool, name)))
        .collect::<Vec<_>>();
    match init_machine(context, &machines) {
        Some((pool, name)) => create_machine(context, plan, pool, name),
        None => {
            for (pool, names) in &pools {
                create_batch(context, plan, pool, &names.all);
            }
        }
    }
    let has_new = pools.iter().any(|(_, names)| names.has_new);
    plan.requeue_at(context.now + poll_interval(context, has_new), "machines");
    Flow::Next
}

/// Creates only the disks of a pool's missing machines, while others still hold the hosts.
pub(crate) fn prepare_disks(context: &Context<'_>, plan: &mut PlanBuilder, pool: &Pool) {
    if context.creation_blockers.contains_key(&pool.name) {
        return;
    }
    let names = machine_names(context, plan, pool);
    // Conditions take a size to mean that the plan has reached [`step`].
    plan.inner.sizes.remove(&pool.name);
    if let Some(last) = names.record {
        plan.push(Action::RecordOrdinals([(pool.name.clone(), last)].into()));
        return;
    }
    for name in &names.all {
        if !context.machines.contains_key(name)
            && !plan.block_if_taken(context, &names::root_disk(name))
        {
            storage::create_disks(context, plan, pool, name);
        }
    }
}

/// Creates a pool's next machines. Each pool has its own share of the plan, so that a pool whose
/// objects are rejected holds up no other.
fn create_batch(context: &Context<'_>, plan: &mut PlanBuilder, pool: &Pool, names: &[String]) {
    let mut remaining = match pool.role {
        Role::ControlPlane => names.len(),
        Role::Worker => WORKERS_PER_PLAN.div_ceil(context.desired.pools.len() - 1),
    };
    for name in names {
        let planned = plan.inner.actions.len();
        create_machine(context, plan, pool, name);
        remaining -= usize::from(plan.inner.actions.len() > planned);
        if remaining == 0 {
            break;
        }
    }
}

/// Returns the machine that will run `kubeadm init`, until CDI fills its disk. It is created alone so
/// that, when many guests are created at once, its disk does not queue behind disks that are not
/// needed yet.
fn init_machine<'a>(
    context: &Context<'_>,
    machines: &[(&'a Pool, &'a String)],
) -> Option<(&'a Pool, &'a String)> {
    let has_started =
        |m: &MachineView<'_>| (m.vmi.is_some() || m.is_filling_disk()) && !m.is_waiting();
    if context.initialised || context.machines.values().any(has_started) {
        return None;
    }
    let initialises = |(pool, name): &(&Pool, &String)| {
        pool.role == Role::ControlPlane && turns::runs_init(context, name)
    };
    machines.iter().copied().find(initialises)
}

/// Returns how soon to probe the guest again. Each provisioning phase waits half of this on
/// average.
fn poll_interval(context: &Context<'_>, has_new: bool) -> SignedDuration {
    let phases = || context.machines.values().map(MachineView::phase);
    let is_transitional = |phase| {
        matches!(
            phase,
            Phase::Wanted
                | Phase::Creating
                | Phase::Booting
                | Phase::Joined
                | Phase::Failed
                | Phase::Leaving
        )
    };
    let is_unreachable = matches!(context.observed.guest, Probe::Unreachable(_))
        || matches!(context.observed.endpoint, Probe::Unreachable(_));
    let is_changing = has_new || phases().any(is_transitional);
    // Until the first machine runs, there is nothing to probe, and watches report all progress.
    let is_running = |m: &MachineView<'_>| m.vmi.is_some_and(|vmi| vmi.phase == "Running");
    if is_changing && (context.initialised || context.machines.values().any(is_running)) {
        SignedDuration::from_millis(500)
    } else if is_changing || is_unreachable || phases().any(|phase| phase == Phase::Unhealthy) {
        SignedDuration::from_secs(5)
    } else {
        SignedDuration::from_mins(1)
    }
}

/// Machines of a pool that should exist.
struct PoolNames {
    /// Existing and reserved names.
    all: Vec<String>,
    /// Whether some have no objects yet.
    has_new: bool,
    /// The highest ordinal to record before more machines can be created.
    record: Option<u32>,
}

fn machine_names(context: &Context<'_>, plan: &mut PlanBuilder, pool: &Pool) -> PoolNames {
    // A failed machine counts until it is removed. It may still recover, which would make its
    // replacement surplus.
    let machines = context.active_machines(&pool.name);
    let mut all: Vec<_> = machines.iter().map(|m| m.name.clone()).collect();
    let (existing, members) = (count(all.len()), count(context.members(&pool.name).len()));
    let standbys = existing - members + u32::from(standby::may_add(context, pool));
    let size = scale::target_size(context, plan, pool, members).saturating_add(standbys);
    plan.inner.sizes.insert(pool.name.clone(), size);
    let missing = size.saturating_sub(existing);
    let reserved = context.ordinals().reserved(&pool.name);
    let unrecorded = missing.saturating_sub(count(reserved.len()));
    all.extend(
        reserved
            .into_iter()
            .take(usize::try_from(missing).unwrap_or(usize::MAX)),
    );
    PoolNames {
        has_new: missing > 0,
        record: (unrecorded > 0).then(|| context.ordinals().last(&pool.name) + unrecorded),
        all,
    }
}

/// Reports machines that a user stopped. The operator never restarts them.
fn report_stopped(context: &Context<'_>, plan: &mut PlanBuilder) {
    let stopped = |m: &&MachineView<'_>| m.phase() == Phase::Stopped;
    for machine in context.machines.values().filter(stopped) {
        let name = &machine.name;
        plan.block_on_user(
            Reason::StoppedByUser,
            format!(
                "{name} was stopped by a user or the platform: ask an administrator to run `virtctl start {name} -n {}`",
                context.desired.identity.namespace
            ),
        );
    }
}

/// The edit that outdated such a disk may have been reverted since.
fn awaits_disk_deletion(plan: &mut PlanBuilder, machine: &MachineView<'_>) -> bool {
    let mut disks = machine.disks.iter().filter(|_| machine.user_data.is_none());
    let deleting = disks.find(|(_, disk)| disk.meta.deleting);
    if let Some((name, _)) = deleting {
        let message = format!("Waiting for the DataVolume {name} to be deleted");
        plan.block(Reason::Provisioning, message);
    }
    deleting.is_some()
}

/// Creates a machine's missing objects. Disks and the address Service come first, so that they are
/// ready when the machine may boot.
pub(crate) fn create_machine(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    name: &str,
) {
    let machine = context.machines.get(name);
    if let Some(adopted) = machine.filter(|machine| machine.adopted) {
        disruption::report_lost_member(context, plan, adopted);
        return;
    }
    if plan.removes(name) {
        return;
    }
    let must_skip = |m: &MachineView<'_>| {
        !m.is_lost()
            || is_abandoned(context, m)
            || addresses::is_service_missing(m)
            || disruption::will_replace(context, m)
    };
    if machine.is_some_and(|m| {
        must_skip(m) || awaits_disk_deletion(plan, m) || !check_root_disk(context, plan, m)
    }) {
        return;
    }
    let desired = context.desired;
    if plan.block_if_taken(context, name) || plan.block_if_taken(context, &names::root_disk(name)) {
        return;
    }
    let has_user_data = machine.is_some_and(|machine| machine.user_data.is_some());
    if !has_user_data && let Some(blocker) = context.creation_blockers.get(&pool.name) {
        plan.block_once(blocker.clone());
        return;
    }
    let Some(nics) = networks::nics(context, plan, pool, name) else {
        return;
    };
    let service = machine.and_then(|machine| machine.service);
    if desired.has_service_address(pool.role) && service.is_none() {
        create_address_service(desired, plan, pool, name);
    }
    storage::create_disks(context, plan, pool, name);
    if machine.is_some_and(|machine| storage::delete_outdated_disks(context, plan, machine)) {
        return;
    }
    if !has_user_data && scale::waits_for_shutdown(context, plan, pool) {
        return;
    }
    let domain = match machine.filter(|_| has_user_data) {
        Some(machine) => machine.failure_domain().map(str::to_owned),
        None => spread::assign(context, pool, name, &plan.failure_domains(&pool.name)),
    };
    let identity = Identity { name, nics, domain };
    // Recreate a deleted VM even if the guest is unreachable, which may be because of this VM.
    let may_boot =
        (has_user_data && context.initialised) || ensure_user_data(context, plan, pool, &identity);
    // Conflicts over addresses show only once the Secret is cached.
    if may_boot && (has_user_data || identity.nics.nics.is_empty()) {
        create_vm(context, plan, pool, &identity);
    }
}

/// What a machine keeps for life. It is recorded on the user-data Secret.
struct Identity<'a> {
    name: &'a str,
    nics: NicRecord,
    domain: Option<String>,
}

/// Returns whether the machine may boot.
fn ensure_user_data(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    identity: &Identity<'_>,
) -> bool {
    let (desired, name) = (context.desired, identity.name);
    let machine = context.machines.get(name);
    let address = machine.and_then(|machine| machine.service?.cluster_ip.clone());
    let has_address = !desired.has_service_address(pool.role) || address.is_some();
    let start = turns::start(context, plan, pool, name);
    let (Some(start), true, Some(endpoint)) = (start, has_address, context.endpoint.clone()) else {
        return false;
    };
    if machine.is_none_or(|machine| machine.user_data.is_none()) {
        if endpoint::is_unconfirmed(context) {
            plan.block_once(endpoint::awaited_certificate(&endpoint));
            return false;
        }
        let mut metadata =
            boot_record::metadata(desired, pool, name, address.as_deref(), &identity.nics);
        if let Some(domain) = &identity.domain {
            metadata["annotations"][labels::FAILURE_DOMAIN] = domain.clone().into();
        }
        if let Some(worker) = stand_in::next(context, pool, &planned_stand_ins(plan)) {
            metadata["annotations"][labels::STANDS_IN_FOR] = worker.clone().into();
        }
        if start.waits {
            metadata["annotations"][labels::JOIN_TURN] = Turn::WAITING.into();
        }
        plan.push(Action::WriteUserData(Box::new(UserData {
            machine: name.to_owned(),
            pool: pool.name.clone(),
            boot: start.boot,
            cert_sans: endpoint::cert_sans(context, &endpoint),
            endpoint,
            metadata: rotation::label(rotation::keys_for(context, pool.role), metadata),
            address,
        })));
    }
    true
}

/// Returns the workers that get a stand-in in this plan.
fn planned_stand_ins(plan: &PlanBuilder) -> Vec<&str> {
    let all = plan.inner.actions.iter().filter_map(|action| match action {
        Action::WriteUserData(data) => data.metadata["annotations"][labels::STANDS_IN_FOR].as_str(),
        _ => None,
    });
    all.collect()
}

fn create_address_service(desired: &Desired, plan: &mut PlanBuilder, pool: &Pool, name: &str) {
    let service = manifests::address_service(desired, pool, name);
    plan.push(Action::Create(manifests::with_ipv4(service)));
}

fn create_vm(context: &Context<'_>, plan: &mut PlanBuilder, pool: &Pool, identity: &Identity<'_>) {
    let name = identity.name;
    let (desired, machine) = (context.desired, context.machines.get(name));
    let disk = machine.and_then(|machine| machine.root_disk);
    let template_hash = disk.and_then(|disk| disk.template_hash.as_deref());
    let pool = with_existing_disks(context, pool, name);
    let mut vm = manifests::virtual_machine(desired, &pool, name, template_hash);
    if kept_address::recorded_change(desired, context.previous, context.now).is_none() {
        manifests::allow_bridged_migration(&mut vm, desired, &pool);
    }
    manifests::avoid_rebalancing(&mut vm, desired, &pool);
    nics::add_nics(&mut vm, desired, &identity.nics);
    spread::confine_vm(&mut vm, identity.domain.as_deref());
    let vm = priority::protect(vm, &context.observed.infra, &pool);
    plan.push(Action::Create(vm));
}

/// Returns the pool extended by the disks that the machine already has. It needs them to start,
/// even if the spec has dropped them.
fn with_existing_disks(context: &Context<'_>, pool: &Pool, name: &str) -> Pool {
    let mut pool = pool.clone();
    let machine = &mut pool.machine;
    let has_etcd_disk = context.observed.disks.contains_key(&names::etcd_disk(name));
    if machine.etcd_disk.is_none() && has_etcd_disk {
        // The disk exists, so its size and class do not matter.
        machine.etcd_disk = Some(machine.root_disk.clone());
    }
    let prefix = names::data_disk(name, "");
    let disks = context
        .machines
        .get(name)
        .into_iter()
        .flat_map(|view| &view.disks);
    for disk in disks.filter_map(|(disk, _)| disk.strip_prefix(&prefix)) {
        if machine.data_disks.iter().all(|data| data.name != disk) {
            machine.data_disks.push(DataDisk {
                name: disk.to_owned(),
                ..DataDisk::default()
            });
        }
    }
    pool
}

/// Returns whether a machine that failed to bootstrap can stay down. While etcd is unreachable, a
/// control-plane machine may be a voter that quorum needs.
fn is_abandoned(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let may_be_needed =
        machine.role == Role::ControlPlane && context.observed.etcd.known().is_none();
    machine.phase() == Phase::Failed && !(may_be_needed && context.initialised)
}

/// Returns whether the root disk still exists. On an empty disk, etcd would start a new member
/// under the old name.
fn check_root_disk(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> bool {
    if !machine.has_lost_disk() {
        return true;
    }
    plan.block_on_user(
        Reason::Degraded,
        format!(
            "{} cannot start because its root disk was deleted: restore DataVolume {}, or run {}",
            machine.name,
            names::root_disk(&machine.name),
            restore::command(context.desired)
        ),
    );
    false
}
