//! `converged.yaml`.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::{TIMEOUT, ensure_all, read, shell};
use crate::cluster::Cluster;
use crate::kubectl::{apply, ensure_fields};
use crate::security::guest_kubectl;
use crate::services::lan;
use crate::wait::until;

const VIP: &str = "10.80.0.6";
const REPLACEMENTS: [(&str, &str); 9] = [
    ("192.0.2.5", VIP),
    ("default/vlan10", "default/static"),
    ("RATE_MBIT=900", "RATE_MBIT=40"),
    ("cpu: 2, memory: 4Gi", "cpu: 450m, memory: 500Mi"),
    ("cpu: 4, memory: 8Gi", "cpu: 900m, memory: 1000Mi"),
    ("cpu: 1, memory: 2Gi", "cpu: 300m, memory: 600Mi"),
    ("cpu: 500m, memory: 512Mi", "cpu: 125m, memory: 64Mi"),
    ("cpu: 8", "cpu: 2"),
    ("32Gi", "4Gi"),
];
/// A host's link that is a little faster than the recipe's rate.
const BOTTLENECK: &str = "tbf rate 50mbit burst 128kb latency 200ms";

pub(super) async fn run(cluster: &Cluster<'_>) -> Result<()> {
    lan::create(cluster.env).await?;
    cluster.create_namespace().await?;
    for object in read(cluster.env, "converged", &REPLACEMENTS)? {
        apply(cluster.env, &object).await?;
    }
    cluster.settle().await?;
    let machines = cluster.control_plane().await?;
    ensure!(machines.len() == 3, "the machines are {machines:?}");
    ensure_all([
        have_resources(cluster, &machines).await,
        etcd_goes_first(cluster, &machines[0], &machines[1]).await,
        vip_is_balanced(cluster, &machines).await,
    ])?;
    cluster.delete().await
}

async fn have_resources(cluster: &Cluster<'_>, machines: &[String]) -> Result<()> {
    for (component, field, cpu, memory) in [
        ("etcd", "requests", "450m", "500Mi"),
        ("etcd", "limits", "900m", "1000Mi"),
        ("kube-apiserver", "requests", "300m", "600Mi"),
        ("kube-controller-manager", "requests", "125m", "64Mi"),
        ("kube-scheduler", "requests", "125m", "64Mi"),
    ] {
        for machine in machines {
            let get = format!("-n kube-system get pod {component}-{machine} -o json");
            let pod = until("the mirror Pod exists", TIMEOUT, || async {
                guest_kubectl(cluster, &get, "").await.map(Some)
            });
            let pod: Value = serde_json::from_str(&pod.await?)?;
            let found = &pod["spec"]["containers"][0]["resources"][field];
            ensure_fields(found, &json!({ "cpu": cpu, "memory": memory })).context(get)?;
        }
    }
    Ok(())
}

/// Compares round trips to a peer behind a full link, with and without the recipe.
async fn etcd_goes_first(cluster: &Cluster<'_>, sender: &str, peer: &str) -> Result<()> {
    let sink =
        "systemd-run -p RuntimeMaxSec=120 socat -u TCP-LISTEN:5201,fork,backlog=64 /dev/null";
    shell(cluster, peer, sink).await?;
    let link = shell(cluster, peer, "ip -json -4 address show eth0").await?;
    let link = &serde_json::from_str::<Value>(&link)?[0];
    let address = &link["addr_info"][0]["local"];
    let tc = |verb: &str, qdisc: &str| {
        let port = format!(
            "$(ip -o link | awk -F '[:@]' '$1 == {} {{ print $2 }}')",
            link["link_index"]
        );
        let script = format!("tc qdisc {verb} dev {port} root {qdisc}");
        async move { cluster.env.run(Path::new("sh"), &["-e"], &script).await }
    };
    tc("add", BOTTLENECK).await?;
    let mut medians = Vec::new();
    for verb in ["is-active", "stop"] {
        let script = format!(
            "systemctl --quiet {verb} etcd-priority; set -- {address}\n{}",
            include_str!("round-trip.sh")
        );
        let seconds = shell(cluster, sender, &script).await?;
        medians.push(seconds.trim().parse::<f64>()? * 1000.0);
    }
    tc("del", "").await?;
    let (with, without) = (medians[0], medians[1]);
    println!("  a round trip takes {with:.1} ms with priority, and {without:.1} ms without");
    ensure!(with * 2.0 < without, "etcd's traffic has no priority");
    Ok(())
}

async fn vip_is_balanced(cluster: &Cluster<'_>, machines: &[String]) -> Result<()> {
    let all: Vec<_> = machines.iter().map(String::as_str).collect();
    let runs = "systemctl is-active api-proxy || ! journalctl -n 30 -u api-proxy >&2";
    shell(cluster, all[0], runs).await?;
    wait_for_servers(cluster, "all are ready", &all).await?;
    let (mut holders, mut others) = (Vec::new(), Vec::new());
    for machine in all.iter().copied() {
        let found = shell(cluster, machine, &format!("ip address show to {VIP}")).await?;
        if found.is_empty() {
            others.push(machine);
        } else {
            holders.push(machine);
        }
    }
    ensure!(holders.len() == 1, "{holders:?} hold the VIP");
    let holder = holders[0];
    let service = cluster.infra_object("service/branch-api").await?;
    let service = format!("-d {}", service["spec"]["clusterIP"]);
    // Without its etcd, an API server is unready but still accepts connections.
    let etcd = "-o lo -p tcp --dport 2379";
    for (machine, traffic, servers) in [
        (others[0], etcd, &[holder, others[1]][..]),
        (holder, service.as_str(), &[holder][..]),
    ] {
        for (verb, servers) in [("-I", servers), ("-D", &all[..])] {
            let command = format!("iptables -w {verb} OUTPUT {traffic} -j DROP");
            shell(cluster, machine, &command).await?;
            wait_for_servers(cluster, &command, servers).await?;
        }
    }
    let crash = "mkdir /run/systemd/system/api-proxy.service.d
        printf '[Service]\\nRestartSec=1h\\n' >/run/systemd/system/api-proxy.service.d/slow.conf
        systemctl daemon-reload
        systemctl kill --kill-whom=main --signal=KILL api-proxy";
    shell(cluster, holder, crash).await?;
    wait_for_servers(cluster, "HAProxy has crashed", &[holder]).await?;

    crate::guest::restart(cluster, &[holder.to_owned()]).await?;
    let check = "iptables -t nat -S PREROUTING | grep 16443; tc qdisc show | grep htb";
    until("both units run after a restart", TIMEOUT, || async {
        shell(cluster, holder, check).await.map(Some)
    })
    .await?;
    wait_for_servers(cluster, "the holder has restarted", &all).await
}

/// Waits until 30 new connections to the VIP all succeed, and reach exactly these machines.
async fn wait_for_servers(cluster: &Cluster<'_>, when: &str, expected: &[&str]) -> Result<()> {
    // A server's certificate names its machine.
    let line = format!(
        "-fksS -m2 --fail-early --http1.1 --no-sessionid -HConnection:close -w%{{certs}} https://{VIP}:6443/version?[1-30]"
    );
    let arguments: Vec<_> = line.split(' ').collect();
    until(&format!("{when}: {expected:?} serve"), TIMEOUT, || async {
        let output = cluster.env.run(Path::new("curl"), &arguments, "").await?;
        let count = |name: &&str| output.matches(&format!("DNS:{name},")).count();
        let counts: Vec<_> = expected.iter().map(count).collect();
        ensure!(
            !counts.contains(&0) && counts.iter().sum::<usize>() == 30,
            "they got {counts:?} of 30 connections"
        );
        println!("  {when}: {expected:?} got {counts:?}");
        Ok(Some(()))
    })
    .await
}
