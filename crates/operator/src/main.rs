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

/// rustls offers P-384 first, with which ring would take a third of an idle operator's CPU.
#[expect(deprecated, reason = "so is every way to use ring in rustls 0.23")]
fn prefer_x25519() -> anyhow::Result<()> {
    let mut provider = rustls::crypto::ring::default_provider();
    let groups = &mut provider.kx_groups;
    groups.sort_by_key(|group| group.name() != rustls::NamedGroup::X25519);
    provider
        .install_default()
        .map_err(|_| anyhow::anyhow!("rustls has a provider already"))
}

fn start(args: Args) -> anyhow::Result<ExitCode> {
    prefer_x25519()?;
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
