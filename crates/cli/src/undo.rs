//! `kubectl guestcluster undo`.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::Args;
use guestcluster_api::labels::ACCEPTS_ONLY;
use guestcluster_api::operations::Activity;
use guestcluster_api::restore::Edit;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_planner::fleet::preview::{Change, preview};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::history::CHANGE_CAUSE;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::revision::halves::{grown, join, machines, with_one_way_of};
use guestcluster_planner::model::revision::staged::accepted_only;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Map, Value, json};

use crate::adopt::execute::prompt;
use crate::connection::{Connection, is_forbidden, server_error};
use crate::guests::{self, object_name};
use crate::history::{self, Revision};
use crate::output::{self, section, warn};
use crate::plan::{self, cost, diff, dry_run};
use crate::restore::access;

/// Return a guest's version, images, node settings, control plane and pools to an earlier revision.
///
/// All other fields stay, except groups that were bound for other sign-in settings. Without --to-revision, this drops the edit that waits, or else
/// undoes the last one.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_parser = object_name)]
    name: String,
    /// Namespace of the GuestCluster; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// A revision that the history command lists.
    #[arg(long, value_name = "NUMBER")]
    to_revision: Option<i64>,
    /// Print the merge patch instead of sending it, as for GitOps.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation.
    #[arg(short, long)]
    yes: bool,
}

pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let (client, default) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default);
    let guest = guests::get(&client, namespace, &options.name).await?;
    if !options.dry_run {
        guests::ensure_runs(&guest, Activity::Ownership)?;
    }
    let revisions = history::read(&client, &guest).await?;
    let (goal, spec) = target(&guest, &revisions, options.to_revision)?;
    let changes = diff::changes(&guest.requested, &spec);
    ensure!(!changes.is_empty(), "the spec is that of {goal} already");
    let changes: Vec<_> = changes.iter().map(ToString::to_string).collect();
    warn(section(&format!("Returning to {goal}"), &changes).trim_start());
    let mut patch = json!({ "spec": merge_patch(&json!(*guest.requested), &json!(spec)) });
    warn(format!("{}\n", access::of_revert(&guest, &patch)).trim_start());
    let checked = Box::pin(check(&client, &guest, &patch, spec, options.dry_run)).await;
    checked.with_context(|| format!("cannot return to {goal}"))?;
    if options.dry_run {
        return output::write(&output::json(&patch)?);
    }
    if !options.yes {
        prompt("Machines that differ from that revision are replaced or deleted.")?;
    }
    // The patch replaces the whole list of pools, so it must not overwrite an edit made meanwhile.
    let live = guests::get(&client, namespace, &options.name).await?;
    ensure!(
        (live.uid(), live.metadata.generation) == (guest.uid(), guest.metadata.generation),
        "the spec was edited meanwhile: run the command again"
    );
    patch["metadata"] = json!({ "uid": guest.uid(), "annotations": { CHANGE_CAUSE: format!("{}{goal}", history::UNDO_CAUSE) } });
    let params = PatchParams {
        field_manager: Some(history::PLUGIN.to_owned()),
        ..PatchParams::default()
    };
    let api = Api::<GuestCluster>::namespaced(client, namespace);
    let patch = Patch::Merge(patch);
    api.patch(&options.name, &params.validation_strict(), &patch)
        .await
        .map_err(server_error)?;
    output::write(&format!(
        "GuestCluster {} returns to {goal}\n",
        options.name
    ))
}

/// Returns the name of the revision to return to, and the spec to write for it.
fn target(
    guest: &ResolvedGuest,
    revisions: &[Revision],
    number: Option<i64>,
) -> Result<(String, GuestClusterSpec)> {
    let has_class = guest.requested.class_ref.is_some();
    let as_written = |mut spec| {
        guest.defaults().omit(&mut spec, &guest.requested);
        spec
    };
    let drops_waiting = number.is_none() && guest.candidate().is_some();
    ensure_possible(guest, drops_waiting)?;
    let running = as_written(GuestClusterSpec::clone(&guest.running));
    // A recreated guest has no stored revision until its control plane runs.
    if drops_waiting && !has_class {
        let spec = with_one_way_of(join(&guest.requested, &running), &running);
        return Ok(("the running revision".to_owned(), spec));
    }
    let kept = if drops_waiting {
        &running
    } else {
        &*guest.requested
    };
    let written = |own: &Revision| {
        let stored = own.content.requested.clone();
        let spec = stored.unwrap_or_else(|| as_written(own.content.spec.clone()));
        forward_only(spec, kept)
    };
    let current = machines(&guest.requested);
    let mut newest_first = revisions.iter().rev();
    let revision = match number {
        Some(number) => newest_first
            .find(|own| own.number == number)
            .ok_or_else(|| {
                anyhow!("revision {number} is not stored: see kubectl guestcluster history")
            })?,
        None => newest_first
            .find(|own| {
                machines(&join(&guest.requested, &written(own))) != current
                    || (drops_waiting && own.content.requested.is_some())
            })
            .context("no stored revision has another spec")?,
    };
    let goal = format!("revision {}", revision.number);
    if let Some(class) = revision
        .content
        .class
        .as_ref()
        .filter(|_| revision.content.requested.is_none())
    {
        bail!("{goal} is stored only merged with class {class}: choose another with --to-revision");
    }
    let mut spec = written(revision);
    if drops_waiting {
        // No revision has the groups that are bound now, nor the growth that has applied.
        spec.security
            .group_bindings
            .clone_from(&guest.running.security.group_bindings);
        spec = grown(spec, &guest.running);
    }
    let mut spec = join(&guest.requested, &spec);
    (spec.security.service_account_issuer).clone_from(&kept.security.service_account_issuer);
    Ok((goal, spec))
}

fn ensure_possible(guest: &ResolvedGuest, drops_waiting: bool) -> Result<()> {
    ensure!(
        guest.restore_edit() == Edit::None,
        "the spec has the edit of a restore: revert it with restore --cancel"
    );
    ensure!(
        !drops_waiting || accepted_only(&guest.running).is_none(),
        "the edit has begun, and its steps only go forward: edit the spec to change anything else"
    );
    Ok(())
}

/// A step counts as the edit that it led to, and encryption stays as it is in `kept`.
fn forward_only(mut spec: GuestClusterSpec, kept: &GuestClusterSpec) -> GuestClusterSpec {
    spec.control_plane.machine.annotations.remove(ACCEPTS_ONLY);
    spec.control_plane.encryption_at_rest = kept.control_plane.encryption_at_rest;
    spec
}

/// Shows the cost, and fails if the API server or the operator would refuse the patch.
async fn check(
    client: &Client,
    guest: &ResolvedGuest,
    patch: &Value,
    spec: GuestClusterSpec,
    only_prints: bool,
) -> Result<()> {
    let proposed = match dry_run::merge(client, &NamespacedName::of(guest), patch).await {
        Ok(proposal) => {
            warn(&cost::text(client, Some(guest), &proposal).await);
            proposal.cluster
        }
        // With GitOps, the user may only read. A policy's refusal names the policy.
        Err(error)
            if only_prints && is_forbidden(&error) && !error.to_string().contains("Policy") =>
        {
            warn(
                "note: you may not edit the guest, so the API server has not checked this patch\n",
            );
            GuestCluster {
                spec,
                ..guest.to_stored()
            }
        }
        Err(error) => return Err(server_error(error)),
    };
    let (desired, _) = plan::parse(client, &proposed)
        .await?
        .map_err(|error| anyhow!(error))?;
    let change = Change {
        current: Some(&Desired::parse_partial(guest, &Settings::default()).0),
        desired: &desired,
        status: &guest.status.clone().unwrap_or_default(),
        observed: None,
    };
    let blockers = preview(&change, now()).blockers;
    ensure!(blockers.is_empty(), blockers.join("; "));
    Ok(())
}

/// Returns the JSON merge patch (RFC 7386) from one value to another.
fn merge_patch(from: &Value, to: &Value) -> Value {
    let (Some(old), Some(new)) = (from.as_object(), to.as_object()) else {
        return to.clone();
    };
    let changed = old
        .keys()
        .chain(new.keys())
        .filter(|key| from[key] != to[key]);
    let entries: Map<_, _> = changed
        .map(|key| (key.clone(), merge_patch(&from[key], &to[key])))
        .collect();
    entries.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::tests::{guest, revision, spec};

    fn undo(guest: &ResolvedGuest, number: Option<i64>) -> Result<(String, i32)> {
        let stored = [(1, 1), (2, 2), (3, 4), (4, 4)];
        let revisions = stored.map(|(number, cpu)| revision(number, json!({ "spec": spec(cpu) })));
        let (goal, spec) = target(guest, &revisions, number)?;
        Ok((goal, spec.workers[0].machine.cpu))
    }

    #[test]
    fn drops_a_waiting_edit_before_it_undoes_the_last_one() {
        let (waiting, settled) = (guest(&spec(8), &spec(4)), guest(&spec(4), &spec(4)));
        assert_eq!(
            undo(&waiting, None).unwrap(),
            ("the running revision".to_owned(), 4)
        );
        assert_eq!(undo(&settled, None).unwrap(), ("revision 2".to_owned(), 2));
        assert_eq!(
            undo(&waiting, Some(1)).unwrap(),
            ("revision 1".to_owned(), 1)
        );
        assert!(
            undo(&settled, Some(9))
                .unwrap_err()
                .to_string()
                .contains("not stored")
        );
    }

    #[test]
    fn dropping_a_waiting_edit_keeps_the_growth_and_the_bound_groups() {
        let with = |cpu, replicas, client: &str| {
            let mut spec = spec(cpu);
            spec["workers"][0]["replicas"] = json!(replicas);
            spec["controlPlane"] =
                json!({ "oidc": { "issuerURL": "https://a.example", "clientID": client } });
            spec["security"] =
                json!({ "groupBindings": [{ "group": "ops", "clusterRole": "edit" }] });
            spec
        };
        let (old, new) = (with(4, 1, "old"), with(8, 2, "new"));
        let half = machines(&serde_json::from_value(old.clone()).unwrap());
        let stored = [revision(1, json!({ "spec": half, "requested": half }))];
        let mut guest = guest(&new, &old);
        for class in [json!(null), json!({ "name": "standard" })] {
            std::sync::Arc::make_mut(&mut guest.requested).class_ref =
                serde_json::from_value(class).unwrap();
            let (_, goal) = target(&guest, &stored, None).unwrap();
            let pool = &goal.workers[0];
            assert_eq!(
                (
                    pool.machine.cpu,
                    pool.replicas,
                    goal.security.group_bindings.len()
                ),
                (4, 2, 1)
            );
        }
    }

    #[test]
    fn patch_returns_the_machines_and_leaves_the_rest() {
        let mut now = spec(4);
        now["node"] = json!({ "sshAuthorizedKeys": ["ssh-ed25519 AAAA ann"] });
        now["hibernated"] = json!(true);
        now["controlPlane"] =
            json!({ "oidc": { "issuerURL": "https://a.example", "clientID": "a" } });
        now["security"] = json!({ "groupBindings": [{ "group": "ops", "clusterRole": "edit" }] });
        let guest = guest(&now, &now);
        let (_, goal) = target(&guest, &[revision(1, json!({ "spec": spec(2) }))], None).unwrap();
        let mut object = json!(*guest.requested);
        let patch = merge_patch(&object, &json!(goal));
        json_patch::merge(&mut object, &patch);
        assert_eq!(object, json!(goal));
        let fields: Vec<_> = patch.as_object().unwrap().keys().collect();
        assert_eq!(
            fields,
            ["controlPlane", "node", "security", "workers"],
            "the groups were those of the provider"
        );
    }
}
