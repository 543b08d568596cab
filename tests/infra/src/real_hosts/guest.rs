//! The chart values and guest settings that real hosts need.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::Accelerator;
use super::images::{SIDECARS, csi_reference};
use super::registry::REGISTRY;
use super::upstream::CSI_DRIVER;
use crate::addresses::{POD_CIDR, ROUTER};
use crate::up::Infra;

/// Returns the Helm flags for installing the chart on `infra`.
pub fn chart_flags(infra: &Infra) -> Vec<String> {
    let mut values = vec![format!("infra.podCIDRs={{{POD_CIDR}}}")];
    if infra.options().real.is_some() {
        // A rebuilt operator is pushed under the same tag.
        values.push("image.pullPolicy=Always".to_owned());
        // The registry and the other servers have an address of the pod CIDR.
        values.push(format!("isolation.allowTo[0].cidr={ROUTER}/32"));
        values.push(format!(
            "volumes.allowedStorageClasses={{{}}}",
            super::snapshots::CLASS
        ));
        let images = SIDECARS.into_iter().chain([("driver", CSI_DRIVER)]);
        values.extend(
            images.map(|(key, name)| format!("volumes.images.{key}={}", csi_reference(name))),
        );
    }
    values
        .iter()
        .map(|value| format!("--set={value}"))
        .collect()
}

/// Returns the spec of a one-machine guest on the real hosts of `infra`.
pub fn guest_spec(infra: &Infra) -> Result<Value> {
    let options = infra.options();
    let (real, image) =
        (options.real.as_ref().zip(options.image.as_ref())).context("the hosts are not real")?;
    let mut spec = json!({
        "version": image.kubernetes,
        "image": {"registry": image.reference},
        "profile": "Lab",
        "topology": "Converged",
        "controlPlane": {
            "replicas": 1,
            "machine": {"cpu": 2, "memory": "4Gi", "dedicatedCPU": false},
        },
        "node": {
            "trustedCAs": [std::fs::read_to_string(infra.run_dir().pki().join("ca.crt"))?],
            // systemd-resolved sends no DNS query for a name in .local.
            "registryMirrors": [{"registry": REGISTRY, "endpoints": [format!("https://{ROUTER}")]}],
        },
    });
    if real.accelerator == Accelerator::Tcg {
        spec["node"]["preKubeadmCommands"] =
            json!([include_str!("../../real-hosts/emulated-guest.sh")]);
        // A single replica needs no election, and under emulation it would miss a renewal and exit.
        for component in ["controllerManager", "scheduler"] {
            spec["controlPlane"][component] = json!({"extraArgs": {"leader-elect": "false"}});
        }
    }
    Ok(spec)
}
