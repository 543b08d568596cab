//! The infrastructure's side of repairing an attachment.

use super::*;

#[tokio::test]
async fn unplugs_an_orphaned_volume_from_the_vm() {
    let (client, requests) = client(|_| (StatusCode::ACCEPTED, Value::Null));
    let (machine, volume) = ("a-cp-1".to_owned(), "a-pv-1".to_owned());
    let action = Action::RepairAttachment(Mismatch::Orphaned { machine, volume });
    let (done, ..) = execute(&context(&client, Leader::Alone), vec![action]).await;
    assert_eq!(done, ["RepairAttachment"]);
    let path = "/apis/subresources.kubevirt.io/v1/namespaces/n/virtualmachines/a-cp-1/removevolume";
    assert_eq!(*requests.lock().unwrap(), [(Method::PUT, path.to_owned())]);
}

#[tokio::test]
async fn keeps_attachment_if_the_live_vmi_has_the_volume() {
    let volumes = json!({ "volumeStatus": [{ "name": "a-pv-1", "hotplugVolume": {} }] });
    let vmi = json!({ "metadata": {}, "spec": {}, "status": volumes });
    let (client, _) = client(move |_| (StatusCode::OK, vmi.clone()));
    let mut attachment = guestcluster_planner::model::volumes::attachments::Attachment::default();
    (attachment.node, attachment.volume) = ("a-cp-1".to_owned(), "a-pv-1".to_owned());
    let mut observed = Observed::default();
    observed.vmis.entry(attachment.node.clone()).or_default();
    let (cluster, key) = (
        &ResolvedGuest::new(cluster()),
        &NamespacedName::new("n", "a"),
    );
    let desired = &Desired::of(cluster, &Settings::default()).unwrap();
    let run = Reconcile {
        scope: &Scope {
            key,
            cluster,
            desired,
        },
        observed: &observed,
        plan: &Plan::default(),
        status: &GuestClusterStatus::default(),
        now: Timestamp::UNIX_EPOCH,
    };
    let action = Action::RepairAttachment(Mismatch::Stale(attachment));
    let (context, mut state) = (context(&client, Leader::Alone), ClusterState::default());
    let result = context
        .execute_with_timeout(&run, &action, &mut state)
        .await;
    assert_eq!(
        result.err().unwrap().to_string(),
        "a-cp-1 has volume a-pv-1 again"
    );
}
