//! Pauses a VM whose storage fails, as QEMU and virt-handler do.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Event;
use kube::api::{ListParams, PostParams};
use kube::core::DynamicObject;
use kube::{Api, ResourceExt};
use serde_json::json;

use super::{now, status};
use crate::context::{InfraContext, vmi_resource};
use crate::faults::Target;

/// Pauses the VM for an I/O error on its first volume, or resumes it.
pub async fn set_io_error(ctx: &InfraContext, vm: &Target, fails: bool) -> Result<()> {
    ctx.vms.set_frozen(&vm.namespace, &vm.name, fails).await?;
    let vmis = Api::<DynamicObject>::namespaced_with(
        ctx.clients.handler.clone(),
        &vm.namespace,
        &vmi_resource(),
    );
    // virt-handler may list VMIs, but not get one.
    let by_name = ListParams::default().fields(&format!("metadata.name={}", vm.name));
    let vmi = loop {
        let mut vmi = vmis.list(&by_name).await?.items.pop().context("no VMI")?;
        status::set_io_error(&mut vmi.data["status"], fails, &now());
        match vmis.replace(&vm.name, &PostParams::default(), &vmi).await {
            Err(kube::Error::Api(status)) if status.is_conflict() => {}
            written => break written?,
        }
    };
    if fails {
        let volume = vmi.data["spec"]["volumes"][0]["name"]
            .as_str()
            .context("the VMI has no volume")?;
        let event: Event = serde_json::from_value(json!({
            "metadata": {"generateName": format!("{}.", vm.name)},
            "involvedObject": {
                "kind": "VirtualMachineInstance", "namespace": vm.namespace, "name": vm.name, "uid": vmi.uid(),
            },
            "type": "Warning", "reason": "IOerror", "lastTimestamp": now(),
            "message": format!("VM Paused due to IO error at the volume: {volume}"),
        }))?;
        let events = Api::namespaced(ctx.clients.handler.clone(), &vm.namespace);
        events.create(&PostParams::default(), &event).await?;
    }
    Ok(())
}
