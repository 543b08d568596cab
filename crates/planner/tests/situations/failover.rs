//! The endpoint between a host failure and its detection by Kubernetes.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::{Observed, Probe};
use rstest::rstest;

use super::etcd::etcd;
use super::{prod, settled};

const FAILED: &str = "prod-cp-3";

/// Returns whether the failed machine has the endpoint label after the plan.
fn serves(served: bool, change: fn(&mut Observed)) -> bool {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.unreachable.insert(FAILED.to_owned());
    let member = &mut etcd(&mut observed).members[2];
    (member.healthy, member.disconnected) = (false, true);
    let vmi = observed.vmis.get_mut(FAILED).unwrap();
    vmi.launcher.as_mut().unwrap().serving = served;
    change(&mut observed);
    match &world.dry_run_with(&observed).0.actions[..] {
        [] => served,
        [
            Action::SetServing {
                machine, out_since, ..
            },
        ] if machine == FAILED => out_since.is_none(),
        other => unreachable!("{other:?}"),
    }
}

#[test]
fn removes_machine_on_failed_host_from_endpoint() {
    assert!(!serves(true, |_| {}));
    assert!(!serves(false, |_| {}));
    assert!(!serves(false, |o| o.etcd = Probe::Unreachable(String::new())));
}

#[test]
fn keeps_backend_if_only_operator_is_cut_off() {
    assert!(serves(true, |o| etcd(o).members[2].disconnected = false));
    assert!(serves(true, |o| o.etcd = Probe::Unreachable(String::new())));
}

#[rstest]
#[case::recovered(|o: &mut Observed| o.unreachable.clear())]
#[case::marked_unready(|o: &mut Observed| o.vms.get_mut(FAILED).unwrap().ready = false)]
#[case::last_backend(|o: &mut Observed| o.serving = o.vmis[FAILED].address.iter().cloned().collect())]
#[case::all_unreachable(|o: &mut Observed| o.unreachable = o.vms.keys().cloned().collect())]
fn failover_keeps_or_restores_label(#[case] change: fn(&mut Observed)) {
    assert!(serves(true, change));
    assert!(serves(false, change));
}

/// Removing the only API server from the endpoint helps no client.
#[rstest::rstest]
#[case::redundant(3, false, (2, 2))]
#[case::single(1, false, (15, 2))]
#[case::lab(1, true, (15, 15))]
fn only_api_server_may_be_slow(
    #[case] replicas: i32,
    #[case] is_lab: bool,
    #[case] (timeout, failures): (u32, u32),
) {
    use guestcluster_planner::manifests;
    use guestcluster_planner::model::desired::{Desired, Settings};

    let mut cluster = super::prod().control_plane(replicas).build();
    if is_lab {
        cluster.spec.profile = guestcluster_api::spec::Profile::Lab;
    }
    let (desired, _) = Desired::parse_partial(&cluster.clone().into(), &Settings::default());
    let vm = manifests::virtual_machine(&desired, &desired.pools[0], "prod-cp-1", None);
    let probe = &vm.body["spec"]["template"]["spec"]["readinessProbe"];
    assert_eq!(probe["timeoutSeconds"], timeout);
    assert_eq!(probe["failureThreshold"], failures);
}
