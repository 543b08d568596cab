//! `check --live` on a site that works, and on sites that are broken for each of its checks.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::{Fault, Target};
use guestcluster_infra::network::{RouterChange, mtu};
use guestcluster_infra::servers::mirror::Mirror;
use guestcluster_infra::storage::{Driver, TRANSFER_SECONDS};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::baking::install;
use crate::cluster::READY_TIMEOUT;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

/// A check that does not pass, and a part of its message or fix.
type Problem = (&'static str, &'static str);

pub const NO_POLICIES: Problem = ("network-policy", "not enforced");

/// A running `check --live`.
pub struct Check<'a> {
    env: &'a TestEnv,
    child: Child,
    namespace: String,
}

impl<'a> Check<'a> {
    /// Returns once the plugin has read the cluster, and created its namespace.
    pub async fn start(env: &'a TestEnv, flags: &str) -> Result<Self> {
        let mut child =
            Command::new(std::env::current_exe()?.with_file_name("kubectl-guestcluster"))
                .args(["check", "--live", "-ojson"])
                .args(flags.split_whitespace())
                .env("KUBECONFIG", env.infra()?.run_dir().kubeconfig())
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .kill_on_drop(true)
                .spawn()?;
        let mut lines = BufReader::new(child.stderr.take().context("no stderr")?).lines();
        let first = lines.next_line().await?.unwrap_or_default();
        let namespace = first
            .split([' ', '.'])
            .find(|word| word.starts_with("guestcluster-check-"));
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                println!("  {line}");
            }
        });
        Ok(Self {
            env,
            child,
            namespace: namespace.with_context(|| first.clone())?.to_owned(),
        })
    }

    /// Waits for the end and the cleanup. Returns the other live findings that did not pass.
    async fn expect(self, problems: &[Problem]) -> Result<Vec<Value>> {
        let output = self.child.wait_with_output().await?;
        let left = kubectl(self.env, "get namespaces -o name").await?;
        ensure!(
            !left.contains(&self.namespace),
            "namespace {} is left",
            self.namespace
        );
        let all: Vec<Value> = serde_json::from_slice(&output.stdout)?;
        ensure!(
            !output.status.success() || all.iter().all(|found| found["status"] != "fail"),
            "a failure has exit code 0"
        );
        let mut live: Vec<_> = all
            .into_iter()
            .skip_while(|found| found["check"] != "disk-import")
            .collect();
        ensure!(!live.is_empty(), "there is no live finding");
        for found in live.iter().filter(|found| found["message"] != "not tried") {
            println!(
                "  {} {} {}",
                found["status"], found["check"], found["message"]
            );
        }
        live.retain(|found| found["status"] != "pass");
        for (check, text) in problems {
            let index = live
                .iter()
                .position(|found| found["check"] == *check && found.to_string().contains(text));
            live.remove(index.with_context(|| format!("{check} does not report {text:?}"))?);
        }
        Ok(live)
    }

    /// All other checks must pass, except that the disk may be slow.
    pub async fn expect_only(self, problems: &[Problem]) -> Result<()> {
        let mut others = self.expect(problems).await?;
        others.retain(|found| found["check"] != "etcd-fsync" || found["status"] != "warn");
        ensure!(others.is_empty(), "unexpected findings: {others:?}");
        Ok(())
    }

    /// Runs a script in the first VM as soon as it starts, which is seconds before cloud-init probes.
    async fn in_server(&self, script: &str) -> Result<String> {
        until("the VM starts", READY_TIMEOUT, || async {
            self.env
                .exec(
                    Target::new(&self.namespace, "server"),
                    &["sh", "-ec", script],
                )
                .await
                .map(Some)
        })
        .await
    }
}

/// On host-local storage. Ctrl-C also leaves nothing behind.
pub async fn healthy_site(env: &TestEnv) -> Result<()> {
    let mirror = Mirror::start()?;
    install(env, &mirror, &json!({})).await?;
    apply(env, &Driver::Lvm.class("host-local")).await?;
    Check::start(env, "--storage-class=host-local --timeout=3m")
        .await?
        .expect_only(&[])
        .await?;

    let check = Check::start(env, "").await?;
    check.in_server("true").await?;
    let interrupt = format!(
        "kill -INT {}",
        check.child.id().context("the plugin has exited")?
    );
    env.run(Path::new("sh"), &["-c", &interrupt], "").await?;
    check.expect(&[("hairpin", "not tried")]).await.map(drop)
}

pub async fn broken_network(env: &TestEnv) -> Result<()> {
    let _no_policies = guestcluster_infra::policy_engine::suspend(env.infra()?)?;
    install(env, &Mirror::start()?, &json!({})).await?;
    let rules = |verb| {
        ["-p udp --dport 53", "-p tcp --dport 8080 -d 10.96.0.0/16"]
            .map(|rule| format!("iptables -w -t raw {verb} PREROUTING {rule} -j DROP"))
            .join(";")
    };
    let _rules = RouterChange::apply(env.infra()?, &rules("-I"), &rules("-D"))?;
    let _hole = mtu::black_hole(env.infra()?, 1400, &[])?;
    env.fault(Fault::StopLoadBalancer).await?;
    let check = Check::start(env, "--shared-cpu --timeout=5m").await?;
    let result = check
        .expect_only(&[
            ("dns", "cannot resolve"),
            ("cluster-ip", "hostNamespaceOnly"),
            ("hairpin", "hairpin mode"),
            ("load-balancer-path", "route the load balancer's"),
            ("path-mtu", "infra.podMTU=1400"),
            ("downloads", "port 5001"),
            NO_POLICIES,
        ])
        .await;
    env.fault(Fault::StartLoadBalancer).await?;
    result
}

/// Limits the writes of the machine's cgroup, of either version.
const SLOW_DISK: &str = r#"for disk in $(cat /sys/block/*/dev); do
    echo "$disk 30" >/sys/fs/cgroup/blkio/blkio.throttle.write_iops_device || echo "$disk wiops=30" >/sys/fs/cgroup/io.max || true
done"#;

pub async fn broken_machines(env: &TestEnv) -> Result<()> {
    install(env, &Mirror::start()?, &json!({})).await?;
    let check = Check::start(env, "--image=registry.local/absent:1 --timeout=5s").await?;
    check
        .expect(&[("disk-import", "DataVolume image is")])
        .await?;

    // The import leaves time to change the namespace.
    let mut slow = Driver::Network.class("slow");
    slow["parameters"] = json!({ TRANSFER_SECONDS: "4" });
    apply(env, &slow).await?;
    for (command, problem) in [
        (
            "create quota disks --hard=persistentvolumeclaims=1 -n NAME",
            ("disk-clone", "DataVolume server is"),
        ),
        (
            "label namespace NAME pod-security.kubernetes.io/enforce=restricted",
            ("vm-boot", "seccompProfile"),
        ),
    ] {
        let check = Check::start(env, "--storage-class=slow --timeout=20s").await?;
        kubectl(env, &command.replace("NAME", &check.namespace)).await?;
        check.expect(&[problem]).await?;
    }

    let check = Check::start(env, "--timeout=50s").await?;
    check
        .in_server(&format!("ip route del default\n{SLOW_DISK}"))
        .await?;
    kubectl(env, "cordon -l kubernetes.io/hostname").await?;
    let result = check
        .expect(&[
            ("dhcp", "no default route"),
            ("etcd-fsync", "faster StorageClass"),
            ("placement", "unschedulable"),
            ("pinned-cpus", "unschedulable"),
        ])
        .await;
    kubectl(env, "uncordon -l kubernetes.io/hostname").await?;
    result.map(drop)
}
