//! `gameday`: failure experiments on a disposable guest.

mod application;
mod cleanup;
mod experiments;
mod guest;
mod report;
mod restore;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use clap::Args;
use guestcluster_shell::clock::monotonic;
use guestcluster_shell::prober::Prober;
use k8s_openapi::api::core::v1::Node;
use kube::Api;

use crate::connection::Connection;
use crate::manifests;
use crate::output::Format;
use crate::progress::{duration, log};
use crate::signals::Signals;
use experiments::Experiment;
use guest::{Guest, guest_error};
use report::{Report, Step, Verdict};

/// Run failure experiments on a disposable guest, and report which pass.
///
/// The guest is created from your manifest under a new name. It is deleted at the end, also after
/// Ctrl-C. No other guest is touched, unless you pass --drain.
#[derive(Args)]
pub struct Options {
    /// Manifest of one GuestCluster that does not exist yet; - for stdin.
    #[arg(short, long, value_name = "FILE")]
    filename: PathBuf,
    /// Namespace of the guest; default: the manifest's.
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Experiments to run, separated by commas; default: all.
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    experiments: Vec<Experiment>,
    /// Also drain this host. This moves the machines of every guest on it.
    #[arg(long, value_name = "HOST", required_if_eq("experiments", "drain"))]
    drain: Option<String>,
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
        let mut all = <Experiment as clap::ValueEnum>::value_variants().to_vec();
        all.retain(|experiment| match experiment {
            Experiment::Drain => self.drain.is_some(),
            _ => self.experiments.is_empty() || self.experiments.contains(experiment),
        });
        all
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
    let (client, _) = connection.open().await?;
    if let Some(host) = &options.drain {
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
        () = Box::pin(run_steps(&guest, options, &mut report)) => false,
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
        step.message = format!("{}. Run: {}", step.message, guest.cleanup_command());
    }
    report.add(step);
    options.output.print(&report, Report::text)?;
    ensure!(!interrupted, "the game day was interrupted");
    ensure!(report.passed, "the game day failed");
    Ok(())
}

/// Stops once the guest is broken, because later results would mean nothing.
async fn run_steps(guest: &Guest, options: &Options, report: &mut Report) {
    report.add(
        timed(
            guest,
            "create",
            options.setup_timeout,
            guest.wait_until_created(),
        )
        .await,
    );
    for experiment in options.selected() {
        if !report.passed && guest.ensure_healthy().await.is_err() {
            return;
        }
        let step = Box::pin(run_experiment(guest, experiment, options, report)).await;
        report.add(step.unwrap_or_else(|error| {
            Step::new(experiment.name(), Verdict::Failed, format!("{error:#}"))
        }));
    }
}

async fn run_experiment(
    guest: &Guest,
    experiment: Experiment,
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
    let mut users = None;
    if report.application_skipped.is_none() {
        match Box::pin(application::probe(guest)).await {
            Ok(prober) => users = Some(prober),
            Err(error) => {
                report.application_skipped =
                    Some(format!("from {} on: {error:#}", experiment.name()));
            }
        }
    }
    let prober = Prober::start(guest.config().await?);
    let work = async {
        let message = Box::pin(experiment.run(guest, &status, options)).await?;
        guest.until(async || guest.ensure_healthy().await).await?;
        Ok(message)
    };
    let mut step = timed(guest, experiment.name(), options.timeout, work).await;
    let has_recovered = step.result == Verdict::Passed;
    // Also after a timeout, so that the host is not held during later experiments.
    guest.end_drain().await?;
    let outcome = prober.stop().await?;
    let limit = experiment.keeps_api(&status).then_some(options.max_outage);
    step.record_requests(
        outcome.since(Duration::ZERO),
        outcome.longest_outage(),
        limit,
    );
    if let Some(users) = users {
        step.record_connections(&users.stop().await?);
    }
    // A restore is meant to drop writes. It checks one from before its backup and one from after.
    if has_recovered && experiment != Experiment::Restore {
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
