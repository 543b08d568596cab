//! kubeadm's configuration documents.

use std::collections::BTreeMap;

use guestcluster_pki::BootstrapToken;
use serde_json::{Value, json};

use crate::hardening;
use crate::{
    API_SERVER_PORT, Binding, ClusterConfig, Components, Error, MachineConfig, Options, Role,
    Secrets, Version, patches,
};

/// Key algorithm of certificates. `kubeadm init` generates ten keys, which takes a second or more
/// with RSA.
pub const ENCRYPTION_ALGORITHM: &str = "ECDSA-P256";

const API_VERSION: &str = "kubeadm.k8s.io/v1beta4";

/// TTL of a join token in seconds. The issuer extends it until the machine has joined.
pub const TOKEN_LIFETIME: i64 = 15 * 60;

/// The init token is unused, but without it kubeadm would create one that is valid for a day.
const INIT_TOKEN_LIFETIME: &str = "1m0s";

/// Seconds that kubeadm waits for each step. Its own defaults of one to five minutes are too short for an
/// overloaded host.
pub const DEFAULT_KUBEADM_TIMEOUT: i64 = 10 * 60;

/// Lets etcd run behind a Service. Traffic uses the Pod IP, which is not known in advance and is
/// never a SAN of the peer certificate. Peers still need a certificate from the etcd CA.
///
/// Adopted members do check the source IP, unless the client certificate has no SANs (etcd's
/// `checkCertSAN`). kubeadm's health-check certificate has none, so peers dial with it.
const ETCD_ARGUMENTS: [(&str, &str); 4] = [
    ("listen-client-urls", "https://0.0.0.0:2379"),
    ("listen-peer-urls", "https://0.0.0.0:2380"),
    (
        "peer-client-cert-file",
        "/etc/kubernetes/pki/etcd/healthcheck-client.crt",
    ),
    (
        "peer-client-key-file",
        "/etc/kubernetes/pki/etcd/healthcheck-client.key",
    ),
];

/// Up to v1.33 kubeadm installs etcd 3.5, which knows only the experimental name.
const fn skip_peer_san_flag(version: Version) -> &'static str {
    if version.minor() < 34 {
        "experimental-peer-skip-client-san-verification"
    } else {
        "peer-skip-client-san-verification"
    }
}

/// Renders the `--config` file for `kubeadm init` or `kubeadm join`.
pub(crate) fn documents(
    config: &MachineConfig,
    options: &Options,
    secrets: &Secrets<'_>,
) -> Result<String, Error> {
    let documents = match (&config.role, secrets) {
        (Role::Init { components, .. }, Secrets::ControlPlane { token, .. }) => {
            vec![
                init(config, options, token),
                cluster(&config.cluster, components, options),
            ]
        }
        (Role::JoinControlPlane { .. }, Secrets::ControlPlane { pki, token }) => {
            let hash = pki.kubernetes.certificate().public_key_hash().to_string();
            vec![join(config, options, token, &hash)]
        }
        (Role::JoinWorker, Secrets::Worker { ca, token }) => {
            vec![join(
                config,
                options,
                token,
                &ca.public_key_hash().to_string(),
            )]
        }
        (Role::Init { .. } | Role::JoinControlPlane { .. }, Secrets::Worker { .. })
        | (Role::JoinWorker, Secrets::ControlPlane { .. }) => {
            return Err(Error::WrongSecrets(config.name.clone()));
        }
    };
    let texts: Vec<String> = documents
        .iter()
        .map(serde_json::to_string_pretty)
        .collect::<Result<_, _>>()
        .map_err(|error| Error::Unwritable(error.to_string()))?;
    Ok(guestcluster_yaml::from_json(&texts.join("\n---\n")).into_owned() + "\n")
}

/// Renders the ClusterConfiguration that joining machines read from `kubeadm-config`.
pub fn cluster_configuration(
    config: &ClusterConfig,
    components: &Components,
    options: &Options,
) -> Result<String, Error> {
    serde_json::to_string_pretty(&cluster(config, components, options))
        .map_err(|error| Error::Unwritable(error.to_string()))
}

fn init(config: &MachineConfig, options: &Options, token: &BootstrapToken) -> Value {
    let mut document = json!({
        "apiVersion": API_VERSION,
        "kind": "InitConfiguration",
        "bootstrapTokens": [{
            "token": token.expose().as_str(),
            "ttl": INIT_TOKEN_LIFETIME,
            "usages": ["signing", "authentication"],
            "groups": [BootstrapToken::GROUP],
        }],
        "localAPIEndpoint": local_endpoint(config),
        "nodeRegistration": node_registration(config, options),
        "patches": { "directory": patches::DIRECTORY },
        "timeouts": timeouts(options),
    });
    if config.converged.is_some() {
        skip_mark_control_plane(&mut document, "mark-control-plane");
    }
    if options.snapshot_server.is_some() {
        crate::restore::keep_restored_data(&mut document);
    }
    document
}

fn cluster(cluster: &ClusterConfig, components: &Components, options: &Options) -> Value {
    let mut api_server = options.api_server.args();
    api_server.extend(components.api_server.clone());
    let flags = |hardened: hardening::Flags, own: &BTreeMap<String, String>| {
        let defaults = hardened.iter().filter(|_| options.api_server.hardened);
        let defaults = defaults.map(|&(name, value)| (name.to_owned(), value.to_owned()));
        arguments(&defaults.chain(own.clone()).collect())
    };
    let mut etcd = components.etcd.clone();
    etcd.extend(ETCD_ARGUMENTS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    etcd.insert(
        skip_peer_san_flag(cluster.version).to_owned(),
        "true".to_owned(),
    );
    let mut document = json!({
        "apiVersion": API_VERSION,
        "kind": "ClusterConfiguration",
        "kubernetesVersion": cluster.version.to_string(),
        "clusterName": cluster.name,
        "controlPlaneEndpoint": cluster.endpoint.to_string(),
        "encryptionAlgorithm": ENCRYPTION_ALGORITHM,
        "networking": {
            "podSubnet": cluster.pod_cidr,
            "serviceSubnet": cluster.service_cidr,
            "dnsDomain": cluster.dns_domain,
        },
        "apiServer": {
            "certSANs": components.cert_sans,
            "extraArgs": arguments(&api_server),
        },
        "controllerManager": { "extraArgs": flags(hardening::CONTROLLER_MANAGER, &components.controller_manager) },
        "scheduler": { "extraArgs": flags(hardening::SCHEDULER, &components.scheduler) },
        "etcd": { "local": { "extraArgs": arguments(&etcd) } },
    });
    if let Some(volumes) = options.api_server.volumes() {
        document["apiServer"]["extraVolumes"] = volumes;
    }
    // The default from v1.33 on. Otherwise control-plane kubelets depend on the endpoint's name.
    if cluster.version.minor() < 33 {
        document["featureGates"] = json!({ "ControlPlaneKubeletLocalMode": true });
    }
    if options.skip_kube_proxy {
        document["proxy"] = json!({ "disabled": true });
    }
    if let Some(repository) = &options.image_repository {
        document["imageRepository"] = json!(repository);
    }
    if let Some(period) = &components.certificate_validity_period {
        document["certificateValidityPeriod"] = json!(period);
    }
    document
}

fn join(config: &MachineConfig, options: &Options, token: &BootstrapToken, ca_hash: &str) -> Value {
    let mut document = json!({
        "apiVersion": API_VERSION,
        "kind": "JoinConfiguration",
        "discovery": { "bootstrapToken": {
            "apiServerEndpoint": config.cluster.endpoint.to_string(),
            "token": token.expose().as_str(),
            "caCertHashes": [ca_hash],
        }},
        "nodeRegistration": node_registration(config, options),
        "patches": { "directory": patches::DIRECTORY },
        "timeouts": timeouts(options),
    });
    if config.role.is_control_plane() {
        document["controlPlane"] = json!({ "localAPIEndpoint": local_endpoint(config) });
    }
    if config.converged.is_some() {
        skip_mark_control_plane(&mut document, "control-plane-join/mark-control-plane");
    }
    document
}

/// kubeadm also derives the control plane's startup probes from `controlPlaneComponentHealthCheck`.
fn timeouts(options: &Options) -> Value {
    let seconds = options
        .kubeadm_timeout_seconds
        .unwrap_or(DEFAULT_KUBEADM_TIMEOUT);
    let steps = [
        "controlPlaneComponentHealthCheck",
        "discovery",
        "etcdAPICall",
        "kubeletHealthCheck",
        "kubernetesAPICall",
        "tlsBootstrap",
    ];
    steps
        .into_iter()
        .map(|step| (step, format!("{seconds}s")))
        .collect()
}

/// Besides the taint, this phase adds a label that excludes the Node from load balancers, which
/// would leave a converged guest without backends. Role labels are set after the join.
fn skip_mark_control_plane(document: &mut Value, phase: &str) {
    document["skipPhases"] = json!([phase]);
}

/// kubeadm writes this address into static Pods, etcd members and certificates. Only the Service IP
/// survives restarts.
fn local_endpoint(config: &MachineConfig) -> Value {
    json!({ "advertiseAddress": config.service_address, "bindPort": API_SERVER_PORT })
}

fn node_registration(config: &MachineConfig, options: &Options) -> Value {
    let mut kubelet = options.kubelet.extra_args.clone();
    kubelet.insert(
        "provider-id".to_owned(),
        format!("kubevirt://{}", config.name),
    );
    if !config.labels.is_empty() {
        let labels: Vec<String> = config
            .labels
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        kubelet.insert("node-labels".to_owned(), labels.join(","));
    }
    if let (Binding::Masquerade, Some(address)) = (config.cluster.binding, config.service_address) {
        kubelet.insert("node-ip".to_owned(), address.to_string());
    }
    json!({
        "name": config.name,
        "kubeletExtraArgs": arguments(&kubelet),
        "taints": config.taints,
    })
}

fn arguments(map: &BTreeMap<String, String>) -> Value {
    map.iter()
        .map(|(name, value)| json!({ "name": name, "value": value }))
        .collect()
}
