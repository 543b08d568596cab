//! Parses the kubeadm configuration out of a machine's user-data.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};

use anyhow::Context as _;
use guestcluster_pki::Certificate;
use serde_json::Value;

const KUBEADM_CONFIG_PATH: &str = "/run/kubeadm/kubeadm.yaml";
const BOOTSTRAP_PATH: &str = "/usr/local/lib/guestcluster/bootstrap";
const PKI_DIR: &str = "/etc/kubernetes/pki/";

/// Parsed user-data.
#[derive(Clone, Debug, PartialEq)]
pub enum UserData {
    /// Runs kubeadm.
    FirstBoot(Box<FirstBoot>),
    /// Scrubbed user-data of a machine that has already joined.
    Restart,
}

/// The kubeadm configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct FirstBoot {
    /// Name of the Node.
    pub name: String,
    /// The kubeadm subcommand.
    pub command: Command,
    /// Advertise address of a control-plane machine.
    pub advertise: Option<Ipv4Addr>,
    /// Labels that the kubelet registers with.
    pub labels: BTreeMap<String, String>,
    /// Taints that the kubelet registers with.
    pub taints: Value,
    /// Whether the `mark-control-plane` phase runs.
    pub mark_control_plane: bool,
    /// The server of the snapshot that etcd starts from.
    pub snapshot_server: Option<SocketAddrV4>,
    /// Whether the machine waits for its token, or for a restore's gate, before it runs kubeadm.
    pub waits_for_turn: bool,
    /// The token, `<id>.<secret>`.
    pub token: String,
    /// Hash of the CA's public key, `sha256:…`.
    pub ca_hash: String,
    /// The CAs that a control-plane machine trusts. The first one signs.
    pub trusted: Vec<Certificate>,
    /// The files in a control-plane machine's PKI directory.
    pub pki: BTreeMap<String, String>,
    /// Whether the `addon` phase runs.
    pub installs_addons: bool,
    /// `host:port` of the guest's API.
    pub endpoint: String,
}

/// `kubeadm init`, or `kubeadm join`.
#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Creates a guest.
    Init {
        /// kubeadm's ClusterConfiguration.
        cluster: Value,
    },
    /// Joins a guest.
    Join {
        /// Whether to join the control plane.
        control_plane: bool,
    },
}

impl FirstBoot {
    /// Returns whether this control-plane machine accepts the certificates of `other`.
    pub(crate) fn trusts(&self, other: &Self) -> bool {
        self.trusted
            .iter()
            .any(|ca| ca.public_key_hash().to_string() == other.ca_hash)
    }

    /// Returns whether the machine runs an API server and etcd.
    pub fn is_control_plane(&self) -> bool {
        !matches!(
            self.command,
            Command::Join {
                control_plane: false,
                ..
            }
        )
    }
}

impl UserData {
    /// Reads a `#cloud-config` document.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let json = text
            .strip_prefix("#cloud-config")
            .context("no #cloud-config")?;
        let config: Value = serde_json::from_str(json)?;
        let file = |path: &str| {
            let mut files = config["write_files"].as_array()?.iter();
            files.find(|file| file["path"] == path)?["content"].as_str()
        };
        let Some(text) = file(KUBEADM_CONFIG_PATH) else {
            return Ok(Self::Restart);
        };
        let documents: Vec<Value> = text
            .split("\n---\n")
            .map(serde_json::from_str)
            .collect::<Result<_, _>>()?;
        let files = config["write_files"].as_array().into_iter().flatten();
        let pki = files.filter_map(|file| {
            let name = file["path"].as_str()?.strip_prefix(PKI_DIR)?;
            Some((name.to_owned(), file["content"].as_str()?.to_owned()))
        });
        Ok(Self::FirstBoot(Box::new(FirstBoot {
            snapshot_server: file(BOOTSTRAP_PATH).and_then(snapshot_server),
            waits_for_turn: file("/run/guestcluster/turn").is_some()
                || file(BOOTSTRAP_PATH).and_then(gate_port).is_some(),
            ..first_boot(&documents, pki.collect())?
        })))
    }
}

fn gate_port(bootstrap: &str) -> Option<&str> {
    bootstrap.split_once("GATE_PORT=")?.1.split(' ').next()
}

/// Reads the call `restore NAME ADDRESS SERVER_IP SERVER_PORT`. To wait for a gate, the fake
/// downloads through it.
fn snapshot_server(bootstrap: &str) -> Option<SocketAddrV4> {
    let (_, call) = bootstrap.split_once("/guestcluster/restore ")?;
    let mut server = call.split(' ').skip(2);
    format!(
        "{}:{}",
        server.next()?,
        gate_port(bootstrap).or(server.next())?
    )
    .parse()
    .ok()
}

fn first_boot(documents: &[Value], pki: BTreeMap<String, String>) -> anyhow::Result<FirstBoot> {
    let trusted = pki
        .get("ca.crt")
        .map(|pem| Certificate::from_pem_bundle(pem));
    let trusted = trusted.transpose()?.unwrap_or_default();
    let of_kind = |kind: &str| documents.iter().find(|document| document["kind"] == kind);
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let (document, command) = match (of_kind("InitConfiguration"), of_kind("JoinConfiguration")) {
        (Some(init), _) => {
            let cluster = of_kind("ClusterConfiguration").context("no ClusterConfiguration")?;
            let cluster = cluster.clone();
            (init, Command::Init { cluster })
        }
        (None, Some(join)) => {
            let control_plane = join["controlPlane"].is_object();
            (join, Command::Join { control_plane })
        }
        (None, None) => anyhow::bail!("neither init nor join"),
    };
    let registration = &document["nodeRegistration"];
    let discovery = &document["discovery"]["bootstrapToken"];
    let (token, endpoint, ca) = match &command {
        Command::Init { cluster } => (
            text(&document["bootstrapTokens"][0]["token"]),
            text(&cluster["controlPlaneEndpoint"]),
            trusted.first().map(|ca| ca.public_key_hash().to_string()),
        ),
        Command::Join { .. } => (
            text(&discovery["token"]),
            text(&discovery["apiServerEndpoint"]),
            text(&discovery["caCertHashes"][0]),
        ),
    };
    let skipped = document["skipPhases"].to_string();
    Ok(FirstBoot {
        name: text(&registration["name"]).context("no Node name")?,
        command,
        advertise: advertise(document),
        labels: labels(&registration["kubeletExtraArgs"]),
        taints: registration["taints"].clone(),
        mark_control_plane: !skipped.contains("mark-control-plane"),
        installs_addons: !skipped.contains(r#""addon""#),
        trusted,
        pki,
        snapshot_server: None,
        waits_for_turn: false,
        token: token.context("no token")?,
        ca_hash: ca.context("no CA hash")?,
        endpoint: endpoint.context("no endpoint")?,
    })
}

fn advertise(document: &Value) -> Option<Ipv4Addr> {
    let paths = ["/localAPIEndpoint", "/controlPlane/localAPIEndpoint"];
    let endpoint = paths.iter().find_map(|path| document.pointer(path))?;
    endpoint["advertiseAddress"].as_str()?.parse().ok()
}

fn labels(arguments: &Value) -> BTreeMap<String, String> {
    let mut arguments = arguments.as_array().into_iter().flatten();
    let labels = arguments.find(|argument| argument["name"] == "node-labels");
    let labels = labels.and_then(|argument| argument["value"].as_str());
    let pairs = labels.unwrap_or_default().split(',');
    pairs
        .filter_map(|pair| pair.split_once('='))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Command, UserData};

    #[test]
    fn parses_join_configuration() {
        let join = json!({
            "kind": "JoinConfiguration",
            "discovery": { "bootstrapToken": {
                "token": "abcdef.0123456789abcdef", "caCertHashes": ["sha256:1"],
                "apiServerEndpoint": "10.79.0.1:6443",
            }},
            "nodeRegistration": { "name": "a-w-1", "taints": [], "kubeletExtraArgs": [
                { "name": "node-labels", "value": "l=v" },
            ]},
        });
        let files = [json!({ "path": super::KUBEADM_CONFIG_PATH, "content": join.to_string() })];
        let text = format!("#cloud-config\n{}\n", json!({ "write_files": files }));
        let UserData::FirstBoot(boot) = UserData::parse(&text).unwrap() else {
            panic!("expected a first boot");
        };
        assert_eq!((&*boot.name, &*boot.labels["l"]), ("a-w-1", "v"));
        let control_plane = false;
        assert_eq!(boot.command, Command::Join { control_plane });
        assert_eq!(
            (&*boot.ca_hash, &*boot.endpoint),
            ("sha256:1", "10.79.0.1:6443")
        );
    }

    #[test]
    fn missing_kubeadm_config_means_restart() {
        let text = "#cloud-config\n{\"write_files\": []}\n";
        assert_eq!(UserData::parse(text).unwrap(), UserData::Restart);
    }
}
