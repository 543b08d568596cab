//! What each platform does to a running guest. `flags` are those that the guest was created with.

use anyhow::{Context as _, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use serde_json::json;

use super::advice::{self, Report};
use super::{NAMESPACE, expose, settle, uids};
use crate::bench::operator::{addresses, scrape};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

pub(super) async fn overcommit_and_halt(guest: &Cluster<'_>, flags: &[String]) -> Result<()> {
    const LOWERED: &str = "requests cpu 0.4 instead of 4";
    let env = guest.env;
    let another: Vec<_> = flags
        .iter()
        .map(|flag| flag.replace(".100", ".102"))
        .collect();
    Report::run(env, &another)
        .await?
        .expect("guest-objects", &["warn"], LOWERED)?;
    guest
        .wait_for_message("Accepted", "True", "MachineAltered", &[LOWERED])
        .await?;

    let plain = Cluster::new(env, NAMESPACE, "plain");
    advice::create(&plain, &[]).await?;
    plain
        .wait_for_message(
            "Ready",
            "False",
            "EndpointPending",
            &["endpoint.annotations"],
        )
        .await?;
    plain.delete().await?;

    for (strategy, is_stopped) in [("Halted", true), ("Always", false)] {
        let patch = json!({ "spec": { "runStrategy": strategy } });
        kubectl(
            env,
            &format!("-n {NAMESPACE} patch vm prod-cp-2 --type=merge -p {patch}"),
        )
        .await?;
        until("machine_stopped follows the VM", READY_TIMEOUT, || async {
            let mut is_reported = false;
            for address in addresses(env).await? {
                let is_ours = |line: &str| {
                    line.contains("_machine_stopped{") && line.contains(r#"role="control-plane""#)
                };
                is_reported |= scrape(&address).await?.lines().any(is_ours);
            }
            let is_off = !guest.vmis().await?.contains_key("prod-cp-2");
            Ok((is_reported == is_stopped && is_off == is_stopped).then_some(()))
        })
        .await?;
    }
    settle(guest).await
}

async fn evict(guest: &Cluster<'_>, pod: &Pod) -> Result<()> {
    let arguments = [
        "create",
        "--raw",
        &format!(
            "/api/v1/namespaces/{NAMESPACE}/pods/{}/eviction",
            pod.name_any()
        ),
        "-f",
        "-",
    ];
    let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": pod.name_any() } });
    let error = guest
        .env
        .kubectl_with(&arguments, &eviction.to_string())
        .await
        .err();
    let error = error.context("KubeVirt let the Pod go")?;
    ensure!(
        error.to_string().contains("triggered evacuation"),
        "{error}"
    );
    Ok(())
}

pub(super) async fn rebalancing(guest: &Cluster<'_>, _: &[String]) -> Result<()> {
    guest
        .wait_for_condition("Accepted", "True", "KubeVirtUntested")
        .await?;
    let (before, pod) = (
        uids(guest.vmis().await?),
        &guest.launchers().await?["prod-cp-2"],
    );
    ensure!(
        pod.annotations()
            .contains_key("descheduler.alpha.kubernetes.io/prefer-no-eviction")
    );
    evict(guest, pod).await?;
    guest
        .wait_for_message("Reconciling", "False", "EvictionDeclined", &["undrain"])
        .await?;
    guest
        .env
        .plugin(&["undrain", &guest.host_of("prod-cp-2").await?])
        .await?;
    guest
        .wait_for_condition("Reconciling", "False", "Settled")
        .await?;
    ensure!(uids(guest.vmis().await?) == before, "a machine restarted");
    Ok(())
}

pub(super) async fn kubevirt_update(guest: &Cluster<'_>, _: &[String]) -> Result<()> {
    guest
        .edit(&json!({ "maintenance": { "frozenUntil": "2099-01-01T00:00:00Z" } }))
        .await?;
    settle(guest).await?;
    let before = uids(guest.vmis().await?);
    // virt-controller compares each Pod's image with its own, and labels the VMI.
    for pod in guest.launchers().await?.values() {
        let image = "registry.local/kubevirt/virt-launcher:v1.8.3";
        kubectl(
            guest.env,
            &format!(
                "-n {NAMESPACE} set image pod/{} compute={image}",
                pod.name_any()
            ),
        )
        .await?;
        evict(guest, pod).await?;
    }
    guest
        .wait_for_message(
            "Reconciling",
            "False",
            "EvictionDeclined",
            &["update of KubeVirt", "frozen"],
        )
        .await?;
    ensure!(uids(guest.vmis().await?) == before, "a machine restarted");
    guest
        .edit(&json!({ "maintenance": { "frozenUntil": null } }))
        .await?;
    until("every machine has restarted", READY_TIMEOUT, || async {
        Ok(uids(guest.vmis().await?)
            .iter()
            .all(|uid| !before.contains(uid))
            .then_some(()))
    })
    .await?;
    settle(guest).await
}

pub(super) async fn host_ports(guest: &Cluster<'_>, flags: &[String]) -> Result<()> {
    let env = guest.env;
    for port in [443, 6443, 22] {
        expose(guest, port, None).await?;
    }
    let plain = Cluster::new(env, NAMESPACE, "plain");
    advice::create(&plain, &[]).await?;
    plain
        .wait_for_message(
            "Accepted",
            "False",
            "HostPortConflict",
            &["6443", "NodePort"],
        )
        .await?;
    guest
        .wait_for_message(
            "LoadBalancersReady",
            "False",
            "LoadBalancerRefused",
            &["1 of 4", "another port"],
        )
        .await?;
    let ports = format!(
        "-n {NAMESPACE} get services --field-selector=spec.type=LoadBalancer -o jsonpath={{..port}}"
    );
    ensure!(
        kubectl(env, &ports).await? == "8080",
        "a port of the hosts is taken"
    );
    // The refusal's advice works without a new GuestCluster.
    advice::create(&plain, flags).await?;
    settle(&plain).await?;
    plain.delete().await
}

/// `check` finds what a site's own rules refuse, and the operator leaves what they rewrite.
pub(super) async fn site_policies(guest: &Cluster<'_>, flags: &[String]) -> Result<()> {
    let env = guest.env;
    kubectl(env, "cordon host-1 host-2").await?;
    ensure!(Report::run(env, flags).await?.flags() == ["--profile=Lab"]);
    kubectl(env, "uncordon host-1 host-2").await?;
    let range = json!({ "apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "metadata": { "name": "more" }, "spec": { "cidrs": ["10.200.255.0/24"] } });
    apply(env, &range).await?;
    ensure!(Report::run(env, flags).await?.flags() == ["--pod-cidr=172.26.0.0/16"]);
    kubectl(env, "delete servicecidr more").await?;
    rewrite_and_refuse(guest, flags).await
}

async fn rewrite_and_refuse(guest: &Cluster<'_>, flags: &[String]) -> Result<()> {
    let env = guest.env;
    let rules = json!({ "resourceRules": [{ "apiGroups": [""], "apiVersions": ["v1"], "resources": ["services"], "operations": ["CREATE", "UPDATE"] }] });
    let rewrite = "Object{metadata: Object.metadata{annotations: {'team': 'site'}}}";
    for (kind, spec) in [
        (
            "MutatingAdmissionPolicy",
            json!({
                "matchConstraints": rules, "reinvocationPolicy": "Never",
                "mutations": [{ "patchType": "ApplyConfiguration", "applyConfiguration": { "expression": rewrite } }],
            }),
        ),
        (
            "MutatingAdmissionPolicyBinding",
            json!({ "policyName": "site" }),
        ),
        (
            "ValidatingAdmissionPolicy",
            json!({
                "matchConstraints": rules,
                "validations": [{ "expression": "object.metadata.name.startsWith('prod')", "message": "only prod" }],
            }),
        ),
        (
            "ValidatingAdmissionPolicyBinding",
            json!({ "policyName": "site", "validationActions": ["Deny"] }),
        ),
    ] {
        apply(env, &json!({ "apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": { "name": "site" }, "spec": spec })).await?;
    }
    until("check reports the policy", READY_TIMEOUT, || async {
        Report::run(env, flags)
            .await?
            .expect("guest-objects", &["fail"], "only prod")
            .map(Some)
    })
    .await?;
    guest
        .edit(&json!({ "controlPlane": { "endpoint": { "annotations": { "team": "tenant" } } } }))
        .await?;
    kubectl(env, &format!("-n {NAMESPACE} wait service/prod-api --for=jsonpath={{.metadata.annotations.team}}=site")).await?;
    // A later generation in status shows that the operator has read the Service since.
    guest
        .edit(&json!({ "controlPlane": { "drainTimeoutSeconds": 600 } }))
        .await?;
    settle(guest).await?;
    guest.wait_for_condition("InSync", "True", "Settled").await
}
