//! Command-line arguments.

pub(crate) mod csi;
pub(crate) mod proxy;

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::Duration;

use clap::{ArgAction, Parser, ValueEnum};
use guestcluster_planner::model::cidr::Cidr;
use guestcluster_planner::model::load_balancers::limits::Limits;
use k8s_openapi::jiff::SignedDuration;

/// Runs Kubernetes clusters on KubeVirt VMs, as described by GuestCluster objects.
#[derive(Clone, Debug, Parser)]
#[command(name = "guestcluster-operator", version, about)]
#[allow(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct Args {
    /// Pod CIDR of the infrastructure cluster, if its Nodes do not list it in spec.podCIDRs.
    /// Repeatable. Guests with overlapping CIDRs are rejected.
    #[arg(long = "infra-pod-cidr", value_name = "CIDR")]
    pub infra_pod_cidrs: Vec<Cidr>,

    /// Service CIDR of the infrastructure cluster, if no ServiceCIDR object lists it. Repeatable.
    /// Guests with overlapping CIDRs are rejected.
    #[arg(long = "infra-service-cidr", value_name = "CIDR")]
    pub infra_service_cidrs: Vec<Cidr>,

    /// UDP port of the infrastructure cluster's overlay, if not 4789, 6081 or 8472. Repeatable.
    /// Guests with the same overlay port are rejected.
    #[arg(long = "infra-overlay-port", value_name = "PORT")]
    pub infra_overlay_ports: Vec<u16>,

    /// MTU of new machines, unless their guest sets one. Default: that of this Pod's default route, if
    /// the route has its own.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u16).range(576..))]
    pub infra_pod_mtu: Option<u16>,

    /// The pod network keeps a VM's address through a live migration, so bridged machines may migrate.
    #[arg(long)]
    pub infra_keeps_vm_addresses: bool,

    /// How long a machine may be unhealthy before it is replaced, such as 5m or 90s.
    #[arg(long, value_name = "DURATION", default_value = "5m")]
    pub unhealthy_after: SignedDuration,

    /// How often each guest's etcd latency and Node pressure are read: 30s to 5m, or 0s for never.
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = metrics_interval)]
    pub guest_metrics_interval: Duration,

    /// Act as Cluster API's KubeVirt infrastructure provider. The CAPK controller manager must not
    /// be running.
    #[arg(long)]
    pub capk_provider: bool,

    /// Maximum number of LoadBalancer Services that are mirrored for one guest.
    #[arg(long, value_name = "NUMBER", default_value_t = Limits::default().max_per_guest)]
    pub max_load_balancers: usize,

    /// Maximum number of ports of all LoadBalancer Services that are mirrored for one guest. Each
    /// takes a node port of the infrastructure cluster.
    #[arg(long, value_name = "NUMBER", default_value_t = Limits::default().max_ports_per_guest)]
    pub max_load_balancer_ports: usize,

    /// Give every mirror the externalTrafficPolicy Cluster, for load balancers that cannot serve
    /// Local.
    #[arg(long)]
    pub force_cluster_traffic_policy: bool,

    /// Annotation key that is copied from a guest's LoadBalancer Service to its mirror. A trailing *
    /// matches any suffix. Repeatable.
    #[arg(long = "load-balancer-annotation", value_name = "KEY", value_parser = annotation_pattern)]
    pub load_balancer_annotations: Vec<String>,

    /// Whether LoadBalancer Services without a class get the hosts' own addresses. Default: detected.
    #[arg(long, value_name = "true|false")]
    pub load_balancers_on_hosts: Option<bool>,

    /// A further port that no guest may take on those addresses. Repeatable.
    #[arg(long = "reserved-host-port", value_name = "PORT")]
    pub reserved_host_ports: Vec<u16>,

    /// Tolerations, node selector and labels of the Pods beside the VMs: the chart value `helperPods`, as JSON.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    pub helper_pods: guestcluster_planner::model::site::helper_pods::HelperPods,

    /// Whether guests are isolated, and the exceptions for all of them: the chart value `isolation`, as JSON.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    pub isolation: guestcluster_planner::model::isolation::IsolationSettings,

    /// Listen address for /healthz, /readyz and /metrics.
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "0.0.0.0:8081")]
    pub http_address: SocketAddr,

    /// Log level (error, warn, info, debug, trace), or comma-separated target=level pairs.
    #[arg(long, value_name = "FILTER", default_value = "info")]
    pub log_level: String,

    /// Log format.
    #[arg(long, value_name = "FORMAT", default_value = "json")]
    pub log_format: LogFormat,

    /// Enable leader election. If disabled, run only one replica.
    #[arg(
        long,
        value_name = "true|false",
        default_value_t = true,
        action = ArgAction::Set,
        num_args = 0..=1,
        default_missing_value = "true"
    )]
    pub leader_election: bool,

    /// Namespace of the leader election Lease. Isolated guests admit the operator's Pods from here.
    #[arg(
        long,
        value_name = "NAMESPACE",
        env = "POD_NAMESPACE",
        default_value = "guestcluster-system"
    )]
    pub lease_namespace: String,

    /// Name of this replica in the Lease and in events. Defaults to the hostname.
    #[arg(long, value_name = "NAME", env = "POD_NAME")]
    pub identity: Option<String>,

    /// Number of GuestClusters to reconcile concurrently. One namespace may use three quarters.
    /// Up to 64 reconciles that wait for a slow guest do not count.
    #[arg(long, value_name = "NUMBER", default_value = "8")]
    pub concurrency: NonZeroUsize,

    /// Image of backup and restore Pods. Defaults to the image of the operator's own Pod.
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,

    /// Repository of the etcd images that rehearse backups.
    #[arg(
        long,
        value_name = "REPOSITORY",
        default_value = "registry.k8s.io/etcd"
    )]
    pub etcd_repository: String,

    /// How node images are baked: the chart value `nodeImages`, as JSON.
    #[arg(long, value_name = "JSON", default_value = "{}")]
    pub node_images: guestcluster_planner::model::baking::BakeSettings,

    /// The proxy of backup and restore Pods.
    #[command(flatten)]
    pub proxy: proxy::ProxyArgs,

    /// Settings of the CSI driver.
    #[command(flatten)]
    pub csi: csi::CsiArgs,

    /// Gateway through which guests may serve their API, as `<cluster>.<namespace>.DOMAIN`. Repeatable.
    #[arg(long = "gateway", value_name = "NAMESPACE/NAME=DOMAIN")]
    pub gateways: Vec<guestcluster_planner::model::gateway::Gateway>,

    /// Repository of the Cluster Autoscaler's images. Defaults to upstream's.
    #[arg(long, value_name = "REPOSITORY")]
    pub autoscaler_repository: Option<String>,

    /// Tag of the autoscaler for guests of the same minor version, such as v1.36.1. Repeatable.
    #[arg(long = "autoscaler-tag", value_name = "TAG")]
    pub autoscaler_tags: Vec<String>,

    /// Run one task instead of the controllers.
    #[command(subcommand)]
    pub command: Option<crate::controllers::backup::subcommands::Command>,
}

/// etcd times its peers every 30 s, and the alerts must not fire on one reading.
fn metrics_interval(text: &str) -> Result<Duration, &'static str> {
    (text.parse().ok())
        .filter(|time: &SignedDuration| time.is_zero() || (30..=300).contains(&time.as_secs()))
        .map(SignedDuration::unsigned_abs)
        .ok_or("expected a duration from 30s to 5m, or 0s")
}

fn annotation_pattern(text: &str) -> Result<String, &'static str> {
    let key = text.strip_suffix('*').unwrap_or(text);
    if text.is_empty()
        || !key
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
    {
        return Err("expected one annotation key, or a prefix followed by *");
    }
    Ok(text.to_owned())
}

/// Log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// Human-readable text.
    Text,
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn arguments_are_consistent() {
        Args::command().debug_assert();
    }

    #[test]
    fn cidr_flags_are_repeatable() {
        let args = Args::parse_from([
            "guestcluster-operator",
            "--infra-pod-cidr=10.77.0.0/16",
            "--infra-pod-cidr=10.78.0.0/16",
            "--leader-election=false",
            "--log-format=text",
        ]);
        assert_eq!(args.infra_pod_cidrs.len(), 2);
        assert_eq!(
            (args.leader_election, args.log_format),
            (false, LogFormat::Text)
        );
    }

    #[test]
    fn annotation_wildcard_must_be_last() {
        assert!(annotation_pattern("example.com/*").is_ok());
        for text in ["", "*.example.com/a", "a,b", "a=b"] {
            assert!(annotation_pattern(text).is_err(), "{text}");
        }
    }

    #[test]
    fn metrics_interval_is_bounded_or_zero() {
        let seconds = |text| metrics_interval(text).ok().map(|time| time.as_secs());
        assert_eq!(["0s", "30s", "5m"].map(seconds), [0, 30, 300].map(Some));
        assert_eq!(["1ms", "29s", "6m", "-5m", "5"].map(seconds), [None; 5]);
    }

    #[test]
    fn rejects_invalid_cidr() {
        let args = ["guestcluster-operator", "--infra-pod-cidr=10.77.0.0"];
        assert!(Args::try_parse_from(args).is_err());
    }
}
