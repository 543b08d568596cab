//! Faults that the site's own commands inject and undo.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::api::coordination::v1::Lease;
use kube::{Api, ResourceExt};
use regex::Regex;
use serde::Deserialize;

use super::guest::{Guest, guest_error};
use super::{log, pods, process};
use crate::connection::{Connection, list, server_error};

const MAX_FAULTS: usize = 50;
const UNDO_TIMEOUT: Duration = Duration::from_secs(300);
const UNDO_RETRY_SECONDS: [u64; 5] = [1, 5, 15, 40, 60];

/// An entry of `--faults`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Fault {
    pub name: String,
    command: String,
    undo: String,
    /// The guest's API may be down meanwhile.
    #[serde(default)]
    pub expect_outage: bool,
}

/// A fault that may be in place.
pub(super) struct Injected {
    context: process::PinnedContext,
    fault: &'static Fault,
    variables: [(&'static str, String); 3],
}

/// The faults are leaked, because they name steps until the command ends.
pub(super) fn read(file: &str) -> Result<&'static [Fault]> {
    parse(&std::fs::read_to_string(file)?)
}

pub(super) fn parse(text: &str) -> Result<&'static [Fault]> {
    let mut faults: Vec<Fault> = crate::yaml::parse(text)?;
    let has_valid_length = (1..=MAX_FAULTS).contains(&faults.len());
    ensure!(has_valid_length, "list 1 to {MAX_FAULTS} faults");
    let (pattern, mut names) = (Regex::new("^[a-z0-9-]{1,40}$")?, BTreeSet::new());
    for fault in &mut faults {
        let name = &fault.name;
        ensure!(
            pattern.is_match(name) && names.insert(name.clone()),
            "fault {name:?} needs a unique name of up to 40 lowercase letters, digits and hyphens"
        );
        ensure!(
            !fault.command.trim().is_empty() && !fault.undo.trim().is_empty(),
            "fault {name} needs a command and an undo"
        );
        fault.name.insert_str(0, "fault/");
    }
    Ok(faults.leak())
}

impl Injected {
    async fn run(&self, guest: &Guest, name: &str, script: &str) -> Result<()> {
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).envs(self.variables.clone());
        shell.env("KUBECONFIG", &self.context.kubeconfig);
        process::run(&guest.progress, name, &mut shell).await
    }

    pub fn advice(&self) -> String {
        let variables = self.variables.clone().map(|(k, v)| format!("{k}={v}"));
        let (name, variables) = (&self.fault.name, variables.join(" "));
        format!("run the undo of {name} with {variables}")
    }
}

/// Until the undo has run, nothing here uses the infrastructure's API: the fault may stop it.
pub(super) async fn run(
    guest: &Guest,
    before: &GuestClusterStatus,
    connection: &Connection,
    fault: &'static Fault,
    hold: Duration,
) -> Result<String> {
    let member = before.control_plane.machines.first();
    let member = member.context("the guest has no control plane")?;
    let host = member.host.as_ref().context("the member has no host")?;
    let variables = [
        ("GAMEDAY_HOST", host.clone()),
        ("GAMEDAY_NAMESPACE", guest.namespace.clone()),
        ("GAMEDAY_MACHINE", member.name.clone()),
    ];
    let context = process::PinnedContext::new(connection).await?;
    let injected = Rc::new(Injected {
        context,
        fault,
        variables,
    });
    log(&format!("  If this is killed, {}", injected.advice()));
    // Recorded first, because a command that fails may have done half of its work.
    guest.fault.replace(Some(injected.clone()));
    injected.run(guest, "the command", &fault.command).await?;
    guest.hold("the fault", hold).await?;
    undo(guest).await?;
    // After a short fault, status may be Ready only because nobody has noticed yet.
    wait_for_heartbeats(guest).await?;
    guest.until(async || pods::etcd_term(guest).await).await?;
    Ok(format!("Held for {hold:?}, for {} on {host}", member.name))
}

/// Undoes the fault that may be in place, if there is one.
pub(super) async fn undo(guest: &Guest) -> Result<()> {
    let Some(injected) = guest.fault.borrow().clone() else {
        return Ok(());
    };
    let mut pauses = UNDO_RETRY_SECONDS.into_iter();
    let attempt = || injected.run(guest, "the undo", &injected.fault.undo);
    while let Err(error) = guest.progress.within(UNDO_TIMEOUT, attempt()).await {
        log(&format!("  {error:#}"));
        let pause = Duration::from_secs(pauses.next().ok_or(error)?);
        guest.hold("the undo's next attempt", pause).await?;
    }
    guest.fault.take();
    // Any error is retried, because a starting API server briefly answers Forbidden.
    let is_back = async || {
        let found = guest.api::<GuestCluster>().get(&guest.name).await;
        let found = found.map(drop).map_err(server_error);
        found.map_err(|error| anyhow!("waiting for the infrastructure's API: {error}"))
    };
    guest.until(is_back).await
}

async fn wait_for_heartbeats(guest: &Guest) -> Result<()> {
    let heartbeats = async || -> Result<BTreeMap<_, _>> {
        let api = Api::<Lease>::namespaced(guest.connect().await?, "kube-node-lease");
        let leases = list(api, None).await.map_err(guest_error)?.into_iter();
        Ok(leases.map(|lease| (lease.name_any(), lease.spec)).collect())
    };
    let before = guest.until(heartbeats).await?;
    let renewed = guest.until(async || {
        for (node, now) in heartbeats().await? {
            ensure!(before.get(&node) != Some(&now), "waiting for Node {node}");
        }
        Ok(())
    });
    renewed.await
}
