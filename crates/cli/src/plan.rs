//! `kubectl guestcluster plan`: previews what applying a manifest does to machines.

pub mod cost;
pub mod diff;
pub mod dry_run;
mod report;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Args;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_capacity::{Allocation, Usage};
use guestcluster_operator::snapshot::Snapshot;
use guestcluster_planner::facts::n_plus_one;
use guestcluster_planner::fleet::preview::{Change, preview};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::n_plus_one::Fleet;
use guestcluster_planner::model::observed::Observed;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use kube::Client;

use crate::connection::Connection;
use crate::guests::{self, if_permitted, object_name};
use crate::manifests;
use crate::output::Format;
use crate::releases::Releases;
use guestcluster_planner::model::resolved::ResolvedGuest;
use report::{NPlusOne, Report};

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
    let mut proposals = Vec::new();
    for (key, manifest) in manifests::unvalidated(
        &options.filename,
        options.namespace.as_deref(),
        &default_namespace,
    )? {
        let proposal = Box::pin(dry_run::apply(&client, &key, manifest, manager)).await;
        proposals.push(proposal.with_context(|| format!("cannot plan {key}"))?);
    }
    let mut notes = Vec::new();
    let snapshot = if_permitted(Snapshot::read(&client).await, UNCHECKED, &mut notes)?;
    let mut session = Session {
        client,
        snapshot,
        planned: Vec::new(),
    };
    let mut reports = Vec::new();
    for (live, proposed) in proposals {
        let (proposed, mut warnings) = (proposed.cluster, proposed.warnings);
        let mut report = Box::pin(session.plan(live, &proposed)).await?;
        warnings.retain(|warning| !report.notes.iter().any(|note| warning.contains(note)));
        report.warnings = warnings;
        report.notes.extend_from_slice(&notes);
        if options.newest_patch && !proposed.spec.version.is_empty() {
            report
                .notes
                .push(options.releases.compare(&proposed.spec.version).await?);
        }
        reports.push(report);
    }
    options.output.print(&reports, |all| {
        all.iter().map(Report::text).collect::<Vec<_>>().join("\n")
    })?;
    Ok(reports
        .iter()
        .map(Report::exit)
        .max()
        .unwrap_or(Exit::Unchanged)
        .into())
}

/// Plans guests in turn, each with the capacity that the earlier ones leave.
struct Session {
    client: Client,
    snapshot: Option<Snapshot>,
    planned: Vec<Planned>,
}

/// A guest after its change.
struct Planned {
    key: NamespacedName,
    desired: Desired,
    status: GuestClusterStatus,
    allocations: Vec<Allocation>,
}

impl Session {
    async fn plan(
        &mut self,
        live: Option<GuestCluster>,
        proposed: &GuestCluster,
    ) -> Result<Report> {
        let (key, settings) = (NamespacedName::of(proposed), Settings::default());
        let mut report = Report::new(&key, live.is_some());
        if let Some(live) = &live {
            report.changes = diff::changes(&live.spec, &proposed.spec);
        }
        let live = match live {
            Some(live) => Some(guests::with_large_revision(&self.client, live.into()).await?),
            None => None,
        };
        let (mut desired, cluster) = match parse(&self.client, proposed).await? {
            Ok(parsed) => parsed,
            Err(error) => {
                report.blockers.push(error);
                return Ok(report);
            }
        };
        if proposed.spec.class_ref.is_some() {
            report.notes.push(
                "The tenant's other guests are not counted against the class's quota".to_owned(),
            );
            // The effective spec shows what a size or class stands for.
            let effective = live
                .as_ref()
                .map(|live| diff::changes(&live.running, &cluster.running));
            report.changes = effective
                .filter(|changes| !changes.is_empty())
                .unwrap_or(report.changes);
        }
        let observed = self
            .observe(&cluster, &mut desired, &mut report.notes)
            .await?;
        let current = live.map(|live| Desired::parse_partial(&live, &settings).0);
        let change = Change {
            current: current.as_ref(),
            desired: &desired,
            status: &cluster.status.clone().unwrap_or_default(),
            observed: observed.as_ref(),
        };
        let preview = preview(&change, now());
        (report.steps, report.blockers) = (preview.steps, preview.blockers);
        (report.data_disks, report.usable_workers) = (preview.data_disks, preview.usable_workers);
        report.notes.extend(preview.notes);
        if let Some(infra) = preview.infra {
            let guest = Planned {
                key,
                desired,
                status: preview.status,
                allocations: infra.allocations,
            };
            let result = self.record(guest, infra.usage);
            // A blocked change never reaches the state that the result should describe.
            report.n_plus_one = result.filter(|_| report.blockers.is_empty());
        }
        Ok(report)
    }

    /// Updates the snapshot, and compares the N+1 results before and after.
    fn record(&mut self, guest: Planned, usage: Usage) -> Option<NPlusOne> {
        let snapshot = self.snapshot.as_mut()?;
        let analyze = |s: &Snapshot| n_plus_one::analyze(&s.fleet, &s.hosts, &s.usage);
        let (name, before) = (guest.key.to_string(), analyze(snapshot));
        self.planned.push(guest);
        snapshot.fleet = fleet(snapshot, &self.planned, None);
        snapshot.usage = usage;
        Some(NPlusOne::new(&name, &before, &analyze(snapshot)))
    }

    async fn observe(
        &self,
        cluster: &ResolvedGuest,
        desired: &mut Desired,
        notes: &mut Vec<String>,
    ) -> Result<Option<Observed>> {
        let Some(snapshot) = &self.snapshot else {
            return Ok(None);
        };
        snapshot.select_architecture(desired);
        let others = fleet(snapshot, &self.planned, Some(NamespacedName::of(cluster)));
        if_permitted(
            snapshot
                .observe(&self.client, cluster, desired, others)
                .await,
            UNCHECKED,
            notes,
        )
    }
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

fn fleet(snapshot: &Snapshot, planned: &[Planned], except: Option<NamespacedName>) -> Fleet {
    let keys: Vec<_> = planned
        .iter()
        .map(|guest| guest.key.clone())
        .chain(except)
        .collect();
    let mut fleet = snapshot.fleet_without(&keys);
    for guest in planned {
        n_plus_one::add_guest(
            &mut fleet,
            &guest.desired,
            &guest.status,
            &guest.allocations,
        );
    }
    fleet
}
