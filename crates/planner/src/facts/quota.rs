//! Checks whether the namespace's ResourceQuotas admit another machine or launcher Pod.
//!
//! Usage is a lower bound: it omits CDI's filesystem overhead and temporary Pods and PVCs.

use std::collections::BTreeMap;

use guestcluster_api::names;
use guestcluster_capacity::resource::{CPU, MEMORY, PODS};
use guestcluster_capacity::{Quantity, Requests, Rounding, amount};
use k8s_openapi::api::core::v1::{ResourceQuota, ResourceQuotaSpec};

use super::machines::{MachineView, Phase};
use super::{Context, priority};
use crate::model::desired::{Desired, Pool};
use crate::model::observed::Infra;

pub(crate) const ONE: Quantity = Quantity::units(1);

/// Returns how many of `wanted` extra machines fit, or why not even one does.
pub(super) fn surge(context: &Context<'_>, pool: &Pool, wanted: usize) -> Result<usize, String> {
    let infra = &context.observed.infra;
    let machine = machine_usage(context.desired, infra, pool);
    let mut needed = pending_usage(context, pool);
    for fitting in 0..wanted {
        needed.add(&machine);
        match shortfall(infra, pool, &needed) {
            Some(cause) if fitting == 0 => return Err(cause),
            Some(_) => return Ok(fitting),
            None => {}
        }
    }
    Ok(wanted)
}

/// Returns why `extra` machines would exceed a quota.
pub(crate) fn growth_shortfall(context: &Context<'_>, pool: &Pool, extra: u32) -> Option<String> {
    let infra = &context.observed.infra;
    let machine = machine_usage(context.desired, infra, pool);
    let mut needed = pending_usage(context, pool);
    (0..extra).for_each(|_| needed.add(&machine));
    shortfall(infra, pool, &needed)
}

/// Returns the usage of one machine by quota key.
pub(crate) fn machine_usage(desired: &Desired, infra: &Infra, pool: &Pool) -> Requests {
    let mut usage = pod_usage(pool, &pool.requests());
    usage.add(&object_usage(desired, infra, pool));
    usage
}

/// Adds `change`, which may be negative, to the quotas that cover the pool.
pub(crate) fn charge(infra: &mut Infra, pool: &Pool, change: &Requests) {
    let class = priority::class(infra, pool);
    let used = infra.quotas.values_mut().filter_map(|quota| {
        let applies = is_in_scope(quota.spec.as_ref()?, class);
        quota.status.as_mut()?.used.as_mut().filter(|_| applies)
    });
    for (key, used) in used.flatten() {
        used.0 = (change.of(key) + used.0.parse().unwrap_or_default()).to_string();
    }
}

/// Returns why a new launcher Pod would be rejected even after that of `machine` is gone.
pub(super) fn replacement_shortfall(infra: &Infra, pool: &Pool, machine: &str) -> Option<String> {
    let old = infra
        .allocations
        .iter()
        .find(|held| held.machine == machine)?;
    let mut needed = pod_usage(pool, &pool.requests());
    needed.subtract(&pod_usage(pool, &old.requests));
    shortfall(infra, pool, &needed)
}

/// Returns why the machine could not start again, because a quota is below its use.
pub(crate) fn restart_shortfall(
    context: &Context<'_>,
    machine: &MachineView<'_>,
) -> Option<String> {
    let (infra, pool) = (
        &context.observed.infra,
        context.desired.pool(&machine.pool)?,
    );
    let own = infra
        .allocations
        .iter()
        .find(|held| held.machine == machine.name)?;
    let (usage, mut released) = (pod_usage(pool, &own.requests), Requests::new());
    released.subtract(&usage);
    let mut after = Infra {
        quotas: infra.quotas.clone(),
        priority_classes: infra.priority_classes.clone(),
        ..Infra::default()
    };
    charge(&mut after, pool, &released);
    shortfall(&after, pool, &usage)
}

/// Returns why the target Pod of a live migration would be rejected.
pub(crate) fn migration_shortfall(infra: &Infra, pool: &Pool, machine: &str) -> Option<String> {
    let source = infra
        .allocations
        .iter()
        .find(|held| held.machine == machine)?;
    shortfall(infra, pool, &pod_usage(pool, &source.requests))
}

/// Returns whether a removed machine is about to free its share of the quota.
pub(super) fn is_being_released(context: &Context<'_>) -> bool {
    context
        .machines
        .values()
        .any(|m| m.is_leaving() && !m.host_is_dead)
}

/// Describes the first limit that `needed` exceeds.
pub(crate) fn shortfall(infra: &Infra, pool: &Pool, needed: &Requests) -> Option<String> {
    shortfall_in(&infra.quotas, priority::class(infra, pool), needed)
}

/// Like [`shortfall`], for these quotas and this PriorityClass.
pub(crate) fn shortfall_in(
    quotas: &BTreeMap<String, ResourceQuota>,
    class: Option<&str>,
    needed: &Requests,
) -> Option<String> {
    quotas.iter().find_map(|(name, quota)| {
        let spec = quota
            .spec
            .as_ref()
            .filter(|spec| is_in_scope(spec, class))?;
        let used = quota.status.as_ref()?.used.as_ref()?;
        needed.iter().find_map(|(key, quantity)| {
            let hard: Quantity = spec.hard.as_ref()?.get(key)?.0.parse().ok()?;
            let free = hard - used.get(key)?.0.parse().ok()?;
            let resource = key.rsplit('.').next().unwrap_or(key);
            let unit = if resource == "storage" {
                MEMORY
            } else {
                resource
            };
            (quantity > free).then(|| {
                format!(
                    "ResourceQuota {name} is short of {key} by {}",
                    amount(unit, quantity - free, Rounding::Up)
                )
            })
        })
    })
}

/// Returns whether a quota covers launcher Pods, which have requests and no deadline.
fn is_in_scope(spec: &ResourceQuotaSpec, class: Option<&str>) -> bool {
    let has_scope = |scope: &str| match scope {
        "PriorityClass" => class.is_some(),
        other => matches!(other, "NotTerminating" | "NotBestEffort"),
    };
    let mut expressions = spec
        .scope_selector
        .iter()
        .flat_map(|selector| selector.match_expressions.iter().flatten());
    spec.scopes.iter().flatten().all(|scope| has_scope(scope))
        && expressions.all(|expression| {
            let is_listed = expression
                .values
                .iter()
                .flatten()
                .any(|value| Some(value.as_str()) == class);
            match (&*expression.scope_name, &*expression.operator) {
                ("PriorityClass", "In") => is_listed,
                ("PriorityClass", "NotIn") => !is_listed,
                ("PriorityClass", "DoesNotExist") => class.is_none(),
                (scope, _) => has_scope(scope),
            }
        })
}

/// Returns what the pool's starting machines will use but the quota does not count yet.
fn pending_usage(context: &Context<'_>, pool: &Pool) -> Requests {
    let has_no_pod = |m: &&MachineView<'_>| {
        let has_pod = m
            .vmi
            .is_some_and(|vmi| vmi.launcher.is_some() || vmi.host.is_some());
        !has_pod && m.phase() != Phase::Stopped && !context.is_outdated(m)
    };
    let mut usage = Requests::new();
    for machine in context
        .active_machines(&pool.name)
        .into_iter()
        .filter(has_no_pod)
    {
        usage.add(&pod_usage(pool, &pool.requests()));
        if machine.vm.is_none()
            || !context
                .observed
                .claims
                .contains_key(&names::root_disk(&machine.name))
        {
            usage.add(&object_usage(
                context.desired,
                &context.observed.infra,
                pool,
            ));
        }
    }
    usage
}

/// Returns a launcher Pod's usage by quota key.
pub(crate) fn pod_usage(pool: &Pool, requests: &Requests) -> Requests {
    let mut usage = requests.clone();
    usage.add(
        &requests
            .iter()
            .map(|(name, quantity)| (format!("requests.{name}"), quantity))
            .collect(),
    );
    let (mut cpu, mut memory) = (requests.of(CPU), requests.of(MEMORY));
    if let Some(request) = pool.overcommitted_cpu() {
        cpu += Quantity::units(pool.size().cpus.into()) - request;
        // The VM has no memory limit, so KubeVirt sets one of twice the request.
        memory = memory * 2;
    }
    usage
        .with("limits.cpu", cpu)
        .with("limits.memory", memory)
        .with(PODS, ONE)
        .with("count/pods", ONE)
}

/// Returns the usage of a machine's other objects by quota key.
pub(crate) fn object_usage(desired: &Desired, infra: &Infra, pool: &Pool) -> Requests {
    let mut counted = vec![
        "secrets",
        "count/secrets",
        "count/virtualmachines.kubevirt.io",
        "count/virtualmachineinstances.kubevirt.io",
    ];
    if desired.has_service_address(pool.role) {
        counted.extend(["services", "count/services"]);
    }
    let mut usage: Requests = counted
        .into_iter()
        .map(|key| (key.to_owned(), ONE))
        .collect();
    usage.add(&disks_usage(infra, pool));
    usage
}

/// Returns the usage of a machine's disks by quota key.
pub(crate) fn disks_usage(infra: &Infra, pool: &Pool) -> Requests {
    let mut usage = Requests::new();
    for disk in pool.machine.disks() {
        let class = disk.storage_class_name.as_ref();
        let class = class.or(infra.default_storage_class.as_ref());
        usage.add(&disk_usage(class.map(String::as_str), &disk.size));
    }
    usage
}

/// Returns the usage of a DataVolume and its PVC by quota key.
pub(crate) fn disk_usage(class: Option<&str>, size: &str) -> Requests {
    let mut usage = Requests::new()
        .with("count/persistentvolumeclaims", ONE)
        .with("count/datavolumes.cdi.kubevirt.io", ONE);
    let by_class = class.map(|class| format!("{class}.storageclass.storage.k8s.io/"));
    for prefix in by_class.into_iter().chain([String::new()]) {
        usage = usage
            .with(&format!("{prefix}persistentvolumeclaims"), ONE)
            .with(
                &format!("{prefix}requests.storage"),
                size.parse().unwrap_or_default(),
            );
    }
    usage
}
