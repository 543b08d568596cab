//! Text output of `adopt`: machines, blockers, warnings and steps.

use std::fmt::{Display, Write as _};

use guestcluster_api::labels;
use guestcluster_cluster_api::adopt::inventory::Member;
use guestcluster_cluster_api::adopt::observed::Observed;
use guestcluster_cluster_api::adopt::plan::{Goal, Step};
use guestcluster_cluster_api::adopt::preflight::Reason;
use guestcluster_cluster_api::adopt::{Adoption, Phase, current_phase};

use crate::columns::align;

type Column = (&'static str, fn(&Member) -> String);

const COLUMNS: [Column; 8] = [
    ("MACHINE", |member| member.machine.clone()),
    ("ROLE", |member| member.role.to_owned()),
    ("POOL", |member| or_none(member.pool.as_ref())),
    ("VM", |member| or_none(member.vm.as_ref())),
    ("VMI", |member| or_none(member.instance.as_ref())),
    ("HOST", |member| or_none(member.host.as_ref())),
    ("NODE", |member| or_none(member.node.as_ref())),
    ("ETCD", etcd),
];

fn or_none(text: Option<&String>) -> String {
    text.cloned().unwrap_or_else(|| "-".to_owned())
}

/// Workers have no etcd member, so only the control plane can be unknown.
fn etcd(member: &Member) -> String {
    if member.is_control_plane() && !member.etcd_known {
        return "?".to_owned();
    }
    or_none(member.etcd.as_ref())
}

/// Renders the dry-run report.
pub fn report(observed: &Observed, adoption: &Adoption) -> String {
    let heading = COLUMNS.iter().map(|(name, _)| (*name).to_owned()).collect();
    let rows = adoption.inventory.iter();
    let rows = rows.map(|member| COLUMNS.iter().map(|(_, cell)| cell(member)).collect());
    let lines: Vec<Vec<String>> = std::iter::once(heading).chain(rows).collect();
    let mut text = align(&lines);
    let verdict = &adoption.verdict;
    let (namespace, name) = (&observed.namespace, &observed.name);
    let in_progress = current_phase(observed) != Phase::Untouched;
    let summary = match verdict.reasons.len() {
        0 if in_progress => state(observed),
        0 => format!("Cluster {namespace}/{name} can be adopted."),
        count if in_progress => format!(
            "{}\nBlockers ({count}). Cluster API is paused, so run --undo first if it must fix \
             them:",
            state(observed)
        ),
        count => format!("Cluster {namespace}/{name} cannot be adopted. Blockers ({count}):"),
    };
    let _ = writeln!(text, "\n{summary}");
    bullets(&mut text, &verdict.reasons);
    text.push_str(&warnings(adoption));
    if adoption.guest_cluster.is_some() {
        let heading = "Settings not converted to the GuestCluster, which new machines will lack:";
        section(&mut text, heading, &adoption.unread);
    }
    let plan = adoption.plan.as_ref();
    if let Some(plan) = plan.filter(|_| current_phase(observed) == Phase::Untouched) {
        text.push_str("\nSteps:\n");
        for (number, planned) in (1..).zip(&plan.steps) {
            step(&mut text, number, planned);
        }
        section(&mut text, "After the adoption:", &plan.afterwards);
    }
    text
}

/// Renders the warnings section.
pub fn warnings(adoption: &Adoption) -> String {
    let mut text = String::new();
    section(&mut text, "Warnings:", &adoption.verdict.warnings);
    text
}

/// Describes the state of the adoption and the next step.
pub fn state(observed: &Observed) -> String {
    let cluster = format!("Cluster {}/{}", observed.namespace, observed.name);
    match current_phase(observed) {
        Phase::Untouched => format!("{cluster} is not being adopted."),
        Phase::Paused => format!(
            "{cluster} is paused by an interrupted adoption: resume with --shadow, or revert with \
             --undo."
        ),
        Phase::Shadow => format!(
            "{cluster} is shadowed by GuestCluster {}, and both are paused. Continue with \
             --take-over, or revert with --undo.",
            observed.name
        ),
        Phase::Disturbed => {
            format!("{cluster} was unpaused or deleted during adoption: revert with --undo.")
        }
        Phase::Replaced => {
            format!("{cluster} was recreated after adoption: run --undo for instructions.")
        }
        Phase::Leaving => format!(
            "The takeover of {cluster} was interrupted: resume with --take-over, or revert with --undo."
        ),
        Phase::Over => format!(
            "The operator now manages the former {cluster}. --undo works until a machine is \
             replaced or added."
        ),
    }
}

/// Describes the result of a finished command.
pub fn outcome(observed: &Observed, goal: Goal, has_acted: bool) -> String {
    let (namespace, name) = (&observed.namespace, &observed.name);
    match goal {
        Goal::Undo if has_acted => {
            let mut text = format!("Cluster {namespace}/{name} is managed by Cluster API again.");
            if observed.is_labelled(labels::GUESTS_NAMESPACE) {
                let _ = write!(
                    text,
                    "\nCluster API cannot create machines in namespace {namespace} while it has \
                     the label {}. If an adoption added the label, undoing the last adoption \
                     removes it; otherwise remove it yourself.",
                    labels::GUESTS_NAMESPACE
                );
            }
            text
        }
        Goal::Undo => state(observed),
        Goal::Shadow => format!(
            "{}\nInspect it with: kubectl -n {namespace} get guestcluster {name} -o yaml",
            state(observed)
        ),
        Goal::TakeOver => format!(
            "{}\nVerify it with: kubectl -n {namespace} wait --for=condition=Ready --timeout=15m \
             guestcluster/{name}",
            state(observed)
        ),
    }
}

/// Returns a prompt if reserving the namespace for guests affects others in it.
pub fn shared_namespace_prompt(adoption: &Adoption) -> Option<String> {
    let mut warnings = adoption.verdict.warnings.iter();
    let shared = warnings.find(|warning| warning.reason == Reason::SharesNamespace)?;
    Some(format!(
        "{}: {}. Until --undo, their VMs cannot be created or changed, even to replace a failed \
         one.",
        shared.object, shared.what
    ))
}

/// Returns the prompt for `--take-over`.
pub fn takeover_prompt(observed: &Observed) -> String {
    format!(
        "This deletes the Cluster API objects of Cluster {}/{} and keeps its VMs running. --undo \
         recreates the objects.\nRemove their manifests from Git first: a reapplied Cluster would \
         take over the guest's keys and endpoint.\nThe last step unpauses the GuestCluster. The \
         operator may then replace a machine at any time, after which --undo no longer works.",
        observed.namespace, observed.name
    )
}

fn step(text: &mut String, number: usize, step: &Step) {
    let flag = match step.goal {
        Goal::Shadow => "--shadow",
        Goal::TakeOver => "--take-over",
        Goal::Undo => "--undo",
    };
    let _ = writeln!(text, "{number}. ({flag}) {}: {}.", step.title, step.why);
    for change in &step.changes {
        let _ = writeln!(text, "     {change}");
    }
    let _ = match &step.undo {
        Some(undo) => writeln!(text, "   Undo: {undo}."),
        None => writeln!(
            text,
            "   Undo: possible until a machine is replaced or added."
        ),
    };
}

fn section(text: &mut String, heading: &str, list: &[impl Display]) {
    if !list.is_empty() {
        let _ = writeln!(text, "\n{heading}");
        bullets(text, list);
    }
}

fn bullets(text: &mut String, list: &[impl Display]) {
    for item in list {
        let _ = writeln!(text, "  - {item}");
    }
}
