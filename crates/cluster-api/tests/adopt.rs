//! Adoption preflight and plan tests.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod edits;
mod fixture;
mod interference;
mod lifecycle;
mod server;
mod settings;

use std::collections::BTreeSet;

use edits::{Edit, cascading_edits, edits, set_api_server_file, warnings};
use fixture::{all, first, healthy_cluster};
use guestcluster_cluster_api::adopt::observed::{Guest, Kind};
use guestcluster_cluster_api::adopt::preflight::{Finding, Reason};
use guestcluster_cluster_api::adopt::{Adoption, Change, adopt};
use serde_json::{Value, json};

fn edited(edit: Edit) -> Adoption {
    let mut observed = healthy_cluster();
    edit(&mut observed);
    adopt(&observed)
}

fn reasons(findings: &[Finding]) -> BTreeSet<Reason> {
    findings.iter().map(|item| item.reason).collect()
}

fn format_findings(findings: &[Finding]) -> String {
    let lines: Vec<_> = findings.iter().map(ToString::to_string).collect();
    lines.join("\n")
}

#[test]
fn accepts_healthy_cluster() {
    let adoption = adopt(&healthy_cluster());
    let errors = &adoption.verdict.reasons;
    assert!(errors.is_empty(), "{}", format_findings(errors));
    assert_eq!(
        reasons(&adoption.verdict.warnings),
        [Reason::AddressOfPod].into()
    );
}

#[test]
fn each_error_blocks_adoption() {
    for (index, (reason, edit)) in edits().into_iter().enumerate() {
        let Adoption { verdict, plan, .. } = edited(edit);
        let errors = format_findings(&verdict.reasons);
        assert_eq!(
            reasons(&verdict.reasons),
            [reason].into(),
            "{index}: {errors}"
        );
        assert!(plan.is_none() && !verdict.is_accepted(), "{index}");
    }
}

#[test]
fn reports_cascading_errors() {
    for (index, (reason, edit)) in cascading_edits().into_iter().enumerate() {
        let verdict = edited(edit).verdict;
        assert!(
            reasons(&verdict.reasons).contains(&reason),
            "{index} {reason:?}: {}",
            format_findings(&verdict.reasons)
        );
    }
}

#[test]
fn warnings_do_not_block() {
    for (reason, edit) in warnings() {
        let verdict = edited(edit).verdict;
        assert!(
            verdict.is_accepted(),
            "{reason:?}: {}",
            format_findings(&verdict.reasons)
        );
        assert!(reasons(&verdict.warnings).contains(&reason), "{reason:?}");
    }
}

#[test]
fn accepts_flags_naming_kubeadm_files() {
    let mut observed = healthy_cluster();
    set_api_server_file(&mut observed, "/etc/kubernetes/pki/ca.crt");
    assert!(adopt(&observed).verdict.is_accepted());
}

#[test]
fn recognises_reachable_ipv6_endpoint() {
    for (host, is_refused) in [
        ("2001:db8::7", false),
        ("2001:DB8:0::7", false),
        ("2001:db8::8", true),
    ] {
        let mut observed = healthy_cluster();
        first(&mut observed, Kind::Cluster)["spec"]["controlPlaneEndpoint"]["host"] = json!(host);
        "[2001:db8::7]:6443".clone_into(&mut fixture::guest_mut(&mut observed).server);
        let errors = adopt(&observed).verdict.reasons;
        assert_eq!(
            reasons(&errors).contains(&Reason::Endpoint),
            is_refused,
            "{}",
            format_findings(&errors)
        );
    }
}

#[test]
fn warns_about_shared_namespace() {
    let mut observed = healthy_cluster();
    all(&mut observed, Kind::Cluster).push(json!({ "metadata": { "name": "dev" } }));
    let guest = json!({ "guestcluster.dev/cluster": "test" });
    all(&mut observed, Kind::VirtualMachine).extend([
        json!({ "metadata": { "name": "database" } }),
        json!({ "metadata": { "name": "test-cp-1", "labels": guest } }),
    ]);
    let warnings = format_findings(&adopt(&observed).verdict.warnings);
    let others = "also contains Cluster dev, VirtualMachine database;";
    assert!(warnings.contains(others), "{warnings}");
}

#[test]
fn warns_about_colocated_control_plane() {
    let mut observed = healthy_cluster();
    let worker = &mut all(&mut observed, Kind::Machine)[1]["metadata"]["labels"];
    worker["cluster.x-k8s.io/control-plane"] = json!("");
    all(&mut observed, Kind::VirtualMachineInstance)[1]["status"]["nodeName"] = json!("host-0");
    assert!(reasons(&adopt(&observed).verdict.warnings).contains(&Reason::SharesHost));
}

/// Discriminants are consecutive, so a gap is an untested reason.
#[test]
fn covers_every_reason() {
    let tables = [edits(), cascading_edits(), warnings()];
    let mut covered: BTreeSet<usize> = tables
        .iter()
        .flatten()
        .map(|item| item.0 as usize)
        .collect();
    // Covered by separate tests above.
    covered.extend([Reason::AddressOfPod as usize, Reason::SharesHost as usize]);
    let all: BTreeSet<usize> = (0..=Reason::ForeignEndpoint as usize).collect();
    assert_eq!(covered, all);
}

#[test]
fn inventory_follows_references() {
    let members = adopt(&healthy_cluster()).inventory;
    let found: Vec<_> = members
        .iter()
        .map(|item| {
            let names =
                [&item.vm, &item.node, &item.etcd].map(|name| name.clone().unwrap_or_default());
            (item.machine.as_str(), names)
        })
        .collect();
    let owned = |name: &str| name.to_owned();
    assert_eq!(
        found,
        [
            (
                "prod-x1",
                [
                    owned("prod-cp-abc"),
                    owned("prod-cp-abc"),
                    owned("prod-cp-abc")
                ]
            ),
            (
                "prod-w-y1",
                [owned("prod-w-def"), owned("prod-w-def"), String::new()]
            ),
        ]
    );
}

#[test]
fn plan_deletes_dependents_first() {
    let plan = adopt(&healthy_cluster()).plan.unwrap();
    let changes: Vec<_> = plan.steps.iter().flat_map(|step| &step.changes).collect();
    let removed: Vec<_> = changes
        .iter()
        .filter_map(|change| match change {
            Change::Remove { object, .. } => Some(object.to_string()),
            _ => None,
        })
        .collect();
    assert_eq!(
        removed,
        [
            "KubevirtMachine prod-w-def",
            "KubevirtMachine prod-cp-abc",
            "KubeadmConfig prod-w-y1",
            "KubeadmConfig prod-x1",
            "Machine prod-w-y1",
            "Machine prod-x1",
            "MachineSet prod-w-5x",
            "MachineDeployment prod-w",
            "KubeadmControlPlane prod",
            "KubevirtMachineTemplate prod",
            "KubevirtMachineTemplate prod-w",
            "KubeadmConfigTemplate prod-w",
            "KubevirtCluster prod",
            "Cluster prod",
        ]
    );
    let lines: Vec<_> = changes.iter().map(ToString::to_string).collect();
    let text = lines.join("\n");
    for kept in [
        "prod-ca",
        "prod-etcd",
        "prod-proxy",
        "prod-sa",
        "prod-kubeconfig",
        "prod-ssh-keys",
    ] {
        assert!(
            text.contains(&format!("Secret {kept}: remove owner")),
            "{kept}\n{text}"
        );
    }
    for labelled in [
        "VirtualMachine prod-w-def",
        "Secret prod-x1-userdata",
        "Service prod-lb",
    ] {
        assert!(
            text.contains(&format!("{labelled}: label ")),
            "{labelled}\n{text}"
        );
    }
}

#[test]
fn only_last_step_is_irreversible() {
    let plan = adopt(&healthy_cluster()).plan.unwrap();
    let (last, others) = plan.steps.split_last().unwrap();
    assert!(others.iter().all(|step| step.undo.is_some()));
    assert!(last.undo.is_none() && last.why.contains("this is the last step"));
}

/// The pause makes it safe to apply the GuestCluster early.
#[test]
fn guest_cluster_is_paused_and_keeps_endpoint_and_cidrs() {
    let mut observed = healthy_cluster();
    first(&mut observed, Kind::Cluster)["spec"]["clusterNetwork"] = Value::Null;
    let adoption = adopt(&observed);
    let spec = adoption.guest_cluster.unwrap().spec;
    assert!(spec.paused);
    let endpoint = &spec.control_plane.endpoint;
    assert_eq!(
        (endpoint.host.as_deref(), endpoint.port),
        (Some("203.0.113.7"), 6443)
    );
    assert_eq!(spec.network.pod_cidr, "10.243.0.0/16");
    assert_eq!(spec.network.service_cidr, "10.95.0.0/16");
    let unread = adoption.unread.iter();
    let mut unread = unread.filter(|item| item.path.contains("controlPlaneEndpoint"));
    assert_eq!(unread.next(), None);
}

#[test]
fn drops_secret_values() {
    let observed = healthy_cluster();
    assert!(!format!("{observed:?}").contains("c2VjcmV0"));
}

#[test]
fn reads_guest_state() {
    let node = json!({
        "metadata": { "name": "a" },
        "spec": { "providerID": "kubevirt://a", "unschedulable": true },
        "status": {
            "conditions": [{ "type": "Ready", "status": "True" }],
            "nodeInfo": {
                "kubeletVersion": "v1.36.3", "architecture": "", "bootID": "", "kernelVersion": "",
                "containerRuntimeVersion": "", "kubeProxyVersion": "", "machineID": "",
                "operatingSystem": "", "osImage": "", "systemUUID": "",
            },
        },
    });
    let etcd = json!({ "name": "etcd", "command": ["etcd", "--data-dir=/x", "--name=a"] });
    let pod = json!({
        "spec": { "nodeName": "a", "containers": [etcd] },
        "status": { "conditions": [{ "type": "Ready", "status": "True" }] },
    });
    let mut map = json!({ "data": {
        "ClusterConfiguration": "networking:\n  podSubnet: 10.243.0.0/16\n",
    } });
    let read = |map: &Value| {
        Guest::read(
            "a:1".to_owned(),
            &[serde_json::from_value(node.clone()).unwrap()],
            &[serde_json::from_value(pod.clone()).unwrap()],
            Some(&serde_json::from_value(map.clone()).unwrap()),
        )
    };
    let guest = read(&map).unwrap();
    let guest_node = &guest.nodes["a"];
    assert!(guest_node.ready && guest_node.cordoned);
    assert_eq!(guest_node.provider_id.as_deref(), Some("kubevirt://a"));
    assert_eq!(guest_node.kubelet, "v1.36.3");
    assert_eq!(guest.etcd[0].node, "a");
    assert_eq!(guest.etcd[0].member.as_deref(), Some("a"));
    assert!(guest.etcd[0].ready);
    assert_eq!(
        guest.configuration["networking"]["podSubnet"],
        json!("10.243.0.0/16")
    );
    map["data"]["ClusterConfiguration"] = json!("a: [");
    assert!(read(&map).unwrap_err().contains("kubeadm-config"));
}
