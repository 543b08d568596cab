//! The opt-in experiments, on a sound site and on a broken one.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use guestcluster_infra::faults::{Fault, Target};
use guestcluster_infra::network::RouterChange;
use guestcluster_infra::node_image::ImageFormat;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{GameDay, NAMESPACE, ensure_clean, ensure_messages, step, template};
use crate::env::TestEnv;
use crate::hosts::masquerade::migratable_spec;
use crate::kubectl::{apply, kubectl};

const MEMBER: &str = "$GAMEDAY_NAMESPACE/$GAMEDAY_MACHINE";
const TENANT: &str = "--tenant alice --tenant-group gameday";

pub async fn gameday_passes_on_a_sound_site(env: &TestEnv) -> Result<()> {
    let site = Site::new(env).await?;
    let faults = site.flag(&[
        site.fault("kill-host", "revive-host", "$GAMEDAY_HOST"),
        site.fault("slow-disk", "fast-disk", MEMBER),
        site.fault("stop-api-server", "start-api-server", ""),
    ])?;
    let mut spec = migratable_spec(3);
    (spec["topology"], spec["workers"]) = (json!("Converged"), json!([]));
    spec["loadBalancers"] = json!({ "enabled": true });
    // Latency depends on the load of the test machine.
    let flags = format!(
        "--experiments long-connections {TENANT} --load host-1 --load-cpus 1 --drain host-1 {faults} \
         --hold 10s --timeout 4m --max-outage 10m --max-p99 1m"
    );
    kubectl(env, "cordon host-4 host-5").await?;
    let mut run = GameDay::spawn(env, &template(env).manifest(0, &spec)?, &flags).await?;
    let created = run.read_until("create: Passed").await;
    kubectl(env, "uncordon host-4 host-5").await?;
    created?;
    let report = run.finish(true, &["Passed"; 9]).await?;
    ensure_messages(
        &report,
        &[
            ("contention", "3 Nodes and host-1, which ran 1"),
            ("drain", "1 live-migrated, 0 restarted"),
        ],
    )?;
    // The first member leads until one of these reaches it.
    let elections =
        ["drain", "fault/kill-host"].map(|name| step(&report, name)["elections"].as_u64());
    ensure!(
        elections.iter().any(|count| *count > Some(0)),
        "no election was counted"
    );
    let refusals = step(&report, "tenant")["message"].to_string();
    let id = refusals.split(['(', ')']).nth(5).unwrap_or("no audit ID");
    let audit = std::fs::read_to_string(env.infra()?.run_dir().audit_log())?;
    ensure!(
        audit
            .lines()
            .any(|line| line.contains(id) && line.contains("alice")),
        "the audit log lacks {id}"
    );
    ensure_clean(env).await
}

/// One member and one worker run the application. Ctrl-C comes while the infrastructure's API is down.
pub async fn gameday_fails_on_a_broken_site(env: &TestEnv) -> Result<()> {
    let site = Site::new(env).await?;
    bind(env, "edit").await?;
    let binary = env.infra()?.options().binary("kubectl");
    // The command's child keeps the fault in place for as long as it lives.
    let marker = site.dir.path().join("fault");
    let hang = format!(
        "for _ in $(seq 200); do touch {}; sleep 1; done & wait",
        marker.display()
    );
    let faults = site.flag(&[
        json!({ "name": "hang", "command": hang, "undo": format!("{} get ns; rm {}", binary.display(), marker.display()) }),
        site.fault("stop-load-balancer", "start-load-balancer", ""),
        site.fault("stop-api-server", "start-api-server", ""),
    ])?;
    let spec = json!({
        "topology": "Converged",
        "workers": [{ "name": "general", "replicas": 1 }],
        "loadBalancers": { "enabled": true },
    });
    let flags = format!(
        "--experiments long-connections,contention {TENANT} --load-cpus 1 {faults} --hold 15s \
         --timeout 45s --max-outage 10s"
    );
    // Unlike the pings of `large-packets`, the overlay's packets may be fragmented.
    let rule = |verb| {
        format!(
            "iptables -w -t raw {verb} PREROUTING -p udp --dport 8572 -m length --length 1301: -j DROP"
        )
    };
    let black_hole = RouterChange::apply(env.infra()?, &rule("-I"), &rule("-D"))?;
    let mut run = GameDay::start(env, 1, &spec, &flags).await?;
    run.read_until("  holding the load").await?;
    drop(black_hole);
    kubectl(env, &format!("-n {NAMESPACE} delete rolebinding edit")).await?;
    let member = Target::new(NAMESPACE, format!("{}-cp-1", super::guest_name(env).await?));
    env.fault(Fault::SlowDisk(member.clone(), Duration::from_millis(1200)))
        .await?;
    // Longer could also count as an outage.
    tokio::time::sleep(Duration::from_secs(5)).await;
    env.fault(Fault::FastDisk(member)).await?;
    run.read_until("fault/stop-api-server: started").await?;
    run.read_until("  holding the fault").await?;
    run.interrupt(env).await?;
    let results = [&["Passed"][..], &["Failed"; 5], &["Skipped", "Passed"]].concat();
    let report = run.finish(false, &results).await?;
    ensure_messages(
        &report,
        &[
            ("long-connections", "check the MTU"),
            ("tenant", "CA Secret"),
            ("tenant", "exec"),
            ("tenant", "by Job"),
            ("tenant", "all Secrets"),
            ("contention", "--max-p99"),
            ("fault/hang", "timed out"),
            ("fault/stop-load-balancer", "--max-outage"),
        ],
    )?;
    ensure!(!marker.exists(), "the fault outlived its timeout");
    ensure_clean(env).await
}

pub async fn interrupted_gameday_ends_its_load(env: &TestEnv) -> Result<()> {
    let _site = Site::new(env).await?;
    let flags = "--experiments contention --load host-1 --load-cpus 1 --timeout 3m";
    let mut run = GameDay::start(env, 1, &json!({}), flags).await?;
    run.read_until("  holding the load").await?;
    run.interrupt(env).await?;
    run.finish(false, &["Passed", "Skipped", "Passed"]).await?;
    ensure_clean(env).await
}

async fn bind(env: &TestEnv, role: &str) -> Result<()> {
    let binding = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding",
        "metadata": { "name": role, "namespace": NAMESPACE },
        "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role },
        "subjects": [{ "kind": "Group", "name": "gameday" }],
    });
    apply(env, &binding).await
}

/// A site with a tenant, a command for faults, and hosts that can run the load.
struct Site {
    dir: TempDir,
    inject: String,
}

impl Site {
    async fn new(env: &TestEnv) -> Result<Self> {
        template(env).create_namespace().await?;
        bind(env, "guestcluster-tenant").await?;
        // An image of a fake host is one static binary.
        let (infra, dir) = (env.infra()?, tempfile::tempdir()?);
        let shell = dir.path().join("sh");
        let format = infra.options().image.as_ref().map(|image| &image.format);
        let Some(ImageFormat::Layers(node)) = format else {
            bail!("it needs the node image of fake hosts");
        };
        std::fs::copy(node.base.join("usr/bin/busybox"), &shell)?;
        infra
            .set_image("ghcr.io/flannel-io/flannel", &shell)
            .await?;
        let xtask = std::env::current_exe()?.with_file_name("guestcluster-xtask");
        let inject = format!(
            "{} infra --name {} fault",
            xtask.display(),
            infra.run_dir().name()
        );
        Ok(Self { dir, inject })
    }

    fn fault(&self, name: &str, undo: &str, target: &str) -> Value {
        let [command, undo] = [name, undo].map(|verb| format!("{} {verb} {target}", self.inject));
        json!({ "name": name, "command": command, "undo": undo })
    }

    fn flag(&self, faults: &[Value]) -> Result<String> {
        let file = self.dir.path().join("faults.yaml");
        std::fs::write(&file, json!(faults).to_string())?;
        Ok(format!("--faults {}", file.display()))
    }
}
