//! The Pods that experiments run.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::labels;
use guestcluster_planner::features::backup::blocked;
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, ListParams, LogParams, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use super::guest::{Guest, guest_error};
use crate::connection::{list, log};

/// Hardening exempts it from Pod Security, which would refuse etcd's host paths.
pub(super) const NAMESPACE: &str = "kube-system";
const ETCD_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn api(guest: &Guest) -> Result<Api<Pod>> {
    Ok(Api::namespaced(guest.connect().await?, NAMESPACE))
}

/// Returns the spec of a Pod that runs `script` with `volume` at `/data`. flannel's image has a shell.
pub(super) async fn shell(guest: &Guest, script: &str, mut volume: Value) -> Result<Value> {
    let desired = Desired::parse_partial(&guest.in_force().await?, &Settings::default()).0;
    let flannel = manifests::flannel(&desired, ("", 0));
    let image = "/spec/template/spec/containers/0/image";
    volume["name"] = json!("data");
    Ok(json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 5,
        "securityContext": {
            "runAsNonRoot": true, "runAsUser": 65532, "fsGroup": 65532,
            "seccompProfile": { "type": "RuntimeDefault" },
        },
        "containers": [{
            "name": "shell",
            "image": flannel.iter().find_map(|object| object.pointer(image)),
            "command": ["sh", "-ec", script],
            "volumeMounts": [{ "name": "data", "mountPath": "/data" }],
            "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } },
        }],
        "volumes": [volume],
    }))
}

/// Creates a Pod in the guest, and returns its name.
pub(super) async fn create(guest: &Guest, spec: &Value) -> Result<String> {
    let metadata = json!({ "generateName": "gameday-", "labels": { labels::GAMEDAY: guest.name } });
    let pod = serde_json::from_value(json!({ "metadata": metadata, "spec": spec }))?;
    let created = api(guest).await?.create(&PostParams::default(), &pod).await;
    Ok(created.map_err(guest_error)?.name_any())
}

/// Deletes the Pods that `create` has made.
pub(super) async fn delete_all(guest: &Guest) -> Result<()> {
    let (api, params) = (api(guest).await?, DeleteParams::default());
    let ours = ListParams::default().labels(labels::GAMEDAY);
    let deleted = api.delete_collection(&params, &ours).await;
    deleted.map(drop).map_err(guest_error)
}

/// Returns a Pod's phase, and a sentence about it.
pub(super) async fn phase(api: &Api<Pod>, name: &str) -> Result<(String, String)> {
    let status = api.get(name).await?.status.unwrap_or_default();
    let mut containers = status.container_statuses.iter().flatten();
    let ended = containers.find_map(|own| own.state.clone()?.terminated?.reason);
    let cause = blocked(&status).or(status.message).or(ended);
    let phase = status.phase.unwrap_or_default();
    let text = format!("Pod {name} is {phase}. {}", cause.unwrap_or_default());
    Ok((phase, text))
}

/// Runs a Pod in the guest to its end, and returns its log.
pub(super) async fn output(guest: &Guest, spec: &Value) -> Result<String> {
    let name = guest.until(async || create(guest, spec).await).await?;
    let ended = guest.until(async || {
        let api = api(guest).await?;
        let (phase, text) = phase(&api, &name).await.map_err(guest_error)?;
        ensure!(phase == "Succeeded" || phase == "Failed", text);
        let output = log(&api, &name, &LogParams::default()).await;
        Ok((phase, output.map_err(guest_error)?))
    });
    let (phase, output) = ended.await?;
    guest.until(async || delete_all(guest).await).await?;
    let output = output.trim().replace(char::is_control, " ");
    ensure!(phase == "Succeeded", "Pod {name} failed: {output:.500}");
    Ok(output)
}

/// Returns etcd's Raft term, which each election raises. Fails unless every member answers.
///
/// The members' addresses are ClusterIPs, which the user's machine cannot reach.
pub(super) async fn etcd_term(guest: &Guest) -> Result<u64> {
    let members = list(api(guest).await?, Some("component=etcd")).await;
    let member = members.map_err(guest_error)?.pop();
    let member = json!(member.context("the guest lists no etcd Pod")?.spec);
    let command = "etcdctl endpoint status --cluster --write-out=json --cacert=/pki/ca.crt \
                   --cert=/pki/healthcheck-client.crt --key=/pki/healthcheck-client.key";
    let spec = json!({
        "nodeName": member["nodeName"],
        "hostNetwork": true,
        "restartPolicy": "Never",
        "containers": [{
            "name": "etcdctl",
            "image": member["containers"][0]["image"],
            "command": command.split(' ').collect::<Value>(),
            "volumeMounts": [{ "name": "pki", "mountPath": "/pki", "readOnly": true }],
        }],
        "volumes": [{ "name": "pki", "hostPath": { "path": "/etc/kubernetes/pki/etcd" } }],
    });
    let text = guest.progress.within(ETCD_TIMEOUT, output(guest, &spec));
    let statuses: Vec<Value> = serde_json::from_str(&text.await?)?;
    let term = |member: &Value| member["Status"]["raftTerm"].as_u64();
    let newest = statuses.iter().filter_map(term).max();
    newest.context("etcd reports no term")
}
