//! Derivation of a machine's phase from observed state.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::status::{ControlPlaneStatus, GuestClusterStatus, MachineStatus, PoolStatus};
use guestcluster_planner::facts::machines::{Phase, machines};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{
    Disk, Etcd, EtcdMember, Guest, GuestNode, Meta, Observed, Probe, Secret, Vm, Vmi,
};
use guestcluster_simulator::build::{cluster, start};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

/// The observed state of one machine.
struct Fixture {
    observed: Observed,
    previous: GuestClusterStatus,
    name: &'static str,
}

const WORKER: (&str, &str) = ("prod-general-1", "general");
const CONTROL_PLANE: (&str, &str) = ("prod-cp-2", "cp");

/// Returns a machine that runs its first VMI and has not yet joined a reachable guest.
fn machine((name, pool): (&'static str, &str)) -> Fixture {
    let meta = Meta {
        machine: Some(name.to_owned()),
        pool: Some(pool.to_owned()),
        created: Some(start()),
        uid: "first".to_owned(),
        ..Meta::default()
    };
    let mut observed = Observed::default();
    let run_strategy = Some("Always".to_owned());
    observed.vms.insert(
        name.to_owned(),
        Vm {
            meta: meta.clone(),
            run_strategy,
            ready: true,
            ..Vm::default()
        },
    );
    observed.disks.insert(
        format!("{name}-root"),
        Disk {
            meta: meta.clone(),
            ..Disk::default()
        },
    );
    observed.secrets.insert(
        format!("{name}-user-data"),
        Secret {
            meta: meta.clone(),
            ..Secret::default()
        },
    );
    observed.vmis.insert(
        name.to_owned(),
        Vmi {
            meta,
            phase: "Running".to_owned(),
            scheduled_at: Some(start()),
            ..Vmi::default()
        },
    );
    observed.guest = Probe::Known(Guest::default());
    observed.etcd = Probe::Known(Etcd::default());
    Fixture {
        observed,
        previous: booting(name),
        name,
    }
}

/// Returns a status that records the machine as booting.
fn booting(name: &str) -> GuestClusterStatus {
    let status = MachineStatus {
        name: name.to_owned(),
        boot_instance: Some("first".to_owned()),
        phase: "Booting".to_owned(),
        ..MachineStatus::default()
    };
    let workers = vec![PoolStatus {
        machines: vec![status.clone()],
        ..PoolStatus::default()
    }];
    let control_plane = ControlPlaneStatus {
        machines: vec![status],
        ..ControlPlaneStatus::default()
    };
    GuestClusterStatus {
        initialised: true,
        control_plane,
        workers,
        ..GuestClusterStatus::default()
    }
}

impl Fixture {
    fn previously(mut self, phase: Phase) -> Self {
        let machines = self.previous.control_plane.machines.iter_mut();
        for machine in machines.chain(self.previous.workers[0].machines.iter_mut()) {
            phase.as_str().clone_into(&mut machine.phase);
        }
        self
    }

    fn scrubbed(mut self) -> Self {
        self.observed
            .secrets
            .values_mut()
            .for_each(|secret| secret.scrubbed = true);
        self
    }

    fn node(mut self, ready: bool) -> Self {
        let node = GuestNode {
            ready,
            ..GuestNode::default()
        };
        let nodes = [(self.name.to_owned(), node)].into();
        self.observed.guest = Probe::Known(Guest {
            nodes,
            ..Guest::default()
        });
        self
    }

    fn member(mut self, learner: bool) -> Self {
        let name = self.name.to_owned();
        let members = vec![EtcdMember {
            id: 7,
            name,
            learner,
            ..EtcdMember::default()
        }];
        self.observed.etcd = Probe::Known(Etcd {
            members,
            leader: Some(7),
            ..Etcd::default()
        });
        self
    }

    fn unreachable_guest(mut self) -> Self {
        self.observed.guest = Probe::Unreachable("timed out".to_owned());
        self.observed.etcd = Probe::Unreachable("timed out".to_owned());
        self
    }

    fn unfinished_init(mut self) -> Self {
        self.observed.init_unfinished = true;
        self.previous.initialised = false;
        self
    }

    fn just_initialised(mut self) -> Self {
        self.previous.initialised = false;
        self
    }

    fn console(mut self, line: &str) -> Self {
        self.observed
            .consoles
            .insert(self.name.to_owned(), vec![format!("guestcluster: {line}")]);
        self
    }

    fn restarted(mut self) -> Self {
        self.observed
            .vmis
            .values_mut()
            .for_each(|i| "second".clone_into(&mut i.meta.uid));
        self
    }

    fn off(mut self) -> Self {
        self.observed.vmis.clear();
        self
    }

    fn halted(mut self) -> Self {
        self.observed
            .vms
            .values_mut()
            .for_each(|vm| vm.run_strategy = Some("Halted".to_owned()));
        self
    }

    fn vm_deleted(mut self) -> Self {
        self.observed
            .vms
            .values_mut()
            .for_each(|vm| vm.meta.deleting = true);
        self
    }

    fn vm_orphaned(mut self) -> Self {
        self.observed.vms.clear();
        self
    }

    fn without_disk(mut self) -> Self {
        self.observed.disks.clear();
        self
    }

    fn without_user_data(mut self) -> Self {
        self.observed.secrets.clear();
        self
    }

    fn phase_after(&self, minutes: i64) -> Phase {
        let cluster = cluster("prod")
            .control_plane(3)
            .workers("general", 1)
            .build();
        let desired = Desired::parse(&cluster, &Settings::default()).unwrap();
        let now = start() + SignedDuration::from_mins(minutes);
        machines(&desired, &self.observed, &self.previous, now)[self.name].phase()
    }
}

#[rstest]
#[case::booting(machine(WORKER), Phase::Booting)]
#[case::not_running_yet(machine(WORKER).off(), Phase::Creating)]
#[case::node_registered(machine(WORKER).node(false), Phase::Joined)]
#[case::ready(machine(WORKER).node(true), Phase::Ready)]
#[case::no_longer_ready(machine(WORKER).node(false).previously(Phase::Ready), Phase::Unhealthy)]
#[case::node_deleted(machine(WORKER).scrubbed().previously(Phase::Ready), Phase::Unhealthy)]
#[case::not_running(machine(WORKER).scrubbed().off(), Phase::Unhealthy)]
#[case::guest_unreachable(machine(WORKER).scrubbed().previously(Phase::Ready).unreachable_guest(), Phase::Ready)]
#[case::bootstrap_failed(machine(WORKER).console("bootstrap failed: kubeadm join"), Phase::Failed)]
#[case::failure_recorded(machine(WORKER).previously(Phase::Failed), Phase::Failed)]
#[case::joined_after_failure(machine(WORKER).previously(Phase::Failed).node(true), Phase::Ready)]
#[case::join_unknown(machine(WORKER).console("bootstrap failed: x").unreachable_guest(), Phase::Booting)]
#[case::restarted_before_join(machine(WORKER).restarted(), Phase::Booting)]
#[case::restarted_after_join(machine(WORKER).console("machine restarted").restarted(), Phase::Booting)]
#[case::console_error_after_join(machine(WORKER).scrubbed().console("bootstrap failed: mounting the etcd disk").node(false), Phase::Joined)]
#[case::stopped_by_user(machine(WORKER).scrubbed().halted().off(), Phase::Stopped)]
#[case::vm_deleted(machine(WORKER).scrubbed().vm_deleted().previously(Phase::Ready).node(true), Phase::Ready)]
#[case::user_data_deleted(machine(WORKER).without_user_data().previously(Phase::Ready).node(true), Phase::Ready)]
#[case::disk_lost(machine(WORKER).without_disk(), Phase::Failed)]
#[case::disk_lost_after_join(machine(WORKER).scrubbed().without_disk().off(), Phase::Unhealthy)]
#[case::being_removed(machine(WORKER).previously(Phase::Failed).vm_deleted(), Phase::Leaving)]
fn worker_phase(#[case] fixture: Fixture, #[case] phase: Phase) {
    assert_eq!(fixture.phase_after(1), phase);
}

#[rstest]
#[case::etcd_learner(machine(CONTROL_PLANE).node(true).member(true), Phase::Booting)]
#[case::etcd_voter(machine(CONTROL_PLANE).member(false), Phase::Booting)]
#[case::ready(machine(CONTROL_PLANE).node(true).member(false), Phase::Ready)]
#[case::failed_voter(machine(CONTROL_PLANE).member(false).console("bootstrap failed: x"), Phase::Failed)]
#[case::init_unfinished(machine(CONTROL_PLANE).node(true).member(false).unfinished_init(), Phase::Booting)]
#[case::init_finished(machine(CONTROL_PLANE).node(true).member(false).just_initialised(), Phase::Ready)]
#[case::init_finished_without_vm(machine(CONTROL_PLANE).node(true).member(false).just_initialised().vm_orphaned(), Phase::Joined)]
#[case::init_finished_during_removal(
    machine(CONTROL_PLANE).node(true).member(false).just_initialised().previously(Phase::Leaving).vm_deleted(),
    Phase::Leaving
)]
#[case::init_interrupted(
    machine(CONTROL_PLANE).node(true).member(false).unfinished_init().console("bootstrap failed: the first boot was interrupted"),
    Phase::Failed
)]
fn control_plane_phase(#[case] fixture: Fixture, #[case] phase: Phase) {
    assert_eq!(fixture.phase_after(1), phase);
}

#[test]
fn restarted_machine_times_out_without_console() {
    let restarted = machine(WORKER).restarted();
    assert_eq!(restarted.phase_after(19), Phase::Booting);
    assert_eq!(restarted.phase_after(21), Phase::Failed);
    assert_eq!(machine(WORKER).phase_after(21), Phase::Booting);
}

#[test]
fn unscheduled_machine_does_not_time_out() {
    let mut waiting = machine(WORKER);
    assert_eq!(waiting.phase_after(31), Phase::Failed);
    for vmi in waiting.observed.vmis.values_mut() {
        vmi.scheduled_at = None;
        "Scheduling".clone_into(&mut vmi.phase);
    }
    assert_eq!(waiting.phase_after(31), Phase::Creating);
}
