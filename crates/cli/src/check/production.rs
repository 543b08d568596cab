//! Holds one guest against the checklist in `docs/production.md`.

mod applications;
#[cfg(test)]
mod tests;

use anyhow::{Result, bail};
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::spec::{EndpointType, GuestClusterSpec};
use guestcluster_planner::model::access::has_provider;
use guestcluster_planner::model::resolved::ResolvedGuest;
use kube::Client;

use super::finding::{Finding, Outcome, Unknown};

const DESCRIBE: &str = "see kubectl guestcluster describe";

/// Builds an outcome from a message and its fix.
type Abnormal = fn(String, &'static str) -> Outcome;

pub(super) async fn read(client: &Client, guest: &ResolvedGuest) -> Result<Vec<Finding>> {
    if !guest.is_accepted {
        bail!("the guest has no accepted spec yet: see kubectl guestcluster describe");
    }
    let mut findings = evaluate(guest);
    let site = Unknown::new(
        "a guest does not show whether its site has alerts and fencing",
        "ask an administrator to enable the chart value prometheusRule, and who fences a failed host",
    );
    let others = [
        ("applications", applications::read(client, guest).await),
        ("site", site.into()),
    ];
    findings.extend(others.map(|(check, outcome)| Finding { check, outcome }));
    Ok(findings)
}

/// Judges the spec in force, so an edit counts once it no longer waits.
fn evaluate(guest: &ResolvedGuest) -> Vec<Finding> {
    let spec = &*guest.running;
    let reported = |type_, fix, abnormal: Abnormal| match guest.condition(type_) {
        Some(own) if own.status == "True" => Outcome::pass(&own.message),
        Some(own) if own.status == "False" => abnormal(own.message.clone(), fix),
        own => Unknown::new(
            own.map_or("the operator has not reported this", |own| &own.message),
            fix,
        )
        .into(),
    };
    let backups = match spec.backups() {
        None => Outcome::fail("the guest has no backups", "set spec.backup.enabled: true"),
        Some(policy) if policy.suspend => Outcome::fail(
            "scheduled backups are suspended",
            "remove spec.backup.suspend",
        ),
        Some(_) => reported(
            ConditionType::BackupHealthy,
            "see kubectl guestcluster backup list",
            Outcome::fail,
        ),
    };
    let outcomes = [
        (
            "ready",
            reported(ConditionType::Ready, DESCRIBE, Outcome::fail),
        ),
        ("control-plane", control_plane(spec)),
        (
            "spare-host",
            reported(
                ConditionType::CapacityAvailable,
                "use smaller machines, or ask an administrator for another host",
                Outcome::warn,
            ),
        ),
        ("protection", protection(guest)),
        ("backups", backups),
        (
            "isolation",
            reported(
                ConditionType::NetworkIsolated,
                "ask an administrator for a CNI that enforces NetworkPolicies, and for the chart value isolation.enabled",
                Outcome::warn,
            ),
        ),
    ];
    let all = outcomes
        .into_iter()
        .chain(data(guest))
        .chain(access(spec))
        .chain(unfinished(guest));
    all.map(|(check, outcome)| Finding { check, outcome })
        .collect()
}

fn unfinished(guest: &ResolvedGuest) -> impl Iterator<Item = (&'static str, Outcome)> {
    let paused = guest.running.paused.then(|| {
        (
            "paused",
            Outcome::fail("nothing repairs the guest", "remove spec.paused"),
        )
    });
    let repair = "repair that in the guest";
    // These leave the guest Ready.
    let others: [(_, _, Abnormal, _); _] = [
        (
            "controllers",
            ConditionType::ControllersAvailable,
            Outcome::fail,
            repair,
        ),
        (
            "components",
            ConditionType::ComponentsHealthy,
            Outcome::fail,
            repair,
        ),
        (
            "volumes",
            ConditionType::VolumesReady,
            Outcome::warn,
            DESCRIBE,
        ),
        (
            "load-balancers",
            ConditionType::LoadBalancersReady,
            Outcome::warn,
            DESCRIBE,
        ),
        (
            "addons",
            ConditionType::AddonsReady,
            Outcome::warn,
            DESCRIBE,
        ),
        (
            "credentials",
            ConditionType::CredentialsUpToDate,
            Outcome::warn,
            "finish that rollout or rotation",
        ),
    ];
    let others = others
        .into_iter()
        .filter_map(|(check, type_, outcome, fix)| {
            let failing = guest.condition(type_).filter(|own| own.status == "False")?;
            Some((check, outcome(failing.message.clone(), fix)))
        });
    paused.into_iter().chain(others)
}

fn control_plane(spec: &GuestClusterSpec) -> Outcome {
    match spec.control_plane.replicas {
        count @ 3.. => Outcome::pass(format!("{count} machines")),
        _ => Outcome::fail(
            "the API stops with one machine",
            "set spec.profile: Production and spec.controlPlane.replicas: 3",
        ),
    }
}

fn protection(guest: &ResolvedGuest) -> Outcome {
    if guest.is_protected() {
        return Outcome::pass("the guest is protected from deletion");
    }
    Outcome::fail(
        "one command or GitOps sync can delete the guest",
        "set spec.deletion.protected: true",
    )
}

/// Passes with the first text, or warns with the second and the fix.
fn item(holds: bool, [met, unmet, fix]: [&str; 3]) -> Outcome {
    if holds {
        Outcome::pass(met)
    } else {
        Outcome::warn(unmet, fix)
    }
}

fn data(guest: &ResolvedGuest) -> Vec<(&'static str, Outcome)> {
    let spec = &*guest.running;
    let policy = spec.backups();
    let mut all = vec![
        (
            "off-site-backups",
            item(
                policy.is_some_and(|own| own.destination.s3.is_some()),
                [
                    "backups go to S3: keep a copy of their key elsewhere",
                    "no backup outlasts this site",
                    "set spec.backup.destination.s3, and keep a copy of the key elsewhere",
                ],
            ),
        ),
        (
            "etcd-disk",
            item(
                spec.control_plane.machine.etcd_disk.is_some(),
                [
                    "etcd has its own disk",
                    "image pulls and logs can delay etcd's writes",
                    "set spec.controlPlane.machine.etcdDisk, which replaces the control-plane machines",
                ],
            ),
        ),
        (
            "encryption",
            item(
                spec.encrypts_at_rest(),
                [
                    "Secrets are encrypted in etcd",
                    "Secrets are plain text in etcd",
                    "set spec.controlPlane.encryptionAtRest: true, which replaces the control-plane machines twice",
                ],
            ),
        ),
    ];
    if spec.volumes.as_ref().is_some_and(|own| own.enabled) {
        all.push((
            "volume-backups",
            item(
                guest.takes_snapshots(false),
                [
                    "a backup fails unless this site's storage snapshots each volume",
                    "backups may leave out the data in volumes",
                    "ask for a default VolumeSnapshotClass and set spec.backup.volumeSnapshots: true, or back up the applications yourself",
                ],
            ),
        ));
    }
    all
}

fn access(spec: &GuestClusterSpec) -> [(&'static str, Outcome); 3] {
    let endpoint = &spec.control_plane.endpoint;
    let is_internal = endpoint.type_ == EndpointType::ClusterIp;
    let address = if endpoint.host.is_some() || endpoint.vip.is_some() || endpoint.gateway.is_some()
    {
        Outcome::pass("kubeconfigs use a name or address from the spec")
    } else if endpoint.annotations.is_empty() {
        Outcome::warn(
            "the API gets another address if its Service is recreated",
            "set spec.controlPlane.endpoint.host, or ask for a static address in its annotations",
        )
    } else {
        Unknown::new(
            "the load balancer decides what the endpoint's annotations mean",
            "check that they ask for a static address",
        )
        .into()
    };
    let is_restricted = endpoint
        .source_ranges
        .as_ref()
        .is_some_and(|all| !all.iter().any(|cidr| cidr.ends_with("/0")));
    [
        ("api-address", address),
        (
            "api-clients",
            item(
                is_internal || is_restricted,
                [
                    "the API's clients are restricted",
                    "every address can reach the API",
                    "set spec.controlPlane.endpoint.sourceRanges",
                ],
            ),
        ),
        (
            "sign-in",
            item(
                has_provider(&spec.control_plane),
                [
                    "users sign in with an identity provider",
                    "every user is cluster-admin, with a certificate",
                    "set spec.controlPlane.oidc and spec.security.groupBindings",
                ],
            ),
        ),
    ]
}
