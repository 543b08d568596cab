//! Parses the bootstrap scripts' output from the serial console.
//!
//! The console is the only source of information about a machine that never joined. [`PREFIX`]
//! separates the scripts' lines from those of the kernel and systemd.

use guestcluster_api::quoted::{quote, unquote};

/// Prefix of every line that the scripts log.
pub const PREFIX: &str = "guestcluster: ";

const STARTED: &str = " started";
const SUCCEEDED: &str = "bootstrap succeeded";
const RESTARTED: &str = "machine restarted";
const FAILED: &str = "bootstrap failed: ";
const WARNING: &str = "warning: ";
const IMAGE_VERSION: &str = "the image contains Kubernetes ";
const INTERRUPTED: &str = "the first boot was interrupted";
const EXITED: &str = " exited: ";
const OUTPUT: &str = "| ";
const WAITING: &str = "waiting: ";
pub(crate) const RESTORE_STEP: &str = "etcd restore";

/// Bootstrap state according to the console log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Boot {
    /// The scripts have logged nothing.
    Silent,
    /// A step is in progress, for example `kubeadm init`.
    Running {
        /// The current step.
        step: String,
    },
    /// The machine has joined.
    Succeeded,
    /// The machine had already joined and has rebooted.
    Restarted,
    /// Bootstrap failed permanently.
    Failed {
        /// The failed step, or the cause.
        step: String,
        /// The last lines of kubeadm's output, without secrets; empty if it was not kubeadm.
        output: Vec<String>,
    },
}

impl Boot {
    /// Returns the image's Kubernetes version if it caused the failure.
    pub fn mismatched_version(&self) -> Option<&str> {
        let Self::Failed { step, .. } = self else {
            return None;
        };
        step.strip_prefix(IMAGE_VERSION)
    }

    /// Returns whether bootstrap failed only because the machine restarted.
    pub fn was_interrupted(&self) -> bool {
        matches!(self, Self::Failed { step, .. } if step == INTERRUPTED)
    }

    /// Returns whether the machine is in the step that needs a restore's snapshot server.
    pub fn is_restoring(&self) -> bool {
        matches!(self, Self::Running { step } if step == RESTORE_STEP)
    }
}

/// Quotes all of a console line that is not the scripts' own text.
pub fn mark_line(line: &str) -> String {
    let Some(message) = line.strip_prefix(PREFIX) else {
        return quote(line);
    };
    if let Some(output) = message.strip_prefix(OUTPUT) {
        return format!("{PREFIX}{OUTPUT}{}", quote(output));
    }
    let kind = [FAILED, WARNING, WAITING]
        .into_iter()
        .find(|kind| message.starts_with(kind));
    let (kind, text) = message.split_at(kind.map_or(0, str::len));
    format!("{PREFIX}{kind}{}", mark_cause(text))
}

/// Restores a line of output that [`mark_line`] has quoted, so that it can be judged by its content.
pub fn unmark_line(line: &str) -> Option<String> {
    let output = line
        .strip_prefix(PREFIX)
        .and_then(|message| message.strip_prefix(OUTPUT));
    let output = output.unwrap_or(line);
    let (content, rest) = unquote(output)?;
    Some(format!("{}{content}{rest}", line.strip_suffix(output)?))
}

/// Quotes the output in a warning, a wait or a failed step. The scripts put it after a colon.
pub fn mark_cause(text: &str) -> String {
    match text.split_once(": ") {
        Some((own, output)) => format!("{own}: {}", quote(output)),
        None => text.to_owned(),
    }
}

/// Extracts the warning from a console line, if any.
pub fn warning(line: &str) -> Option<&str> {
    line.split_once(PREFIX)?.1.strip_prefix(WARNING)
}

/// Returns why a machine has not started to join, if that is the last thing that it said.
pub fn wait_cause(lines: &[String]) -> Option<&str> {
    lines.last()?.split_once(PREFIX)?.1.strip_prefix(WAITING)
}

/// Returns the latest report of a Kubernetes component that exited while kubeadm was running.
pub fn exited_component(lines: &[String]) -> Option<&str> {
    let is_exit = |text: &&str| {
        text.split_once(EXITED)
            .is_some_and(|(component, _)| !component.contains(' '))
    };
    lines
        .iter()
        .rev()
        .filter_map(|line| warning(line))
        .find(is_exit)
}

/// Returns the warnings about node settings, which still apply after the machine has joined.
pub fn settings_warning(lines: &[String]) -> Option<String> {
    // The guest controls its console, and the result is stored for each machine.
    const MAX_CHARS: usize = 300;
    let lasts = |text: &&str| {
        text.starts_with("postKubeadmCommands") || text.starts_with("registryMirrors")
    };
    let all: Vec<&str> = lines
        .iter()
        .filter_map(|line| warning(line))
        .filter(lasts)
        .collect();
    (!all.is_empty()).then(|| all.join("; ").chars().take(MAX_CHARS).collect())
}

/// Returns the scripts' last lines, or the tail of the log if they never ran. A plain tail would
/// miss them, because cloud-init and systemd keep logging.
pub fn excerpt(log: &str) -> Vec<String> {
    const MAX_LINES: usize = 30;
    let mut lines: Vec<&str> = log
        .lines()
        .filter_map(|line| line.get(line.find(PREFIX)?..))
        .collect();
    if lines.is_empty() {
        lines.extend(log.lines());
    }
    let last = lines.iter().skip(lines.len().saturating_sub(MAX_LINES));
    last.map(|line| line.trim_end().to_owned()).collect()
}

/// Parses a console log or its tail. The last status line wins.
pub fn read(log: &str) -> Boot {
    let mut boot = Boot::Silent;
    let mut output = Vec::new();
    for line in log.lines() {
        // A kernel message may precede ours on the same line.
        let Some((_, message)) = line.split_once(PREFIX) else {
            continue;
        };
        let message = message.trim_end();
        if let Some(line) = message.strip_prefix(OUTPUT) {
            output.push(line.to_owned());
        } else if let Some(step) = message.strip_prefix(FAILED) {
            boot = Boot::Failed {
                step: step.to_owned(),
                output: std::mem::take(&mut output),
            };
        } else if message == SUCCEEDED {
            boot = Boot::Succeeded;
        } else if message == RESTARTED {
            boot = Boot::Restarted;
        } else if let Some(step) = message.strip_suffix(STARTED) {
            boot = Boot::Running {
                step: step.to_owned(),
            };
        }
    }
    boot
}
