//! Starts the backup controller and exports its gauges.

use std::collections::BTreeMap;

use anyhow::Context as _;
use guestcluster_api::Reason;
use guestcluster_planner::backup::{self, History};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::backoff::Jitter;
use guestcluster_shell::clock::now;
use guestcluster_shell::expectations::Expectations;
use guestcluster_shell::health::Health;
use guestcluster_shell::metrics::Sink;
use guestcluster_shell::queue::{Limits, Loop, Queue};
use guestcluster_shell::shutdown::Shutdown;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};

use super::args::Args;
use crate::cache::backups::guest_of;
use crate::cache::stores::Stores;
use crate::controllers::STALL_TIMEOUT;
use crate::controllers::backup::Reconcile;
use crate::controllers::guest_cluster::Context;

/// Defaults `--image` to this Pod's image. A flag in the chart would miss the image overrides of
/// clusterctl and Kustomize.
pub(super) async fn with_own_image(mut args: Args, client: &Client) -> anyhow::Result<Args> {
    if let (None, Some(name)) = (&args.image, &args.identity) {
        let pods = Api::<Pod>::namespaced(client.clone(), &args.lease_namespace);
        let pod = pods
            .get_opt(name)
            .await
            .context("cannot read the operator's Pod")?;
        let mut containers = pod
            .and_then(|pod| pod.spec)
            .into_iter()
            .flat_map(|spec| spec.containers);
        args.image = containers
            .find(|container| container.name == "manager")
            .and_then(|container| container.image);
    }
    Ok(args)
}

pub(super) async fn run(
    args: &Args,
    context: &Context,
    queue: Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let expectations = Expectations::new()
        .with(&context.stores.backups)
        .with(&context.stores.backup_pods);
    let reconcile = |guest| {
        Reconcile {
            context,
            expectations: &expectations,
            image: args.image.as_deref(),
            etcd_repository: &args.etcd_repository,
            guest,
        }
        .run()
    };
    Loop::new(queue, Limits::default(), Jitter::from_seed(rand::random()))
        .heartbeat(health.heartbeat("backup", STALL_TIMEOUT))
        .run(shutdown, reconcile)
        .await;
}

const GAUGES: [(&str, &str); 4] = [
    (
        "backup_healthy",
        "Whether a guest's backups and rehearsals succeed on time (1 or 0)",
    ),
    (
        "backup_last_success_seconds",
        "Start of a guest's last completed backup, in Unix seconds",
    ),
    (
        "backup_last_rehearsal_seconds",
        "Start of a guest's last passed rehearsal, in Unix seconds",
    ),
    (
        "backup_rehearsal_failed",
        "Whether a guest's last rehearsal failed (1 or 0)",
    ),
];

/// Guests without `spec.backup` have no series.
pub(super) fn gauges(sink: &mut Sink<'_>, stores: &Stores) {
    let (all, mut by_guest) = (stores.backups.all(), BTreeMap::<_, Vec<_>>::new());
    for backup in &all {
        by_guest
            .entry(guest_of(backup))
            .or_default()
            .push(backup.as_ref());
    }
    let seconds = |time: Timestamp| time.as_duration().as_secs_f64();
    let mut rows = Vec::new();
    for cluster in stores.clusters.all() {
        let key = NamespacedName::of(cluster.as_ref());
        let backups = by_guest.remove(&key).unwrap_or_default();
        let Some(state) = backup::state(&cluster, &backups, now()) else {
            continue;
        };
        let history = History::of(&cluster, &backups);
        let values = [
            Some(f64::from(state.reason == Reason::BackupVerified)),
            history.completed().next().map(|last| seconds(last.started)),
            history.proven().map(|(_, time)| seconds(time)),
            history
                .rehearsals()
                .next()
                .map(|(_, last)| f64::from(!last.passed)),
        ];
        rows.push((key, values));
    }
    for (column, (name, help)) in GAUGES.into_iter().enumerate() {
        for (key, values) in &rows {
            if let Some(value) = values[column] {
                sink.gauge(
                    name,
                    help,
                    &[("namespace", &*key.namespace), ("name", &*key.name)],
                    value,
                );
            }
        }
    }
}
