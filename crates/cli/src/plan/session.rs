//! Previews the changes of several guests, which compete for the hosts.

use std::sync::Arc;

use guestcluster_api::status::GuestClusterStatus;
use guestcluster_operator::snapshot::Snapshot;
use guestcluster_planner::facts::n_plus_one::{add_guest, analyze};
use guestcluster_planner::fleet::preview::{Change, Preview, preview};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::n_plus_one::Fleet;
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;

use super::report::{NPlusOne, Report};

/// A guest of the input.
pub struct Guest {
    pub report: Report,
    pub version: String,
    /// `None` for a new guest.
    pub current: Option<Desired>,
    /// `None` if the operator would reject it.
    pub proposed: Option<(Desired, ResolvedGuest)>,
}

/// Completes the reports. Each guest gets the capacity that the earlier ones leave, and N+1 is
/// analyzed once, after all of them.
pub fn preview_all(snapshot: Option<Snapshot>, guests: &mut [Guest]) {
    let valid = guests.iter_mut().filter_map(|guest| {
        let (desired, cluster) = guest.proposed.as_mut()?;
        Some((
            &mut guest.report,
            guest.current.as_ref(),
            desired,
            &*cluster,
        ))
    });
    let mut valid: Vec<_> = valid.collect();
    let Some(mut snapshot) = snapshot else {
        for (report, current, desired, cluster) in valid {
            preview_one(report, current, desired, cluster, None);
        }
        return;
    };
    let before = analyze(&snapshot.fleet, &snapshot.hosts, &snapshot.usage);
    let keys = valid
        .iter()
        .map(|(.., cluster)| NamespacedName::of(*cluster));
    let keys = keys.collect();
    // Today's machines, under the proposed `maxPerHost` and zones.
    let mut fleet = Fleet {
        machines: std::mem::take(&mut snapshot.fleet.machines),
        ..snapshot.fleet_without(&keys)
    };
    for (_, _, desired, _) in &mut valid {
        snapshot.select_architecture(desired);
        add_guest(&mut fleet, desired, &GuestClusterStatus::default(), &[]);
    }
    let mut fleet = Arc::new(fleet);
    for (report, current, desired, cluster) in &mut valid {
        let observed = snapshot.observe(cluster, desired, Arc::clone(&fleet));
        let preview = preview_one(report, *current, desired, cluster, Some(observed));
        let (fleet, name) = (
            Arc::make_mut(&mut fleet),
            NamespacedName::of(*cluster).to_string(),
        );
        let infra = preview.infra.unwrap_or_default();
        fleet.machines.retain(|machine| machine.guest != name);
        add_guest(fleet, desired, &preview.status, &infra.allocations);
        snapshot.usage = infra.usage;
    }
    let after = analyze(&fleet, &snapshot.hosts, &snapshot.usage);
    let planned = keys.iter().map(ToString::to_string).collect();
    let affected = NPlusOne::affected(&planned, &before, &after);
    for (report, .., cluster) in valid {
        let name = NamespacedName::of(cluster).to_string();
        let has_changes = report.exit() != super::Exit::Unchanged;
        let affected = if has_changes { &affected[..] } else { &[] };
        // A blocked change never reaches the state that the result should describe.
        report.n_plus_one =
            (report.blockers.is_empty()).then(|| NPlusOne::new(&name, &before, &after, affected));
    }
}

/// Moves a preview's findings into the report, and returns the rest.
fn preview_one(
    report: &mut Report,
    current: Option<&Desired>,
    desired: &Desired,
    cluster: &ResolvedGuest,
    observed: Option<Observed>,
) -> Preview {
    let change = Change {
        current,
        desired,
        status: &cluster.status.clone().unwrap_or_default(),
        observed: observed.as_ref(),
    };
    let preview = preview(&change, now());
    drop(observed);
    (report.steps, report.blockers) = (preview.steps, preview.blockers);
    (report.data_disks, report.usable_workers) = (preview.data_disks, preview.usable_workers);
    report.notes.extend(preview.notes);
    Preview {
        status: preview.status,
        infra: preview.infra,
        ..Preview::default()
    }
}
