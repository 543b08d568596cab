//! Simulation steps, user actions and run helpers.

use std::borrow::Cow;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels::Role;
use guestcluster_api::requests::Request;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::{Kind, Plan};
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::{Observed, Pause};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::kubevirt::role_of;
use super::{Fault, Step, World};

impl World {
    /// Applies a step.
    #[allow(clippy::too_many_lines, reason = "one arm for each step")]
    pub fn step(&mut self, step: Step) {
        match step {
            Step::Reconcile(fault) => drop(self.reconcile(fault)),
            Step::Advance(ticks) => self.advance(ticks.into()),
            Step::PowerCycle(number) => {
                if let Some(name) = nth(self.objects.vmis.keys(), number)
                    && !self.is_on_dead_host(&name)
                {
                    self.power_off(&name);
                }
            }
            Step::KillHost(_)
            | Step::ReviveHost(_)
            | Step::Drain(_)
            | Step::Uncordon(_)
            | Step::StartMaintenance(..)
            | Step::EndMaintenance(_) => {
                self.change_host(step);
            }
            Step::TaintHost(number, is_on) => {
                if let Some(host) = nth(self.infra.hosts.iter().map(|host| &host.name), number) {
                    self.taint_host(&host, is_on);
                }
            }
            Step::MoveWorker(host) => self.move_worker(host),
            Step::Rebalance(number) => {
                if let Some(name) = nth(self.objects.vmis.keys(), number) {
                    self.evict_launcher(&name, false);
                }
            }
            Step::DisconnectGuest => self.set(Fault::GuestUnreachable, true),
            Step::ReconnectGuest => self.set(Fault::GuestUnreachable, false),
            Step::Stop(number) => self.strategy(number, "Halted"),
            Step::Start(number) => self.strategy(number, "Always"),
            Step::DeleteVm(number) => {
                if let Some(name) = nth(self.objects.vms.keys(), number) {
                    self.delete_vm(&name);
                }
            }
            Step::AddWorker
            | Step::RemoveWorker
            | Step::RenamePool(_)
            | Step::ReplaceWorkers(..)
            | Step::Scale(_)
            | Step::Upgrade(_)
            | Step::Hibernate(_)
            | Step::Revoke
            | Step::BindGroup(_)
            | Step::Rotate(_)
            | Step::Pause(_)
            | Step::Autoscaling(_)
            | Step::BreakStorageClass(_)
            | Step::BreakBootstrap(_)
            | Step::BreakSpec(_)
            | Step::RemoveImage
            | Step::VerifyKubelets
            | Step::Rename(_) => self.edit_spec(step),
            Step::Switch(feature, is_on) => self.switch(feature, is_on),
            Step::Backup => self.back_up(),
            Step::Restore(kind) => self.run_restore(kind),
            Step::CancelRestore => self.run_cancel(),
            Step::DeleteSnapshotService => {
                let id = self
                    .restore()
                    .map_or(0, guestcluster_api::restore::RestoreStatus::snapshot_id);
                self.delete_service(&guestcluster_api::names::snapshot_server(
                    self.cluster_name(),
                    id,
                ));
            }
            Step::Replace(role, is_on) => self.request_first(Request::Replace, role, is_on),
            Step::Restart(role, is_on) => self.request_first(Request::Restart, role, is_on),
            Step::CloseWindow(is_closed) => self.close_window(is_closed),
            Step::Orphan => self.orphan(),
            Step::LoseStatus => self.reapply(),
            Step::ReplaceCa(is_current) => self.replace_ca(is_current),
            Step::AddClass => self.add_class(),
            Step::LimitQuota(is_limited) => self.limit_quota(is_limited),
            Step::Autoscale(size) => self.request_size(size),
            Step::Inject(fault, is_present) => self.set(fault, is_present),
            Step::Freeze(number) => {
                if let Some(name) = nth(self.objects.vmis.keys(), number) {
                    self.hang(&name);
                }
            }
        }
    }

    fn change_host(&mut self, step: Step) {
        let (Step::KillHost(number)
        | Step::ReviveHost(number)
        | Step::Drain(number)
        | Step::Uncordon(number)
        | Step::StartMaintenance(number, _)
        | Step::EndMaintenance(number)) = step
        else {
            return;
        };
        let hosts = self.infra.hosts.iter().map(|host| &host.name);
        let Some(host) = nth(hosts, number) else {
            return;
        };
        match step {
            Step::KillHost(_) => {
                self.record(format!("{host} fails"));
                self.hosts_down.insert(host);
            }
            Step::ReviveHost(_) => self.revive(&host),
            Step::Drain(_) => {
                self.record(format!("{host} is being drained"));
                self.draining.insert(host);
            }
            Step::StartMaintenance(_, 0) => self.start_maintenance(&host, CapacityPolicy::Enforce),
            Step::StartMaintenance(_, 1) => self.start_maintenance(&host, CapacityPolicy::Warn),
            Step::StartMaintenance(..) => self.start_maintenance(&host, CapacityPolicy::Ignore),
            Step::EndMaintenance(_) => self.end_maintenance(&host),
            _ => drop(self.draining.remove(&host)),
        }
    }

    /// Advances time without reconciling.
    pub fn advance(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.tick();
        }
    }

    /// Enables or disables N+1 results. A freshly started operator has none.
    pub const fn set_n_plus_one(&mut self, enabled: bool) {
        self.n_plus_one = enabled;
    }

    fn move_worker(&mut self, host: usize) {
        let host = nth(self.infra.hosts.iter().map(|host| &host.name), host);
        let mut workers = self.objects.vmis.iter().rev();
        let worker = workers.find(|(name, vmi)| {
            role_of(name) == Role::Worker && vmi.phase == "Running" && !self.is_on_dead_host(name)
        });
        if let Some((worker, host)) = worker.map(|(name, _)| name.clone()).zip(host)
            && self.free_hosts(&worker).contains(&host)
        {
            self.bind(&worker, &host);
        }
    }

    /// Binds the machine's Pod to a host, bypassing the scheduler.
    pub fn bind(&mut self, machine: &str, host: &str) {
        self.record(format!("{machine} is bound to {host} by hand"));
        if let Some(vmi) = self.objects.vmis.get_mut(machine) {
            vmi.host = Some(host.to_owned());
        }
    }

    /// Recovers a host and restarts its VMIs.
    pub(super) fn revive(&mut self, host: &str) {
        if !self.hosts_down.remove(host) {
            return;
        }
        self.record(format!("{host} is back"));
        for own in self.infra.hosts.iter_mut().filter(|own| own.name == host) {
            own.ready_since = Some(self.now.as_second());
        }
        let lost = self
            .objects
            .vmis
            .iter()
            .filter(|(_, i)| i.host.as_deref() == Some(host));
        for name in lost.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.power_off(&name);
        }
    }

    /// The chart's admission policy refuses to start a VM that a restore has halted.
    fn strategy(&mut self, number: usize, strategy: &str) {
        if let Some(name) = nth(self.objects.vms.keys(), number)
            && !self.objects.vms[&name].halted_by_restore
        {
            if strategy == "Always" && self.is_asleep() {
                self.note_start_by_hand();
            }
            self.set_strategy(&name, strategy);
        }
    }

    /// Deletes the GuestCluster, as a user would.
    pub fn delete_cluster(&mut self) {
        self.record("a user deletes the cluster");
        let now = self.now;
        let finalizer = |c: &guestcluster_api::spec::GuestCluster| c.metadata.finalizers.is_some();
        if self.cluster.as_ref().is_some_and(finalizer) {
            self.edit(|cluster| cluster.metadata.deletion_timestamp = Some(Time(now)));
        } else {
            self.cluster = None;
        }
    }

    /// Clears all faults, ends drains and maintenances, and starts stopped VMs.
    pub fn heal(&mut self) {
        self.clear_faults();
        for number in 0..self.objects.vms.len() {
            self.strategy(number, "Always");
        }
    }

    /// Like [`Self::heal`], but starts no VM.
    pub fn clear_faults(&mut self) {
        self.record("all faults end");
        self.faults.clear();
        self.local_claim = None;
        self.frozen.clear();
        self.draining.clear();
        self.drain_taints
            .values_mut()
            .for_each(|is_on| *is_on = false);
        self.maintenances
            .values_mut()
            .for_each(|policy| *policy = None);
        self.heal_hosts();
    }

    /// Makes a running machine hang until it restarts.
    pub fn hang(&mut self, machine: &str) {
        self.record(format!("{machine} hangs"));
        self.frozen.insert(machine.to_owned());
    }

    /// Lets hung machines run again.
    pub fn thaw(&mut self) {
        self.frozen.clear();
    }

    /// Recovers all hosts.
    pub fn heal_hosts(&mut self) {
        for host in self.hosts_down.clone() {
            self.revive(&host);
        }
    }

    /// Runs until the cluster is ready and nothing is left to do.
    pub fn run_until_settled(&mut self, max_ticks: u32) -> bool {
        self.run_until(max_ticks, |world, plan| {
            let removing = recorded(&world.status()).any(|machine| machine.phase == "Leaving");
            let disrupting = removing || plan.removals.as_ref().is_none_or(|d| !d.is_empty());
            world.is_ready() && world.is_up_to_date() && plan.actions.is_empty() && !disrupting
        })
    }

    /// Returns the plan and status that a reconcile would produce, without executing it.
    pub fn dry_run(&self) -> (Plan, GuestClusterStatus) {
        self.dry_run_on(None)
    }

    /// Like [`Self::dry_run`], but with the given observed state.
    pub fn dry_run_with(&self, observed: &Observed) -> (Plan, GuestClusterStatus) {
        self.dry_run_on(Some(observed))
    }

    fn dry_run_on(&self, given: Option<&Observed>) -> (Plan, GuestClusterStatus) {
        let observed = &*given.map_or_else(|| Cow::Owned(self.observe()), Cow::Borrowed);
        let previous = self.status();
        let Some(cluster) = &self.in_force() else {
            return (Plan::default(), previous);
        };
        let (desired, errors) = Desired::parse_partial(cluster, &self.settings());
        if let Some(status) = guestcluster_planner::lifecycle::promotion::promote(
            &desired, observed, &previous, self.now,
        ) {
            let mut world = self.clone();
            world.write_status(status);
            return world.dry_run_on(given);
        }
        super::operator::decide(cluster, (&desired, errors.as_ref()), observed, self.now)
    }

    /// Whether a reconcile would take no action and leave the status unchanged.
    pub fn is_idle(&self) -> bool {
        let (plan, status) = self.dry_run();
        plan.actions.is_empty() && serde_json::json!(status) == serde_json::json!(self.status())
    }

    /// Restarts the machine with a new VMI.
    pub fn power_cycle(&mut self, machine: &str) {
        self.power_off(machine);
    }

    /// Pauses or resumes the VM. Its Node is not ready meanwhile.
    pub fn pause_vm(&mut self, machine: &str, pause: Option<Pause>) {
        self.record(format!("{machine} is paused by {pause:?}"));
        if let Some(vmi) = self.objects.vmis.get_mut(machine) {
            vmi.pause = pause;
        }
        self.broken_nodes.retain(|name| name != machine);
        self.broken_nodes.extend(pause.map(|_| machine.to_owned()));
        self.touch(Kind::Vmi, machine);
    }

    /// Sets the VM's run strategy, as a user would without admission policies.
    pub fn set_strategy(&mut self, machine: &str, strategy: &str) {
        self.record(format!("a user sets {machine} to {strategy}"));
        if let Some(vm) = self.objects.vms.get_mut(machine) {
            vm.run_strategy = Some(strategy.to_owned());
        }
        self.touch(Kind::VirtualMachine, machine);
    }

    /// Deletes the machine's VM, as a user would.
    pub fn delete_vm(&mut self, machine: &str) {
        self.record(format!("a user deletes VM {machine}"));
        self.delete(Kind::VirtualMachine, machine);
    }

    /// Deletes a Secret, as a user would.
    pub fn delete_secret(&mut self, name: &str) {
        self.record(format!("a user deletes Secret {name}"));
        self.delete(Kind::Secret, name);
    }

    /// Deletes a Service, as a user would.
    pub fn delete_service(&mut self, name: &str) {
        self.record(format!("a user deletes Service {name}"));
        self.lose_gate(name);
        self.delete(Kind::Service, name);
    }

    /// Deletes all of the machine's objects, as a user would.
    pub fn erase(&mut self, machine: &str) {
        self.record(format!("a user deletes all objects of {machine}"));
        self.delete(Kind::VirtualMachine, machine);
        self.delete(Kind::Service, machine);
        self.delete(Kind::EndpointSlice, machine);
        self.delete(
            Kind::Secret,
            &guestcluster_api::names::user_data_secret(machine),
        );
        self.objects
            .disks
            .remove(&guestcluster_api::names::root_disk(machine));
    }

    /// Deletes the machine's root disk and its data.
    pub fn destroy_disk(&mut self, machine: &str) {
        self.record(format!("a user deletes the disk of {machine}"));
        self.objects
            .disks
            .remove(&guestcluster_api::names::root_disk(machine));
    }

    /// Returns the machine whose etcd member is a learner.
    pub fn learner(&self) -> Option<&str> {
        let learner = self.guest.members.iter().find(|member| member.learner);
        learner.map(|member| member.machine.as_str())
    }

    /// Whether the machine's Node is in the guest.
    pub fn has_node(&self, machine: &str) -> bool {
        self.guest.nodes.contains_key(machine)
    }
}

fn nth<'a>(names: impl ExactSizeIterator<Item = &'a String>, number: usize) -> Option<String> {
    let mut names = names;
    let count = names.len();
    (count > 0)
        .then(|| {
            names.nth(if number == usize::MAX {
                count - 1
            } else {
                number % count
            })
        })
        .flatten()
        .cloned()
}
