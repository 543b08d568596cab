//! Collects a guest's machines, and orders its problems from cause to symptom.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::labels;
use guestcluster_api::status::{GuestClusterStatus, MachineStatus};
use guestcluster_planner::facts::machines::{MachineView, Phase, recorded_pools};
use guestcluster_planner::model::desired::Desired;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use serde::Serialize;

use crate::conditions::{is, is_abnormal};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub name: String,
    pub namespace: String,
    pub ready: bool,
    pub class: Option<String>,
    pub class_revision: Option<String>,
    pub version: Option<String>,
    pub desired_version: String,
    pub endpoint: Option<String>,
    /// The root cause comes first.
    pub problems: Vec<String>,
    pub pools: Vec<Pool>,
    /// The recorded defaults that are in force, as `PATH=VALUE`.
    pub defaults: Vec<&'static str>,
    pub notes: Vec<String>,
}

#[derive(Serialize)]
pub struct Pool {
    pub name: String,
    pub replicas: u32,
    pub ready: usize,
    pub machines: Vec<Machine>,
}

#[derive(Serialize)]
pub struct Machine {
    pub name: String,
    pub phase: String,
    pub version: Option<String>,
    pub problem: Option<String>,
    /// `printableStatus` of the VM.
    pub vm: Option<String>,
    /// Phase of the VMI.
    pub vmi: Option<String>,
    pub pod: Option<String>,
    /// Phase of each DataVolume.
    pub disks: BTreeMap<String, String>,
    pub host: Option<Host>,
}

#[derive(Serialize)]
pub struct Host {
    pub name: String,
    pub state: Option<HostState>,
    pub zone: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum HostState {
    Ready,
    Cordoned,
    NotReady,
    Deleted,
}

impl Report {
    pub fn new(
        desired: &Desired,
        status: &GuestClusterStatus,
        views: &BTreeMap<String, MachineView<'_>>,
        hosts: Option<&[guestcluster_capacity::Host]>,
        notes: Vec<String>,
    ) -> Self {
        let pools = recorded_pools(status).map(|(name, machines)| Pool {
            name: name.to_owned(),
            replicas: desired.pool(name).map_or(0, |pool| pool.replicas),
            ready: machines
                .iter()
                .filter(|m| m.phase == Phase::Ready.as_str())
                .count(),
            machines: machines
                .iter()
                .map(|m| machine(m, views.get(&m.name), hosts))
                .collect(),
        });
        let pools: Vec<_> = pools
            .filter(|pool| desired.pool(&pool.name).is_some() || !pool.machines.is_empty())
            .collect();
        Self {
            name: desired.identity.name.clone(),
            namespace: desired.identity.namespace.clone(),
            ready: status
                .conditions
                .iter()
                .any(|c| is(c, &[ConditionType::Ready]) && c.status == "True"),
            class: status.class.as_ref().and_then(|class| class.name.clone()),
            class_revision: status
                .class
                .as_ref()
                .and_then(|class| class.revision.clone()),
            version: status.version.clone(),
            desired_version: desired.requested_version().clone(),
            endpoint: status.endpoint.clone(),
            problems: problems(desired.identity.generation, status, &pools),
            pools,
            defaults: Vec::new(),
            notes,
        }
    }
}

fn machine(
    status: &MachineStatus,
    view: Option<&MachineView<'_>>,
    hosts: Option<&[guestcluster_capacity::Host]>,
) -> Machine {
    let vmi = view.and_then(|view| view.vmi);
    let disks = view.into_iter().flat_map(|view| &view.disks);
    let name = view.map_or(status.host.as_deref(), MachineView::host);
    Machine {
        name: status.name.clone(),
        phase: status.phase.clone(),
        version: status.version.clone(),
        problem: view.and_then(MachineView::problem),
        vm: view.and_then(|view| view.vm?.printable_status.clone()),
        vmi: vmi.map(|vmi| vmi.phase.clone()),
        pod: vmi.and_then(|vmi| Some(vmi.launcher.as_ref()?.name.clone())),
        disks: disks
            .map(|(name, disk)| ((*name).to_owned(), disk.phase.clone().unwrap_or_default()))
            .collect(),
        host: name.map(|name| host(name, hosts)),
    }
}

fn host(name: &str, hosts: Option<&[guestcluster_capacity::Host]>) -> Host {
    let found = hosts.map(|hosts| hosts.iter().find(|host| host.name == name));
    Host {
        name: name.to_owned(),
        state: found.map(|host| match host {
            None => HostState::Deleted,
            Some(host) if !host.ready => HostState::NotReady,
            Some(host) if host.unschedulable => HostState::Cordoned,
            Some(_) => HostState::Ready,
        }),
        zone: found.and_then(|host| host?.labels.get(labels::ZONE).cloned()),
    }
}

/// Problems sort in this order. Each can cause those after it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Layer {
    Operator,
    Host,
    Spec,
    Blocker,
    Vm,
    Readiness,
    Other,
}

fn problems(generation: i64, status: &GuestClusterStatus, pools: &[Pool]) -> Vec<String> {
    let mut problems = condition_problems(&status.conditions);
    if status.observed_generation != Some(generation) {
        let message =
            "The operator has not reconciled this spec yet. If this persists, check its Pods";
        problems.push((Layer::Operator, message.to_owned()));
    }
    let mut failed_hosts = BTreeMap::<_, Vec<&str>>::new();
    for machine in pools.iter().flat_map(|pool| &pool.machines) {
        if let Some(Host {
            name,
            state: Some(state @ (HostState::NotReady | HostState::Deleted)),
            ..
        }) = &machine.host
        {
            failed_hosts
                .entry((name, state))
                .or_default()
                .push(&machine.name);
        }
        problems.extend(
            machine
                .problem
                .iter()
                .map(|problem| (Layer::Vm, format!("{}: {problem}", machine.name))),
        );
    }
    // Several conditions quote the error of a VM.
    let errors: Vec<_> = pools
        .iter()
        .flat_map(|pool| &pool.machines)
        .flat_map(|machine| &machine.problem)
        .collect();
    problems.retain(|(layer, message)| {
        *layer != Layer::Other || !errors.iter().any(|error| message.contains(*error))
    });
    for ((host, state), machines) in failed_hosts {
        problems.push((
            Layer::Host,
            format!(
                "Host {host} is {state:?}, which affects {}",
                machines.join(", ")
            ),
        ));
    }
    problems.sort_by(|a, b| a.0.cmp(&b.0));
    problems.into_iter().map(|(_, message)| message).collect()
}

fn condition_problems(conditions: &[Condition]) -> Vec<(Layer, String)> {
    use ConditionType::{Accepted, Deleting, Paused, Ready, Remediating, Stalled};
    let layer = |c: &Condition| {
        let layers: [(&[_], _); 3] = [
            (&[Accepted, Deleting, Paused], Layer::Spec),
            (&[Stalled, Remediating], Layer::Blocker),
            (&[Ready], Layer::Readiness),
        ];
        layers
            .into_iter()
            .find(|(types, _)| is(c, types))
            .map_or(Layer::Other, |(_, layer)| layer)
    };
    let mut abnormal: Vec<_> = conditions.iter().filter(|c| is_abnormal(c)).collect();
    abnormal.sort_by_key(|c| layer(c));
    // Summary conditions repeat the message of another.
    let mut seen = BTreeSet::new();
    abnormal.retain(|c| seen.insert(c.message.clone()));
    abnormal
        .into_iter()
        .map(|c| (layer(c), format!("{}: {}", c.reason, c.message)))
        .collect()
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::desired::Settings;
    use guestcluster_simulator::build::cluster;
    use guestcluster_simulator::world::World;

    use super::*;

    #[test]
    fn failed_host_precedes_its_symptoms() {
        let mut world = World::new(1, cluster("prod").workers("w", 1).build());
        assert!(world.run_until_settled(1000));
        let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
        let problems = |status: &_, hosts| {
            Report::new(&desired, status, &BTreeMap::new(), hosts, Vec::new()).problems
        };
        assert_eq!(problems(&world.status(), None), [""; 0]);

        let failed = world.status().workers[0].machines[0].host.clone().unwrap();
        world.node_mut("prod-w-1").unwrap().ready = false;
        let mut observed = world.observe();
        for host in &mut observed.infra.hosts {
            host.ready = host.name != failed;
        }
        let (_, status) = world.dry_run_with(&observed);
        let all = problems(&status, Some(&observed.infra.hosts));
        assert!(
            all.len() > 2 && all[0].starts_with(&format!("Host {failed} is NotReady")),
            "{all:?}"
        );
        assert!(problems(&status, None)[0].contains(&failed), "{all:?}");
    }
}
