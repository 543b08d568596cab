//! Each write of the operator, on a real API server that delays it, refuses it or holds its object.

mod components;
mod guest;
mod pod_security;

use guestcluster_planner::model::access::Grants;
use guestcluster_planner::model::action::{LoadBalancerAction, NodeAnnotation, RestoreAction};
use guestcluster_planner::model::keys::Keys;
use guestcluster_planner::model::load_balancers::guest_service::ServiceRef;
use guestcluster_planner::model::node_update::NodeUpdate;
use guestcluster_planner::model::observed::{GuestPod, Probe, Secret, Service};
use guestcluster_planner::model::security::{CertificateRequest, SecurityAction};
use guestcluster_planner::model::volumes::attachments::Attachment;
use guestcluster_runtime::clock::now;

use super::*;
use crate::guest::api::{Connection, GuestApi, NodeFilter};
use guest::{ALL, Guest, POLICY, WEBHOOK};

const FINALIZER: &str = "example.com/hold";

/// Executes one action. Returns what status would quote.
async fn attempt(guest: &Guest, action: Action) -> Option<String> {
    let secret = guest.secret.clone();
    let context = context(
        &client(move |_| (StatusCode::OK, secret.clone())).0,
        Leader::Alone,
    );
    let (mut cluster, key) = (cluster(), &NamespacedName::new("n", "a"));
    cluster.spec.control_plane.endpoint.port = guest.port.into();
    let cluster = &ResolvedGuest::new(cluster);
    let mut observed = Observed::default();
    let cluster_ip = Some("127.0.0.1".to_owned());
    observed.services.insert(
        "a-api".to_owned(),
        Service {
            cluster_ip,
            ..Service::default()
        },
    );
    observed
        .secrets
        .insert("a-ca".to_owned(), Secret::default());
    let run = Reconcile {
        scope: &Scope {
            key,
            cluster,
            desired: &Desired::of(cluster, &Settings::default()).unwrap(),
        },
        observed: &observed,
        plan: &Plan {
            actions: vec![action],
            ..Plan::default()
        },
        status: &GuestClusterStatus::default(),
        now: now(),
    };
    let mut state = ClusterState::default();
    let error = Box::pin(context.execute(&run, &mut state))
        .await
        .outcome
        .err();
    let denial = state.refusals.into_values().next().map(|denial| denial.why);
    error.map(|error| error.explain()).or(denial)
}

/// One action for each kind of write. Those on Nodes have one each, to run side by side.
#[allow(clippy::too_many_lines, reason = "a table")]
async fn actions(guest: &Guest) -> Vec<Action> {
    let text = str::to_owned;
    let meta = async |path: &str, field: &str| {
        text(guest.get(path).await["metadata"][field].as_str().unwrap())
    };
    let node = async |name: &str| {
        (
            text(name),
            meta(&format!("/api/v1/nodes/{name}"), "uid").await,
        )
    };
    let ((drained, uid), (deleted, deleted_uid)) = (node("n4").await, node("n5").await);
    let (namespace, name) = (text("default"), text("app"));
    let pod = GuestPod {
        namespace: namespace.clone(),
        name: name.clone(),
        uid: meta("/api/v1/namespaces/default/pods/app", "uid").await,
        ..GuestPod::default()
    };
    let service = ServiceRef {
        namespace,
        name,
        uid: meta("/api/v1/namespaces/default/services/app", "uid").await,
    };
    let (mut request, mut attachment) = (CertificateRequest::default(), Attachment::default());
    (request.name, attachment.name) = (text("kubelet"), text("volume"));
    request.resource_version = meta(
        "/apis/certificates.k8s.io/v1/certificatesigningrequests/kubelet",
        "resourceVersion",
    )
    .await;
    attachment.resource_version = meta(
        "/apis/storage.k8s.io/v1/volumeattachments/volume",
        "resourceVersion",
    )
    .await;
    let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "cni", "namespace": "default" } });
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": { "name": "admins" },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view" },
    });
    vec![
        Action::IssueToken {
            machine: text("a-w-1"),
            role: labels::Role::Worker,
        },
        Action::ExtendToken {
            token: text("extend"),
        },
        Action::DeleteToken {
            token: text("delete"),
        },
        Action::LabelNode {
            node: text("n1"),
            labels: [(text("a"), Some(text("b")))].into(),
            taint_control_plane: true,
        },
        Action::AnnotateNode(NodeAnnotation {
            node: text("n2"),
            key: "a",
            value: text("b"),
        }),
        Action::UpdateNode(NodeUpdate {
            node: text("n3"),
            ..NodeUpdate::default()
        }),
        Action::SetDrain {
            node: drained,
            uid,
            since: Some(now()),
        },
        Action::Evict {
            node: text("n4"),
            pods: vec![pod],
        },
        Action::DeleteNode {
            node: deleted,
            uid: deleted_uid,
        },
        Action::ApplyCni {
            digest: text("d"),
            objects: vec![map],
        },
        Action::WriteConfiguration {
            digest: text("d"),
            endpoint: (text("api.example"), 6443),
            names: Vec::new(),
        },
        Action::MoveEndpoint {
            server: text("api.example:6443"),
        },
        Action::UpgradeAddons {
            version: text("v1.36.3"),
        },
        Action::Credentials(CredentialsAction::BindAdmins(binding)),
        Action::Credentials(CredentialsAction::UnbindGroups(Grants::default())),
        Action::Credentials(CredentialsAction::RetireKeys(Keys::default())),
        Action::Security(SecurityAction::Approve(request)),
        Action::Security(SecurityAction::LabelCheckNamespace),
        Action::LoadBalancer(LoadBalancerAction::SetStatus {
            service,
            status: None,
        }),
        Action::RepairAttachment(Mismatch::Stale(attachment)),
        Action::Restore(RestoreAction::RestartFlannel(1)),
    ]
}

async fn assert_all(guest: &Guest, actions: &[Action], expected: Option<&str>) {
    let attempts = actions.iter().map(async |action| {
        let mut found = None;
        // As in the operator, because a busy machine can miss the deadline of a TLS handshake.
        for _ in 0..3 {
            found = Box::pin(attempt(guest, action.clone())).await;
            match (&found, expected) {
                (Some(message), Some(name)) if message.contains(name) => return None,
                (None, None) => return None,
                (None, Some(_)) => break,
                (Some(_), _) => {}
            }
        }
        Some(format!("{}: {found:?}", action.id()))
    });
    let wrong: Vec<_> = futures::future::join_all(attempts)
        .await
        .into_iter()
        .flatten()
        .collect();
    assert!(wrong.is_empty(), "expected {expected:?}: {wrong:#?}");
}

#[tokio::test]
#[ignore = "needs tools"]
async fn writes_name_what_refuses_them_and_outlast_a_slow_webhook() {
    let guest = Guest::start().await;
    let actions = actions(&guest).await;
    guest.refuse(ALL, "no").await;
    guest
        .wait_for_admission(|error| error.contains(POLICY))
        .await;
    assert_all(&guest, &actions, Some(POLICY)).await;

    guest.refuse("none", "no").await;
    guest.wait_for_admission(str::is_empty).await;
    guest.hang(3, "Fail").await;
    guest
        .wait_for_admission(|error| error.contains(WEBHOOK))
        .await;
    assert_all(&guest, &actions, Some(WEBHOOK)).await;

    guest.hang(3, "Ignore").await;
    guest.wait_for_admission(str::is_empty).await;
    assert_all(&guest, &actions, None).await;
}

#[tokio::test]
#[ignore = "needs tools"]
async fn a_finalizer_is_named_or_holds_up_nothing() {
    let guest = Guest::start().await;
    let actions = actions(&guest).await;
    let action = |kind| {
        actions
            .iter()
            .find(|own| own.kind() == kind)
            .unwrap()
            .clone()
    };
    let system = "/api/v1/namespaces/kube-system";
    let cas = format!("{system}/configmaps/extension-apiserver-authentication");
    for (kind, path) in [("DeleteNode", "/api/v1/nodes/n5"), ("RetireKeys", &cas)] {
        guest.set_finalizers(path, &[FINALIZER]).await;
        assert_all(&guest, &[action(kind)], Some(FINALIZER)).await;
        guest.set_finalizers(path, &[]).await;
        assert_all(&guest, &[action(kind)], None).await;
    }

    let issued = format!("{system}/secrets/bootstrap-token-abcdef");
    assert_all(&guest, &[action("IssueToken")], None).await;
    guest.set_finalizers(&issued, &[FINALIZER]).await;
    guest
        .set_finalizers(
            "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings/guestcluster:groups:view",
            &[FINALIZER],
        )
        .await;
    let token = "abcdef".to_owned();
    assert_all(
        &guest,
        &[Action::DeleteToken { token }, action("UnbindGroups")],
        None,
    )
    .await;
    let api = GuestApi {
        connection: Connection::Client(guest.server.admin()),
        calls: &Writer::new("test", Duration::from_secs(60)),
    };
    let Probe::Known(state) = api.probe(&[].into(), &NodeFilter::all()).await else {
        panic!("the probe failed");
    };
    assert!(
        !state.tokens.contains_key("abcdef") && state.group_bindings.is_empty(),
        "{state:?}"
    );
    assert_all(&guest, &[action("IssueToken")], Some(FINALIZER)).await;
}
