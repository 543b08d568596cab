//! An ordinary chart on a guest whose manifest names no volumes, load balancers or add-ons.

use anyhow::Result;
use guestcluster_infra::real_hosts::FAKE_HOST;
use serde_json::json;

use super::{placement, pool};
use crate::env::TestEnv;
use crate::kubevirt::Vm;
use crate::ordinary_chart::{install, wait_for_output};

/// Its StatefulSet gets a volume from the CSI driver, and finds its data after a restart.
pub async fn chart(env: &TestEnv) -> Result<()> {
    let guest = Vm::new(env, "shop");
    let machine = json!({ "rootDisk": { "size": "8Gi" } });
    let spec = json!({
        "topology": "Dedicated", "workers": [pool("a")],
        "controlPlane": { "placement": placement(FAKE_HOST), "machine": machine },
    });
    guest.apply(&spec).await?;
    for condition in ["Ready", "VolumesReady"] {
        guest.wait_for_condition(condition, "True", "").await?;
    }
    install(&guest.cluster, true).await?;
    guest.report("the chart is installed");
    let log = "exec database-0 -- cat /data/log";
    wait_for_output(&guest.cluster, log, "started\n").await?;
    guest.in_guest("-n shop delete pod database-0").await?;
    wait_for_output(&guest.cluster, log, "started\nstarted\n").await?;
    guest.report("a new Pod has the data");
    guest.cluster.delete().await
}
