//! Machines keep their Service IPs.

use guestcluster_api::labels;
use guestcluster_api::spec::EndpointType;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::Probe;
use guestcluster_simulator::build::{ClusterBuilder, cluster};
use guestcluster_simulator::world::ReconcileFault;
use rstest::rstest;

use super::{prod, settled};

#[rstest]
#[case::member("prod-cp-2")]
#[case::masqueraded_worker("prod-general-1")]
fn recreates_service_without_quorum(#[case] name: &str) {
    let world = settled(prod().migratable().build());
    let mut observed = world.observe();
    let address = observed.services.remove(name).unwrap().cluster_ip;
    observed.guest = Probe::Unreachable("timed out".to_owned());
    observed.etcd = Probe::Unreachable("no leader".to_owned());
    observed.quorum_lost = true;
    let (plan, _) = world.dry_run_with(&observed);
    let [Action::Create(service)] = &plan.actions[..] else {
        panic!("{plan:#?}")
    };
    assert_eq!(service.name, name);
    assert_eq!(
        service.body["spec"]["clusterIP"].as_str(),
        address.as_deref()
    );
}

#[rstest]
#[case::member("prod-cp-2")]
#[case::endpoint("prod-api")]
fn replaces_service_restored_with_another_ip(#[case] name: &str) {
    let mut world = settled(prod().endpoint(EndpointType::ClusterIp).build());
    world.edit(|c| {
        c.status.get_or_insert_default().original_uid = c.metadata.uid.replace("new".to_owned());
    });
    let mut observed = world.observe();
    let service = observed.services.get_mut(name).unwrap();
    let address = service.cluster_ip.replace("10.98.9.9".to_owned()).unwrap();
    let (plan, _) = world.dry_run_with(&observed);
    let mut actions: Vec<_> = plan.actions.iter().map(Action::describe).collect();
    // The CSI controller gets its new owner.
    actions.retain(|action| !action.ends_with("-guest-csi"));
    assert_eq!(
        actions,
        [format!(
            "Deleted Service {name}: its ClusterIP must be {address}"
        )]
    );
}

#[test]
fn records_older_machine_only_if_etcd_confirms_its_ip() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    let secret = observed.secrets.get_mut("prod-cp-2-user-data").unwrap();
    let address = secret.address.take().unwrap();
    secret.version = None;
    for (service_ip, expected) in [(&*address, Some(&address)), ("10.98.9.9", None)] {
        observed.services.get_mut("prod-cp-2").unwrap().cluster_ip = Some(service_ip.to_owned());
        let (plan, _) = world.dry_run_with(&observed);
        let [Action::Annotate { annotations, .. }] = &plan.actions[..] else {
            panic!("{plan:#?}")
        };
        assert_eq!(annotations.get(labels::SERVICE_IP), expected);
        assert_eq!(annotations[labels::API_SERVER_VERSION], "v1.36.3");
    }
}

#[rstest]
#[case::bridged(prod(), true)]
#[case::masqueraded(prod().migratable(), false)]
fn members_rejoin_without_a_reconcile(#[case] cluster: ClusterBuilder, #[case] rejoins: bool) {
    let mut world = settled(cluster.build());
    for machine in world.running() {
        world.power_cycle(&machine);
    }
    world.advance(60);
    assert_eq!(world.observe().guest.known().is_some(), rejoins);
}

#[test]
fn deletes_own_slice_only_after_the_selector_has_taken_over() {
    let mut world = settled(cluster("prod").build());
    world.remove_selectors();
    let mut step = |ticks| {
        world.advance(ticks);
        let plan = world.reconcile(ReconcileFault::None);
        plan.actions.iter().map(Action::id).collect::<Vec<_>>()
    };
    assert_eq!(step(0), ["Apply Service prod-cp-1"]);
    assert_eq!(step(0), [""; 0]);
    assert_eq!(step(1), ["Delete EndpointSlice prod-cp-1"]);
    assert!(world.is_idle() && world.is_ready());
}
