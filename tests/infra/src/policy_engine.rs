//! Enforces the infrastructure's NetworkPolicies with kube-network-policies.
//!
//! One instance on the router judges both ends of every forwarded connection. Traffic from the router
//! itself passes, like that of a Pod's own host.

use anyhow::Result;
use tokio::process::Command;

use crate::addresses::{API_PORT, ROUTER};
use crate::control_plane::ControlPlane;
use crate::identity::Identity;
use crate::network::RouterChange;
use crate::process::{ProcessSpec, run};
use crate::up::Infra;

const NAME: &str = "kube-network-policies";

/// The engine accepts only in-cluster credentials, which a private `/run` holds.
const START: &str = r#"mount -t tmpfs tmpfs /run
mkdir -p /run/secrets/kubernetes.io/serviceaccount
cp "$1" /run/secrets/kubernetes.io/serviceaccount/token
cp "$2" /run/secrets/kubernetes.io/serviceaccount/ca.crt
export KUBERNETES_SERVICE_HOST="$3" KUBERNETES_SERVICE_PORT="$4"
exec "$0" --hostname-override=router --nfqueue-id=100 --metrics-bind-address=127.0.0.1:0"#;

/// The engine's own rules cover only one Node's Pods, and need nftables' `queue`, which some kernels
/// lack. A VXLAN flow has no replies and stays `NEW`, so this matches only first packets.
const RULE: &str = "FORWARD -t mangle -i br0 -m conntrack --ctstate NEW ! --ctstatus CONFIRMED \
                    -j NFQUEUE --queue-num 100 --queue-bypass";

/// Starts the engine, if this infrastructure has one.
pub(crate) async fn start(control_plane: &ControlPlane<'_>) -> Result<()> {
    let Some(binary) = &control_plane.options.policy_engine else {
        return Ok(());
    };
    let token = control_plane.run.pki().join("policy-engine.token");
    std::fs::write(&token, control_plane.tokens.token(Identity::Admin))?;
    let files = [binary, &token, &control_plane.ca.file()].map(|file| file.display().to_string());
    let script = ["--mount", "sh", "-ec", START].map(str::to_owned);
    let server = [ROUTER.to_string(), API_PORT.to_string()];
    control_plane.supervisor.start(ProcessSpec {
        name: NAME,
        executable: "unshare".into(),
        arguments: [&script[..], &files, &server].concat(),
        log: control_plane.run.logs().join(format!("{NAME}.log")),
    })?;
    let mut iptables = Command::new("iptables");
    run(iptables.args(["-w", "-A"]).args(RULE.split(' ')))
        .await
        .map(drop)
}

/// Ignores all NetworkPolicies, as flannel does, until the result is dropped.
pub fn suspend(infra: &Infra) -> Result<RouterChange> {
    let [remove, add] = ["-D", "-A"].map(|verb| format!("iptables -w {verb} {RULE}"));
    RouterChange::apply(infra, &remove, &add)
}
