//! Checks the fake guest against responses recorded from a real guest.
//!
//! The e2e group `fake-conformance` records and verifies `exchanges.json`. To re-record, delete the file and
//! run that group.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use guestcluster_fake_guest::Timing;
use guestcluster_fake_guest::conformance::{Exchange, Target, Transport, run_script};
use guestcluster_fake_guest::reply::Reply;
use guestcluster_fake_guest::request::{Caller, Request};
use guestcluster_fake_guest::user_data::{Command, FirstBoot, UserData};
use guestcluster_fake_guest::world::{API_PORT, ETCD_PORT, Key, PowerOn, World};
use guestcluster_pki::{CA_LIFETIME, CaKind, CertificateAuthority, Validity};
use serde_json::{Value, json};

const CONTROL_PLANE_IP: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 10);
const WORKER_IP: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 11);
const TOKEN: &str = "abcdef.0123456789abcdef";

static CA: LazyLock<CertificateAuthority> = LazyLock::new(|| {
    let validity = Validity::starting(1_800_000_000, CA_LIFETIME);
    CertificateAuthority::generate(CaKind::Kubernetes, validity).unwrap()
});

struct FakeGuest {
    world: World,
    now: Instant,
}

impl FakeGuest {
    /// A control-plane machine and a worker, both Ready.
    fn ready() -> Self {
        let now = Instant::now();
        let mut guest = Self {
            world: World::new(Timing::FAST, now),
            now,
        };
        let cluster = json!({ "kubernetesVersion": "v1.36.3" });
        guest.power_on(
            "truth-cp-1",
            CONTROL_PLANE_IP,
            boot("truth-cp-1", Command::Init { cluster }),
        );
        guest.advance(Duration::from_secs(2));
        let network = "/apis/apps/v1/namespaces/kube-flannel/daemonsets/kube-flannel";
        let object = json!({
            "apiVersion": "apps/v1", "kind": "DaemonSet",
            "metadata": {
                "name": "kube-flannel", "namespace": "kube-flannel",
                "annotations": { "guestcluster.dev/render": "1" },
            },
        });
        let request = Request {
            content_type: "application/apply-patch+yaml".to_owned(),
            body: object,
            ..Request::new("PATCH", network)
        };
        guest.handle(Target::Api, &request);
        let control_plane = false;
        let worker = boot("truth-general-1", Command::Join { control_plane });
        guest.power_on("truth-general-1", WORKER_IP, worker);
        guest.advance(Duration::from_secs(2));
        guest
    }

    fn power_on(&mut self, name: &str, address: Ipv4Addr, boot: FirstBoot) {
        let key: Key = ("truth".to_owned(), name.to_owned());
        let on = PowerOn {
            cluster: "truth".to_owned(),
            vmi_uid: name.to_owned(),
            address,
            disk: name.to_owned(),
            version: Some("v1.36.3".to_owned()),
            user_data: UserData::FirstBoot(Box::new(boot)),
        };
        self.world.power_on(&key, on, self.now);
    }

    fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now += Duration::from_millis(20);
            self.world.step(self.now);
        }
    }

    fn handle(&mut self, to: Target, request: &Request) -> Reply {
        let port = if to == Target::Etcd {
            ETCD_PORT
        } else {
            API_PORT
        };
        let caller = if to == Target::AnonymousApi {
            Caller::Anonymous
        } else {
            Caller::Groups(vec!["system:masters".to_owned()])
        };
        self.world
            .handle(CONTROL_PLANE_IP, port, request, &caller, self.now)
    }
}

fn boot(name: &str, command: Command) -> FirstBoot {
    let taint = json!({ "key": "node-role.kubernetes.io/control-plane", "effect": "NoSchedule" });
    let (taints, pool) = match command {
        Command::Init { .. } => (json!([taint]), "cp"),
        Command::Join { .. } => (json!([]), "general"),
    };
    FirstBoot {
        name: name.to_owned(),
        command,
        advertise: Some(Ipv4Addr::new(10, 96, 0, 9)),
        labels: [("guestcluster.dev/pool".to_owned(), pool.to_owned())].into(),
        taints,
        mark_control_plane: true,
        snapshot_server: None,
        waits_for_turn: false,
        token: TOKEN.to_owned(),
        ca_hash: CA.certificate().public_key_hash().to_string(),
        trusted: vec![CA.certificate().clone()],
        pki: BTreeMap::new(),
        installs_addons: true,
        endpoint: "10.79.0.1:6443".to_owned(),
    }
}

impl Transport for FakeGuest {
    async fn request(&mut self, to: Target, request: Request) -> anyhow::Result<(u16, Value)> {
        self.advance(Duration::from_millis(20));
        Ok(match self.handle(to, &request) {
            Reply::Json(status, body) => (status, body),
            Reply::Text(status, text) => (status, Value::String(text)),
            other => anyhow::bail!("{}: {other:?}", request.path),
        })
    }
}

#[tokio::test]
async fn fake_guest_matches_recording() {
    let recorded: Vec<Exchange> = serde_json::from_str(include_str!("exchanges.json")).unwrap();
    let found = run_script(&mut FakeGuest::ready()).await.unwrap();
    let pairs = recorded.iter().zip(&found);
    let different: Vec<_> = pairs
        .filter(|(recorded, found)| recorded != found)
        .collect();
    assert!(different.is_empty(), "recorded and found: {different:#?}");
    assert_eq!(recorded.len(), found.len());
}
