//! `kubectl guestcluster rotate`: requests the next step of a rotation, and shows its progress.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::operations::Activity;
use guestcluster_api::spec::{Rotation, RotationStep};
use guestcluster_planner::model::resolved::ResolvedGuest;
use serde_json::json;

use crate::adopt::execute::prompt;
use crate::connection::Connection;
use crate::follow::{Guest, Target, condition};
use crate::plan::cost;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Enough for the operator to observe an edit.
const SHORT_WAIT: Duration = Duration::from_secs(30);

const TRUST: &str =
    "Step 1 of 3, Trust: the guest also accepts new CAs and keys. The control plane is replaced.";
const SIGN: &str =
    "Step 2 of 3, Sign: everything is issued with the new CAs and keys. All machines are replaced.
The old credentials keep working.";
const DROP: &str = "Step 3 of 3, Drop: the old CAs and keys are refused. All machines are replaced. This cannot be undone.
First make sure that, since the end of step 2:
  - every user and program has fetched the kubeconfig again
  - certificates from the guest's CSR API were issued again
  - service account tokens that are stored in Secrets or outside the guest were issued again
  - outside copies of the CA and of the token keys (JWKS) were updated";
const CANCEL: &str =
    "The guest returns to its old CAs and keys, and machines that have the new ones are replaced.
Credentials that were issued since step 2 began stop working.";

/// Rotate a guest's CAs, service account key and encryption key, one step for each call.
///
/// The steps are Trust, Sign and Drop. Each replaces machines while the guest keeps serving. If one
/// is in progress, the command only shows it. Interrupting the command does not stop it.
#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    target: Target,
    /// Return to the old CAs and keys. Not possible after Drop.
    #[arg(long)]
    cancel: bool,
    /// Print the next step and its edit, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation.
    #[arg(short, long)]
    yes: bool,
}

impl Options {
    /// Scripts rely on `--no-wait` and `--dry-run` to return, even while the operator is down.
    fn may_wait(&self, elapsed: Duration) -> bool {
        elapsed < SHORT_WAIT || !(self.target.no_wait || self.dry_run)
    }
}

pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let guest = open(connection, options).await?;
    if let Some((rotation, text)) = next(&guest.cluster, options.cancel)? {
        let patch = json!({ "spec": { "credentials": { "rotation": rotation } } });
        if options.dry_run {
            cost::show_patch(&guest.client, &guest.cluster, &patch, true).await?;
            eprintln!("{text}");
            println!("{patch:#}");
            return Ok(());
        }
        let confirm = || {
            if !options.yes {
                return prompt(text);
            }
            println!("{text}");
            Ok(())
        };
        guest.patch(patch, confirm).await?;
    }
    ensure!(
        !options.dry_run,
        "a step is in progress: omit --dry-run to follow it"
    );
    let waits = Reason::AwaitingRotationStep.as_str();
    guest
        .follow(ConditionType::CredentialsUpToDate, |c| {
            c.status == "True" || c.reason == waits
        })
        .await
}

/// Returns the guest once its status shows whether a step is in progress.
async fn open(connection: &Connection, options: &Options) -> Result<Guest> {
    let (mut shown, mut was_due) = (String::new(), None);
    let mut waited = Duration::ZERO;
    loop {
        let guest = options.target.open(connection).await?;
        if options.cancel {
            return Ok(guest);
        }
        crate::guests::ensure_runs(&guest.cluster, Activity::Rotation)?;
        let Some(cause) = unknown_because(&guest.cluster) else {
            let skips_prompt = options.yes && !options.dry_run;
            ensure!(
                !(skips_prompt && was_due == Some(false) && awaits_drop(&guest.cluster)),
                "Sign may have ended only now, so Drop was not started: update the guest's clients, \
                 then run this again"
            );
            return Ok(guest);
        };
        ensure!(options.may_wait(waited), "no step was started: {cause}");
        was_due.get_or_insert_with(|| awaits_drop(&guest.cluster));
        if cause != shown {
            eprintln!("Before the next step: {cause}");
            cause.clone_into(&mut shown);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        waited += POLL_INTERVAL;
    }
}

/// Returns whether status shows that Sign has ended. An earlier call may only mean to follow it.
fn awaits_drop(cluster: &ResolvedGuest) -> bool {
    condition(cluster, ConditionType::CredentialsUpToDate)
        .is_some_and(|c| c.reason == Reason::AwaitingRotationStep.as_str())
        && matches!(next(cluster, false), Ok(Some((Some(rotation), _))) if rotation.step == RotationStep::Drop)
}

/// An unobserved edit or a revocation hides the state of the rotation.
fn unknown_because(cluster: &ResolvedGuest) -> Option<&str> {
    let status = cluster.status.as_ref()?;
    // A guest without keys gets an error instead.
    status.credentials.as_ref()?;
    if status.observed_generation != cluster.metadata.generation {
        return Some("Waiting for the operator");
    }
    let own = [Reason::Rotating, Reason::AwaitingRotationStep].map(Reason::as_str);
    condition(cluster, ConditionType::CredentialsUpToDate)
        .filter(|c| c.status != "True" && !own.contains(&&*c.reason))
        .map(|c| &*c.message)
}

/// Returns the next value of `spec.credentials.rotation` and what it does, unless a step is in progress.
fn next(cluster: &ResolvedGuest, cancel: bool) -> Result<Option<(Option<Rotation>, &'static str)>> {
    let status = cluster
        .status
        .as_ref()
        .and_then(|status| status.credentials.as_ref());
    let status =
        status.context("the guest has no keys yet, or the operator is too old to rotate them")?;
    let requested = cluster.running.credentials.rotation;
    if cancel {
        let is_ahead = requested.is_some_and(|rotation| rotation.generation > status.generation);
        ensure!(
            status.also_trusted.is_some() || is_ahead,
            "there is no rotation that can be cancelled"
        );
        return Ok(Some((None, CANCEL)));
    }
    let is_busy = condition(cluster, ConditionType::CredentialsUpToDate)
        .is_some_and(|c| c.reason == Reason::Rotating.as_str());
    let (generation, step, text) = match status.also_trusted {
        _ if is_busy => return Ok(None),
        None => (status.generation + 1, RotationStep::Trust, TRUST),
        Some(other) if other > status.generation => (other, RotationStep::Sign, SIGN),
        Some(_) => (status.generation, RotationStep::Drop, DROP),
    };
    Ok(Some((Some(Rotation::new(generation, step)), text)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use guestcluster_api::spec::GuestCluster;

    /// A guest of generation 2 that has been asked to trust new keys.
    fn guest(observed: i64, reason: &str) -> GuestCluster {
        let mut cluster =
            GuestCluster::new("a", guestcluster_api::spec::GuestClusterSpec::default());
        cluster.metadata.generation = Some(2);
        let status = json!({
            "observedGeneration": observed,
            "credentials": { "generation": 1, "alsoTrusted": 2 },
            "conditions": [{
                "type": "CredentialsUpToDate", "status": "False", "reason": reason,
                "message": reason, "lastTransitionTime": "2026-01-01T00:00:00Z",
            }],
        });
        cluster.status = serde_json::from_value(status).unwrap();
        cluster
    }

    #[test]
    fn another_edit_delays_the_step_but_does_not_replace_it() {
        for (observed, reason, wait) in [
            (1, "AwaitingRotationStep", Some("Waiting for the operator")),
            (2, "Revoking", Some("Revoking")),
            (2, "Pending", Some("Pending")),
            (2, "AwaitingRotationStep", None),
        ] {
            let cluster = guest(observed, reason);
            assert_eq!(unknown_because(&cluster.clone().into()), wait);
            let sign = Rotation::new(2, RotationStep::Sign);
            assert_eq!(
                next(&cluster.clone().into(), false).unwrap(),
                Some((Some(sign), SIGN))
            );
        }
    }

    #[test]
    fn drop_is_due_only_once_status_shows_the_end_of_sign() {
        assert!(!awaits_drop(&guest(1, "AwaitingRotationStep").into()));
        for (reason, is_due) in [
            ("Rotating", false),
            ("Revoking", false),
            ("Pending", false),
            ("AwaitingRotationStep", true),
        ] {
            let mut cluster = guest(1, reason);
            cluster.status.as_mut().unwrap().credentials =
                serde_json::from_value(json!({ "generation": 2, "alsoTrusted": 1 })).unwrap();
            assert_eq!(awaits_drop(&cluster.clone().into()), is_due, "{reason}");
        }
    }

    #[test]
    fn no_wait_and_dry_run_give_up() {
        use clap::FromArgMatches as _;
        for (flag, waits) in [("--yes", true), ("--no-wait", false), ("--dry-run", false)] {
            let command = Options::augment_args(clap::Command::new("rotate"));
            let matches = command.try_get_matches_from(["rotate", "a", flag]).unwrap();
            let options = Options::from_arg_matches(&matches).unwrap();
            assert!(options.may_wait(POLL_INTERVAL));
            assert_eq!(options.may_wait(SHORT_WAIT), waits, "{flag}");
        }
    }

    #[test]
    fn a_step_in_progress_is_only_followed() {
        let cluster = guest(2, "Rotating");
        assert_eq!(unknown_because(&cluster.clone().into()), None);
        assert_eq!(next(&cluster.clone().into(), false).unwrap(), None);
    }
}
