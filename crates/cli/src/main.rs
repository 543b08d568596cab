//! The `kubectl guestcluster` plugin, with one module per subcommand.

mod adopt;
mod backup;
mod bundle;
mod capacity;
mod check;
mod columns;
mod completion;
mod conditions;
mod connection;
mod contract;
mod create;
mod describe;
mod export;
mod follow;
mod gameday;
mod guests;
mod hibernate;
mod history;
mod kubeconfig;
mod list;
mod machine;
mod manifests;
mod map;
mod output;
mod plan;
mod progress;
#[cfg(test)]
mod reference;
mod releases;
mod restore;
mod rotate;
mod shape;
mod signals;
mod undo;
mod undrain;
mod yaml;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use guestcluster_api::requests::Request;

use connection::Connection;

#[derive(Parser)]
#[command(
    name = "kubectl-guestcluster",
    bin_name = "kubectl guestcluster",
    version,
    about
)]
struct Arguments {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Adopt(adopt::Options),
    Backup(backup::Options),
    Bundle(bundle::Options),
    Capacity(capacity::Options),
    Check(Box<check::Options>),
    Completion(completion::Options),
    Create(Box<create::Options>),
    Describe(describe::Options),
    Export(export::Options),
    Gameday(gameday::Options),
    Hibernate(hibernate::Hibernate),
    History(history::Options),
    Kubeconfig(kubeconfig::Options),
    List(list::Options),
    Map(map::Options),
    Plan(plan::Options),
    /// Replace one machine with a new one, and delete its disks.
    ///
    /// Its Node is drained, within quorum and the pool's rollout limits. Interrupting the command does
    /// not stop it.
    Replace(machine::Options),
    /// Restart one machine, and keep its disks.
    ///
    /// Its Node is drained, within quorum and the workers' budget. Interrupting the command does not
    /// stop it.
    Restart(machine::Options),
    Restore(Box<restore::Options>),
    Resume(hibernate::Resume),
    Rotate(rotate::Options),
    Undo(undo::Options),
    Undrain(undrain::Options),
    Contract(contract::Options),
}

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) if error.use_stderr() => {
            let _ = error.print();
            return usage_error_code();
        }
        Err(help) => help.exit(),
    };
    run(&arguments).unwrap_or_else(|error| {
        eprintln!("error: {}", output::describe(&error));
        match arguments.command {
            Command::Plan(_) => plan::Exit::Error.into(),
            _ => ExitCode::FAILURE,
        }
    })
}

/// kubectl exits with 1. Older subcommands keep clap's 2, which is also `plan`'s code for errors.
fn usage_error_code() -> ExitCode {
    let matches = Arguments::command()
        .ignore_errors(true)
        .try_get_matches()
        .unwrap_or_default();
    match matches.subcommand_name() {
        None | Some("adopt" | "backup" | "check" | "export" | "map" | "plan" | "restore") => {
            2.into()
        }
        Some(_) => ExitCode::FAILURE,
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<ExitCode> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        match &arguments.command {
            Command::Adopt(options) => adopt::run(&arguments.connection, options).await,
            Command::Backup(options) => backup::run(&arguments.connection, options).await,
            Command::Capacity(options) => {
                Box::pin(capacity::run(&arguments.connection, options)).await
            }
            Command::Bundle(options) => Box::pin(bundle::run(&arguments.connection, options)).await,
            Command::Check(options) => Box::pin(check::run(&arguments.connection, options)).await,
            Command::Completion(options) => completion::run(Arguments::command(), options).await,
            Command::Create(options) => create::run(&arguments.connection, options).await,
            Command::Describe(options) => describe::run(&arguments.connection, options).await,
            Command::Export(options) => export::run(&arguments.connection, options).await,
            Command::Gameday(options) => {
                Box::pin(gameday::run(&arguments.connection, options)).await
            }
            Command::Plan(options) => {
                return Box::pin(plan::run(&arguments.connection, options)).await;
            }
            Command::Restore(options) => {
                Box::pin(restore::run(&arguments.connection, options)).await
            }
            Command::Kubeconfig(options) => kubeconfig::run(&arguments.connection, options).await,
            Command::Hibernate(options) => options.run(&arguments.connection).await,
            Command::Replace(options) => {
                machine::run(&arguments.connection, options, Request::Replace).await
            }
            Command::Restart(options) => {
                machine::run(&arguments.connection, options, Request::Restart).await
            }
            Command::Resume(options) => options.run(&arguments.connection).await,
            Command::Rotate(options) => rotate::run(&arguments.connection, options).await,
            Command::Contract(options) => contract::run(&arguments.connection, options).await,
            Command::History(options) => history::run(&arguments.connection, options).await,
            Command::Undo(options) => Box::pin(undo::run(&arguments.connection, options)).await,
            Command::Undrain(options) => undrain::run(&arguments.connection, options).await,
            Command::List(options) => list::run(&arguments.connection, options).await,
            Command::Map(options) => map::run(&arguments.connection, options).await,
        }?;
        Ok(ExitCode::SUCCESS)
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn clap_definition_is_valid() {
        Arguments::command().debug_assert();
    }
}
