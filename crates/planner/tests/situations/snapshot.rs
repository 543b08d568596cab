//! Renders a plan and status as readable text for snapshots.

use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::{Blocker, Plan, Requeue};
use guestcluster_simulator::world::World;

/// Renders the plan and status that a reconcile would produce now.
pub fn render(world: &World) -> String {
    let (plan, status) = world.dry_run();
    let actions = plan.actions.iter();
    let actions = actions.map(|action| format!("{}: {}", action.kind(), action.subject()));
    let machines = recorded(&status).map(|machine| {
        let host = machine.host.as_ref().map(|host| format!(" on {host}"));
        format!(
            "{}: {}{}",
            machine.name,
            machine.phase,
            host.unwrap_or_default()
        )
    });
    let conditions = status
        .conditions
        .iter()
        .filter(|c| c.reason != "NoAddons")
        .filter(|c| c.type_ != "InSync" || c.status == "False");
    let conditions =
        conditions.map(|c| format!("{}: {} {}: {}", c.type_, c.status, c.reason, c.message));
    [
        list("actions", actions),
        list("blockers", plan.blockers.iter().map(blocker)),
        format!("requeue: {}", requeue(world, &plan)),
        list("machines", machines),
        list("conditions", conditions),
    ]
    .join("\n")
}

fn blocker(blocker: &Blocker) -> String {
    let manual = if blocker.needs_intervention {
        " (manual)"
    } else {
        ""
    };
    format!("{}{manual}: {}", blocker.reason.as_str(), blocker.message)
}

fn requeue(world: &World, plan: &Plan) -> String {
    match &plan.requeue {
        Requeue::OnChange => "on change".to_owned(),
        Requeue::At(at, cause) => {
            let wait = at.duration_since(world.now()).as_secs_f64();
            format!("in {wait} s ({cause})")
        }
    }
}

fn list(title: &str, lines: impl Iterator<Item = String>) -> String {
    let lines: Vec<String> = lines
        .map(|line| format!("\n  - {}", line.replace('\n', "\n    ")))
        .collect();
    let empty = if lines.is_empty() { " []" } else { "" };
    format!("{title}:{empty}{}", lines.concat())
}
