//! `kubectl guestcluster completion`: completion for shells, and kubectl's protocol for plugins.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use clap::{Arg, Args, Command, ValueHint};
use clap_complete::Shell;
use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::spec::GuestCluster;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ApiResource, DynamicObject};
use kube::{Api, ResourceExt};

use crate::connection::{Connection, forbid_prompts, list};
use crate::output;

const KUBECTL_SCRIPT: &str = "#!/bin/sh\nexec kubectl-guestcluster completion kubectl -- \"$@\"\n";
/// Cobra's directives, which end the output.
const COMPLETE_FILES: &str = ":0\n";
const NO_FILES: &str = ":4\n";
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Print a completion script.
///
/// To complete `kubectl guestcluster` in any shell, save the script for `kubectl` as an executable
/// named kubectl_complete-guestcluster on your PATH. The others complete `kubectl-guestcluster`.
#[derive(Args)]
pub struct Options {
    /// What runs the script.
    #[arg(value_parser = ["kubectl", "bash", "zsh", "fish", "powershell"])]
    shell: String,
    /// The command line to complete.
    #[arg(last = true, hide = true)]
    words: Vec<String>,
}

/// Runs the subcommand.
pub async fn run(mut root: Command, options: &Options) -> Result<()> {
    if let Ok(shell) = options.shell.parse::<Shell>() {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut root, "kubectl-guestcluster", &mut script);
        // For bash, clap_complete spells a hyphenated binary name in two ways that never match.
        let script = String::from_utf8(script)?.replace("kubectl__subcmd__", "kubectl__");
        return output::write(&script);
    }
    let Some((partial, words)) = options.words.split_last() else {
        return output::write(KUBECTL_SCRIPT);
    };
    root.build();
    output::write(&Line::parse(&root, words).complete(partial).await)
}

/// The words before the cursor.
struct Line<'a> {
    command: &'a Command,
    /// Values of flags, by ID.
    values: BTreeMap<&'a str, Vec<&'a str>>,
    positionals: usize,
    /// The flag whose value comes next.
    open_flag: Option<&'a Arg>,
}

impl<'a> Line<'a> {
    fn parse(command: &'a Command, words: &'a [String]) -> Self {
        let mut line = Self {
            command,
            values: BTreeMap::new(),
            positionals: 0,
            open_flag: None,
        };
        for word in words {
            if let Some((flag, value)) = line.flag_value(word) {
                line.values
                    .entry(flag.get_id().as_str())
                    .or_default()
                    .push(value);
                line.open_flag = None;
            } else if word.starts_with('-') {
                line.open_flag = line
                    .flag(word)
                    .filter(|flag| flag.get_action().takes_values());
            } else if let Some(command) = line.command.find_subcommand(word) {
                line.command = command;
            } else {
                line.positionals += 1;
            }
        }
        line
    }

    fn flag(&self, word: &str) -> Option<&'a Arg> {
        self.command
            .get_arguments()
            .find(|flag| spellings(flag).any(|name| name == word))
    }

    /// Recognizes the value in `--flag value` and `--flag=value`.
    fn flag_value<'w>(&self, word: &'w str) -> Option<(&'a Arg, &'w str)> {
        let joined = || {
            word.split_once('=')
                .and_then(|(name, value)| Some((self.flag(name)?, value)))
        };
        self.open_flag.map(|flag| (flag, word)).or_else(joined)
    }

    async fn complete(&self, partial: &str) -> String {
        let is_flag = partial.starts_with('-');
        let positional = self
            .command
            .get_positionals()
            .nth(self.positionals)
            .filter(|_| !is_flag);
        let (prefix, candidates) = match self.flag_value(partial).or(positional.zip(Some(partial)))
        {
            Some((arg, _)) if arg.get_value_hint() == ValueHint::AnyPath => {
                return COMPLETE_FILES.to_owned();
            }
            Some((arg, prefix)) => {
                // An error would garble the prompt.
                let found = tokio::time::timeout(LOOKUP_TIMEOUT, self.values_of(arg)).await;
                (prefix, found.ok().and_then(Result::ok).unwrap_or_default())
            }
            None if is_flag => {
                let flags = self
                    .command
                    .get_arguments()
                    .filter(|flag| !flag.is_hide_set());
                (
                    partial,
                    flags
                        .flat_map(|flag| {
                            spellings(flag).map(|name| described(&name, flag.get_help()))
                        })
                        .collect(),
                )
            }
            None => (
                partial,
                self.command
                    .get_subcommands()
                    .map(|command| described(command.get_name(), command.get_about()))
                    .collect(),
            ),
        };
        let matching = candidates
            .iter()
            .filter(|candidate| candidate.starts_with(prefix));
        matching
            .flat_map(|candidate| [candidate.as_str(), "\n"])
            .chain([NO_FILES])
            .collect()
    }

    async fn values_of(&self, arg: &Arg) -> Result<Vec<String>> {
        let value = |id: &str| self.values.get(id)?.last().copied();
        let groups = self.values.get("as_group").into_iter().flatten();
        let connection = Connection {
            kubeconfig: value("kubeconfig").map(Into::into),
            context: value("context").map(Into::into),
            as_user: value("as_user").map(Into::into),
            as_group: groups.map(|group| (*group).to_owned()).collect(),
            ..Connection::default()
        };
        let (resource, is_namespaced) = match arg.get_id().as_str() {
            "context" => {
                return Ok(connection
                    .read()
                    .await?
                    .contexts
                    .iter()
                    .map(|context| context.name.clone())
                    .collect());
            }
            "namespace" | "to_namespace" => (ApiResource::erase::<Namespace>(&()), false),
            "class" => (ApiResource::erase::<GuestClusterClass>(&()), false),
            "backup" => (ApiResource::erase::<GuestClusterBackup>(&()), true),
            "name" | "cluster" if arg.is_positional() && self.command.get_name() != "adopt" => {
                (ApiResource::erase::<GuestCluster>(&()), true)
            }
            _ => {
                return Ok(arg
                    .get_possible_values()
                    .iter()
                    .map(|value| value.get_name().to_owned())
                    .collect());
            }
        };
        forbid_prompts();
        let (client, namespace) = connection.open().await?;
        let api: Api<DynamicObject> = if is_namespaced {
            Api::namespaced_with(client, value("namespace").unwrap_or(&namespace), &resource)
        } else {
            Api::all_with(client, &resource)
        };
        Ok(list(api, None)
            .await?
            .iter()
            .map(ResourceExt::name_any)
            .collect())
    }
}

fn spellings(flag: &Arg) -> impl Iterator<Item = String> {
    let long = flag.get_long().map(|name| format!("--{name}"));
    long.into_iter()
        .chain(flag.get_short().map(|name| format!("-{name}")))
}

fn described(name: &str, help: Option<&impl ToString>) -> String {
    format!("{name}\t{}", help.map_or_default(ToString::to_string))
}
