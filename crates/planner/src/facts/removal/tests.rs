use guestcluster_api::restore::RestoreStatus;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::{GuestClusterStatus, MachineStatus, PoolStatus};
use k8s_openapi::jiff::Timestamp;
use rstest::rstest;
use serde_json::{from_value, json};

use super::Grounds::{Deletion, Disruption, FailedBootstrap, Leftover, Restore, Unused};
use super::RestorePhase::{Cancelling, CleaningUp, Restoring, Stopping, Verifying};
use super::*;
use crate::model::desired::{Desired, Settings};
use crate::model::observed::{Disk, Observed, Secret, Vm, Vmi};

const NAME: &str = "g-a-2";
const PENDING: &str = Mode::HibernationPending.cause();

/// How a case differs from the root disk of a worker that has no other object.
#[derive(Clone, Copy)]
enum Given {
    NoMachine,
    UnknownMachine,
    Unmanaged,
    UserData,
    Running,
    Outdated,
    RemovedPool,
    Was(Phase),
    Deleting,
    Paused,
    Hibernating,
    During(RestorePhase),
    Discarded,
    Replaced,
    /// The pool's last ordinal before the restore.
    Last(u32),
    /// The UID of a volume's copy.
    Copied(&'static str),
}
use Given::{
    Copied, Deleting, Discarded, During, Hibernating, Last, NoMachine, Outdated, Paused,
    RemovedPool, Replaced, Running, UnknownMachine, Unmanaged, UserData, Was,
};

fn meta(uid: &str, machine: Option<&str>) -> Meta {
    Meta {
        uid: uid.to_owned(),
        machine: machine.map(str::to_owned),
        pool: Some("a".to_owned()),
        ..Meta::default()
    }
}

fn disk(meta: Meta) -> Disk {
    Disk {
        meta,
        ..Disk::default()
    }
}

fn vm(observed: &mut Observed) -> &mut Vm {
    observed.vms.entry(NAME.to_owned()).or_default()
}

fn restore(status: &mut GuestClusterStatus) -> &mut RestoreStatus {
    status.restore.get_or_insert_default()
}

fn judge(grounds: Grounds, given: &[Given]) -> Result<(), &'static str> {
    let spec = json!({
        "version": "v1.36.3", "workers": [{ "name": "a", "replicas": 1 }],
        "deletion": { "protected": false },
    });
    let cluster = GuestCluster::new("g", from_value(spec).unwrap());
    let (mut desired, _) = Desired::parse_partial(&cluster.clone().into(), &Settings::default());
    let (mut observed, mut status) = <(Observed, GuestClusterStatus)>::default();
    let mut own = meta("own", Some(NAME));
    observed
        .disks
        .insert(names::root_disk(NAME), disk(own.clone()));
    for fact in given {
        match *fact {
            NoMachine => own.machine = None,
            UnknownMachine => observed.disks.clear(),
            Unmanaged => vm(&mut observed).unmanaged = true,
            UserData => {
                observed.secrets = [(
                    names::user_data_secret(NAME),
                    Secret {
                        meta: own.clone(),
                        ..Secret::default()
                    },
                )]
                .into();
            }
            Running => {
                vm(&mut observed).meta.deleting = false;
                observed.vmis.insert(NAME.to_owned(), Vmi::default());
            }
            Outdated => vm(&mut observed).template_hash = Some("old".to_owned()),
            RemovedPool => desired.pools.truncate(1),
            Was(phase) => {
                observed.vms.retain(|_, _| phase != Phase::Leaving);
                status.workers = vec![recorded(phase)];
            }
            Deleting => desired.identity.deleting = true,
            Paused => desired.paused = true,
            Hibernating => desired.hibernated = true,
            During(phase) => restore(&mut status).phase = phase,
            Discarded => restore(&mut status).discarded_machines = [NAME.to_owned()].into(),
            Replaced => restore(&mut status).replaced_machines = [NAME.to_owned()].into(),
            Last(last) => {
                restore(&mut status).last_ordinals =
                    ["cp", "a"].map(|pool| (pool.to_owned(), last)).into();
            }
            Copied(uid) => observed.csi.copies = [(uid.to_owned(), disk(meta(uid, None)))].into(),
        }
    }
    let context = Context::new(&desired, &observed, &status, Timestamp::UNIX_EPOCH);
    verdict(&context, &own, grounds)
}

fn recorded(phase: Phase) -> PoolStatus {
    let machine = MachineStatus {
        name: NAME.to_owned(),
        phase: phase.as_str().to_owned(),
        ..MachineStatus::default()
    };
    PoolStatus {
        name: "a".to_owned(),
        machines: vec![machine],
        ..PoolStatus::default()
    }
}

#[rstest]
#[case(Deletion, &[Deleting, Unmanaged], Ok(()))]
#[case(Deletion, &[Deleting, Paused], Err(Mode::Paused.cause()))]
#[case(Deletion, &[], Err(Mode::Creating.cause()))]
#[case(Unused, &[], Ok(()))]
#[case(Unused, &[NoMachine], Ok(()))]
#[case(Unused, &[UnknownMachine], Err("it belongs to a machine"))]
#[case(Unused, &[Unmanaged], Err("it is unmanaged"))]
#[case(Unused, &[UserData], Err("it may have booted"))]
#[case(Unused, &[Was(Phase::Ready)], Err("it may have booted"))]
#[case(Leftover, &[Was(Phase::Leaving)], Ok(()))]
#[case(Leftover, &[Running, Was(Phase::Leaving)], Err("it may still run"))]
#[case(Leftover, &[], Err("it may still run"))]
#[case(Leftover, &[UnknownMachine], Err("its machine is unknown"))]
#[case(FailedBootstrap, &[Running], Err("it has not failed"))]
#[case(Disruption(DisruptionReason::Surplus), &[], Ok(()))]
#[case(Disruption(DisruptionReason::Evicted), &[], Err("it only moves"))]
fn each_ground_has_its_conditions(
    #[case] grounds: Grounds,
    #[case] given: &[Given],
    #[case] expected: Result<(), &str>,
) {
    assert_eq!(judge(grounds, given), expected);
}

#[rstest]
#[case(&[], Ok(()))]
#[case(&[Hibernating], Err(PENDING))]
#[case(&[Hibernating, Outdated], Ok(()))]
#[case(&[Hibernating, RemovedPool], Ok(()))]
#[case(&[Paused, Outdated], Err(Mode::Paused.cause()))]
fn only_a_current_machine_is_retried(#[case] given: &[Given], #[case] expected: Result<(), &str>) {
    let given = [&[Running, Was(Phase::Failed)], given].concat();
    assert_eq!(judge(FailedBootstrap, &given), expected);
}

#[rstest]
#[case(&[NoMachine, Copied("own")], false)]
#[case(&[NoMachine, During(Stopping)], true)]
#[case(&[NoMachine, During(Cancelling)], true)]
#[case(&[NoMachine, During(Restoring)], false)]
#[case(&[NoMachine, During(Restoring), Copied("own")], true)]
#[case(&[NoMachine, During(Restoring), Copied("other")], false)]
#[case(&[During(Verifying), Discarded], true)]
#[case(&[During(CleaningUp), Replaced], true)]
#[case(&[During(CleaningUp), Last(1)], false)]
#[case(&[During(Stopping), Replaced, Last(1)], false)]
#[case(&[During(Cancelling), Last(1)], true)]
#[case(&[During(Cancelling), Last(2), Replaced], false)]
#[case(&[During(Cancelling), Last(1), UnknownMachine], false)]
fn restore_releases_only_what_it_no_longer_needs(#[case] given: &[Given], #[case] expected: bool) {
    assert_eq!(judge(Restore, given).is_ok(), expected);
}
