//! The baseline: creates the same machines without the operator. Workers start as soon as the first
//! API server responds, and control-plane machines join one at a time.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_api::GuestCluster;
use guestcluster_api::labels::Role;
use guestcluster_bootstrap::{
    Binding, ClusterConfig, Components, Endpoint, MachineConfig, Role as Boot, Secrets, Taint,
};
use guestcluster_foreign::core::SlimService;
use guestcluster_foreign::kubevirt::VirtualMachineInstance;
use guestcluster_pki::{
    ADMIN_LIFETIME, BootstrapToken, CA_LIFETIME, ClientProfile, ClusterPki, SigningAlgorithm,
    Validity,
};
use guestcluster_planner::Desired;
use guestcluster_planner::desired::{Pool, Settings};
use guestcluster_planner::render;
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::cluster::{Cluster, is_ready};
use crate::env::TestEnv;
use crate::wait::until;

const NAMESPACE: &str = "baseline";

struct Baseline<'a> {
    env: &'a TestEnv,
    desired: Desired,
    pki: ClusterPki,
    token: BootstrapToken,
    endpoint: Endpoint,
    guest: Client,
}

/// Measures the time from a guest's first object to its last Ready Node.
pub(super) async fn time_baseline(
    env: &TestEnv,
    name: &str,
    control_plane: u32,
    workers: u32,
) -> anyhow::Result<Duration> {
    Cluster::new(env, NAMESPACE, name)
        .create_namespace()
        .await?;
    let started = Instant::now();
    let baseline = Baseline::prepare(env, name, control_plane, workers).await?;
    let pool = |role| {
        baseline
            .desired
            .pools
            .iter()
            .find(move |pool| pool.role == role)
    };
    let members = pool(Role::ControlPlane).context("no control plane")?;
    let machine = |pool: &Pool, n: u32| guestcluster_api::names::machine(name, &pool.name, n);
    baseline.start(members, &machine(members, 1), true).await?;
    baseline.wait_for_nodes(1, false).await?;
    baseline.install_cni().await?;
    if let Some(pool) = pool(Role::Worker) {
        for n in 1..=workers {
            baseline.start(pool, &machine(pool, n), false).await?;
        }
    }
    for n in 2..=control_plane {
        let name = machine(members, n);
        baseline.start(members, &name, false).await?;
        baseline.extend_token(&machine(members, 1)).await?;
        baseline.wait_for_join(&name).await?;
    }
    baseline
        .wait_for_nodes(usize::try_from(control_plane + workers)?, true)
        .await?;
    let elapsed = started.elapsed();
    baseline.clean_up(name).await?;
    Ok(elapsed)
}

/// Measures the mean time from first object to Ready Node for two control-plane machines and for
/// three workers, which join a one-machine guest one at a time.
pub(super) async fn time_joins(env: &TestEnv, name: &str) -> anyhow::Result<(Duration, Duration)> {
    Cluster::new(env, NAMESPACE, name)
        .create_namespace()
        .await?;
    let baseline = Baseline::prepare(env, name, 3, 3).await?;
    let pool = |role| {
        baseline
            .desired
            .pools
            .iter()
            .find(move |pool| pool.role == role)
    };
    let members = pool(Role::ControlPlane).context("no control plane")?;
    let workers = pool(Role::Worker).context("no workers")?;
    let machine = |pool: &Pool, n: u32| guestcluster_api::names::machine(name, &pool.name, n);
    baseline.start(members, &machine(members, 1), true).await?;
    baseline.wait_for_nodes(1, false).await?;
    baseline.install_cni().await?;
    baseline.extend_token(&machine(members, 1)).await?;
    baseline.wait_for_nodes(1, true).await?;
    let mut node_count = 1;
    let (mut member_time, mut worker_time) = (Duration::ZERO, Duration::ZERO);
    for (pool, numbers, sum) in [
        (members, 2..=3, &mut member_time),
        (workers, 1..=3, &mut worker_time),
    ] {
        for n in numbers {
            let started = Instant::now();
            let name = machine(pool, n);
            baseline.start(pool, &name, false).await?;
            baseline.wait_for_join(&name).await?;
            node_count += 1;
            baseline.wait_for_nodes(node_count, true).await?;
            *sum += started.elapsed();
        }
    }
    baseline.clean_up(name).await?;
    Ok((member_time / 2, worker_time / 3))
}

impl<'a> Baseline<'a> {
    /// Extends the one-minute token of `kubeadm init`, because sequential joins take longer.
    async fn extend_token(&self, first_machine: &str) -> anyhow::Result<()> {
        // Before kubeadm has created the token, this would create a Secret of the wrong type.
        self.wait_for_join(first_machine).await?;
        let end = Timestamp::now().as_second() + guestcluster_bootstrap::TOKEN_LIFETIME;
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": { "name": self.token.secret_name(), "namespace": "kube-system" },
            "stringData": { "expiration": BootstrapToken::expiration(end)? },
        });
        self.apply(&self.guest, &secret).await
    }

    async fn install_cni(&self) -> anyhow::Result<()> {
        let endpoint = (&*self.endpoint.host, self.endpoint.port);
        for object in render::flannel(&self.desired, endpoint) {
            self.apply(&self.guest, &object).await?;
        }
        Ok(())
    }

    async fn prepare(
        env: &'a TestEnv,
        name: &str,
        control_plane: u32,
        workers: u32,
    ) -> anyhow::Result<Self> {
        let cluster = Cluster::new(env, NAMESPACE, name);
        let spec = json!({ "controlPlane": { "replicas": control_plane } });
        let mut object: GuestCluster = serde_json::from_str(&cluster.manifest(workers, &spec)?)?;
        object.metadata.uid = Some(format!("hand-{name}"));
        let desired = Desired::parse(&object, &Settings::default())?;
        let now = Timestamp::now().as_second();
        let pki = ClusterPki::generate(
            Validity::starting(now, CA_LIFETIME),
            SigningAlgorithm::Es256,
        )?;
        let entropy: Vec<u8> = std::fs::File::open("/dev/urandom").and_then(|mut file| {
            let mut bytes = vec![0; BootstrapToken::ENTROPY];
            std::io::Read::read_exact(&mut file, &mut bytes).map(|()| bytes)
        })?;
        let token = BootstrapToken::from_entropy(&entropy)?;
        apply_to(&env.client(), &without_owner(render::golden(&desired).body)).await?;
        let service = render::endpoint_service(&desired);
        apply_to(&env.client(), &without_owner(service.body)).await?;
        let services = Api::<SlimService>::namespaced(env.client(), NAMESPACE);
        let host = until(
            "the endpoint has an address",
            Duration::from_secs(30),
            || async {
                let service = services.get(&service.name).await?;
                let ingress = service.status.load_balancer.ingress;
                Ok(ingress.first().and_then(|ingress| ingress.ip.clone()))
            },
        )
        .await?;
        let endpoint = Endpoint { host, port: 6443 };
        let guest = guest_client(&pki, &endpoint, now)?;
        Ok(Self {
            env,
            desired,
            pki,
            token,
            endpoint,
            guest,
        })
    }

    async fn start(&self, pool: &Pool, machine: &str, first: bool) -> anyhow::Result<()> {
        let client = self.env.client();
        let mut address = None;
        if pool.role == Role::ControlPlane {
            let service = render::address_service(&self.desired, pool, machine);
            apply_to(&client, &without_owner(service.body)).await?;
            let services = Api::<SlimService>::namespaced(client.clone(), NAMESPACE);
            let cluster_ip = services
                .get(machine)
                .await?
                .spec
                .cluster_ip
                .context("no ClusterIP")?;
            address = Some(cluster_ip.parse()?);
        }
        let disk = render::root_disk(&self.desired, pool, machine);
        apply_to(&client, &without_owner(disk.body)).await?;
        let config = self.config(pool, machine, address, first)?;
        let secrets = match pool.role {
            Role::ControlPlane => Secrets::ControlPlane {
                pki: &self.pki,
                token: &self.token,
            },
            Role::Worker => Secrets::Worker {
                authority: self.pki.kubernetes.certificate(),
                token: &self.token,
            },
        };
        let document = guestcluster_bootstrap::render(&config, &secrets)?;
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": guestcluster_api::names::user_data_secret(machine),
                "namespace": NAMESPACE,
                "labels": { "guestcluster.dev/cluster": self.desired.identity.name },
            },
            "stringData": { guestcluster_bootstrap::USER_DATA_KEY: document.expose() },
        });
        apply_to(&client, &secret).await?;
        let vm = render::virtual_machine(&self.desired, pool, machine, None);
        apply_to(&client, &without_owner(vm.body)).await?;
        if pool.role == Role::ControlPlane {
            self.publish_address(pool, machine).await?;
        }
        Ok(())
    }

    fn config(
        &self,
        pool: &Pool,
        machine: &str,
        address: Option<std::net::Ipv4Addr>,
        first: bool,
    ) -> anyhow::Result<MachineConfig> {
        let role = match (pool.role, first) {
            (Role::Worker, _) => Boot::JoinWorker,
            (Role::ControlPlane, true) => Boot::Init {
                etcd_disk: false,
                components: Components::default(),
            },
            (Role::ControlPlane, false) => Boot::JoinControlPlane { etcd_disk: false },
        };
        let is_control_plane = pool.role == Role::ControlPlane;
        Ok(MachineConfig {
            cluster: ClusterConfig {
                name: self.desired.identity.name.clone(),
                version: self.desired.version.parse()?,
                endpoint: self.endpoint.clone(),
                pod_cidr: self.desired.network.pod_cidr.clone(),
                service_cidr: self.desired.network.service_cidr.clone(),
                dns_domain: self.desired.network.dns_domain.clone(),
                binding: Binding::Bridge,
            },
            name: machine.to_owned(),
            service_address: address,
            labels: std::collections::BTreeMap::new(),
            taints: if is_control_plane {
                vec![Taint::control_plane()]
            } else {
                Vec::new()
            },
            converged: None,
            role,
        })
    }

    /// Waits for the machine's IP and points its Service at it.
    async fn publish_address(&self, pool: &Pool, machine: &str) -> anyhow::Result<()> {
        let vmis = Api::<VirtualMachineInstance>::namespaced(self.env.client(), NAMESPACE);
        let address = until(
            "the machine has an address",
            Duration::from_secs(60),
            || async {
                let status = vmis.get(machine).await?.status.unwrap_or_default();
                Ok(status
                    .interfaces
                    .first()
                    .and_then(|interface| interface.ip_address.clone()))
            },
        )
        .await?;
        let slice = render::address_slice(&self.desired, pool, machine, Some(&address));
        apply_to(&self.env.client(), &without_owner(slice.body)).await
    }

    async fn apply(&self, client: &Client, object: &Value) -> anyhow::Result<()> {
        until(
            "the guest accepts the object",
            Duration::from_secs(30),
            || async { apply_to(client, object).await.map(Some) },
        )
        .await
    }

    async fn wait_for_nodes(&self, count: usize, ready: bool) -> anyhow::Result<()> {
        let api = Api::<Node>::all(self.guest.clone());
        until(
            &format!("{count} Nodes"),
            Duration::from_secs(240),
            || async {
                let nodes = api.list(&ListParams::default()).await?.items;
                let matching = nodes.iter().filter(|node| !ready || is_ready(node)).count();
                anyhow::ensure!(matching >= count, "{matching} of {}", nodes.len());
                Ok(Some(()))
            },
        )
        .await
    }

    /// Waits for the bootstrap sentinel file on the machine.
    async fn wait_for_join(&self, machine: &str) -> anyhow::Result<()> {
        let target = guestcluster_infra::faults::Target::new(NAMESPACE, machine);
        let sentinel = "/run/cluster-api/bootstrap-success.complete";
        until(
            &format!("{machine} has joined"),
            Duration::from_secs(240),
            || async {
                self.env
                    .exec(target.clone(), &["test", "-e", sentinel])
                    .await
                    .map(Some)
            },
        )
        .await
        .map(drop)
    }

    async fn clean_up(&self, name: &str) -> anyhow::Result<()> {
        let selector = format!("guestcluster.dev/cluster={name}");
        for kinds in ["vm", "vmi", "dv", "svc,secret,endpointslice"] {
            let mut arguments = vec!["-n", NAMESPACE, "delete", kinds, "-l", &selector];
            arguments.extend(["--wait=true", "--timeout=180s", "--ignore-not-found"]);
            self.env.kubectl(&arguments).await?;
        }
        Ok(())
    }
}

fn guest_client(pki: &ClusterPki, endpoint: &Endpoint, now: i64) -> anyhow::Result<Client> {
    let validity = Validity::starting(now, ADMIN_LIFETIME);
    let identity = pki
        .kubernetes
        .issue_client(ClientProfile::Admin, validity)?;
    let encode =
        |text: &str| base64::Engine::encode(&base64::engine::general_purpose::STANDARD, text);
    let config = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{ "name": "g", "cluster": {
            "server": format!("https://{}:{}", endpoint.host, endpoint.port),
            "certificate-authority-data": encode(pki.kubernetes.certificate().pem()),
        }}],
        "users": [{ "name": "g", "user": {
            "client-certificate-data": encode(identity.certificate.pem()),
            "client-key-data": encode(identity.key.expose_pem()),
        }}],
        "contexts": [{ "name": "g", "context": { "cluster": "g", "user": "g" } }],
        "current-context": "g",
    });
    let kubeconfig = kube::config::Kubeconfig::from_yaml(&config.to_string())?;
    let options = kube::config::KubeConfigOptions::default();
    let mut config =
        futures::executor::block_on(kube::Config::from_custom_kubeconfig(kubeconfig, &options))?;
    config.connect_timeout = Some(Duration::from_secs(2));
    config.read_timeout = Some(Duration::from_secs(5));
    config.default_retry = false;
    Ok(Client::try_from(config)?)
}

/// Removes owner references. No GuestCluster exists, so the object would be garbage-collected.
fn without_owner(mut object: Value) -> Value {
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("ownerReferences");
    }
    object
}

/// Server-side applies a rendered object of any kind.
async fn apply_to(client: &Client, object: &Value) -> anyhow::Result<()> {
    let text = |path: &str| object.pointer(path).and_then(Value::as_str);
    let version = text("/apiVersion").context("no apiVersion")?;
    let kind = text("/kind").context("no kind")?;
    let plural = match kind {
        "NetworkPolicy" => "networkpolicies".to_owned(),
        other => format!("{}s", other.to_lowercase()),
    };
    let root = if version.contains('/') { "apis" } else { "api" };
    let scope = text("/metadata/namespace")
        .map(|ns| format!("/namespaces/{ns}"))
        .unwrap_or_default();
    let name = text("/metadata/name").context("no name")?;
    let uri = format!("/{root}/{version}{scope}/{plural}/{name}?fieldManager=hand&force=true");
    let request = http::Request::patch(uri)
        .header("Content-Type", "application/apply-patch+yaml")
        .body(serde_json::to_vec(object)?)?;
    client
        .request::<Value>(request)
        .await
        .with_context(|| format!("apply {kind} {name}"))?;
    Ok(())
}
