//! Finds out why a Pod, PVC, migration or guest component does not start. The results appear only
//! in messages, so a failed read keeps the previous ones. The MTU check is read at the same interval.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::spec::Cni;
use guestcluster_planner::model::observed::{Meta, Observed, Pause, Probe, Progress, Vmi};
use guestcluster_runtime::clock::monotonic;
use k8s_openapi::api::core::v1::Event;
use tracing::debug;

use crate::controllers::guest_cluster::autoscaler;
use crate::controllers::guest_cluster::guest_clients::GuestClients;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::Diagnostics;
use crate::controllers::guest_cluster::targets::api_client_key;
use crate::controllers::guest_cluster::volumes;
use crate::infra_api::InfraApi;
use crate::warning_events;

const READ_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn diagnose(
    infra: InfraApi<'_>,
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &mut Observed,
    state: &mut Diagnostics,
) {
    let time = monotonic();
    if state
        .read
        .is_none_or(|read| time.saturating_duration_since(read) >= READ_INTERVAL)
    {
        read_diagnostics(infra, guests, scope, observed, state).await;
        volumes::observe::diagnose(infra, scope.key, &observed.csi, state).await;
        state.autoscaler_failure =
            autoscaler::diagnose(infra, scope.key, &observed.autoscaler).await;
        state.read = Some(monotonic());
    }
    for vmi in observed.vmis.values_mut() {
        vmi.warning = state.warnings.get(&vmi.meta.uid).cloned();
    }
    for disk in observed.disks.values_mut() {
        if let Some(warning) = state.warnings.get(&disk.meta.uid) {
            let own = disk.message.as_ref();
            disk.message =
                Some(own.map_or_else(|| warning.clone(), |own| format!("{own}; {warning}")));
        }
    }
    if observed.autoscaler.failure.is_none() {
        observed
            .autoscaler
            .failure
            .clone_from(&state.autoscaler_failure);
    }
    if observed.csi.failure.is_none() {
        observed.csi.failure.clone_from(&state.csi_failure);
    }
    if observed.guest.known().is_some() {
        observed.mtu = state.mtu.clone();
    }
    observed.component_failure = observed.guest.known().and(state.component_failure.clone());
}

async fn read_diagnostics(
    infra: InfraApi<'_>,
    guests: GuestClients<'_>,
    scope: &Scope<'_>,
    observed: &Observed,
    state: &mut Diagnostics,
) {
    let is_waiting = observed.disks.values().any(|disk| !disk.is_populated())
        || observed
            .vmis
            .values()
            .any(|vmi| pending(observed, vmi).is_some());
    if is_waiting {
        let namespace = &scope.key.namespace;
        let list = warning_events::list(infra.client, infra.writer, namespace);
        match guests.states.warnings.get_or_list(namespace, list).await {
            Ok(events) => state.warnings = warnings(observed, &events),
            Err(error) => debug!(%error, "cannot read events"),
        }
    } else {
        state.warnings.clear();
        guests.states.warnings.expire();
    }
    if let (Some(guest), Some(target)) = (observed.guest.known(), api_client_key(scope, observed)) {
        state.mtu = if scope.desired.network.mtu.verify {
            Box::pin(guests.api(&target).probe_mtu(observed)).await
        } else {
            Probe::NotProbed
        };
        let has_flannel = scope.desired.cni == Cni::Flannel;
        match guests
            .api(&target)
            .component_failure(guest, has_flannel)
            .await
        {
            Ok(Some(new)) if state.component_failure_key.as_ref() == Some(&new.key) => {}
            Ok(failure) => {
                (state.component_failure, state.component_failure_key) =
                    failure.map(|new| (new.message, new.key)).unzip();
            }
            Err(error) => debug!(%error, "cannot read the guest's system Pods"),
        }
    }
}

/// Returns the VMI if it is starting or paused by its storage, or else its unfinished migration.
fn pending<'a>(observed: &'a Observed, vmi: &'a Vmi) -> Option<&'a Meta> {
    if vmi.phase != "Running" || vmi.pause == Some(Pause::StorageError) {
        return Some(&vmi.meta);
    }
    let mut migrations = observed.migrations.values();
    let migration =
        migrations.find(|m| m.progress == Progress::Running && m.meta.machine == vmi.meta.machine);
    migration.map(|migration| &migration.meta)
}

/// Returns the latest warning of each waiting VMI and DataVolume, by UID.
fn warnings(observed: &Observed, events: &[Event]) -> BTreeMap<String, String> {
    let latest = |objects: &[(&str, &str)], since: &Meta| {
        let event = events.iter().find(|event| {
            let about = &event.involved_object;
            let object = about.kind.as_deref().zip(about.name.as_deref());
            object.is_some_and(|object| objects.contains(&object))
                && event.last_timestamp.as_ref().map(|time| time.0) >= since.created
        });
        event?.message.clone()
    };
    let vmis = observed.vmis.iter().filter_map(|(name, vmi)| {
        if vmi.pause == Some(Pause::StorageError) {
            let is_io_error = |event: &&Event| {
                event.reason.as_deref() == Some("IOerror")
                    && event.involved_object.uid.as_ref() == Some(&vmi.meta.uid)
            };
            return Some((
                vmi.meta.uid.clone(),
                events.iter().find(is_io_error)?.message.clone()?,
            ));
        }
        // KubeVirt reports a rejected migration target Pod on the VMI.
        let mut objects = vec![("VirtualMachineInstance", name.as_str())];
        objects.extend(vmi.launcher.as_ref().map(|pod| ("Pod", pod.name.as_str())));
        Some((
            vmi.meta.uid.clone(),
            latest(&objects, pending(observed, vmi)?)?,
        ))
    });
    let disks = observed
        .disks
        .iter()
        .filter(|(_, disk)| !disk.is_populated());
    let disks = disks.filter_map(|(name, disk)| {
        // CDI provisions a temporary PVC in place of one that it populates.
        let uid = observed.claims.get(name).map_or("", |pvc| &pvc.uid);
        let names = [
            name.clone(),
            format!("prime-{uid}"),
            format!("tmp-pvc-{uid}"),
        ];
        let objects = names
            .each_ref()
            .map(|name| ("PersistentVolumeClaim", name.as_str()));
        Some((disk.meta.uid.clone(), latest(&objects, &disk.meta)?))
    });
    vmis.chain(disks).collect()
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::observed::Launcher;
    use rstest::rstest;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_paused_vmi_gets_the_event_that_names_its_volume() {
        let mut observed = Observed::default();
        let vmi = observed.vmis.entry("a".to_owned()).or_default();
        (vmi.meta.uid, vmi.phase) = ("1".to_owned(), "Running".to_owned());
        vmi.pause = Some(Pause::StorageError);
        let events = [
            ("1", "SyncFailed", "newer"),
            ("2", "IOerror", "other"),
            ("1", "IOerror", "data"),
        ];
        let events = events.map(|(uid, reason, message)| {
            let about = json!({ "kind": "VirtualMachineInstance", "name": "a", "uid": uid });
            let event = json!({ "involvedObject": about, "reason": reason, "message": message });
            serde_json::from_value(event).unwrap()
        });
        assert_eq!(warnings(&observed, &events)["1"], "data");
    }

    #[rstest]
    #[case::failed_mount("Pod", "Scheduling", None, true)]
    #[case::started_since("Pod", "Running", None, false)]
    #[case::failed_provisioning("PersistentVolumeClaim", "Running", None, true)]
    #[case::other_kind("Service", "Scheduling", None, false)]
    #[case::rejected_target(
        "VirtualMachineInstance",
        "Running",
        Some("2026-01-01T00:00:00Z"),
        true
    )]
    #[case::before_migration(
        "VirtualMachineInstance",
        "Running",
        Some("2026-01-01T00:02:00Z"),
        false
    )]
    fn reports_events_only_of_waiting_objects(
        #[case] kind: &str,
        #[case] phase: &str,
        #[case] migration: Option<&str>,
        #[case] is_reported: bool,
    ) {
        let (mut observed, name) = (Observed::default(), || "a".to_owned());
        observed.disks.entry(name()).or_default();
        let launcher = Some(Launcher {
            name: name(),
            ..Launcher::default()
        });
        observed.vmis.insert(
            name(),
            Vmi {
                phase: phase.to_owned(),
                launcher,
                ..Vmi::default()
            },
        );
        if let Some(created) = migration {
            observed.migrations.entry(name()).or_default().meta.created = created.parse().ok();
        }
        let event = json!({
            "involvedObject": { "kind": kind, "name": "a" },
            "lastTimestamp": "2026-01-01T00:01:00Z", "message": "denied",
        });
        let found = warnings(&observed, &[serde_json::from_value(event).unwrap()]);
        assert_eq!(
            found.values().any(|message| message == "denied"),
            is_reported
        );
    }
}
