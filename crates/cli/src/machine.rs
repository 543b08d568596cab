//! `kubectl guestcluster replace` and `restart`.

mod drain;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::requests::Request;
use guestcluster_api::status::MachineStatus;
use guestcluster_planner::facts::machines::{Phase, recorded};
use guestcluster_planner::model::resolved::ResolvedGuest;
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::adopt::execute::prompt;
use crate::connection::Connection;
use crate::follow::{Target, condition};
use crate::guests::{ensure_runs, object_name};

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    target: Target,
    /// Name of the machine, which is that of its Node.
    #[arg(value_parser = object_name)]
    machine: String,
    /// Withdraw the request. A machine that has left etcd or is shutting down continues.
    #[arg(long)]
    cancel: bool,
    /// Skip the confirmation.
    #[arg(short, long)]
    yes: bool,
}

pub async fn run(connection: &Connection, options: &Options, request: Request) -> Result<()> {
    let guest = options.target.open(connection).await?;
    let (cluster, name) = (&guest.cluster, &*options.machine);
    let key = format!("{}{name}", request.prefix());
    let mut annotations = spent(cluster, request);
    let patch = |annotations| json!({ "metadata": { "annotations": annotations } });
    if options.cancel {
        ensure!(
            cluster.annotations().contains_key(&key) && annotations.get(&key).is_none(),
            "{name} has no such request, or it has been carried out"
        );
        guest.patch(patch(json!({ key: null })), || Ok(())).await?;
        println!("Withdrew the request for {name}");
        return Ok(());
    }
    ensure_runs(cluster, request.activity())?;
    let machine = find(cluster, name).with_context(|| {
        format!(
            "{} has no machine {name}: use the name of one of its Nodes",
            cluster.name_any()
        )
    })?;
    let value = cluster
        .request_value(request, name)
        .filter(|_| machine.phase != Phase::Stopped.as_str())
        .with_context(|| format!("{name} is not running: its phase is {}", machine.phase))?;
    Box::pin(drain::show(&guest, name, request)).await;
    let question = warning(cluster, request, machine).filter(|_| !options.yes);
    let confirm = || question.map_or(Ok(()), |warning| prompt(&format!("{name} {warning}.")));
    annotations[&key] = json!(value);
    guest.patch(patch(annotations), confirm).await?;
    let progress = |cluster: &ResolvedGuest| {
        let is_spent = cluster.request_value(request, name) != Some(value);
        ensure!(
            is_spent || cluster.annotations().contains_key(&key),
            "the request was withdrawn"
        );
        Ok(progress(cluster, name, is_spent))
    };
    guest.poll(progress).await
}

fn find<'a>(cluster: &'a ResolvedGuest, name: &str) -> Option<&'a MachineStatus> {
    recorded(cluster.status.as_ref()?).find(|machine| machine.name == name)
}

/// Returns a patch that removes the annotations of fulfilled requests.
fn spent(cluster: &ResolvedGuest, request: Request) -> Value {
    let is_spent = |(key, value): &(&String, &String)| {
        let machine = key.strip_prefix(request.prefix());
        machine.is_some_and(|machine| cluster.request_value(request, machine) != Some(*value))
    };
    let spent = cluster.annotations().iter().filter(is_spent);
    spent.map(|(key, _)| (key.clone(), Value::Null)).collect()
}

fn warning(cluster: &ResolvedGuest, request: Request, machine: &MachineStatus) -> Option<String> {
    if request == Request::Replace {
        return Some(loss(machine));
    }
    (machine.etcd_member.is_some() && cluster.running.control_plane.replicas == 1).then(|| {
        "is the only control-plane machine, so the API is down until it is back".to_owned()
    })
}

fn loss(machine: &MachineStatus) -> String {
    match &machine.local_claim {
        Some(claim) => format!("is drained and deleted, so the PVC {claim} loses its local volume"),
        None => "is drained and deleted, with all its disks".to_owned(),
    }
}

fn progress(cluster: &ResolvedGuest, name: &str, is_spent: bool) -> (String, bool) {
    use ConditionType::{Hibernated, Paused, Ready, Reconciling, Stalled};
    let holds = |type_| condition(cluster, type_).filter(|c| c.status == "True");
    match find(cluster, name) {
        None if holds(Ready).is_some() => (format!("Replaced {name}"), true),
        Some(m) if is_spent && m.phase == Phase::Ready.as_str() => {
            (format!("Restarted {name}"), true)
        }
        _ => {
            let cause = [Paused, Hibernated, Stalled, Reconciling]
                .into_iter()
                .filter_map(holds)
                // A request does not wait for the window, so its advice would be wrong.
                .find(|c| c.reason != Reason::AwaitingWindow.as_str());
            (
                cause
                    .map_or("Waiting for the operator", |c| &c.message)
                    .to_owned(),
                false,
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_names_the_pvc_that_it_gives_up() {
        let machine = MachineStatus {
            local_claim: Some("shop/data".to_owned()),
            ..MachineStatus::default()
        };
        assert!(loss(&machine).contains("PVC shop/data loses"));
    }
}
