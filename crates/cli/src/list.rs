//! `kubectl guestcluster list`: shows the fleet from one request.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::operations::Mode;
use guestcluster_capacity::Quantity;
use guestcluster_planner::fleet::size::Size;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use serde::Serialize;

use crate::columns::align;
use crate::conditions::{is, is_abnormal};
use crate::connection::{Connection, server_error};
use crate::guests::object_name;
use crate::output::Format;

/// Their reasons are work that the operator does or waits to do.
const WORK: [ConditionType; 4] = [
    ConditionType::UpToDate,
    ConditionType::Reconciling,
    ConditionType::Remediating,
    ConditionType::CredentialsUpToDate,
];

/// List guests with their health, pending work, last backup and size, and totals by tenant.
///
/// HEALTH is Healthy, Degraded (Ready, with the problems that follow), NotReady, Hibernated, Paused,
/// Deleting or Unknown. Sizes are those of the spec in force. A hibernated guest holds only disks.
#[derive(Args)]
pub struct Options {
    /// Namespace to list; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// List the guests of all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Format,
}

#[derive(Serialize)]
struct Fleet {
    guests: Vec<Row>,
    tenants: Vec<Total>,
}

#[derive(Clone, Copy, Debug, Serialize)]
enum Health {
    Healthy,
    Degraded,
    NotReady,
    Hibernated,
    Paused,
    Deleting,
    Unknown,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    namespace: String,
    name: String,
    tenant: String,
    health: Health,
    /// Reasons of abnormal conditions.
    problems: Vec<String>,
    version: Option<String>,
    class: Option<String>,
    pending: Vec<String>,
    last_backup: Option<Timestamp>,
    certificates_expire: Option<Timestamp>,
    protected: bool,
    size: Size,
}

#[derive(Serialize)]
struct Total {
    tenant: String,
    guests: usize,
    size: Size,
}

pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let (client, default) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default);
    let fleet = read(client, (!options.all_namespaces).then_some(namespace)).await?;
    if fleet.guests.is_empty() && options.output == Format::Text {
        if options.all_namespaces {
            eprintln!("No guests found");
        } else {
            eprintln!("No guests found in namespace {namespace}");
        }
        return Ok(());
    }
    options.output.print(&fleet, |fleet| text(fleet, now()))
}

async fn read(client: Client, namespace: Option<&String>) -> Result<Fleet> {
    let api: Api<ResolvedGuest> = match namespace {
        Some(namespace) => Api::namespaced(client, namespace),
        None => Api::all(client),
    };
    let list = api
        .list(&ListParams::default())
        .await
        .map_err(server_error)?;
    let guests: Vec<_> = list.iter().map(row).collect();
    let mut sizes = BTreeMap::<_, Vec<_>>::new();
    for guest in &guests {
        sizes
            .entry(guest.tenant.clone())
            .or_default()
            .push(guest.size);
    }
    let total = |(tenant, sizes): (_, Vec<Size>)| Total {
        tenant,
        guests: sizes.len(),
        size: sizes.into_iter().sum(),
    };
    Ok(Fleet {
        guests,
        tenants: sizes.into_iter().map(total).collect(),
    })
}

fn row(guest: &ResolvedGuest) -> Row {
    let status = guest.status.clone().unwrap_or_default();
    let (mut problems, mut pending) = (Vec::new(), Vec::new());
    // Ready comes first, because it has the cause.
    let ready = guest.condition(ConditionType::Ready);
    for condition in ready
        .into_iter()
        .chain(&status.conditions)
        .filter(|c| is_abnormal(c))
    {
        let reason = &condition.reason;
        let is_expected = [Reason::Hibernated, Reason::PausedByUser]
            .iter()
            .any(|own| own.as_str() == reason);
        if !is_expected && !problems.contains(reason) && !pending.contains(reason) {
            let list = if is(condition, &WORK) {
                &mut pending
            } else {
                &mut problems
            };
            list.push(reason.clone());
        }
    }
    if status.observed_generation != guest.metadata.generation {
        pending.push("NotReconciled".to_owned());
    }
    let health = match (guest.mode(), ready.map(|own| own.status.as_str())) {
        _ if guest.metadata.deletion_timestamp.is_some() => Health::Deleting,
        (Mode::Hibernated, _) => Health::Hibernated,
        (_, Some("False")) => Health::NotReady,
        (Mode::Paused, _) => Health::Paused,
        (_, Some("True")) if problems.is_empty() => Health::Healthy,
        (_, Some("True")) => Health::Degraded,
        _ => Health::Unknown,
    };
    Row {
        namespace: guest.namespace().unwrap_or_default(),
        name: guest.name_any(),
        tenant: guest.tenant().to_owned(),
        health,
        problems,
        version: status.version,
        class: status.class.and_then(|class| class.name),
        pending,
        last_backup: status.last_backup.map(|time| time.0),
        certificates_expire: status.control_plane.certificates_expire.map(|time| time.0),
        protected: guest.is_protected(),
        size: Size::of(guest),
    }
}

fn text(fleet: &Fleet, now: Timestamp) -> String {
    let table = |head: &str, rows: Vec<Vec<String>>| {
        let head = format!("{head} MACHINES CPUS MEMORY DISKS");
        align(&[vec![head.split(' ').map(str::to_owned).collect()], rows].concat())
    };
    let guests = fleet.guests.iter().map(|guest| cells(guest, now));
    let totals = fleet
        .tenants
        .iter()
        .map(|own| with_size([own.tenant.clone(), own.guests.to_string()], own.size));
    let head = "NAMESPACE NAME HEALTH VERSION CLASS PENDING LAST-BACKUP CERTS-EXPIRE PROTECTED";
    format!(
        "{}\n{}",
        table(head, guests.collect()),
        table("TENANT GUESTS", totals.collect())
    )
}

fn cells(guest: &Row, now: Timestamp) -> Vec<String> {
    let health = match (guest.health, &*guest.problems) {
        // The others follow from the first.
        (Health::NotReady, [cause, ..]) => format!("NotReady: {cause}"),
        (Health::Degraded, all) => format!("Degraded: {}", all.join(",")),
        (other, _) => format!("{other:?}"),
    };
    let or_none = |text: Option<String>| {
        text.filter(|own| !own.is_empty())
            .unwrap_or_else(|| "-".to_owned())
    };
    let cells = [
        guest.namespace.clone(),
        guest.name.clone(),
        health,
        or_none(guest.version.clone()),
        or_none(guest.class.clone()),
        or_none(Some(guest.pending.join(","))),
        or_none(guest.last_backup.map(|time| relative(time, now))),
        or_none(guest.certificates_expire.map(|time| relative(time, now))),
        if guest.protected { "yes" } else { "no" }.to_owned(),
    ];
    with_size(cells, guest.size)
}

fn with_size(cells: impl IntoIterator<Item = String>, size: Size) -> Vec<String> {
    let counts = [size.machines, size.cpus].map(|count| count.to_string());
    let bytes =
        [size.memory_bytes, size.disk_bytes].map(|bytes| Quantity::units(bytes).to_string());
    cells.into_iter().chain(counts).chain(bytes).collect()
}

fn relative(time: Timestamp, now: Timestamp) -> String {
    let span = match now.duration_since(time).abs().as_mins() {
        minutes @ ..120 => format!("{minutes}m"),
        minutes @ ..2880 => format!("{}h", minutes / 60),
        minutes => format!("{}d", minutes / 1440),
    };
    if time > now {
        format!("in {span}")
    } else {
        format!("{span} ago")
    }
}
