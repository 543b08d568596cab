//! `kubectl guestcluster plan`: previews what applying a manifest does to machines.

pub mod cost;
pub mod diff;
pub mod dry_run;
mod report;
mod session;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Args;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use guestcluster_api::spec::GuestCluster;
use guestcluster_operator::snapshot::Snapshot;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::store::NamespacedName;
use kube::Client;
use serde_json::Value;

use crate::connection::Connection;
use crate::guests::{self, if_permitted, object_name};
use crate::manifests;
use crate::output::Format;
use crate::releases::Releases;
use report::Report;
use session::Guest;

/// Guests whose dry runs overlap.
const CONCURRENCY: usize = 16;
const UNCHECKED: &str = "capacity, quotas, N+1 and other prerequisites are not checked";

/// Show which machines `kubectl apply` would create and delete, and whether N+1 would hold.
///
/// Changes nothing. Like `kubectl diff`, it uses a server-side dry run, and exits with 0 if nothing
/// would change, 1 if something would, and 2 on an error. It exits with 3 if the change would not
/// complete.
#[derive(Args)]
pub struct Options {
    /// A YAML or JSON file, a directory or stdin (`-`). Repeatable.
    #[arg(short, long, value_name = "FILE", required = true)]
    filename: Vec<PathBuf>,
    /// Namespace of manifests that have none; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// Preview `kubectl apply --server-side --force-conflicts` instead.
    #[arg(long)]
    server_side: bool,
    /// Field manager for --server-side.
    #[arg(
        long,
        value_name = "NAME",
        default_value = "kubectl",
        requires = "server_side"
    )]
    field_manager: String,
    /// Also look up the newest patch release of each `spec.version`.
    #[arg(long)]
    newest_patch: bool,
    #[command(flatten)]
    releases: Releases,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Format,
}

/// The exit code. The highest of all guests applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    Unchanged = 0,
    Changed = 1,
    Error = 2,
    Blocked = 3,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> Result<ExitCode> {
    let (client, default_namespace) = connection.open().await?;
    let manager = options.server_side.then_some(&*options.field_manager);
    let namespace = options.namespace.as_deref();
    let manifests = manifests::unvalidated(&options.filename, namespace, &default_namespace)?;
    let namespaces = manifests.iter().map(|(key, _)| key.namespace.clone());
    let namespaces: BTreeSet<_> = namespaces.collect();
    let guests = stream::iter(manifests).map(async |(key, manifest)| {
        let guest = Box::pin(propose(&client, &key, manifest, manager)).await;
        guest.with_context(|| format!("cannot plan {key}"))
    });
    let mut guests: Vec<_> = guests.buffered(CONCURRENCY).try_collect().await?;
    let snapshot = async {
        let only = namespaces.first().filter(|_| namespaces.len() == 1);
        let snapshot = Snapshot::read(&client).await?;
        snapshot.with_guests(&client, only.map(AsRef::as_ref)).await
    };
    let mut notes = Vec::new();
    let snapshot = if_permitted(Box::pin(snapshot).await, UNCHECKED, &mut notes)?;
    session::preview_all(snapshot, &mut guests);
    let (mut reports, mut patches) = (Vec::new(), BTreeMap::new());
    for Guest {
        mut report,
        version,
        ..
    } in guests
    {
        let is_noted = |warning: &String| report.notes.iter().any(|note| warning.contains(note));
        report.warnings.retain(|warning| !is_noted(warning));
        report.notes.extend_from_slice(&notes);
        if options.newest_patch && !version.is_empty() {
            let note = match patches.entry(version) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => {
                    let note = options.releases.compare(new.key()).await?;
                    new.insert(note)
                }
            };
            report.notes.push(note.clone());
        }
        reports.push(report);
    }
    options.output.print(&reports, |all| {
        all.iter().map(Report::text).collect::<Vec<_>>().join("\n")
    })?;
    let exit = reports.iter().map(Report::exit).max();
    Ok(exit.unwrap_or(Exit::Unchanged).into())
}

/// Asks the API server what applying a manifest would store.
async fn propose(
    client: &Client,
    key: &NamespacedName,
    manifest: Value,
    manager: Option<&str>,
) -> Result<Guest> {
    let (live, proposal) = dry_run::apply(client, key, manifest, manager).await?;
    let (proposed, mut report) = (proposal.cluster, Report::new(key, live.is_some()));
    report.warnings = proposal.warnings;
    let live = match live {
        Some(live) => {
            report.changes = diff::changes(&live.spec, &proposed.spec);
            Some(guests::with_large_revision(client, live.into()).await?)
        }
        None => None,
    };
    let parsed = parse(client, &proposed).await?;
    let parsed = parsed.map_err(|error| report.blockers.push(error)).ok();
    if let Some((_, cluster)) = &parsed
        && proposed.spec.class_ref.is_some()
    {
        let note = "The tenant's other guests are not counted against the class's quota";
        report.notes.push(note.to_owned());
        // The effective spec shows what a size or class stands for.
        let effective = live
            .as_ref()
            .map(|live| diff::changes(&live.running, &cluster.running));
        report.changes = effective
            .filter(|changes| !changes.is_empty())
            .unwrap_or(report.changes);
    }
    Ok(Guest {
        report,
        version: proposed.spec.version,
        current: live.map(|live| Desired::parse_partial(&live, &Settings::default()).0),
        proposed: parsed,
    })
}

/// Returns a proposed guest with its class applied, or why the operator would reject it.
pub async fn parse(
    client: &Client,
    proposed: &GuestCluster,
) -> Result<Result<(Desired, ResolvedGuest), String>> {
    Ok(guests::with_class(client, proposed)
        .await?
        .and_then(|cluster| {
            let desired = Desired::of(&cluster, &Settings::default());
            Ok((desired.map_err(|errors| errors.to_string())?, cluster))
        }))
}
