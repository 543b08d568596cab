//! Executes an adoption one step at a time, re-reading the cluster after each.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use guestcluster_api::spec::GuestCluster;
use guestcluster_cluster_api::adopt::observed::{Kind, Object, Observed};
use guestcluster_cluster_api::adopt::plan::{Goal, Step};
use guestcluster_cluster_api::adopt::{
    Change, Next, Phase, Write, adopt, current_phase, next, vmi_uids,
};
use guestcluster_planner::model::observed::Probe;
use guestcluster_runtime::clock::monotonic;
use kube::api::{
    DeleteParams, DynamicObject, Patch, PatchParams, PostParams, Preconditions, PropagationPolicy,
};
use kube::{Api, Client};
use serde_json::{Value, json};

use super::{not_found_message, read, text};
use crate::connection::is_forbidden;
use crate::output::warn;
use crate::plan::cost;
use crate::plan::dry_run::{self, Validation};

const FIELD_MANAGER: &str = "kubectl-guestcluster";
/// How long a change waits for other controllers.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// A step that repeats this often is being reverted by another controller.
const MAX_STEP_RETRIES: u32 = 12;

/// Executes the adoption of one Cluster.
pub struct Executor<'a> {
    pub client: &'a Client,
    pub namespace: &'a str,
    pub name: &'a str,
    /// Asks the user, and fails unless they confirm.
    pub confirm: fn(&str) -> anyhow::Result<()>,
}

impl Executor<'_> {
    /// Runs steps until the goal is reached. Safe to interrupt and resume.
    pub async fn run(&self, goal: Goal) -> anyhow::Result<()> {
        let mut observed = self.read().await?;
        let running = vmi_uids(&observed);
        let (mut last_step, mut retries) = (String::new(), 0);
        while let Some(step) = self.next(&observed, goal).await? {
            if last_step.is_empty() {
                self.preflight(&observed, goal).await?;
            }
            retries = if step.title == last_step {
                retries + 1
            } else {
                0
            };
            if retries == 0 {
                println!("{}", step.title);
            }
            if retries == MAX_STEP_RETRIES {
                bail!(
                    "{}: the change keeps being reverted: check for a GitOps tool or another controller",
                    step.title
                );
            }
            if step.undo.is_none() {
                ensure_no_restarts(&running, &observed)?;
            }
            self.run_step(&step, &observed).await?;
            last_step.clone_from(&step.title);
            observed = self.read().await?;
        }
        println!("{}", text::outcome(&observed, goal, !last_step.is_empty()));
        Ok(())
    }

    /// Runs checks and prompts before the first write.
    async fn preflight(&self, observed: &Observed, goal: Goal) -> anyhow::Result<()> {
        match goal {
            Goal::Shadow if observed.named(Kind::GuestCluster, self.name).is_none() => {
                let adoption = adopt(observed);
                print!("{}", text::warnings(&adoption));
                if let Some(cluster) = &adoption.guest_cluster {
                    self.dry_run_create(cluster).await?;
                }
                let question = text::shared_namespace_prompt(&adoption);
                question.map_or(Ok(()), |question| (self.confirm)(&question))
            }
            Goal::TakeOver => (self.confirm)(&text::takeover_prompt(observed)),
            Goal::Shadow | Goal::Undo => Ok(()),
        }
    }

    /// Surfaces admission errors and warnings before Cluster API is paused.
    async fn dry_run_create(&self, cluster: &GuestCluster) -> anyhow::Result<()> {
        let result = dry_run::create(
            self.client,
            self.namespace,
            &json!(cluster),
            Validation::Warn,
        )
        .await;
        let proposal = result.map_err(|error| {
            let name = self.name;
            explain(error, self.namespace)
                .context(format!("cannot create GuestCluster {name} (dry run)"))
        })?;
        warn(&cost::text(self.client, None, &proposal).await);
        Ok(())
    }

    async fn read(&self) -> anyhow::Result<Observed> {
        let observed = read::observe(self.client, self.namespace, self.name).await?;
        if observed.cluster().is_none() && matches!(observed.backup, Probe::Known(None)) {
            bail!("{}", not_found_message(self.client, &observed).await);
        }
        Ok(observed)
    }

    /// Returns the next step. If `--shadow` is blocked, unpauses the Cluster so that Cluster API
    /// can fix the cause.
    async fn next(&self, observed: &Observed, goal: Goal) -> anyhow::Result<Option<Step>> {
        let reason = match next(observed, goal) {
            Ok(step) => return Ok(step),
            Err(reason) => reason,
        };
        if goal == Goal::Shadow && current_phase(observed) == Phase::Paused {
            while let Some(step) =
                next(&self.read().await?, Goal::Undo).map_err(anyhow::Error::msg)?
            {
                println!("{}", step.title);
                self.run_step(&step, observed).await?;
            }
        }
        Err(anyhow!(reason))
    }

    async fn run_step(&self, step: &Step, observed: &Observed) -> anyhow::Result<()> {
        for change in &step.changes {
            if change.is_done(observed.document(change.object()).as_ref()) {
                continue;
            }
            let done = self.apply(change).await;
            done.with_context(|| format!("{change:#}: failed"))?;
            println!("  {change:#}");
        }
        Ok(())
    }

    async fn apply(&self, change: &Change) -> anyhow::Result<()> {
        let start = monotonic();
        let api = self.api(change.object().kind);
        let name = &change.object().name;
        loop {
            let live = get(&api, name).await?;
            let waiting_for = match change.next(live.as_ref()).map_err(anyhow::Error::msg)? {
                Next::Done => break,
                Next::Wait(message) => message,
                // On a conflict, read the object again.
                Next::Write(write) => match send(&api, name, write).await {
                    Ok(()) => continue,
                    Err(kube::Error::Api(status)) if status.code == 409 => status.message.clone(),
                    Err(error) => return Err(explain(error, self.namespace)),
                },
            };
            if monotonic().saturating_duration_since(start) > CHANGE_TIMEOUT {
                bail!("timed out: {waiting_for}; fix the cause and rerun the command");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        match change.preserved_object() {
            Some(preserved) => self.ensure_not_deleted(&preserved).await,
            None => Ok(()),
        }
    }

    /// Stops the adoption if a deletion unexpectedly cascaded to `object`.
    async fn ensure_not_deleted(&self, object: &Object) -> anyhow::Result<()> {
        let live = get(&self.api(object.kind), &object.name).await?;
        let exists = live.is_some_and(|live| live["metadata"]["deletionTimestamp"].is_null());
        if !exists {
            bail!(
                "{object} is unexpectedly being deleted too: scale capk-controller-manager to 0, \
                 find what deleted it, then run --take-over or --undo"
            );
        }
        Ok(())
    }

    fn api(&self, kind: Kind) -> Api<DynamicObject> {
        let resource = read::resource(kind);
        if kind == Kind::Namespace {
            return Api::all_with(self.client.clone(), &resource);
        }
        Api::namespaced_with(self.client.clone(), self.namespace, &resource)
    }
}

async fn get(api: &Api<DynamicObject>, name: &str) -> anyhow::Result<Option<Value>> {
    let found = api.get_opt(name).await?;
    Ok(found.map(serde_json::to_value).transpose()?)
}

async fn send(api: &Api<DynamicObject>, name: &str, write: Write) -> Result<(), kube::Error> {
    match write {
        Write::Create(body) => {
            let object = serde_json::from_value(body).map_err(kube::Error::SerdeError)?;
            let params = PostParams {
                field_manager: Some(FIELD_MANAGER.to_owned()),
                ..PostParams::default()
            };
            api.create(&params, &object).await.map(drop)
        }
        Write::Patch { body, of_status } => {
            let params = PatchParams {
                field_manager: Some(FIELD_MANAGER.to_owned()),
                ..PatchParams::default()
            };
            let body = Patch::Merge(&body);
            if of_status {
                api.patch_status(name, &params, &body).await.map(drop)
            } else {
                api.patch(name, &params, &body).await.map(drop)
            }
        }
        Write::Delete { uid, orphans } => {
            let policy = if orphans {
                PropagationPolicy::Orphan
            } else {
                PropagationPolicy::Background
            };
            let params = DeleteParams {
                propagation_policy: Some(policy),
                preconditions: Some(Preconditions {
                    uid: Some(uid),
                    resource_version: None,
                }),
                ..DeleteParams::default()
            };
            api.delete(name, &params).await.map(drop)
        }
    }
}

/// Adds the next step to a write error.
fn explain(error: kube::Error, namespace: &str) -> anyhow::Error {
    let message = if is_forbidden(&error) {
        format!(
            "write forbidden in namespace {namespace}: request RBAC permission and rerun the \
             command, or revert with --undo"
        )
    } else {
        "write failed: fix the cause and rerun the command, or revert with --undo".to_owned()
    };
    anyhow!(error).context(message)
}

/// Fails if a VMI's UID has changed since the command started.
fn ensure_no_restarts(
    before: &BTreeMap<String, String>,
    observed: &Observed,
) -> anyhow::Result<()> {
    let now = vmi_uids(observed);
    let mut restarted = before
        .iter()
        .filter(|(name, uid)| now.get(*name) != Some(uid));
    if let Some((name, _)) = restarted.next() {
        bail!(
            "machine {name} restarted during this command: wait until its Node is Ready, then \
             rerun the command"
        );
    }
    println!(
        "No machine has restarted: {} VMI UIDs are unchanged",
        now.len()
    );
    Ok(())
}

/// Asks for confirmation on the terminal.
pub fn prompt(question: &str) -> anyhow::Result<()> {
    println!("{question}");
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation because stdin is not a terminal: pass --yes");
    }
    print!("Continue? [y/N] ");
    std::io::stdout().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    if !["y", "yes"].contains(&&*answer.trim().to_lowercase()) {
        bail!("aborted; nothing was changed");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;
    use crate::adopt::tests::fixture;
    use crate::connection::fake;

    #[tokio::test]
    async fn dry_runs_guest_cluster_before_writing() {
        let reason = json!({ "message": "no such class", "reason": "Invalid", "code": 422 });
        let (client, requests) =
            fake::client(move |_| (StatusCode::UNPROCESSABLE_ENTITY, reason.clone()));
        let executor = Executor {
            client: &client,
            namespace: "tenant-a",
            name: "prod",
            confirm: |question| bail!("{question}"),
        };
        let error = executor
            .preflight(&fixture::healthy_cluster(), Goal::Shadow)
            .await;
        let error = format!("{:#}", error.unwrap_err());
        assert!(error.contains("no such class"), "{error}");
        assert!(error.contains("--undo"), "{error}");
        let requests = requests.lock().unwrap();
        assert_eq!(requests.len(), 1);
        assert!(
            requests[0].starts_with("POST /apis/guestcluster.dev/"),
            "{requests:?}"
        );
        assert!(requests[0].contains("dryRun=All"), "{requests:?}");
    }

    #[tokio::test]
    async fn prompts_if_namespace_is_shared() {
        let mut observed = fixture::healthy_cluster();
        fixture::all(&mut observed, Kind::Cluster).push(json!({ "metadata": { "name": "dev" } }));
        let (client, requests) =
            fake::client(|_| (StatusCode::CREATED, json!({ "metadata": {}, "spec": {} })));
        let executor = Executor {
            client: &client,
            namespace: "tenant-a",
            name: "prod",
            confirm: |question| bail!("{question}"),
        };
        let error = executor
            .preflight(&observed, Goal::Shadow)
            .await
            .unwrap_err();
        let error = error.to_string();
        assert!(error.contains("contains Cluster dev"), "{error}");
        let requests = requests.lock().unwrap();
        assert!(
            requests.iter().all(|line| line.contains("dryRun=All")),
            "{requests:?}"
        );
    }
}
