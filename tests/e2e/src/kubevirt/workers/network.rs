//! Traffic between and to two workers, and the removal of one.

use anyhow::{Result, ensure};
use guestcluster_infra::real_hosts::POD_MTU;
use serde_json::json;

use super::{guest, pool};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::kubevirt::{load_balancers, node, poll};
use crate::services::app;

const VXLAN_HEADERS: u16 = 50;
const ICMP_HEADERS: u16 = 28;
/// The Node label that the application selects.
const WEB: &str = "example.com/web";

/// Two workers on different hosts become Ready.
pub async fn create(env: &TestEnv) -> Result<()> {
    let pools = [("a", "host-1"), ("b", "host-2")].map(|(name, host)| {
        let mut pool = pool(name);
        pool["placement"] = json!({ "nodeSelector": { "kubernetes.io/hostname": host } });
        pool
    });
    let guest = guest(env);
    guest
        .create_with_workers(&json!({ "workers": pools }))
        .await?;
    node::check_memory(&guest.workers().await?[0], "2Gi").await
}

/// Each worker's Pod reaches the other's by a Service's name, and with packets of its full MTU.
pub async fn pods_reach_each_other(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    guest.publish().await?;
    let ([a, b], mtu) = (guest.workers().await?, POD_MTU - VXLAN_HEADERS);
    for (from, to) in [(&a, &b), (&b, &a)] {
        let ((client, _), (server, ip)) =
            (from.pod_of(app::NAME).await?, to.pod_of(app::NAME).await?);
        let by_name = format!(
            "timeout 20 wget -qO- http://web.default.svc.cluster.local | grep {}",
            to.machine
        );
        guest
            .wait("a page by the Service's name", || {
                guest.exec(&client, &by_name)
            })
            .await?;
        let sum = guest
            .exec(
                &server,
                "head -c 1000000 /dev/urandom | tee /tmp/large | md5sum",
            )
            .await?;
        let script = format!(
            "cat /sys/class/net/eth0/mtu
            ping -c 1 -W 20 -s {} {ip} >&2
            timeout 20 wget -qO- http://{ip}:8080/large | md5sum",
            mtu - ICMP_HEADERS
        );
        let output = guest.exec(&client, &script).await?;
        ensure!(
            output == format!("{mtu}\n{sum}"),
            "the MTU and checksum are {output:?}"
        );
    }
    // Fragments would hide an overlay whose MTU is too large.
    for worker in [a, b] {
        worker
            .prints("nstat -asz IpFragOKs | awk '/Frag/ { print $2 }'", "0")
            .await?;
    }
    Ok(())
}

/// The host of the Pods' VM announces the address.
pub async fn local_load_balancer_follows_its_pod(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let ip = app::address(&app::services(&guest.cluster).await?, "local").await?;
    for worker in guest.workers().await? {
        let name = &worker.machine;
        let patch =
            json!({ "spec": { "template": { "spec": { "nodeSelector": { WEB: name } } } } });
        guest
            .in_guest(&format!("label node {name} {WEB}={name}"))
            .await?;
        guest
            .in_guest(&format!("patch deployment web -p {patch}"))
            .await?;
        poll("the rollout", || {
            guest.in_guest("rollout status deployment/web --timeout=1m")
        })
        .await?;
        let host = worker.host().await?;
        guest
            .wait(&format!("{host} announces {ip}"), || async {
                app::fetch((ip, 80).into()).await?;
                ensure!(load_balancers::announcer(env, &ip.to_string()).await? == host);
                Ok(())
            })
            .await?;
        worker.wait_for_page(ip).await?;
    }
    Ok(())
}

/// The worker with both replicas hands them over, and its kernel powers off.
pub async fn scale_down_drains_and_shuts_down(env: &TestEnv) -> Result<()> {
    let guest = guest(env);
    let [stays, leaves] = guest.workers().await?;
    guest
        .in_guest(&format!(
            "label --overwrite node {} {WEB}={}",
            stays.machine, leaves.machine
        ))
        .await?;
    let (namespace, (launcher, _)) = (guest.cluster.namespace, leaves.launcher().await?);
    let follow = format!("-n {namespace} logs -f --tail=1 {launcher} -c guest-console-log");
    let none = json!({ "replicas": 0 });
    // A command is given up after five minutes.
    let console = async {
        match kubectl(env, &follow).await {
            Err(_) => kubectl(env, &follow).await,
            ended => ended,
        }
    };
    let scale_down = async {
        let (console, ()) = tokio::try_join!(console, leaves.edit_pool(&none))?;
        ensure!(
            console.contains("reboot: Power down"),
            "the console ends with:\n{console}"
        );
        leaves.wait_until_removed().await
    };
    Box::pin(guest.loses_no_request(scale_down)).await?;
    guest.cluster.delete().await
}
