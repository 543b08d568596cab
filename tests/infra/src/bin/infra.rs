//! Internal binary of the local infrastructure, started by `cargo xtask infra`.

use std::io::IsTerminal;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use guestcluster_infra::{kubelet, runner};
use tracing_subscriber::EnvFilter;

/// Internal binary of the local infrastructure. Use `cargo xtask infra` instead.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Run as PID 1 of the runner's PID namespace.
    Init {
        /// Name of the infrastructure.
        name: String,
    },
    /// Start the runner.
    Run {
        /// Name of the infrastructure.
        name: String,
    },
    /// Enter a Pod's namespaces and exec a container's command.
    Container {
        /// Path to the container configuration.
        config: PathBuf,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // kube logs every refused connection as an error, and tests cause outages on purpose.
    let filter = EnvFilter::try_from_default_env()
        .unwrap_or_else(|_| EnvFilter::new("warn,kube_client=off,guestcluster_infra=info"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .init();
    match run(arguments.role) {
        Ok(code) => code,
        Err(error) => {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(role: Role) -> anyhow::Result<ExitCode> {
    match role {
        Role::Init { name } => runner::init(&name),
        Role::Run { name } => runner::run(&name).map(|()| ExitCode::SUCCESS),
        Role::Container { config } => match kubelet::container::exec(&config)? {},
    }
}
