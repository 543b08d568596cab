//! `gameday`: failure experiments on a disposable guest.

mod application;
mod cleanup;
mod contention;
mod experiments;
mod faults;
mod guest;
mod long_connections;
mod pods;
mod process;
mod recreate;
mod report;
mod restore;
mod tenant;
#[cfg(test)]
mod tests;
mod upgrade;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use clap::Args;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::prober::Prober;
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use serde_json::Value;

use crate::connection::Connection;
use crate::manifests;
use crate::output::Format;
use crate::progress::{duration, log};
use crate::signals::Signals;
use experiments::Experiment;
use faults::Fault;
use guest::{Guest, guest_error};
use report::{Report, Step, Verdict};

/// Kubernetes' objective for requests about one object.
const CONTENTION_P99: Duration = Duration::from_secs(1);

/// Run failure experiments on a disposable guest, and report which pass.
///
/// The guest is created from your manifest under a new name. It is deleted at the end, also after
/// Ctrl-C. No other guest is touched, unless you pass --drain, --load or --faults.
#[derive(Args)]
pub struct Options {
    /// Manifest of one GuestCluster that does not exist yet; - for stdin.
    #[arg(short, long, value_name = "FILE")]
    filename: PathBuf,
    /// Namespace of the guest; default: the manifest's.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Experiments to run, separated by commas; default: large-packets, kill-member, restart-all,
    /// replace-control-plane and restore.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    experiments: Vec<Experiment>,
    /// Also drain this host. This moves the machines of every guest on it.
    #[arg(long, value_name = "HOST", required_if_eq("experiments", "drain"))]
    drain: Option<String>,
    /// Also inject these faults: a YAML list of name, command and undo.
    #[arg(long, value_name = "FILE", required_if_eq("experiments", "faults"), value_parser = faults::read)]
    faults: Option<&'static [Fault]>,
    /// Also run contention, and load this host too. This slows every guest on it.
    #[arg(long, value_name = "HOST")]
    load: Option<String>,
    /// CPUs that each load Pod keeps busy, with 256Mi of memory each; at most 256.
    #[arg(long, value_name = "N", default_value = "2", value_parser = clap::value_parser!(u32).range(1..=256))]
    load_cpus: u32,
    /// Also check that this user is refused the guest's consoles, disks and CA.
    #[arg(long, value_name = "USER", required_if_eq("experiments", "tenant"))]
    tenant: Option<String>,
    /// Group of that user; can be repeated.
    #[arg(long, value_name = "GROUP", requires = "tenant")]
    tenant_group: Vec<String>,
    /// Also upgrade to this Kubernetes version, and go back by a restore.
    #[arg(long, value_name = "VERSION", required_if_eq("experiments", "upgrade"))]
    upgrade_to: Option<String>,
    /// The spec.image of that version, if the manifest has one, with the same kind of source.
    #[arg(long, value_name = "JSON", requires = "upgrade_to", value_parser = str::parse::<Value>)]
    upgrade_image: Option<Value>,
    /// How long a fault, the load and long connections last.
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration)]
    hold: Duration,
    /// Highest p99 API latency that passes, where the API should stay available; default: 1s in
    /// contention, and otherwise none.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_p99: Option<Duration>,
    /// Longest API outage that passes, where the API should stay available.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration)]
    max_outage: Duration,
    /// Time limit of each experiment.
    #[arg(long, value_name = "DURATION", default_value = "20m", value_parser = duration)]
    timeout: Duration,
    /// Time limit for creating the guest, and for deleting it.
    #[arg(long, value_name = "DURATION", default_value = "30m", value_parser = duration)]
    setup_timeout: Duration,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Format,
}

impl Options {
    fn selected(&self) -> Vec<Experiment> {
        let mut all = Vec::new();
        for &experiment in <Experiment as clap::ValueEnum>::value_variants() {
            let is_named = self.experiments.contains(&experiment);
            let is_selected = match experiment {
                Experiment::Drain => self.drain.is_some(),
                Experiment::Tenant => self.tenant.is_some(),
                Experiment::Upgrade => self.upgrade_to.is_some(),
                Experiment::Contention => is_named || self.load.is_some(),
                Experiment::LongConnections | Experiment::Recreate => is_named,
                _ => is_named || self.experiments.is_empty(),
            };
            match experiment {
                Experiment::Faults => {
                    all.extend(self.faults.into_iter().flatten().map(Experiment::Fault));
                }
                _ if !is_selected => {}
                Experiment::Upgrade => all.extend([experiment, Experiment::UndoUpgrade]),
                _ => all.push(experiment),
            }
        }
        all
    }

    /// Refuses experiments that could not finish.
    fn check(&self, template: &GuestCluster) -> Result<()> {
        for experiment in self.selected() {
            match experiment {
                Experiment::LongConnections | Experiment::Contention | Experiment::Fault(_) => {
                    ensure!(self.hold < self.timeout, "--hold must be below --timeout");
                }
                Experiment::Upgrade => upgrade::check_images(&template.spec, self)?,
                _ => {}
            }
        }
        Ok(())
    }
}

pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let clusters = manifests::guest_clusters(
        std::slice::from_ref(&options.filename),
        options.namespace.as_deref(),
    )?;
    let [template] = clusters.as_slice() else {
        bail!("the input has {} GuestClusters: pass one", clusters.len());
    };
    options.check(template)?;
    let (client, _) = connection.open().await?;
    for host in options.drain.iter().chain(&options.load) {
        let node = Api::<Node>::all(client.clone())
            .get_metadata_opt(host)
            .await?;
        ensure!(
            node.is_some(),
            "host {host} does not exist: see `kubectl get nodes`"
        );
    }
    // A signal during the request is handled after it, when the guest's name is known.
    let mut signals = Signals::new()?;
    let checks_mtu = options.selected().contains(&Experiment::LargePackets);
    let guest = Guest::create(client, template, checks_mtu).await?;
    log(&format!(
        "Created GuestCluster {guest}. If this command is killed, run: {}",
        guest.cleanup_command()
    ));

    let mut report = Report::new(guest.to_string());
    let interrupted = tokio::select! {
        () = Box::pin(run_steps(&guest, connection, options, &mut report)) => false,
        () = signals.next() => true,
    };
    let names = options.selected().into_iter().map(Experiment::name);
    report.skip_missing(["create"].into_iter().chain(names), interrupted);
    let cleanup = async {
        tokio::select! {
            result = Box::pin(guest.clean_up()) => result,
            () = signals.second_interrupt() => Err(anyhow!("interrupted")),
        }
    };
    let mut step = timed(&guest, "cleanup", options.setup_timeout, cleanup).await;
    if step.result == Verdict::Failed {
        if let Some(fault) = guest.fault.take() {
            step.message = format!("{}. First {}", step.message, fault.advice());
        }
        step.message = format!("{}. Run: {}", step.message, guest.cleanup_command());
    }
    report.add(step);
    options.output.print(&report, Report::text)?;
    ensure!(!interrupted, "the game day was interrupted");
    ensure!(report.passed, "the game day failed");
    Ok(())
}

/// Stops once the guest is broken, because later results would mean nothing.
async fn run_steps(guest: &Guest, connection: &Connection, options: &Options, report: &mut Report) {
    let create = async {
        let summary = guest.wait_until_created().await?;
        // A mistyped version should not cost an hour of experiments.
        if options.upgrade_to.is_some() {
            upgrade::edits(guest, options).await?;
        }
        Ok(summary)
    };
    report.add(timed(guest, "create", options.setup_timeout, create).await);
    for experiment in options.selected() {
        // A failed upgrade is what its undo is for.
        let is_undo = guest.before_upgrade.borrow().is_some();
        let has_fault = guest.fault.borrow().is_some();
        if has_fault || !report.passed && !is_undo && guest.ensure_healthy().await.is_err() {
            return;
        }
        let step = Box::pin(run_experiment(
            guest, experiment, connection, options, report,
        ))
        .await;
        report.add(step.unwrap_or_else(|error| {
            Step::new(experiment.name(), Verdict::Failed, format!("{error:#}"))
        }));
    }
}

async fn run_experiment(
    guest: &Guest,
    experiment: Experiment,
    connection: &Connection,
    options: &Options,
    report: &mut Report,
) -> Result<Step> {
    let status = guest.status().await?;
    if let Some(reason) = experiment.skip_reason(&status) {
        return Ok(Step::new(
            experiment.name(),
            Verdict::Skipped,
            reason.to_owned(),
        ));
    }
    let work = Box::pin(async {
        let message = Box::pin(experiment.run(guest, &status, connection, options)).await?;
        guest.until(async || guest.ensure_healthy().await).await?;
        Ok(message)
    });
    // The new guest has other addresses and credentials, which the probers would not follow.
    if experiment == Experiment::Recreate {
        return Ok(timed(guest, experiment.name(), options.timeout, work).await);
    }
    let mut users = None;
    if report.application_skipped.is_none() {
        let has_metrics = options.selected().contains(&Experiment::LongConnections);
        match Box::pin(application::probe(guest, has_metrics)).await {
            Ok(prober) => users = Some(prober),
            Err(error) => {
                report.application_skipped =
                    Some(format!("from {} on: {error:#}", experiment.name()));
            }
        }
    }
    Box::pin(measure(guest, experiment, &status, options, users, work)).await
}

/// Runs an experiment's `work` under the probers, and judges their figures.
async fn measure(
    guest: &Guest,
    experiment: Experiment,
    status: &GuestClusterStatus,
    options: &Options,
    users: Option<Prober>,
    work: impl Future<Output = Result<String>>,
) -> Result<Step> {
    let (keeps_api, mut term) = (experiment.keeps_api(status), None);
    let is_contention = experiment == Experiment::Contention;
    if keeps_api {
        term = Some(pods::etcd_term(guest).await);
    }
    let prober = Prober::start(guest.config().await?);
    let mut step = timed(guest, experiment.name(), options.timeout, work).await;
    let has_recovered = step.result == Verdict::Passed;
    // Also after a timeout, so that nothing lasts into later experiments.
    let release = async {
        guest.release_site().await?;
        if is_contention {
            guest.until(async || pods::delete_all(guest).await).await?;
        }
        Ok(())
    };
    if let Err(error) = guest.progress.within(options.timeout, release).await {
        step.fail(format!("{error:#}"));
    }
    let outcome = prober.stop().await?;
    step.record_requests(
        outcome.since(Duration::ZERO),
        match experiment {
            Experiment::Contention | Experiment::Fault(_) => outcome.longest_write_outage(),
            _ => outcome.longest_outage(),
        },
        keeps_api.then_some(options.max_outage),
    );
    let max_p99 = options.max_p99.or(is_contention.then_some(CONTENTION_P99));
    step.record_p99(outcome.p99(), max_p99.filter(|_| keeps_api));
    if let Some(users) = users {
        step.record_connections(&users.stop().await?);
    }
    if let Some(before) = term.filter(|_| has_recovered) {
        let after = pods::etcd_term(guest).await;
        let elections = before.and_then(|before| Ok(after?.saturating_sub(before)));
        step.record_elections(elections, !is_contention);
    }
    // A restore is meant to drop writes. It checks one from before its backup and one from after.
    if has_recovered && !matches!(experiment, Experiment::Restore | Experiment::UndoUpgrade) {
        let lost = guest.until(async || {
            outcome
                .lost_writes(guest.connect().await?)
                .await
                .map_err(guest_error)
        });
        let lost = guest.progress.within(options.timeout, lost).await?;
        step.record_writes(outcome.acknowledged_writes(), &lost);
    }
    Ok(step)
}

async fn timed(
    guest: &Guest,
    name: &'static str,
    limit: Duration,
    work: impl Future<Output = Result<String>>,
) -> Step {
    log(&format!("{name}: started"));
    let started = monotonic();
    let (verdict, message) = match guest.progress.within(limit, work).await {
        Ok(message) => (Verdict::Passed, message),
        Err(error) => (Verdict::Failed, format!("{error:#}")),
    };
    Step {
        seconds: Some(started.elapsed().as_secs()),
        ..Step::new(name, verdict, message)
    }
}
