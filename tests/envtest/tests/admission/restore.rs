//! The policy that keeps the machines of a restore off.

use guestcluster_api::labels::HALTED_BY_RESTORE;
use serde_json::json;

use crate::admission::cluster::{User, assert_response, eventually};

/// Needs the chart and the CRD of VMs.
pub async fn check_halted_vm(admin: &User) {
    let vms = "/apis/kubevirt.io/v1/namespaces/default/virtualmachines";
    let vm = json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
        "metadata": { "name": "old", "labels": { HALTED_BY_RESTORE: "true" } },
        "spec": { "runStrategy": "Halted" },
    });
    admin.send("POST", vms, &vm).await.unwrap();
    let path = format!("{vms}/old?dryRun=All");
    for spec in [
        json!({ "runStrategy": "Always" }),
        json!({ "runStrategy": "Manual" }),
        json!({ "runStrategy": null, "running": true }),
    ] {
        let mut patch = json!({ "spec": spec });
        eventually("cancel the restore", async || {
            admin.send("PATCH", &path, &patch).await
        })
        .await;
        patch["metadata"] = json!({ "labels": { HALTED_BY_RESTORE: null } });
        assert_response(admin.send("PATCH", &path, &patch).await, "ok", &patch);
    }
    let other = json!({ "metadata": { "finalizers": ["example.com/a"] } });
    assert_response(admin.send("PATCH", &path, &other).await, "ok", &other);
}
