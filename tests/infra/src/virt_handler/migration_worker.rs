//! Executes a host's steps of incoming and outgoing live migrations.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use kube::ResourceExt;
use kube::core::DynamicObject;
use serde_json::Value;

use super::migration::{Step, StepInputs, apply_step, next_step};
use super::{RETRY_INTERVAL, VmiWatch, for_each_vmi, now, update_vmi};
use crate::context::InfraContext;
use crate::faults::{MigrationFault, Target};
use crate::hosts::Host;

/// How long the real virt-handler keeps reporting the source Pod's IP after a migration.
const ADDRESS_DELAY: Duration = Duration::from_secs(5);

/// Runs the migration workers of `host` until dropped.
pub async fn run(host: Arc<Host>, ctx: Arc<InfraContext>) {
    let filter = |vmi: &DynamicObject| involves_host(vmi, &host.name);
    for_each_vmi(&ctx, filter, |updates| {
        let (host, ctx) = (host.clone(), ctx.clone());
        MigrationWorker { host, ctx, updates }.run()
    })
    .await;
}

/// Returns whether `host` is the source or target of the VMI's latest migration.
fn involves_host(vmi: &DynamicObject, host: &str) -> bool {
    let state = vmi.data.pointer("/status/migrationState");
    state.is_some_and(|state| state["sourceNode"] == host || state["targetNode"] == host)
}

/// Handles the migrations of one VMI on one host.
struct MigrationWorker {
    host: Arc<Host>,
    ctx: Arc<InfraContext>,
    updates: VmiWatch,
}

impl MigrationWorker {
    async fn run(mut self) {
        let mut faults = self.ctx.migration_faults.subscribe();
        loop {
            let vmi = self.updates.borrow_and_update().clone();
            let fault = self.fault(&vmi);
            let step = next_step(&vmi, &self.host.name, fault.as_ref());
            let result = match &step {
                Some(step) => self.execute(step).await,
                None => Ok(()),
            };
            if let Err(error) = &result {
                tracing::warn!(vmi = vmi.name_any(), "migration step failed: {error:#}");
            }
            tokio::select! {
                changed = self.updates.changed() => if changed.is_err() { return },
                changed = faults.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RETRY_INTERVAL), if result.is_err() => {}
            }
        }
    }

    async fn execute(&mut self, step: &Step) -> anyhow::Result<()> {
        let mut pod_address = None;
        if *step == Step::Resume {
            let uid = self.updates.borrow().uid().unwrap_or_default();
            self.ctx
                .vms
                .migrate(&uid, &self.host.name, self.target_address()?)
                .await?;
        } else if *step == Step::CleanUp {
            tokio::time::sleep(ADDRESS_DELAY).await;
            pod_address = Some(self.target_address()?);
        }
        let (ctx, host) = (self.ctx.clone(), self.host.clone());
        let now = now();
        let change = |vmi: &mut DynamicObject| {
            let fault = injected_fault(&ctx, vmi);
            let is_current = next_step(vmi, &host.name, fault.as_ref()).as_ref() == Some(step);
            if is_current {
                let inputs = StepInputs {
                    host: &host.name,
                    host_address: host.address,
                    pod_address,
                    now: &now,
                };
                apply_step(vmi, step, &inputs);
            }
            is_current
        };
        update_vmi(&self.ctx.clients.handler, &mut self.updates, change).await;
        // The next migration may have begun during the delay, and that update has been consumed.
        if *step == Step::CleanUp {
            self.updates.mark_changed();
        }
        Ok(())
    }

    fn target_address(&self) -> anyhow::Result<Ipv4Addr> {
        let vmi = self.updates.borrow().clone();
        let name = vmi.data.pointer("/status/migrationState/targetPod");
        let name = name
            .and_then(Value::as_str)
            .context("migrationState.targetPod is not set")?;
        let namespace = vmi.namespace().unwrap_or_default();
        let pod = self.ctx.pods.find(&namespace, name);
        let address = pod.and_then(|pod| pod.status.clone()?.pod_ip);
        let address = address.and_then(|ip| ip.parse().ok());
        address.with_context(|| format!("Pod {name} has no address"))
    }

    fn fault(&self, vmi: &DynamicObject) -> Option<MigrationFault> {
        injected_fault(&self.ctx, vmi)
    }
}

fn injected_fault(ctx: &InfraContext, vmi: &DynamicObject) -> Option<MigrationFault> {
    let target = Target::new(vmi.namespace().unwrap_or_default(), vmi.name_any());
    ctx.migration_faults.borrow().get(&target).cloned()
}
