//! Gauges of what keeps guests from being current. A healthy idle guest has only its image's time.

use std::sync::Arc;

use guestcluster_api::class::GuestClusterClass;
use guestcluster_planner::fleet::upkeep::{concerns, draining, rollout_progress};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::metrics::Sink;
use kube::ResourceExt;

use crate::cache::stores::Stores;

pub(super) fn gauges(sink: &mut Sink<'_>, stores: &Stores, guests: &[Arc<ResolvedGuest>]) {
    for guest in guests {
        let class = guest
            .class()
            .and_then(|applied| stores.class_named(applied.name.as_ref()?));
        of_guest(sink, guest, class.as_deref());
    }
    for rollout in stores.rollouts.all() {
        if let Some(status) = &rollout.status {
            let labels = [
                ("name", &*rollout.name_any()),
                ("phase", status.phase.as_str()),
            ];
            sink.gauge(
                "fleet_rollout_info",
                "Phase of a GuestClusterRollout",
                &labels,
                1.0,
            );
        }
    }
}

fn of_guest(sink: &mut Sink<'_>, guest: &ResolvedGuest, class: Option<&GuestClusterClass>) {
    let meta = &guest.metadata;
    let namespace = ("namespace", meta.namespace.as_deref().unwrap_or_default());
    let name = ("name", meta.name.as_deref().unwrap_or_default());
    if let Some(time) = guest
        .status
        .as_ref()
        .and_then(|status| status.node_image_time.as_ref())
    {
        let help = "When the oldest baked image of a guest's machines was made, in Unix seconds";
        sink.gauge(
            "node_image_baked_seconds",
            help,
            &[namespace, name],
            time.0.as_duration().as_secs_f64(),
        );
    }
    if let Some(progress) = rollout_progress(guest) {
        let help =
            "Changes when a machine joins or is removed; absent unless a rollout should advance";
        sink.gauge(
            "rollout_progress",
            help,
            &[namespace, name],
            progress.into(),
        );
    }
    for machine in draining(guest) {
        let help =
            "1 while a machine is being removed or evicted, or is to restart; otherwise absent";
        sink.gauge(
            "machine_draining",
            help,
            &[namespace, ("cluster", name.1), ("machine", machine)],
            1.0,
        );
    }
    for concern in concerns(guest, class, now()) {
        let help =
            "1 while a guest is in a state that needs attention if it lasts; otherwise absent";
        sink.gauge(
            "cluster_concern",
            help,
            &[namespace, name, ("concern", concern.as_str())],
            1.0,
        );
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_api::spec::GuestCluster;
    use guestcluster_runtime::metrics::Metrics;
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn has_the_series_that_the_alerts_read() {
        let guest: GuestCluster = from_value(json!({
            "metadata": { "namespace": "n", "name": "a" },
            "spec": { "version": "v1.36.3" },
            "status": {
                "initialised": true,
                "nodeImageTime": "1970-01-01T00:01:00Z",
                "conditions": [
                    { "type": "UpToDate", "status": "False", "lastTransitionTime": "2026-01-01T00:00:00Z" },
                    { "type": "Stalled", "status": "False", "reason": "DrainBlocked", "lastTransitionTime": "2026-01-01T00:00:00Z" },
                    { "type": "ControllersAvailable", "status": "False", "lastTransitionTime": "2026-01-01T00:00:00Z" },
                ],
                "controlPlane": { "machines": [{ "name": "a-cp-4", "phase": "Ready", "version": "v1.36.3", "leaving": "Outdated" }] },
            },
        })).unwrap();
        let metrics = Metrics::new("t");
        metrics.collect(move |sink| of_guest(sink, &guest.clone().into(), None));
        let text = metrics.encode().unwrap();
        let series: Vec<_> = text.lines().filter(|line| line.starts_with("t_")).collect();
        assert_eq!(
            series,
            [
                r#"t_cluster_concern{namespace="n",name="a",concern="ImageOld"} 1.0"#,
                r#"t_cluster_concern{namespace="n",name="a",concern="DrainBlocked"} 1.0"#,
                r#"t_cluster_concern{namespace="n",name="a",concern="ControllersUnavailable"} 1.0"#,
                r#"t_machine_draining{namespace="n",cluster="a",machine="a-cp-4"} 1.0"#,
                r#"t_node_image_baked_seconds{namespace="n",name="a"} 60.0"#,
                r#"t_rollout_progress{namespace="n",name="a"} 4.0"#,
            ]
        );
    }
}
