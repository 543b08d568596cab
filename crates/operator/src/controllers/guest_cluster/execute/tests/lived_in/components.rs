//! Each write of kubeadm, a kubelet or a controller, as the operator tries it.

use std::time::Duration;

use super::guest::{Guest, WEBHOOK};
use crate::guest::api::dry_run::{Symptom, first_refusal};

async fn cause(guest: &Guest, symptom: &Symptom) -> String {
    let refusal = first_refusal(guest.server.admin(), vec![symptom.clone()]).await;
    refusal.map_or_default(|own| own.message)
}

async fn wait_for_cause(guest: &Guest, symptom: &Symptom, parts: &[&str]) {
    let mut attempts = 0..100;
    loop {
        let found = cause(guest, symptom).await;
        if parts.iter().all(|part| found.contains(part)) {
            return;
        }
        assert!(
            attempts.next().is_some(),
            "{symptom:?}: {parts:?} are not in {found:?}"
        );
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn names_what_refuses_or_delays_a_component() {
    let (guest, text) = (Guest::start().await, str::to_owned);
    let node = guest.get("/api/v1/nodes/n1").await;
    let mirror = Symptom::NoMirrorPod(text("n1"), text(node["metadata"]["uid"].as_str().unwrap()));
    let (new, unready) = (Symptom::NoNode(text("new")), Symptom::NotReady(text("n1")));
    let stopping = Symptom::Terminating(text("n4"), text("default"), text("app"));
    let [scheduler, manager] = ["kube-scheduler", "kube-controller-manager"].map(Symptom::NoLease);
    let cases = [
        ("leases", &scheduler, "kube-scheduler renew its Lease"),
        (
            "leases",
            &manager,
            "kube-controller-manager renew its Lease",
        ),
        ("leases", &unready, "the kubelet of n1 renew its Lease"),
        (
            "certificatesigningrequests",
            &new,
            "new request its certificate",
        ),
        ("certificatesigningrequests/approval", &new, "approve"),
        ("certificatesigningrequests/status", &new, "sign"),
        ("nodes", &new, "register its Node"),
        ("nodes", &unready, "update Node n1"),
        ("nodes/status", &unready, "report its status"),
        ("csinodes", &unready, "write its CSINode"),
        ("pods/binding", &unready, "bind a Pod in kube-flannel"),
        ("pods", &mirror, "create the mirror Pod"),
        ("pods/status", &stopping, "Pod default/app has stopped"),
    ];
    for (_, symptom, _) in cases {
        assert_eq!(cause(&guest, symptom).await, "", "{symptom:?}");
    }
    for (resource, symptom, purpose) in cases {
        let message = format!("no {resource} here");
        guest.refuse(resource, &message).await;
        wait_for_cause(&guest, symptom, &[purpose, &message]).await;
    }
    let nodes = guest.get("/api/v1/nodes").await.to_string();
    assert!(!nodes.contains(r#""name":"new""#), "a dry run was stored");

    // Only a write with a short timeout of its own fails on a webhook that fails open.
    guest.refuse("none", "no").await;
    guest.hang(12, "Ignore").await;
    wait_for_cause(&guest, &scheduler, &["timed out", WEBHOOK]).await;
    let (joins, heartbeats) = tokio::join!(cause(&guest, &new), cause(&guest, &unready));
    assert!(
        joins.is_empty() && heartbeats.contains(WEBHOOK),
        "{joins} {heartbeats}"
    );
}
