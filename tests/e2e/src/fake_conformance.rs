//! Group `fake-conformance`: replays the fake guest's recorded exchanges against a real guest, to show that
//! both respond alike. If they do not, it fails and leaves a new recording to review.

use std::time::Duration;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use guestcluster_api::names;
use guestcluster_fake_guest::conformance::{Exchange, Target, Transport, run_script};
use guestcluster_fake_guest::request::Request;
use guestcluster_pki::{
    CertificateAuthority, ClientProfile, OPERATOR_LIFETIME, SecretData, Validity,
};
use http_body_util::BodyExt as _;
use k8s_openapi::api::core::v1::{Secret, Service};
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use kube::config::AuthInfo;
use kube::{Api, Client, Config};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "truth";
/// Path within the project.
const RECORDING: &str = "tests/fake-guest/tests/exchanges.json";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(recording_matches_real_guest)]
}

/// A real guest returns the recorded status codes and fields.
pub async fn recording_matches_real_guest(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, NAME, NAME);
    cluster
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster.wait_until_healthy(1, 1).await?;
    // kube-controller-manager removes this taint a few seconds after a Node becomes Ready.
    until(
        "no Node is tainted not-ready",
        Duration::from_secs(60),
        || async {
            let nodes = cluster.nodes().await?.into_values();
            let mut taints = nodes.filter_map(|node| node.spec?.taints).flatten();
            Ok(taints
                .all(|taint| taint.key != "node.kubernetes.io/not-ready")
                .then_some(()))
        },
    )
    .await?;
    let mut guest = RealGuest::connect(&cluster).await?;
    let found = run_script(&mut guest).await?;
    cluster.delete().await?;
    let (file, new) = (env.file(RECORDING), env.file("target/exchanges.json"));
    std::fs::create_dir_all(env.file("target"))?;
    std::fs::write(&new, serde_json::to_string_pretty(&found)? + "\n")?;
    println!(
        "  to accept a change, review {} and copy it to {RECORDING}",
        new.display()
    );
    let recorded: Vec<Exchange> = serde_json::from_slice(&std::fs::read(&file)?)?;
    let mismatches = recorded.iter().zip(&found).filter(|(a, b)| a != b);
    let mismatches: Vec<_> = mismatches.collect();
    anyhow::ensure!(
        mismatches.is_empty() && recorded.len() == found.len(),
        "recorded and found: {mismatches:#?}"
    );
    Ok(())
}

/// Clients for a real guest, with the operator's credentials.
struct RealGuest {
    api: Client,
    anonymous: Client,
    etcd: Client,
}

impl RealGuest {
    async fn connect(cluster: &Cluster<'_>) -> anyhow::Result<Self> {
        let machine = names::machine(NAME, names::CONTROL_PLANE_POOL, 1);
        let services = Api::<Service>::namespaced(cluster.env.client(), NAME);
        let spec = services.get(&machine).await?.spec.unwrap_or_default();
        let address = spec.cluster_ip.context("the machine has no address")?;
        let kubernetes = load_ca(cluster, &names::secrets::ca(NAME)).await?;
        let etcd = load_ca(cluster, &names::secrets::etcd(NAME)).await?;
        let api = format!("https://{address}:6443");
        Ok(Self {
            api: client(&api, &kubernetes, Some(ClientProfile::Operator))?,
            anonymous: client(&api, &kubernetes, None)?,
            etcd: client(
                &format!("https://{address}:2379"),
                &etcd,
                Some(ClientProfile::Etcd),
            )?,
        })
    }
}

impl Transport for RealGuest {
    async fn request(&mut self, to: Target, request: Request) -> anyhow::Result<(u16, Value)> {
        let client = match to {
            Target::Api => &self.api,
            Target::AnonymousApi => &self.anonymous,
            Target::Etcd => &self.etcd,
        };
        let encode = |text: &str| {
            text.replace('=', "%3D")
                .replace('!', "%21")
                .replace('/', "%2F")
        };
        let query: Vec<String> = request
            .query
            .iter()
            .map(|(key, value)| format!("{key}={}", encode(value)))
            .collect();
        let mut call = http::Request::builder()
            .method(&*request.method)
            .uri(format!("{}?{}", request.path, query.join("&")));
        for (header, value) in [
            (http::header::ACCEPT, &request.accept),
            (http::header::CONTENT_TYPE, &request.content_type),
        ] {
            if !value.is_empty() {
                call = call.header(header, value);
            }
        }
        let body = match &request.body {
            Value::Null => Vec::new(),
            body => body.to_string().into_bytes(),
        };
        let sent = client.send(call.body(Body::from(body))?);
        let response = tokio::time::timeout(Duration::from_secs(20), sent).await??;
        let status = response.status().as_u16();
        let bytes = response.into_body().collect().await?.to_bytes();
        let text = String::from_utf8_lossy(&bytes).into_owned();
        Ok((
            status,
            serde_json::from_slice(&bytes).unwrap_or(Value::String(text)),
        ))
    }
}

async fn load_ca(cluster: &Cluster<'_>, name: &str) -> anyhow::Result<CertificateAuthority> {
    let secrets = Api::<Secret>::namespaced(cluster.env.client(), cluster.namespace);
    let data = secrets.get(name).await?.data.unwrap_or_default();
    let data: Vec<(String, String)> = data
        .into_iter()
        .map(|(key, value)| Ok((key, String::from_utf8(value.0)?)))
        .collect::<anyhow::Result<_>>()?;
    let data: SecretData = data
        .iter()
        .map(|(key, value)| (&**key, value.clone()))
        .collect();
    Ok(CertificateAuthority::from_secret(&data)?)
}

fn client(
    url: &str,
    ca: &CertificateAuthority,
    profile: Option<ClientProfile>,
) -> anyhow::Result<Client> {
    let mut config = Config::new(url.parse()?);
    let pem = ca.certificate().pem();
    let body: String = pem.lines().filter(|line| !line.starts_with('-')).collect();
    config.root_cert = Some(vec![STANDARD.decode(body)?]);
    config.default_retry = false;
    if let Some(profile) = profile {
        let validity = Validity::starting(Timestamp::now().as_second(), OPERATOR_LIFETIME);
        let identity = ca.issue_client(profile, validity)?;
        config.auth_info = AuthInfo {
            client_certificate_data: Some(STANDARD.encode(identity.certificate.pem())),
            client_key_data: Some(STANDARD.encode(identity.key.expose_pem()).into()),
            ..AuthInfo::default()
        };
    }
    Ok(Client::try_from(config)?)
}
