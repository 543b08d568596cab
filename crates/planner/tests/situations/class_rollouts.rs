//! Stages and gates of a GuestClusterRollout.

#![cfg(test)]

mod daemon_sets;

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::rollout::GuestClusterRollout;
use guestcluster_api::rollout::RolloutPhase::{
    self, Blocked, Completed, Halted, Paused, Soaking, Updating, WaitingForClass,
    WaitingForInfrastructure, WaitingForWindow,
};
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::class::rollout::{InfraVersions, Input, plan, releases};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::classes::{assert_contains, class};
use super::cluster;

const HEALTHY: &[&str] = &["Ready", "UpToDate"];

/// Five guests on revision 1, and a rollout of revision 2.
struct Fleet {
    rollout: GuestClusterRollout,
    class: GuestClusterClass,
    guests: Vec<GuestCluster>,
    infra: InfraVersions,
    now: Timestamp,
}

fn report(guest: &mut GuestCluster, revision: &str, holds: &[&str]) {
    let conditions = ["Ready", "UpToDate", "Stalled"].map(|type_| {
        let status = if holds.contains(&type_) {
            "True"
        } else {
            "False"
        };
        json!({ "type": type_, "status": status, "lastTransitionTime": "2035-01-01T00:00:00Z" })
    });
    guest.status =
        from_value(json!({ "class": { "revision": revision }, "conditions": conditions })).unwrap();
}

impl Fleet {
    fn new(patch: &Value) -> Self {
        let mut spec = json!({ "className": "standard", "revision": "2", "waves": { "size": 2, "soakSeconds": 60 } });
        json_patch::merge(&mut spec, patch);
        let mut guests = ["a", "b", "c", "d", "e"].map(|name| cluster(name).build());
        for guest in &mut guests {
            report(guest, "1", HEALTHY);
        }
        Self {
            rollout: GuestClusterRollout::new("r", from_value(spec).unwrap()),
            class: class(&json!({ "revision": "2" })),
            guests: guests.into(),
            infra: InfraVersions {
                api_server: "v1.36.4-vendor".to_owned(),
                kubelets: ["v1.36.3".to_owned()].into(),
                kubevirt: from_value(json!({ "phase": "Deployed" })).unwrap(),
                ..InfraVersions::default()
            },
            now: "2035-01-01T00:00:00Z".parse().unwrap(),
        }
    }

    /// Reconciles after some minutes, and checks the phase and each guest's revision.
    #[track_caller]
    fn after(&mut self, minutes: i64, phase: RolloutPhase, revisions: &str) -> String {
        self.now += SignedDuration::from_mins(minutes);
        let resolved: Vec<_> = self.guests.iter().cloned().map(Into::into).collect();
        let status = plan(&Input {
            rollout: &self.rollout,
            class: Some(&self.class),
            guests: &resolved.iter().collect::<Vec<_>>(),
            rejection: &|guest| {
                (guest.running.version != "v1.36.3").then(|| "not offered".to_owned())
            },
            infra: &self.infra,
            now: self.now,
        });
        self.rollout.status = Some(status.clone());
        for guest in &mut self.guests {
            if releases(&self.rollout, &self.class, &guest.clone().into()) {
                report(guest, &self.class.spec.revision, &[]);
            }
        }
        let actual: String = self
            .guests
            .iter()
            .filter_map(|guest| guest.class()?.revision.clone())
            .collect();
        assert_eq!((status.phase, &*actual), (phase, revisions), "{status:?}");
        status.conditions[0].message.clone()
    }

    fn set(&mut self, guests: &[usize], holds: &[&str]) {
        for index in guests {
            report(&mut self.guests[*index], &self.class.spec.revision, holds);
        }
    }
}

#[test]
fn updates_canary_then_waves() {
    let mut fleet =
        Fleet::new(&json!({ "canarySelector": { "matchLabels": { "canary": "yes" } } }));
    assert_contains(&fleet.after(0, Blocked, "11111"), "canarySelector");
    fleet.guests[2].metadata.labels = from_value(json!({ "canary": "yes" })).unwrap();
    fleet.after(0, Updating, "11211");
    fleet.after(30, Updating, "11211");
    fleet.set(&[2], HEALTHY);
    fleet.after(0, Soaking, "11211");
    let before = fleet.rollout.clone();
    fleet.after(9, Soaking, "11211");
    assert_eq!(fleet.rollout, before);
    fleet.after(1, Updating, "22211");
    fleet.set(&[0, 1], HEALTHY);
    fleet.after(0, Soaking, "22211");
    fleet.after(1, Updating, "22222");
    fleet.set(&[3, 4], HEALTHY);
    fleet.after(0, Soaking, "22222");
    fleet.after(1, Completed, "22222");
}

#[test]
fn unhealthy_guest_halts_and_restarts_the_soak() {
    let mut fleet = Fleet::new(&json!({}));
    fleet.after(0, Updating, "21111");
    fleet.set(&[0], &["Ready"]);
    assert_contains(
        &fleet.after(60, Halted, "21111"),
        "tenant-a/a is unhealthy: UpToDate=False",
    );
    fleet.set(&[0], HEALTHY);
    fleet.after(0, Soaking, "21111");
    fleet.set(&[0], &["UpToDate"]);
    fleet.after(10, Halted, "21111");
    fleet.set(&[0], HEALTHY);
    fleet.after(1, Soaking, "21111");
    fleet.after(10, Updating, "22211");
}

#[rstest]
#[case::recreated(|fleet: &mut Fleet| fleet.rollout.status = None, Halted, "21111")]
#[case::hibernated(|fleet: &mut Fleet| hibernate(&mut fleet.guests[0]), Halted, "21111")]
#[case::deleted(|fleet: &mut Fleet| drop(fleet.guests.remove(0)), Halted, "1111")]
#[case::excluded(|fleet: &mut Fleet| fleet.rollout.spec.selector.exclude.push("tenant-a/a".into()), Updating, "22111")]
#[case::reverted(|fleet: &mut Fleet| revise(fleet, "1"), Updating, "11111")]
#[case::corrected(|fleet: &mut Fleet| revise(fleet, "3"), Updating, "31111")]
fn after_a_failed_canary(
    #[case] change: fn(&mut Fleet),
    #[case] phase: RolloutPhase,
    #[case] revisions: &str,
) {
    let mut fleet = Fleet::new(&json!({}));
    fleet.after(0, Updating, "21111");
    fleet.set(&[0], &["Stalled"]);
    fleet.after(0, Halted, "21111");
    change(&mut fleet);
    fleet.after(0, phase, revisions);
}

fn revise(fleet: &mut Fleet, revision: &str) {
    fleet.class.spec.revision = revision.into();
    fleet.after(0, WaitingForClass, "21111");
    fleet.rollout.spec.revision = revision.into();
}

#[test]
fn passes_over_blocked_guests() {
    let mut fleet = Fleet::new(&json!({ "canary": { "size": 2, "soakSeconds": 0 } }));
    fleet.guests[0].spec.paused = true;
    fleet.guests[1].spec.version = "v1.31.0".into();
    report(&mut fleet.guests[2], "1", &[]);
    fleet.after(0, Updating, "11122");
    fleet.set(&[3, 4], HEALTHY);
    assert_contains(
        &fleet.after(0, Blocked, "11122"),
        "paused to false. tenant-a/b: not offered. tenant-a/c: Ready=False",
    );
    fleet.rollout.spec.include_unhealthy = true;
    fleet.after(0, Updating, "11222");
}

#[test]
fn waits_for_resume_window_and_infrastructure() {
    let mut fleet = Fleet::new(
        &json!({ "paused": true, "windows": [{ "schedule": "0 25 * * *", "durationMinutes": 120 }] }),
    );
    fleet.after(0, Paused, "11111");
    fleet.rollout.spec.paused = false;
    fleet.after(0, Blocked, "11111");
    fleet.rollout.spec.windows[0].schedule = "0 23 * * *".into();
    assert_contains(
        &fleet.after(60, WaitingForWindow, "11111"),
        "2035-01-01T23:00:00Z",
    );
    fleet.infra.kubevirt.target_kube_virt_version = Some("v1.9.1".into());
    fleet.after(22 * 60, WaitingForInfrastructure, "11111");
    fleet.infra.kubevirt.observed_kube_virt_version = Some("v1.9.1".into());
    fleet.infra.api_server = "v1.37.0".into();
    fleet.after(0, WaitingForInfrastructure, "11111");
    fleet.infra.kubelets = ["v1.37.0".into(), "v1.37.1".into()].into();
    fleet.after(0, WaitingForInfrastructure, "11111");
    fleet.rollout.spec.ignore_host_version_skew = true;
    fleet.after(119, Updating, "21111");
}

#[test]
fn mistyped_selector_does_not_complete() {
    let mut fleet = Fleet::new(&json!({ "selector": { "namespaces": ["typo"] } }));
    assert_contains(&fleet.after(0, Blocked, "11111"), "spec.selector");
}

#[test]
fn rejected_edit_of_a_tenant_does_not_halt() {
    let mut fleet = Fleet::new(&json!({}));
    fleet.after(0, Updating, "21111");
    fleet.set(&[0], &["Ready", "Stalled"]);
    let class = json!({ "revision": "2", "rejection": { "reason": "", "message": "" } });
    fleet.guests[0].status.as_mut().unwrap().class = from_value(class).unwrap();
    fleet.after(0, Updating, "21111");
}

#[test]
fn passes_over_hibernated_guests() {
    let mut fleet =
        Fleet::new(&json!({ "canary": { "soakSeconds": 0 }, "includeUnhealthy": true }));
    hibernate(&mut fleet.guests[1]);
    fleet.after(0, Updating, "21111");
    fleet.set(&[0], HEALTHY);
    fleet.after(1, Updating, "21221");
    hibernate(&mut fleet.guests[0]);
    fleet.after(1, Updating, "21221");
}

#[test]
fn own_window_is_neither_failure_nor_blocker() {
    let mut fleet = Fleet::new(&json!({ "canary": { "soakSeconds": 0 } }));
    fleet.guests[0].spec.maintenance.frozen_until =
        from_value(json!("2035-01-02T00:00:00Z")).unwrap();
    fleet.after(0, Updating, "12111");
    // A canary holds the others up, and then gets its whole deadline.
    close(&mut fleet, 1);
    fleet.after(1, WaitingForWindow, "12111");
    let before = fleet.rollout.clone();
    fleet.after(120, WaitingForWindow, "12111");
    assert_eq!(fleet.rollout, before);
    fleet.set(&[1], &["Ready"]);
    fleet.after(1, Updating, "12111");
    fleet.after(59, Updating, "12111");
    fleet.after(1, Halted, "12111");
    close(&mut fleet, 1);
    fleet.after(1, Halted, "12111");
    fleet.set(&[1], HEALTHY);
    fleet.after(0, Updating, "12221");
    close(&mut fleet, 2);
    close(&mut fleet, 3);
    fleet.after(120, Updating, "12222");
    fleet.set(&[4], HEALTHY);
    fleet.after(0, Soaking, "12222");
    assert_contains(
        &fleet.after(1, WaitingForWindow, "12222"),
        "tenant-a/a: The guest is frozen",
    );
    fleet.after(24 * 60, Updating, "22222");
    fleet.set(&[0], HEALTHY);
    fleet.after(0, Soaking, "22222");
    fleet.after(1, WaitingForWindow, "22222");
}

/// A revision may lift the freeze itself, and its live half needs no window.
#[test]
fn frozen_guests_get_the_revision_a_wave_at_a_time() {
    let mut fleet = Fleet::new(&json!({ "canary": { "soakSeconds": 0 } }));
    for (guest, day) in fleet.guests.iter_mut().zip([9, 8, 7, 6, 5]) {
        let until = json!(format!("2035-01-0{day}T00:00:00Z"));
        guest.spec.maintenance.frozen_until = from_value(until).unwrap();
    }
    fleet.after(0, Updating, "11112");
    fleet.set(&[4], HEALTHY);
    fleet.after(0, Updating, "11222");
    close(&mut fleet, 2);
    close(&mut fleet, 3);
    fleet.after(120, WaitingForWindow, "11222");
    fleet.set(&[3], HEALTHY);
    fleet.after(0, Soaking, "11222");
    fleet.after(1, Updating, "12222");
}

fn close(fleet: &mut Fleet, index: usize) {
    fleet.set(&[index], &["Ready"]);
    fleet.guests[index].status.as_mut().unwrap().conditions[1].reason = "AwaitingWindow".into();
}

fn hibernate(guest: &mut GuestCluster) {
    guest.spec.hibernated = true;
    let conditions = &mut guest.status.as_mut().unwrap().conditions;
    "Hibernated".clone_into(&mut conditions[0].reason);
    let mut own = conditions[0].clone();
    (own.type_, own.status) = ("Hibernated".to_owned(), "True".to_owned());
    "False".clone_into(&mut conditions[0].status);
    conditions.push(own);
}
