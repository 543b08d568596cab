//! Tests the local infrastructure's live migration, which the guest scenarios rely on. The VMs
//! belong to no guest.

use std::time::Duration;

use anyhow::Context as _;
use guestcluster_infra::FAKE_VMS_LABEL;
use guestcluster_infra::faults::{Fault, MigrationFault, Target};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::env::TestEnv;
use crate::wait::until;

const NAMESPACE: &str = "moves";
const FAKE_NAMESPACE: &str = "moves-fake";
const VM: &str = "vm";
/// Timeout for a boot or a migration.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The port on which the VM serves its boot ID.
const PORT: u16 = 8080;

/// After a migration, a masquerade VM is reachable at its new Pod's IP and has not rebooted.
pub async fn migrate_vm(env: &TestEnv) -> anyhow::Result<()> {
    let image = json!({"registry": {"url": image_url(env)?}});
    create_vm(env, NAMESPACE, json!({}), &image).await?;
    let before = locate(env, NAMESPACE).await?;
    wait_for_port(&before.address).await?;
    let inside = on_console(env, "ip -4 -o addr show eth0").await?;
    anyhow::ensure!(inside.contains("10.0.2.2/24"), "inside: {inside}");
    // Check egress by connecting to the name server.
    on_console(env, "timeout 5 bash -c '</dev/tcp/10.244.0.1/53'").await?;
    let boot = on_console(env, "cat /proc/sys/kernel/random/boot_id; cat /proc/1/stat").await?;
    migrate(env, NAMESPACE, "there").await?;
    wait_for_phase(env, NAMESPACE, "there", "Succeeded").await?;
    let after = wait_until_moved(env, &before).await?;
    wait_for_port(&after.address).await?;
    let boot_after =
        on_console(env, "cat /proc/sys/kernel/random/boot_id; cat /proc/1/stat").await?;
    anyhow::ensure!(
        boot_after.lines().next() == boot.lines().next()
            && start_time(&boot_after) == start_time(&boot),
        "the VM rebooted"
    );
    let source_phase = pod_phase(env, NAMESPACE, &before.address).await?;
    anyhow::ensure!(
        source_phase == "Succeeded",
        "the source Pod is {source_phase}"
    );
    // A second migration must work too.
    migrate(env, NAMESPACE, "back").await?;
    wait_for_phase(env, NAMESPACE, "back", "Succeeded").await?;
    wait_for_port(&wait_until_moved(env, &after).await?.address).await?;
    env.kubectl(&["delete", "namespace", NAMESPACE]).await?;
    Ok(())
}

/// A failed or aborted migration is reported and leaves the VM running on its host.
pub async fn failed_migration(env: &TestEnv) -> anyhow::Result<()> {
    let labels = json!({ FAKE_VMS_LABEL: "true" });
    create_vm(env, FAKE_NAMESPACE, labels, &json!({"blank": {}})).await?;
    let before = locate(env, FAKE_NAMESPACE).await?;
    let target = || Target::new(FAKE_NAMESPACE, VM);
    let reason = "no route to host".to_owned();
    let fault = MigrationFault::Fail(reason.clone());
    env.fault(Fault::BreakMigration(target(), fault)).await?;
    migrate(env, FAKE_NAMESPACE, "failing").await?;
    let failed = wait_for_phase(env, FAKE_NAMESPACE, "failing", "Failed").await?;
    let reported = &failed["status"]["migrationState"]["failureReason"];
    anyhow::ensure!(*reported == *reason, "the reason is {reported}");
    ensure_not_moved(env, &before).await?;

    let stall = Fault::BreakMigration(target(), MigrationFault::Stall);
    env.fault(stall).await?;
    migrate(env, FAKE_NAMESPACE, "stalled").await?;
    wait_for_phase(env, FAKE_NAMESPACE, "stalled", "Running").await?;
    let delete = [
        "-n",
        FAKE_NAMESPACE,
        "delete",
        "vmim",
        "stalled",
        "--timeout=30s",
    ];
    env.kubectl(&delete).await?;
    ensure_not_moved(env, &before).await?;

    env.fault(Fault::MendMigration(target())).await?;
    migrate(env, FAKE_NAMESPACE, "retried").await?;
    wait_for_phase(env, FAKE_NAMESPACE, "retried", "Succeeded").await?;
    let after = locate(env, FAKE_NAMESPACE).await?;
    anyhow::ensure!(
        after.host != before.host,
        "the VM is still on {}",
        after.host
    );
    let delete = ["delete", "namespace", FAKE_NAMESPACE];
    env.kubectl(&delete).await.map(drop)
}

/// Starts a migration that stalls until its namespace, which must be new, is deleted.
pub(super) async fn stall_a_migration(env: &TestEnv, namespace: &str) -> anyhow::Result<()> {
    create_vm(
        env,
        namespace,
        json!({ FAKE_VMS_LABEL: "true" }),
        &json!({"blank": {}}),
    )
    .await?;
    env.fault(Fault::BreakMigration(
        Target::new(namespace, VM),
        MigrationFault::Stall,
    ))
    .await?;
    migrate(env, namespace, "stalled").await?;
    wait_for_phase(env, namespace, "stalled", "Running")
        .await
        .map(drop)
}

/// Where a VM runs.
#[derive(Debug)]
struct Location {
    host: String,
    address: String,
}

/// Returns the node image's URL. CDI rejects a reference with both a tag and a digest.
fn image_url(env: &TestEnv) -> anyhow::Result<String> {
    let image = env.image()?;
    let (name, digest) = image.split_once('@').context("the image has no digest")?;
    let name = name.rsplit_once(':').map_or(name, |(name, _)| name);
    Ok(format!("docker://{name}@{digest}"))
}

async fn create_vm(
    env: &TestEnv,
    namespace: &str,
    labels: Value,
    source: &Value,
) -> anyhow::Result<()> {
    let server = format!(
        "socat TCP-LISTEN:{PORT},fork,reuseaddr SYSTEM:'cat /proc/sys/kernel/random/boot_id'"
    );
    let user_data = format!(
        "#cloud-config\n{}\n",
        json!({"runcmd": [
            format!("systemd-run {server}"),
        ]})
    );
    let list = json!({"apiVersion": "v1", "kind": "List", "items": [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": labels}},
        {
            "apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "DataVolume",
            "metadata": {"name": VM, "namespace": namespace},
            "spec": {
                "source": source,
                "storage": {
                    "accessModes": ["ReadWriteMany"],
                    "resources": {"requests": {"storage": "10Gi"}},
                },
            },
        },
        {
            "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachine",
            "metadata": {"name": VM, "namespace": namespace},
            "spec": {"runStrategy": "Always", "template": {"spec": template(&user_data)}},
        },
    ]});
    let arguments = ["apply", "-f", "-"];
    env.kubectl_with(&arguments, &list.to_string()).await?;
    let ready = "the VM is ready and migratable";
    until(ready, TIMEOUT, || async {
        let vmi = get(env, namespace, "vmi", VM).await?;
        let is_true = |kind: &str| {
            let conditions = vmi["status"]["conditions"].as_array();
            let mut all = conditions.into_iter().flatten();
            all.any(|c| c["type"] == kind && c["status"] == "True")
        };
        Ok((is_true("Ready") && is_true("LiveMigratable")).then_some(()))
    })
    .await
}

fn template(user_data: &str) -> Value {
    json!({
        "terminationGracePeriodSeconds": 0,
        "domain": {
            "cpu": {"cores": 1},
            "memory": {"guest": "1Gi"},
            "firmware": {"uuid": "7f1d7a62-52f0-4f5e-9d0b-6c0d6a1d5a01", "serial": "moves"},
            "devices": {
                "disks": [
                    {"name": "root", "disk": {"bus": "virtio"}},
                    {"name": "seed", "disk": {"bus": "virtio"}},
                ],
                "interfaces": [{"name": "default", "masquerade": {}, "ports": [{"port": PORT}]}],
            },
        },
        "networks": [{"name": "default", "pod": {}}],
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
        "volumes": [
            {"name": "root", "dataVolume": {"name": VM}},
            {"name": "seed", "cloudInitNoCloud": {"userData": user_data}},
        ],
    })
}

async fn migrate(env: &TestEnv, namespace: &str, name: &str) -> anyhow::Result<()> {
    let migration = json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstanceMigration",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"vmiName": VM},
    });
    let arguments = ["create", "-f", "-"];
    env.kubectl_with(&arguments, &migration.to_string())
        .await
        .map(drop)
}

/// Waits until the migration is in this phase, and returns it.
async fn wait_for_phase(
    env: &TestEnv,
    namespace: &str,
    name: &str,
    phase: &str,
) -> anyhow::Result<Value> {
    until(&format!("migration {name} is {phase}"), TIMEOUT, || async {
        let migration = get(env, namespace, "vmim", name).await?;
        let current = migration["status"]["phase"].as_str().unwrap_or("new");
        anyhow::ensure!(current == phase, "the phase is {current}");
        Ok(Some(migration))
    })
    .await
}

/// virt-handler reports the new IP only after the migration has completed.
async fn wait_until_moved(env: &TestEnv, before: &Location) -> anyhow::Result<Location> {
    until("the VM has a new host and IP", TIMEOUT, || async {
        let after = locate(env, NAMESPACE).await?;
        anyhow::ensure!(
            after.host != before.host && after.address != before.address,
            "{before:?}, then {after:?}"
        );
        Ok(Some(after))
    })
    .await
}

/// Waits until the VM is at its old location and the target Pod has stopped.
async fn ensure_not_moved(env: &TestEnv, before: &Location) -> anyhow::Result<()> {
    let what = "only the source Pod runs";
    until(what, TIMEOUT, || async {
        let now = locate(env, FAKE_NAMESPACE).await?;
        anyhow::ensure!(
            now.host == before.host && now.address == before.address,
            "expected {before:?}, found {now:?}"
        );
        let pods = pods(env, FAKE_NAMESPACE).await?;
        let is_active = |pod: &&Value| {
            pod["status"]["phase"] == "Running" || pod["status"]["phase"] == "Pending"
        };
        Ok((pods.iter().filter(is_active).count() == 1).then_some(()))
    })
    .await
}

async fn locate(env: &TestEnv, namespace: &str) -> anyhow::Result<Location> {
    let vmi = get(env, namespace, "vmi", VM).await?;
    let text = |path: &str| {
        let value = vmi.pointer(path).and_then(Value::as_str);
        value
            .map(str::to_owned)
            .context("the VMI has no host or IP")
    };
    anyhow::ensure!(
        vmi["status"]["phase"] == "Running",
        "the VMI is not running"
    );
    Ok(Location {
        host: text("/status/nodeName")?,
        address: text("/status/interfaces/0/ipAddress")?,
    })
}

async fn wait_for_port(address: &str) -> anyhow::Result<()> {
    until(
        &format!("{address} accepts connections"),
        TIMEOUT,
        || async {
            let connect = TcpStream::connect((address, PORT));
            tokio::time::timeout(Duration::from_secs(2), connect).await??;
            Ok(Some(()))
        },
    )
    .await
}

async fn pod_phase(env: &TestEnv, namespace: &str, address: &str) -> anyhow::Result<String> {
    let pods = pods(env, namespace).await?;
    let mut all = pods.iter();
    let pod = all.find(|pod| pod["status"]["podIP"] == address);
    let phase = pod.and_then(|pod| pod["status"]["phase"].as_str());
    Ok(phase.context("the Pod is gone")?.to_owned())
}

async fn pods(env: &TestEnv, namespace: &str) -> anyhow::Result<Vec<Value>> {
    let arguments = ["-n", namespace, "get", "pods", "-o", "json"];
    let list: Value = serde_json::from_str(&env.kubectl(&arguments).await?)?;
    Ok(list["items"].as_array().cloned().unwrap_or_default())
}

async fn get(env: &TestEnv, namespace: &str, kind: &str, name: &str) -> anyhow::Result<Value> {
    let arguments = ["-n", namespace, "get", kind, name, "-o", "json"];
    Ok(serde_json::from_str(&env.kubectl(&arguments).await?)?)
}

async fn on_console(env: &TestEnv, command: &str) -> anyhow::Result<String> {
    let target = Target::new(NAMESPACE, VM);
    env.exec(target, &["sh", "-c", command]).await
}

/// Extracts the start time of PID 1, field 22 of its `stat`.
fn start_time(text: &str) -> Option<&str> {
    text.lines().nth(1)?.split(' ').nth(21)
}
