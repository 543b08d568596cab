//! Group `first-day`: what a site needs that differs from ours.

mod bridged_migration;
mod bundle;
pub(crate) mod live_check;

use std::path::Path;

use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror;

use crate::scenario;
use crate::suite::Scenario;

/// The scenarios. Each installs the chart.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(live_check::healthy_site, faults),
        scenario!(live_check::broken_network, faults),
        scenario!(live_check::broken_machines, faults),
        scenario!(bundle::bundle_has_no_secret, faults),
        scenario!(bridged_migration::bridged_migration, faults),
    ]
}

pub fn prepare(_project: &Path, progress: &Progress) -> anyhow::Result<()> {
    mirror::install(&[], progress)
}
