//! `check --live`: tries with VMs what reading cannot show.
//!
//! The VM `server` answers HTTP, and the VM `client` on another host calls it. Both report on their
//! consoles, so a broken network loses no result.

mod manifests;
mod sandbox;
mod verdicts;

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use kube::Client;

use super::PlannedGuest;
use super::finding::{Finding, Outcome, Unknown};
use super::snapshot::Snapshot;
use crate::progress::{duration, log};
use crate::signals::Signals;
use manifests::Site;
use sandbox::Sandbox;

/// Every live check, in the order of the report.
const CHECKS: [&str; 16] = [
    "disk-import",
    "early-address",
    "disk-clone",
    "vm-boot",
    "placement",
    "dhcp",
    "dns",
    "cluster-ip",
    "hairpin",
    "load-balancer-path",
    "path-mtu",
    "network-policy",
    "isolated-egress",
    "etcd-fsync",
    "downloads",
    "pinned-cpus",
];
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(600);
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args)]
pub struct LiveOptions {
    /// Also boot small VMs on two hosts, and test storage and network from inside. They get a namespace of
    /// their own, which is deleted at the end, also after Ctrl-C.
    #[arg(long)]
    pub live: bool,

    /// The containerDisk of those VMs; default: the stock disk of the chart value nodeImages.
    #[arg(long, value_name = "REFERENCE", requires = "live")]
    image: Option<String>,

    /// The size of their disks, such as 25Gi; default: that of a baked image.
    #[arg(long, value_name = "SIZE", requires = "live")]
    disk_size: Option<String>,

    /// Also fetch the checksum files of this Kubernetes release, such as v1.36.3, and of its crictl.
    #[arg(long, value_name = "VERSION", requires = "live")]
    kubernetes_version: Option<String>,

    /// Time limit of each live step.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration, requires = "live")]
    timeout: Duration,
}

/// Adds the live findings, if they are asked for. Those so far are added even if it fails.
pub async fn run(
    client: &Client,
    cluster: &Snapshot,
    guest: &PlannedGuest,
    options: &LiveOptions,
    findings: &mut Vec<Finding>,
) -> Result<()> {
    if !options.live {
        return Ok(());
    }
    let site = Site::new(cluster, guest, options)?;
    // A signal during the request is handled after it, when the namespace's name is known.
    let mut signals = Signals::new()?;
    let sandbox = Sandbox::create(client, options.timeout).await?;
    let name = &sandbox.namespace;
    log(&format!(
        "Created namespace {name}. If this command is killed, delete it"
    ));
    let mut steps = Steps {
        sandbox: &sandbox,
        site,
        findings: Vec::new(),
    };
    let interrupted = tokio::select! {
        _ = Box::pin(steps.run()) => false,
        () = signals.next() => true,
    };
    findings.extend(CHECKS.map(|check| {
        match steps.findings.iter().position(|found| found.check == check) {
            Some(index) => steps.findings.remove(index),
            None => Finding {
                check,
                outcome: Unknown::new(
                    "not tried",
                    "resolve the findings above, and run this check again",
                )
                .into(),
            },
        }
    }));
    let cleanup = tokio::select! {
        result = sandbox.delete(CLEANUP_TIMEOUT) => result,
        () = signals.second_interrupt() => Err(anyhow!("interrupted")),
    };
    cleanup.with_context(|| format!("namespace {name} is left: delete it"))?;
    ensure!(!interrupted, "the check was interrupted");
    Ok(())
}

struct Steps<'a> {
    sandbox: &'a Sandbox,
    site: Site,
    findings: Vec<Finding>,
}

impl Steps<'_> {
    /// Stops at a failure that leaves nothing to test with.
    async fn run(&mut self) -> Option<()> {
        let (sandbox, site) = (self.sandbox, &self.site.clone());
        let import = async {
            sandbox
                .copy_credentials(&site.image, &site.image_namespace)
                .await?;
            sandbox.create_object(&site.import()).await?;
            sandbox.wait_for_disk("image").await?;
            Ok(((), "CDI imported the disk".to_owned()))
        };
        self.step("disk-import", verdicts::IMPORT, import).await?;
        self.request_address().await;
        let clone = async {
            let services = ["server", "client"].map(|vm| manifests::service(vm, vm, "ClusterIP"));
            for object in services
                .into_iter()
                .chain(site.machine(&sandbox.namespace, "server", &[]))
                .chain([site.rival(&sandbox.namespace)])
            {
                sandbox.create_object(&object).await?;
            }
            sandbox.wait_for_disk("server").await?;
            sandbox.wait_for_disk("rival").await?;
            Ok(((), "CDI made two larger clones at once".to_owned()))
        };
        self.step("disk-clone", verdicts::CLONE, clone).await?;
        let boot = async {
            let (host, address) = sandbox.wait_for_vm("server").await?;
            let report = sandbox.wait_for_report("server", "done").await?;
            Ok(((address, report), format!("a VM ran cloud-init on {host}")))
        };
        let (address, report) = self.step("vm-boot", verdicts::BOOT, boot).await?;
        self.findings
            .extend(verdicts::of_server(site, &address, &report));
        self.test_network(site, address, &report).await;
        let pin = async {
            if site.shared_cpu {
                return Ok(((), "not needed with shared CPUs".to_owned()));
            }
            // The other VMs are Guaranteed, so they hold CPUs that a small host needs for this one.
            sandbox.stop_vms().await?;
            let (host, _) = sandbox
                .start("pinned", site.machine(&sandbox.namespace, "pinned", &[]))
                .await?;
            Ok((
                (),
                format!("KubeVirt started a VM with a dedicated CPU on {host}"),
            ))
        };
        self.step("pinned-cpus", verdicts::PIN, pin).await
    }

    /// A guest gets no machine until its endpoint has an address.
    async fn request_address(&mut self) {
        let Some(service) = &self.site.balancer else {
            for check in ["early-address", "load-balancer-path"] {
                let cause = "not tried, because it would take a port of the hosts";
                let outcome = Unknown::new(cause, "use a NodePort endpoint").into();
                self.findings.push(Finding { check, outcome });
            }
            return;
        };
        let assigned = async {
            self.sandbox.create_object(service).await?;
            self.sandbox.load_balancer(ADDRESS_TIMEOUT).await
        };
        let outcome = match assigned.await {
            Ok(address) => Outcome::pass(format!("a load balancer without backends got {address}")),
            Err(error) => Outcome::warn(
                format!("{error:#}"),
                "a guest's endpoint needs its address before any machine runs: ask for one with --endpoint-annotation, \
                 upgrade kube-vip v1.2.0, or use another --endpoint-type",
            ),
        };
        self.findings.push(Finding {
            check: "early-address",
            outcome,
        });
    }

    async fn test_network(&mut self, site: &Site, server: String, unrestricted: &verdicts::Report) {
        let sandbox = self.sandbox;
        let work = async {
            let targets = [
                ("server", server),
                ("server_service", sandbox.cluster_ip("server").await?),
                ("own_service", sandbox.cluster_ip("client").await?),
                (
                    "balancer",
                    sandbox
                        .load_balancer(ADDRESS_TIMEOUT)
                        .await
                        .unwrap_or_default(),
                ),
            ];
            let (host, _) = sandbox
                .start(
                    "client",
                    site.machine(&sandbox.namespace, "client", &targets),
                )
                .await?;
            // The policy would also stop the pings that measure the MTU.
            sandbox.wait_for_report("client", "awaits-policy").await?;
            if let Some(policy) = &site.egress_policy {
                sandbox.create_object(policy).await?;
            }
            sandbox.create_object(&manifests::network_policy()).await?;
            let report = sandbox.wait_for_report("client", "done").await?;
            let which = if site.has_two_hosts {
                "another host"
            } else {
                "the only host, so no path between hosts is tested"
            };
            Ok((report, format!("a second clone booted on {host}, {which}")))
        };
        if let Some(report) = self.step("placement", verdicts::PLACEMENT, work).await {
            self.findings.extend(verdicts::of_client(&report));
            self.findings.push(Finding {
                check: "isolated-egress",
                outcome: verdicts::egress(site, unrestricted, &report),
            });
        }
    }

    async fn step<T>(
        &mut self,
        check: &'static str,
        fix: &str,
        work: impl Future<Output = Result<(T, String)>>,
    ) -> Option<T> {
        log(&format!("{check}: started"));
        let (value, outcome) = match Box::pin(work).await {
            Ok((value, message)) => (Some(value), Outcome::pass(message)),
            Err(error) => (None, Outcome::fail(format!("{error:#}"), fix)),
        };
        self.findings.push(Finding { check, outcome });
        value
    }
}
