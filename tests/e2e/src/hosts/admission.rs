//! The admission policies for VMs in guest namespaces.

mod cases;

pub(super) use cases::desired;

use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::labels;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::wait::until;

/// The policies of the chart.
const POLICIES: [&str; 3] = ["deletion", "guests", "guests-instances"];
/// Policies take a few seconds to become active.
const POLICY_TIMEOUT: Duration = Duration::from_secs(30);
/// A guest namespace.
const NAMESPACE: &str = "admission";
/// A namespace that is labelled for guests after it has a VM.
const LEGACY_NAMESPACE: &str = "admission-later";
/// The user that creates a VirtualMachine's VMI.
const VIRT_CONTROLLER: &str = "system:serviceaccount:kubevirt:kubevirt-controller";

/// Each rule rejects a VM that violates only that rule, and every VM that the operator renders
/// passes. A site can turn the policies off.
pub async fn admission_policies(env: &TestEnv) -> anyhow::Result<()> {
    Cluster::new(env, NAMESPACE, "g").create_namespace().await?;
    check_policy_types(env).await?;
    let rejected = cases::rejected()?;
    let bad = rejected.first().context("the table is empty")?;
    until("the policies are active", POLICY_TIMEOUT, || async {
        let error = create(env, NAMESPACE, &bad.document, &[]).await.err();
        Ok(error.filter(|error| error.to_string().contains(&bad.expected)))
    })
    .await?;
    let mut failures = Vec::new();
    for case in &rejected {
        match create(env, NAMESPACE, &case.document, &[]).await {
            Ok(_) => failures.push(format!("{}: accepted", case.name)),
            Err(error) if error.to_string().contains(&case.expected) => {}
            Err(error) => failures.push(format!("{}: {error}", case.name)),
        }
    }
    for (name, document) in cases::accepted()? {
        if let Err(error) = create(env, NAMESPACE, &document, &[]).await {
            failures.push(format!("{name}: {error}"));
        }
    }
    anyhow::ensure!(failures.is_empty(), "{failures:#?}");
    check_vmi_exemption(env).await?;
    check_off(env, bad).await
}

async fn create(
    env: &TestEnv,
    namespace: &str,
    document: &Value,
    flags: &[&str],
) -> anyhow::Result<String> {
    let arguments = ["-n", namespace, "create", "--dry-run=server", "-f", "-"];
    let arguments = [&arguments[..], flags].concat();
    env.kubectl_with(&arguments, &document.to_string()).await
}

/// A misspelled field would make a rule always pass or always fail.
async fn check_policy_types(env: &TestEnv) -> anyhow::Result<()> {
    for policy in POLICIES {
        let name = format!("{RELEASE}-{policy}");
        let get = ["get", "validatingadmissionpolicy", &name, "-o", "json"];
        let checked = until("the policy is type-checked", POLICY_TIMEOUT, || async {
            let policy: Value = serde_json::from_str(&env.kubectl(&get).await?)?;
            let observed = &policy["status"]["observedGeneration"];
            Ok((*observed == policy["metadata"]["generation"]).then_some(policy))
        })
        .await?;
        let warnings = &checked["status"]["typeChecking"]["expressionWarnings"];
        anyhow::ensure!(warnings.is_null(), "{name}: {warnings:#}");
    }
    Ok(())
}

/// A VM's VMI is exempt only if virt-controller creates it.
async fn check_vmi_exemption(env: &TestEnv) -> anyhow::Result<()> {
    let mut vmi = cases::patched_vmi(&json!({ "metadata": { "labels": null } }))?;
    vmi["metadata"]["ownerReferences"] = json!([{
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine", "name": "t-cp-1", "uid": "u",
        "controller": true, "blockOwnerDeletion": true,
    }]);
    let impersonate = format!("--as={VIRT_CONTROLLER}");
    create(env, NAMESPACE, &vmi, &[&impersonate]).await?;
    let error = create(env, NAMESPACE, &vmi, &[]).await.err();
    let error = error
        .context("a VMI from another user was accepted")?
        .to_string();
    anyhow::ensure!(
        error.contains("has missing or mismatched guest labels"),
        "{error}"
    );
    Ok(())
}

/// With `admission.guests: Off`, a bad VM is admitted.
async fn check_off(env: &TestEnv, bad: &cases::Rejected) -> anyhow::Result<()> {
    set_mode(env, "Off").await?;
    let admitted = until("the policies are off", POLICY_TIMEOUT, || async {
        create(env, NAMESPACE, &bad.document, &[]).await.map(Some)
    })
    .await;
    set_mode(env, "Enforce").await?;
    admitted?;
    until(
        "the policies are enforced again",
        POLICY_TIMEOUT,
        || async {
            let error = create(env, NAMESPACE, &bad.document, &[]).await.err();
            Ok(error.map(drop))
        },
    )
    .await
}

async fn set_mode(env: &TestEnv, mode: &str) -> anyhow::Result<()> {
    set_value(env, &format!("admission.guests={mode}")).await
}

/// Upgrades the chart with one more `--set`.
pub(crate) async fn set_value(env: &TestEnv, value: &str) -> anyhow::Result<()> {
    let chart = env.file("charts/guestcluster-operator");
    let chart = chart.display().to_string();
    let arguments = ["upgrade", "--namespace", SYSTEM, RELEASE, &chart];
    let values = ["--reset-then-reuse-values", "--set", value];
    // An earlier group may have patched the operator's arguments.
    let force = ["--force-conflicts", "--wait", "--timeout", "120s"];
    env.helm(&[&arguments[..], &values, &force].concat())
        .await?;
    Ok(())
}

/// A VM that predates the policies can be labelled, stopped and deleted. It is validated only when
/// its template or guest labels change.
pub async fn admission_exempts_existing_vms(env: &TestEnv) -> anyhow::Result<()> {
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": LEGACY_NAMESPACE } });
    let apply = ["apply", "-f", "-"];
    env.kubectl_with(&apply, &namespace.to_string()).await?;
    let old = cases::patched_vm(&json!({ "spec": {
        "runStrategy": "Halted",
        "template": { "spec": { "affinity": null } },
    }}))?;
    let create = ["-n", LEGACY_NAMESPACE, "apply", "-f", "-"];
    env.kubectl_with(&create, &old.to_string()).await?;
    let label = format!("{}=true", labels::GUESTS_NAMESPACE);
    env.kubectl(&["label", "namespace", LEGACY_NAMESPACE, &label])
        .await?;
    let new_template =
        json!({ "spec": { "template": { "spec": { "terminationGracePeriodSeconds": 9 } } } });
    let new_tenant = json!({ "metadata": { "labels": { labels::TENANT: "other" } } });
    for (change, expected) in [
        (new_template, "without host anti-affinity"),
        (new_tenant, "has missing or mismatched guest labels"),
    ] {
        until("the change is rejected", POLICY_TIMEOUT, || async {
            let error = patch(env, &change, true).await.err();
            Ok(error.filter(|error| error.to_string().contains(expected)))
        })
        .await?;
    }
    // An adopted VM may keep its original template.
    let adopted = json!({ labels::TENANT: "other", labels::ADOPTED: "true" });
    patch(env, &json!({ "metadata": { "labels": adopted } }), true).await?;
    let shared =
        json!({ "spec": { "template": { "spec": { "affinity": { "nodeAffinity": {} } } } } });
    let mut both = json!({ "metadata": { "labels": adopted } });
    json_patch::merge(&mut both, &shared);
    let error = patch(env, &both, true).await.err();
    let error = error.context("a change to an adopted VM's template was accepted")?;
    anyhow::ensure!(
        error
            .to_string()
            .contains("has missing or mismatched guest labels"),
        "{error}"
    );
    let finalizer =
        json!({ "metadata": { "finalizers": ["example.com/wait"], "labels": { "a": "b" } } });
    patch(env, &finalizer, false).await?;
    patch(env, &json!({ "spec": { "runStrategy": "Manual" } }), false).await?;
    let consent = json!({ "metadata": { "annotations": { labels::ALLOW_DATA_LOSS: "true" } } });
    patch(env, &consent, false).await?;
    let delete = ["-n", LEGACY_NAMESPACE, "delete", "vm", "t-cp-1"];
    env.kubectl(&[&delete[..], &["--wait=false"]].concat())
        .await?;
    patch(env, &json!({ "metadata": { "finalizers": null } }), false).await?;
    env.kubectl(&[&delete[..], &["--ignore-not-found"]].concat())
        .await?;
    env.kubectl(&["delete", "namespace", LEGACY_NAMESPACE, "--wait=false"])
        .await?;
    Ok(())
}

async fn patch(env: &TestEnv, change: &Value, dry: bool) -> anyhow::Result<String> {
    let change = change.to_string();
    let dry = if dry {
        "--dry-run=server"
    } else {
        "--dry-run=none"
    };
    let arguments = [
        "-n",
        LEGACY_NAMESPACE,
        "patch",
        "vm",
        "t-cp-1",
        "--type=merge",
        dry,
        "-p",
        &change,
    ];
    env.kubectl(&arguments).await
}
