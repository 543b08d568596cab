//! Enforces a tenant's quota over its guests of one class.

use guestcluster_api::class::Quota;
use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_capacity::Quantity;

use super::{Admission, Checked, tenant_of};
use crate::fleet::size::Size;
use crate::model::autoscaling;
use crate::model::resolved::ResolvedGuest;
use crate::model::revision::halves::{grown, join};
use crate::model::window::can_close;

/// Returns the number of guests, vCPUs and bytes of memory that a spec can grow to.
fn usage(spec: &GuestClusterSpec, status: Option<&GuestClusterStatus>) -> [Quantity; 3] {
    let size = Size::with_pools(spec, |pool| autoscaling::most_replicas(pool, status));
    [1, size.cpus, size.memory_bytes].map(Quantity::units)
}

/// Rejects only growth, so that a tenant above a lowered quota can still edit and shrink guests.
pub(super) fn check(
    input: &Admission<'_>,
    class: &str,
    quota: &Quota,
    before: Option<&GuestClusterSpec>,
    after: &GuestClusterSpec,
) -> Checked<()> {
    // A pool grows at once, also with machines whose smaller size waits.
    let (running, status) = (&input.cluster.running, input.cluster.status.as_ref());
    let can_wait =
        before.is_some() && (can_close(&after.maintenance) || after.version != running.version);
    let most = |spec| {
        let held = can_wait.then(|| usage(&grown(join(spec, running), spec), status));
        let (held, own) = (held.unwrap_or_default(), usage(spec, status));
        [0, 1, 2].map(|index| held[index].max(own[index]))
    };
    let (before, after) = (before.map_or_default(most), most(after));
    let units = |number: u32| Quantity::units(number.into());
    let limits = [
        ("guests", quota.guests.map(units)),
        ("cpu", quota.cpu.map(units)),
        (
            "memory",
            quota
                .memory
                .as_ref()
                .map(|text| text.parse().unwrap_or_default()),
        ),
    ];
    for (index, (resource, limit)) in limits.into_iter().enumerate() {
        let Some(limit) = limit.filter(|_| after[index] > before[index]) else {
            continue;
        };
        let mut used = Quantity::default();
        for guest in (input.tenant_guests)() {
            let is_of_class = guest
                .class()
                .is_some_and(|applied| applied.name.as_deref() == Some(class));
            if is_of_class && guest.metadata.uid != input.cluster.metadata.uid {
                used += reserved(&guest, index);
            }
        }
        if used + after[index] > limit {
            let show = |amount: Quantity| {
                if resource == "memory" {
                    amount.to_string()
                } else {
                    amount.ceil().to_string()
                }
            };
            let message = format!(
                "Tenant {} would exceed quota.{resource} of class {class} (requested {}, used by other \
                 guests {}, limit {}): shrink or delete a guest, or ask for a higher quota",
                tenant_of(input.namespace),
                show(after[index]),
                show(used),
                show(limit)
            );
            return Err((Reason::TenantQuotaExceeded, message));
        }
    }
    Ok(())
}

/// While an edit waits or can be reverted, the guest may end up with either spec.
fn reserved(guest: &ResolvedGuest, resource: usize) -> Quantity {
    let both = guest.class().and_then(|class| {
        Some([
            class.before_restore.as_ref()?.class()?.spec()?,
            class.spec()?,
        ])
    });
    let specs = both
        .iter()
        .flatten()
        .chain([&*guest.running])
        .chain(guest.candidate());
    specs
        .map(|spec| usage(spec, guest.status.as_ref())[resource])
        .max()
        .unwrap_or_default()
}
