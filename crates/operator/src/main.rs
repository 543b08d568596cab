//! The operator binary.

use std::process::{ExitCode, Termination};

use clap::Parser;
use guestcluster_operator::controllers::backup::subcommands;
use guestcluster_operator::startup::args::{Args, LogFormat};
use guestcluster_operator::startup::run;
use guestcluster_runtime::telemetry::{self, Format};
use tracing::error;

/// With large caches, glibc's allocator takes a third of an idle operator's CPU.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The operator is I/O-bound.
const THREADS: usize = 2;

fn main() -> ExitCode {
    match start(Args::parse()) {
        Ok(code) => code,
        Err(error) => {
            error!(error = format!("{error:#}"), "operator failed");
            // Logs may not be set up yet.
            eprintln!("guestcluster-operator: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(command) = args.command {
        return Ok(subcommands::run(command));
    }
    let format = match args.log_format {
        LogFormat::Json => Format::Json,
        LogFormat::Text => Format::Text,
    };
    // kube_client logs every failed guest connection, and undecodable bodies, which may be Secrets.
    // Both are also returned as errors.
    telemetry::init(&format!("{},kube_client=off", args.log_level), format)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(THREADS)
        .enable_all()
        .build()?;
    let cause = runtime.block_on(run(args))?;
    Ok(cause.report())
}
