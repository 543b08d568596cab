//! Reconciles of a guest that does not respond.

use guestcluster_pki::{CertificateAuthority, OPERATOR_LIFETIME, Validity};
use guestcluster_planner::model::action::CaKind;
use guestcluster_planner::model::observed::{Meta, Secret, Service, Slice, Vmi};
use guestcluster_runtime::clock::now;

use super::*;
use crate::guest::client_cache::ClientKey;
use crate::secrets::body::secret_body;

#[rstest]
#[case::active(false, &[Method::PATCH])]
#[case::paused(true, &[])]
#[tokio::test]
async fn updates_address_without_probing(#[case] paused: bool, #[case] expected: &[Method]) {
    let slice = json!({ "metadata": { "name": "a-cp-1" }, "addressType": "IPv4", "endpoints": [] });
    let (client, requests) = client(move |_| (StatusCode::OK, slice.clone()));
    let (cluster, key) = (
        &ResolvedGuest::new(cluster()),
        &NamespacedName::new("n", "a"),
    );
    let desired = &mut Desired::of(cluster, &Settings::default()).unwrap();
    desired.paused = paused;
    let name = || "a-cp-1".to_owned();
    let meta = Meta {
        machine: Some(name()),
        pool: Some("cp".to_owned()),
        ..Meta::default()
    };
    let vmi = Vmi {
        phase: "Running".to_owned(),
        address: Some("127.0.0.1".to_owned()),
        ..Vmi::default()
    };
    let mut observed = Observed::default();
    observed.vmis.insert(name(), vmi);
    observed.slices.insert(name(), Slice::default());
    observed.services.insert(
        name(),
        Service {
            meta,
            ..Service::default()
        },
    );
    let scope = Scope {
        key,
        cluster,
        desired,
    };
    let context = context(&client, Leader::Alone);
    assert_eq!(context.apply_slices(&scope, &observed).await, !paused);
    assert_eq!(methods(&requests), expected);
}

fn client_with_ca() -> Client {
    let validity = Validity::starting(now().as_second(), OPERATOR_LIFETIME);
    let ca = CertificateAuthority::generate(guestcluster_pki::CaKind::Etcd, validity).unwrap();
    let secret = json!(secret_body(json!({}), "Opaque", &ca.to_secret()));
    client(move |_| (StatusCode::OK, secret.clone())).0
}

#[tokio::test]
async fn removing_a_member_drops_connections_to_its_guest() {
    let context = context(&client_with_ca(), Leader::Alone);
    let (cluster, key) = (
        &ResolvedGuest::new(cluster()),
        &NamespacedName::new("n", "a"),
    );
    for cluster in [key.clone(), NamespacedName::new("n", "other")] {
        let target = ClientKey {
            cluster,
            ca: CaKind::Kubernetes,
            secret_version: String::new(),
            url: "https://127.0.0.1:1".to_owned(),
            server_name: None,
        };
        context.clients.get(&target).await.unwrap();
    }
    let run = Reconcile {
        scope: &Scope {
            key,
            cluster,
            desired: &Desired::of(cluster, &Settings::default()).unwrap(),
        },
        observed: &Observed::default(),
        plan: &Plan::default(),
        status: &GuestClusterStatus::default(),
        now: now(),
    };
    // An error does not prove that the member is still there.
    let removed = etcd::execute::remove_member(context.guests(), &run, 1, "a-cp-1").await;
    assert!(removed.is_err());
    let cache = format!("{:?}", context.clients);
    assert!(cache.contains("clients: 1"), "{cache}");
}

#[tokio::test]
async fn waits_for_one_timeout_per_kind_of_write() {
    let client = client_with_ca();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (mut cluster, key) = (cluster(), &NamespacedName::new("n", "a"));
    cluster.spec.control_plane.endpoint.port = silent.local_addr().unwrap().port().into();
    let cluster = ResolvedGuest::new(cluster);
    let desired = &Desired::of(&cluster, &Settings::default()).unwrap();
    let mut observed = Observed::default();
    let endpoint = Service {
        cluster_ip: Some("127.0.0.1".to_owned()),
        ..Service::default()
    };
    observed.services.insert("a-api".to_owned(), endpoint);
    observed
        .secrets
        .insert("a-ca".to_owned(), Secret::default());
    let tokens = ["a", "b", "c"].map(str::to_owned);
    let run = Reconcile {
        scope: &Scope {
            key,
            cluster: &cluster,
            desired,
        },
        observed: &observed,
        plan: &Plan {
            actions: tokens.map(|token| Action::DeleteToken { token }).into(),
            ..Plan::default()
        },
        status: &GuestClusterStatus::default(),
        now: now(),
    };
    let (context, mut state) = (context(&client, Leader::Alone), ClusterState::default());
    let execution = context.execute(&run, &mut state).await;
    assert!(execution.outcome.is_err() && execution.actions.is_empty());
    assert!(execution.retry.is_some(), "the others get their turn");
    silent.set_nonblocking(true).unwrap();
    assert_eq!(silent.incoming().take_while(Result::is_ok).count(), 1);
}
