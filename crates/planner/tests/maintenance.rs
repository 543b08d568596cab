//! HostMaintenance actions and status.

mod capacity;
mod eviction;
mod forced;
mod live_migration;
mod local_disks;

use guestcluster_api::host_maintenance::{
    CapacityPolicy, HostMaintenance, HostMaintenanceSpec, HostMaintenanceStatus,
    MaintenancePhase as Phase, MaintenanceState as State,
};
use guestcluster_planner::fleet::maintenance::{
    Action, EvictionStatus, HostedMachine, Node, Observed, Plan, Request, draining_hosts, plan,
};
use guestcluster_planner::model::n_plus_one::Feasibility;
use guestcluster_simulator::build::start;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

fn request() -> Request {
    Request {
        name: "firmware".to_owned(),
        generation: 1,
        host: "host-1".to_owned(),
        finalizer: true,
        ..Request::default()
    }
}

fn node() -> Node {
    Node {
        uid: "u".to_owned(),
        ..Node::default()
    }
}

fn cordoned() -> Node {
    Node {
        unschedulable: true,
        cordoned_by: Some("firmware".to_owned()),
        ..node()
    }
}

fn observed() -> Observed {
    Observed {
        node: Some(node()),
        feasibility: Feasibility::Fits,
        machines: vec![machine("a-cp-1")],
        ..Observed::default()
    }
}

/// Returns a machine that runs on the host.
fn machine(name: &str) -> HostedMachine {
    HostedMachine {
        namespace: "tenant-a".to_owned(),
        guest: "a".to_owned(),
        name: name.to_owned(),
        role: "control-plane".to_owned(),
        launcher: true,
        exists: true,
        host: Some("host-1".to_owned()),
        running: true,
        ..HostedMachine::default()
    }
}

/// Returns a machine that runs on another host.
fn elsewhere(name: &str) -> HostedMachine {
    HostedMachine {
        launcher: false,
        host: Some("host-2".to_owned()),
        ..machine(name)
    }
}

fn short() -> Feasibility {
    Feasibility::Short {
        unplaced: vec!["tenant-a/a-cp-1".to_owned()],
        why: "host-2 is full".to_owned(),
        recommendation: Some("add a host".to_owned()),
    }
}

fn draining() -> HostMaintenanceStatus {
    HostMaintenanceStatus {
        phase: Some(Phase::Draining),
        ..HostMaintenanceStatus::default()
    }
}

fn planned(request: &Request, observed: &Observed, previous: &HostMaintenanceStatus) -> Plan {
    let first = plan(request, observed, previous, start());
    assert_eq!(
        first,
        plan(request, observed, previous, start()),
        "same input"
    );
    first
}

fn status(plan: &Plan) -> HostMaintenanceStatus {
    plan.status.clone().unwrap_or_default()
}

/// Returns a condition's status, reason and message.
fn condition(plan: &Plan, type_: &str) -> (String, String, String) {
    let all = status(plan).conditions.into_iter();
    let mut found = all.filter(|c| c.type_ == type_);
    let found = found.next().map(|c| (c.status, c.reason, c.message));
    found.unwrap_or_default()
}

#[rstest]
#[case::enforced_and_fits(
    CapacityPolicy::Enforce,
    Feasibility::Fits,
    Phase::Draining,
    "Draining"
)]
#[case::enforced_and_short(CapacityPolicy::Enforce, short(), Phase::Blocked, "CapacityShort")]
#[case::enforced_and_inconclusive(
    CapacityPolicy::Enforce,
    Feasibility::Inconclusive,
    Phase::Pending,
    "CapacityUnknown"
)]
#[case::enforced_and_pending(
    CapacityPolicy::Enforce,
    Feasibility::NotAnalyzed,
    Phase::Pending,
    "CapacityUnknown"
)]
#[case::warned_and_short(CapacityPolicy::Warn, short(), Phase::Draining, "Draining")]
#[case::warned_and_inconclusive(
    CapacityPolicy::Warn,
    Feasibility::Inconclusive,
    Phase::Draining,
    "Draining"
)]
#[case::warned_and_pending(
    CapacityPolicy::Warn,
    Feasibility::NotAnalyzed,
    Phase::Pending,
    "CapacityUnknown"
)]
#[case::ignored(
    CapacityPolicy::Ignore,
    Feasibility::NotAnalyzed,
    Phase::Draining,
    "Draining"
)]
fn cordons_only_when_capacity_policy_allows(
    #[case] policy: CapacityPolicy,
    #[case] analysis: Feasibility,
    #[case] phase: Phase,
    #[case] reason: &str,
) {
    let request = Request {
        policy,
        ..request()
    };
    let observed = Observed {
        feasibility: analysis,
        ..observed()
    };
    let plan = planned(&request, &observed, &HostMaintenanceStatus::default());
    assert_eq!(status(&plan).phase, Some(phase));
    assert_eq!(condition(&plan, "Ready").1, reason);
    let cordons = plan.actions
        == [Action::Cordon {
            uid: "u".to_owned(),
        }];
    assert_eq!(cordons, phase == Phase::Draining, "{:?}", plan.actions);
    assert!(plan.requeue_at.is_some(), "expected a requeue");
}

#[test]
fn reports_shortfall_with_recommendation() {
    let observed = Observed {
        feasibility: short(),
        ..observed()
    };
    let plan = planned(&request(), &observed, &HostMaintenanceStatus::default());
    let (status, _, message) = condition(&plan, "Stalled");
    assert_eq!(status, "True");
    for part in ["host-1", "tenant-a/a-cp-1", "host-2 is full", "add a host"] {
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn started_drain_ignores_later_shortfall() {
    let observed = Observed {
        node: Some(cordoned()),
        feasibility: short(),
        ..observed()
    };
    // The cordon shows that draining has started, even if the status was lost.
    for previous in [draining(), HostMaintenanceStatus::default()] {
        let plan = planned(&request(), &observed, &previous);
        assert_eq!(status(&plan).phase, Some(Phase::Draining));
        assert_eq!(plan.actions, []);
    }
}

#[test]
fn oldest_maintenance_wins() {
    let observed = Observed {
        before: Some("kernel".to_owned()),
        ..observed()
    };
    let plan = planned(&request(), &observed, &HostMaintenanceStatus::default());
    assert_eq!(status(&plan).phase, Some(Phase::Pending));
    assert!(condition(&plan, "Ready").2.contains("kernel"));
    assert!(plan.actions.is_empty() && status(&plan).machines.is_empty());
}

#[test]
fn stalls_on_missing_host() {
    let observed = Observed {
        node: None,
        ..observed()
    };
    let plan = planned(&request(), &observed, &HostMaintenanceStatus::default());
    assert_eq!(condition(&plan, "Stalled").1, "HostNotFound");
}

#[test]
fn adds_finalizer_before_cordon() {
    let request = Request {
        finalizer: false,
        ..request()
    };
    let plan = planned(&request, &observed(), &HostMaintenanceStatus::default());
    assert_eq!(plan.actions, [Action::AddFinalizer]);
    assert_eq!(plan.status, None, "no status before the finalizer");
}

#[rstest]
#[case::own_cordon(cordoned(), vec![Action::Uncordon { uid: "u".to_owned() }, Action::RemoveFinalizer])]
#[case::manual_cordon(
    Node { unschedulable: true, ..node() },
    vec![Action::RemoveFinalizer]
)]
#[case::other_maintenance(
    Node { cordoned_by: Some("kernel".to_owned()), ..cordoned() },
    vec![Action::RemoveFinalizer]
)]
fn deletion_removes_only_own_cordon(#[case] node: Node, #[case] actions: Vec<Action>) {
    let request = Request {
        deleting: true,
        ..request()
    };
    let observed = Observed {
        node: Some(node),
        ..observed()
    };
    assert_eq!(planned(&request, &observed, &draining()).actions, actions);
}

#[rstest]
#[case::manually_uncordoned(Node { unschedulable: false, ..cordoned() }, true)]
#[case::manually_cordoned(Node { unschedulable: true, ..node() }, false)]
#[case::stale_cordon(
    Node { cordoned_by: Some("kernel".to_owned()), ..cordoned() },
    true
)]
#[case::already_cordoned(cordoned(), false)]
fn keeps_host_cordoned(#[case] node: Node, #[case] acts: bool) {
    let observed = Observed {
        node: Some(node),
        ..observed()
    };
    let plan = planned(&request(), &observed, &draining());
    assert_eq!(plan.actions.len(), usize::from(acts), "{:?}", plan.actions);
}

#[rstest]
#[case::queued(machine("a-cp-1"), State::Waiting)]
#[case::evicting(HostedMachine { eviction: EvictionStatus::InProgress, ..machine("a-cp-1") }, State::Leaving)]
#[case::waiting_for_pods(
    HostedMachine { eviction: EvictionStatus::Waiting("2 Pods".to_owned()), ..machine("a-cp-1") },
    State::Leaving
)]
#[case::no_feasible_host(
    HostedMachine { eviction: EvictionStatus::Blocked("full".to_owned()), ..machine("a-cp-1") },
    State::Stuck
)]
#[case::vmi_terminating(HostedMachine { stopping: true, ..machine("a-cp-1") }, State::Leaving)]
#[case::old_launcher_remains(
    HostedMachine { launcher: true, ..elsewhere("a-cp-1") },
    State::Leaving
)]
#[case::moved(elsewhere("a-cp-1"), State::Moved)]
#[case::starting(HostedMachine { running: false, ..elsewhere("a-cp-1") }, State::Starting)]
#[case::unschedulable(
    HostedMachine { host: None, running: false, unschedulable: Some("0/4 nodes".to_owned()), ..elsewhere("a-cp-1") },
    State::NoHost
)]
#[case::guest_deleted(
    HostedMachine { exists: false, host: None, running: false, ..elsewhere("a-cp-1") },
    State::Gone
)]
fn reports_machine_state(#[case] machine: HostedMachine, #[case] state: State) {
    let observed = Observed {
        node: Some(cordoned()),
        machines: vec![machine],
        ..observed()
    };
    let plan = planned(&request(), &observed, &draining());
    assert_eq!(status(&plan).machines[0].state, state);
    let done = matches!(state, State::Moved | State::Gone | State::NoHost);
    assert_eq!(status(&plan).phase == Some(Phase::Done), done);
    assert_eq!(condition(&plan, "Ready").0 == "True", done);
    let stuck = state == State::Stuck;
    assert_eq!(condition(&plan, "Stalled").0 == "True", stuck);
}

#[test]
fn drained_host_reports_foreign_vms_and_goes_idle() {
    let observed = Observed {
        node: Some(cordoned()),
        machines: vec![elsewhere("a-cp-1"), elsewhere("b-cp-1")],
        foreign: 1,
        ..observed()
    };
    let first = planned(&request(), &observed, &draining());
    assert_eq!(status(&first).summary.as_deref(), Some("2/2 moved"));
    assert_eq!(status(&first).machines[0].to.as_deref(), Some("host-2"));
    assert!(condition(&first, "Ready").2.contains("1 VM"));
    assert_eq!((first.actions.len(), first.requeue_at), (0, None));
    let later = start() + SignedDuration::from_hours(1);
    let again = plan(&request(), &observed, &status(&first), later);
    assert_eq!(again.status, first.status, "time alone changes nothing");
}

#[test]
fn deadline_only_sets_overdue() {
    let request = Request {
        deadline: Some(start() + SignedDuration::from_secs(60)),
        ..request()
    };
    let observed = Observed {
        node: Some(cordoned()),
        ..observed()
    };
    let before = plan(&request, &observed, &draining(), start());
    assert_eq!(condition(&before, "Overdue").0, "False");
    let late = start() + SignedDuration::from_secs(60);
    let after = plan(&request, &observed, &status(&before), late);
    assert_eq!(condition(&after, "Overdue").0, "True");
    assert_eq!(after.actions, before.actions);
}

#[test]
fn paused_maintenance_does_not_start() {
    let paused = Request {
        paused: true,
        ..request()
    };
    let first = planned(&paused, &observed(), &HostMaintenanceStatus::default());
    assert_eq!(status(&first).phase, Some(Phase::Paused));
    assert!(first.actions.is_empty() && status(&first).machines.is_empty());
    let short = Observed {
        feasibility: short(),
        ..observed()
    };
    let then = planned(&request(), &short, &status(&first));
    assert_eq!(status(&then).phase, Some(Phase::Blocked));
}

#[rstest]
#[case::draining(Phase::Draining, false, true)]
#[case::done(Phase::Done, false, true)]
#[case::paused(Phase::Draining, true, false)]
#[case::blocked(Phase::Blocked, false, false)]
fn only_active_maintenance_drains_host(
    #[case] phase: Phase,
    #[case] paused: bool,
    #[case] counts: bool,
) {
    let spec = HostMaintenanceSpec {
        node_name: "host-1".to_owned(),
        reason: None,
        force_after_seconds: None,
        deadline: None,
        paused,
        capacity_policy: CapacityPolicy::Warn,
    };
    let mut object = HostMaintenance::new("firmware", spec);
    object.status = Some(HostMaintenanceStatus {
        phase: Some(phase),
        ..HostMaintenanceStatus::default()
    });
    let all = draining_hosts([&object].into_iter());
    assert_eq!(all.contains_key("host-1"), counts, "{all:?}");
    object.metadata.deletion_timestamp = Some(Time(start()));
    assert!(
        draining_hosts([&object].into_iter()).is_empty(),
        "the maintenance is being deleted"
    );
}
