//! Single decisions that guard data, availability or access. Each test edits what the operator sees
//! of a settled guest, and checks one plan.

#![cfg(test)]

mod approval;
mod budget;
mod quorum;
mod revocation;
mod selection;

use std::sync::LazyLock;

use guestcluster_api::names;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::status::{GuestClusterStatus, MachineStatus};
use guestcluster_planner::model::action::{Action, Plan};
use guestcluster_planner::model::observed::{
    Etcd, EtcdMember, Guest, GuestNode, Observed, Probe, Vm, Vmi,
};
use guestcluster_simulator::build::{cluster, guest_infra};
use guestcluster_simulator::world::World;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;

use super::{MAX_TICKS, world};

#[derive(Clone)]
struct Snapshot {
    world: World,
    observed: Observed,
}

type Edit = fn(&mut Snapshot);

/// Returns the guest `g`, with three workers in pool `a` and one in pool `b`.
fn workers() -> Snapshot {
    static GUEST: LazyLock<Snapshot> = LazyLock::new(|| {
        Snapshot::settled(world(cluster("g").workers("a", 3).workers("b", 1).build()))
    });
    GUEST.clone()
}

/// Returns the guest `g`, with up to five control-plane machines.
fn control_plane(machines: u8, replicas: i32) -> Snapshot {
    static GUEST: LazyLock<Snapshot> = LazyLock::new(|| {
        let mut world = world(cluster("g").control_plane(5).build());
        *world.infra_mut() = guest_infra(6);
        Snapshot::settled(world)
    });
    let mut guest = GUEST.clone();
    for ordinal in machines + 1..=5 {
        guest.forget_member(&format!("g-cp-{ordinal}"));
    }
    guest.edit_spec(|spec| spec.control_plane.replicas = replicas);
    guest
}

impl Snapshot {
    fn settled(mut world: World) -> Self {
        assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
        // No machine counts as recently started.
        world.skip(SignedDuration::from_mins(20));
        let observed = world.observe();
        Self { world, observed }
    }

    fn guest(&mut self) -> &mut Guest {
        let Probe::Known(guest) = &mut self.observed.guest else {
            panic!("the guest is unreachable");
        };
        guest
    }

    fn etcd(&mut self) -> &mut Etcd {
        let Probe::Known(etcd) = &mut self.observed.etcd else {
            panic!("etcd is unreachable");
        };
        etcd
    }

    fn node(&mut self, name: &str) -> &mut GuestNode {
        self.guest().nodes.get_mut(name).unwrap()
    }

    fn member(&mut self, name: &str) -> &mut EtcdMember {
        let mut members = self.etcd().members.iter_mut();
        members.find(|member| member.name == name).unwrap()
    }

    fn vm(&mut self, name: &str) -> &mut Vm {
        self.observed.vms.get_mut(name).unwrap()
    }

    fn vmi(&mut self, name: &str) -> &mut Vmi {
        self.observed.vmis.get_mut(name).unwrap()
    }

    fn edit_spec(&mut self, edit: impl FnOnce(&mut GuestClusterSpec)) {
        self.world.edit(|cluster| edit(&mut cluster.spec));
    }

    fn edit_status(&mut self, edit: impl FnOnce(&mut GuestClusterStatus)) {
        self.world
            .edit(|cluster| edit(cluster.status.as_mut().unwrap()));
    }

    fn record(&mut self, name: &str, edit: impl FnOnce(&mut MachineStatus)) {
        self.edit_status(|status| {
            let workers = status
                .workers
                .iter_mut()
                .flat_map(|pool| &mut pool.machines);
            let mut all = workers.chain(&mut status.control_plane.machines);
            edit(all.find(|machine| machine.name == name).unwrap());
        });
    }

    fn record_removal(&mut self, name: &str, reason: &str) {
        self.record(name, |machine| machine.leaving = Some(reason.to_owned()));
    }

    fn forget_member(&mut self, name: &str) {
        self.etcd().members.retain(|member| member.name != name);
        self.guest().nodes.remove(name);
        self.edit_status(|status| status.control_plane.machines.retain(|m| m.name != name));
        let observed = &mut self.observed;
        observed.vms.remove(name);
        observed.vmis.remove(name);
        observed.services.remove(name);
        observed.secrets.retain(|key, _| !key.starts_with(name));
        observed.disks.retain(|key, _| !key.starts_with(name));
        observed.claims.retain(|key, _| !key.starts_with(name));
    }

    /// Turns the machine into one that is still booting.
    fn unjoin(&mut self, name: &str) {
        self.etcd().members.retain(|member| member.name != name);
        self.guest().nodes.remove(name);
        self.record(name, |machine| "Booting".clone_into(&mut machine.phase));
        let user_data = self
            .observed
            .secrets
            .get_mut(&names::user_data_secret(name));
        user_data.unwrap().scrubbed = false;
    }

    fn outdate(&mut self, names: &[&str]) {
        for name in names {
            self.vm(name).template_hash = Some("earlier".to_owned());
        }
    }

    fn stop(&mut self, name: &str) {
        self.vm(name).run_strategy = Some("Halted".to_owned());
    }

    fn evict(&mut self, name: &str) {
        guestcluster_simulator::build::evict(&mut self.observed, name);
    }

    fn drain(&mut self, name: &str) {
        let now = self.world.now();
        let node = self.node(name);
        (node.unschedulable, node.drained_since) = (true, Some(now));
    }

    /// Makes the machine due for remediation.
    fn fail(&mut self, name: &str) {
        let since = Time(self.world.now() - SignedDuration::from_hours(1));
        self.node(name).ready = false;
        self.record(name, |machine| machine.unhealthy_since = Some(since));
    }

    fn put_on_dead_host(&mut self, name: &str) {
        let host = self.observed.infra.hosts.last_mut().unwrap();
        host.ready = false;
        self.vmi(name).host = Some(host.name.clone());
    }

    fn plan(&self) -> Plan {
        self.world.dry_run_with(&self.observed).0
    }

    fn status(&self) -> GuestClusterStatus {
        self.world.dry_run_with(&self.observed).1
    }

    fn kinds(&self) -> Vec<&'static str> {
        self.plan().actions.iter().map(Action::kind).collect()
    }

    /// Compares the selected removals, each as `MACHINE REASON`.
    #[track_caller]
    fn assert_removes(&self, expected: &[&str]) {
        let plan = self.plan();
        assert!(plan.removals.is_some(), "it ended early: {plan:?}");
        let removals = plan.removals.unwrap().into_iter();
        let found: Vec<_> = removals
            .map(|(name, why)| format!("{name} {why:?}"))
            .collect();
        assert_eq!(found, expected, "{:?}", plan.blockers);
    }

    #[track_caller]
    fn assert_reports(&self, text: &str, expected: bool) {
        let blockers = self.plan().blockers;
        let found = blockers
            .iter()
            .any(|blocker| blocker.message.contains(text));
        assert_eq!(found, expected, "{text:?} in {blockers:?}");
    }
}
