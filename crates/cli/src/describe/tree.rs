//! Renders the report of `describe` as text.

use guestcluster_api::names::CONTROL_PLANE_POOL;

use super::report::{Machine, Pool, Report};
use crate::columns::align;
use crate::output::section;

/// Lines of a subtree, each with an object and its state.
type Lines = Vec<Vec<String>>;

pub fn render(report: &Report) -> String {
    let state = if report.ready { "Ready" } else { "not Ready" };
    let causes = usize::from(!report.ready).min(report.problems.len());
    let (cause, others) = report.problems.split_at(causes);
    let version = match &report.version {
        Some(running) if *running != report.desired_version => {
            format!("{running} -> {}", report.desired_version)
        }
        _ => report.desired_version.clone(),
    };
    let class = report.class.as_ref().zip(report.class_revision.as_ref());
    let class = class.map(|(name, revision)| format!("class {name} (revision {revision})"));
    let facts = [Some(version), report.endpoint.clone(), class];
    let tree = node(
        format!("GuestCluster/{}", report.name),
        facts,
        report.pools.iter().map(pool),
    );
    format!(
        "GuestCluster {}/{} is {state}\n{}{}\n{}{}{}",
        report.namespace,
        report.name,
        section("Root cause", cause),
        section(if report.ready { "Warnings" } else { "Also" }, others),
        align(&tree),
        section(
            "Defaults in force",
            &report
                .defaults
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
        ),
        section("Notes", &report.notes),
    )
}

fn pool(pool: &Pool) -> Lines {
    let name = match &*pool.name {
        CONTROL_PLANE_POOL => "ControlPlane".to_owned(),
        name => format!("Pool/{name}"),
    };
    let ready = format!("{}/{} ready", pool.ready, pool.replicas);
    node(name, [Some(ready)], pool.machines.iter().map(machine))
}

fn machine(machine: &Machine) -> Lines {
    let mut chain = machine.host.as_ref().map(|host| {
        let state = host.state.map(|state| format!("{state:?}"));
        node(
            format!("Host/{}", host.name),
            [state, host.zone.clone()],
            None,
        )
    });
    if let Some(pod) = &machine.pod {
        chain = Some(node(format!("Pod/{pod}"), [], chain));
    }
    if machine.vm.is_some() || machine.vmi.is_some() {
        let vmi = machine.vmi.as_ref().map(|phase| format!("VMI {phase}"));
        chain = Some(node(
            format!("VM/{}", machine.name),
            [machine.vm.clone(), vmi],
            chain,
        ));
    }
    let pending = machine
        .disks
        .iter()
        .filter(|(_, phase)| *phase != "Succeeded");
    let disks = pending
        .map(|(name, phase)| node(format!("DataVolume/{name}"), [Some(phase.clone())], None));
    let facts = [Some(machine.phase.clone()), machine.version.clone()];
    node(
        format!("Machine/{}", machine.name),
        facts,
        disks.chain(chain),
    )
}

fn node<const N: usize>(
    name: String,
    facts: [Option<String>; N],
    children: impl IntoIterator<Item = Lines>,
) -> Lines {
    let facts: Vec<_> = facts
        .into_iter()
        .flatten()
        .filter(|fact| !fact.is_empty())
        .collect();
    let mut lines = vec![vec![name, facts.join(", ")]];
    let mut children = children.into_iter().peekable();
    while let Some(child) = children.next() {
        let (first, rest) = if children.peek().is_some() {
            ("├─ ", "│  ")
        } else {
            ("└─ ", "   ")
        };
        for (index, mut line) in child.into_iter().enumerate() {
            line[0].insert_str(0, if index == 0 { first } else { rest });
            lines.push(line);
        }
    }
    lines
}
