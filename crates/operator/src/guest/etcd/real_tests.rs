//! Tests the client against real etcd members on loopback, with mutual TLS.

use std::convert::Infallible;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use guestcluster_pki::{CertificateAuthority, OPERATOR_LIFETIME, SubjectAltName, Validity};
use guestcluster_planner::model::action::CaKind;
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::store::NamespacedName;
use kube::client::Body;
use tokio::process::{Child, Command};

use super::*;
use crate::guest::client_cache::ClientCache;
use crate::secrets::SecretReader;
use crate::secrets::body::secret_body;

const QUOTA: u64 = 2 << 20;
const HANG_TIMEOUT: Duration = Duration::from_secs(120);

/// An etcd cluster whose members are named `m0`, `m1` and so on.
pub(super) struct Cluster {
    dir: PathBuf,
    processes: Vec<Child>,
    /// Serves the CA Secret.
    infra: Client,
    clients: ClientCache,
    calls: Writer,
    members: BTreeMap<String, MemberEndpoint>,
}

impl Cluster {
    pub(super) async fn start(size: usize) -> Self {
        let dir = std::env::temp_dir().join(format!("etcd-test-{:x}", rand::random::<u64>()));
        std::fs::create_dir(&dir).unwrap();
        let calls = Writer::new("test", HANG_TIMEOUT);
        let infra = issue_certificates(&dir);
        let clients = ClientCache::new(SecretReader::new(infra.clone(), calls.clone()));
        let listeners: Vec<_> = (0..size * 2)
            .map(|_| TcpListener::bind("127.0.0.1:0").unwrap())
            .collect();
        let addresses: Vec<_> = listeners
            .into_iter()
            .map(|l| l.local_addr().unwrap())
            .collect();
        let peer = |n: usize| format!("http://{}", addresses[size + n]);
        let peers: Vec<_> = (0..size).map(|n| format!("m{n}={}", peer(n))).collect();
        let (mut processes, mut members) = (Vec::new(), BTreeMap::new());
        for (n, address) in addresses.iter().take(size).enumerate() {
            let (name, url) = (format!("m{n}"), format!("https://{address}"));
            let process = Command::new(guestcluster_envtest::tools().join("etcd"))
                .current_dir(&dir)
                .args(["--name", &name, "--initial-cluster", &peers.join(",")])
                .args(["--listen-client-urls", &url])
                .args(["--advertise-client-urls", &url])
                .args(["--listen-peer-urls", &peer(n)])
                .args(["--initial-advertise-peer-urls", &peer(n)])
                .args(["--cert-file=tls.crt", "--key-file=tls.key"])
                .args(["--trusted-ca-file=ca.crt", "--client-cert-auth"])
                .args(["--unsafe-no-fsync", "--log-level=fatal"])
                .arg(format!("--quota-backend-bytes={QUOTA}"))
                .kill_on_drop(true)
                .spawn();
            processes.push(process.unwrap());
            let key = ClientKey {
                cluster: NamespacedName::new("n", "a"),
                ca: CaKind::Etcd,
                secret_version: String::new(),
                url,
                server_name: None,
            };
            let timeout = HANG_TIMEOUT;
            members.insert(name, MemberEndpoint { key, timeout });
        }
        let cluster = Self {
            dir,
            processes,
            infra,
            clients,
            calls,
            members,
        };
        cluster
            .until(|etcd| etcd.members.iter().all(|m| m.healthy))
            .await;
        cluster
    }

    pub(super) fn client(&self) -> EtcdClient<'_> {
        EtcdClient::new(&self.clients, &self.calls, &self.members)
    }

    async fn until(&self, done: impl Fn(&Etcd) -> bool) -> Etcd {
        let mut last = Probe::NotProbed;
        let poll = async {
            while !last.known().is_some_and(&done) {
                tokio::time::sleep(Duration::from_millis(100)).await;
                last = self.client().observe().await.0;
                if let Probe::Known(etcd) = &mut last {
                    self.client().mark_disconnected(etcd).await;
                }
            }
        };
        let result = timeout(HANG_TIMEOUT, Box::pin(poll)).await;
        assert!(result.is_ok(), "{last:?}");
        last.known().unwrap().clone()
    }

    async fn post(&self, path: &str, body: Value) -> Result<Value, Error> {
        self.client().post("m0", path, &body).await
    }

    /// Overwrites one key with 96 KiB.
    async fn put(&self) -> Result<Value, Error> {
        let body = json!({ "key": "AAAA", "value": "A".repeat(128 << 10) });
        self.post("/v3/kv/put", body).await
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.processes.clear();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// Writes the members' certificates, and returns a client that serves the CA Secret.
fn issue_certificates(dir: &Path) -> Client {
    let validity = Validity::starting(now().as_second(), OPERATOR_LIFETIME);
    let ca = CertificateAuthority::generate(guestcluster_pki::CaKind::Etcd, validity).unwrap();
    let names = [SubjectAltName::Ip(Ipv4Addr::LOCALHOST.into())];
    let server = ca.issue_server(&names, validity).unwrap();
    std::fs::write(dir.join("ca.crt"), ca.certificate().pem()).unwrap();
    std::fs::write(dir.join("tls.crt"), server.certificate.pem()).unwrap();
    std::fs::write(dir.join("tls.key"), server.key.expose_pem()).unwrap();
    let secret = serde_json::to_vec(&secret_body(json!({}), "Opaque", &ca.to_secret())).unwrap();
    let service = tower::service_fn(move |_: Request<Body>| {
        let response = http::Response::new(Body::from(secret.clone()));
        async { Ok::<_, Infallible>(response) }
    });
    Client::new(service, "n")
}

#[tokio::test]
#[ignore = "needs tools"]
async fn recovers_full_database() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client();
    for _ in 0..1000 {
        if cluster
            .put()
            .await
            .is_err_and(|error| error.explain().contains("space exceeded"))
        {
            break;
        }
    }
    let full = cluster.until(|e| e.has_alarm(AlarmKind::NoSpace)).await;
    assert_eq!(full.alarms[0].member, full.members[0].id);
    let database = full.members[0].database.unwrap();
    assert!(
        database.size > QUOTA / 2 && database.quota == Some(QUOTA),
        "{database:?}"
    );
    for _ in 0..2 {
        client.compact(full.revision).await.unwrap().await.unwrap();
    }
    client.defragment("m0", &full).await.unwrap().await.unwrap();
    cluster
        .until(|e| e.members[0].database.is_some_and(|d| d.size < QUOTA / 2))
        .await;
    assert!(cluster.put().await.is_err(), "the alarm outlives its cause");
    client.disarm(full.alarms[0]).await.unwrap();
    cluster.put().await.unwrap();
    cluster.until(|etcd| etcd.alarms.is_empty()).await;
}

#[tokio::test]
#[ignore = "needs tools"]
async fn reads_missing_quota_from_metrics() {
    let cluster = Cluster::start(1).await;
    let mut statuses = cluster.client().statuses().await;
    statuses.get_mut("m0").unwrap().db_size_quota = None;
    cluster.client().fill_quotas(&mut statuses).await;
    assert_eq!(
        status::database(&statuses["m0"]).unwrap().quota,
        Some(QUOTA)
    );
}

#[tokio::test]
#[ignore = "needs tools"]
async fn corrupt_member_is_unhealthy() {
    let cluster = Cluster::start(1).await;
    let id = cluster.until(|_| true).await.members[0].id;
    let alarm = json!({ "action": "ACTIVATE", "memberID": id.to_string(), "alarm": "CORRUPT" });
    cluster.post("/v3/maintenance/alarm", alarm).await.unwrap();
    let etcd = cluster.until(|e| e.has_alarm(AlarmKind::Corrupt)).await;
    assert!(!etcd.members[0].healthy);
    cluster.client().disarm(etcd.alarms[0]).await.unwrap();
    cluster.put().await.unwrap();
}

#[tokio::test]
#[ignore = "needs tools"]
async fn does_not_defragment_after_member_fails() {
    let mut cluster = Cluster::start(3).await;
    let before = cluster.until(|e| e.members.iter().all(|m| m.healthy)).await;
    cluster.processes[2].kill().await.unwrap();
    let error = cluster.client().defragment("m0", &before).await.err();
    assert!(error.unwrap().to_string().contains("no longer healthy"));
}

#[tokio::test]
#[ignore = "needs tools"]
async fn peers_distinguish_dead_from_unreachable_member() {
    let mut cluster = Cluster::start(3).await;
    let is_disconnected = |etcd: &Etcd| {
        etcd.members
            .iter()
            .any(|m| m.name == "m2" && m.disconnected)
    };
    cluster.members.remove("m2");
    let etcd = cluster
        .until(|e| e.members.iter().filter(|m| m.healthy).count() == 2)
        .await;
    assert!(!is_disconnected(&etcd));
    cluster.processes[2].kill().await.unwrap();
    cluster.until(is_disconnected).await;
}

#[tokio::test]
#[ignore = "needs tools"]
async fn slow_read_of_the_ca_does_not_make_members_unreachable() {
    let mut cluster = Cluster::start(1).await;
    let timeout = Duration::from_secs(5);
    let infra = cluster.infra.clone();
    let slow = tower::service_fn(move |request: Request<Body>| {
        let infra = infra.clone();
        async move {
            tokio::time::sleep(timeout + Duration::from_millis(100)).await;
            infra.send(request).await
        }
    });
    let secrets = SecretReader::new(Client::new(slow, "n"), cluster.calls.clone());
    cluster.clients = ClientCache::new(secrets);
    cluster.members.get_mut("m0").unwrap().timeout = timeout;
    let (etcd, _) = cluster.client().observe().await;
    let member = &etcd.known().unwrap().members[0];
    assert!(member.healthy && member.version.as_ref().unwrap().starts_with("3."));
}
