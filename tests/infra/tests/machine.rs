//! Boots real machines and tests restarts, IP changes, freezing, network faults and cleanup.
//!
//! Requires root; run with `cargo xtask test --full`. Each test uses its own infrastructure name.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use guestcluster_infra::machine::{self, Machine, MachineSpec, PowerState, clean_up};
use support::{Rig, in_pid_namespace, prepare};
use user_data::Role;

#[path = "machine/support.rs"]
mod support;
#[path = "machine/user_data.rs"]
mod user_data;

/// Takes one control-plane machine through every power and network fault.
#[test]
#[ignore = "needs machines"]
fn control_plane_survives_faults() {
    prepare();
    assert!(
        in_pid_namespace("control_plane_lifecycle")
            .status()
            .unwrap()
            .success()
    );
}

/// Runs as PID 1 of its own PID namespace, like the runner.
#[tokio::test]
#[ignore = "started by control_plane_survives_faults"]
async fn control_plane_lifecycle() {
    let rig = Rig::up("mt-life").await;
    let mut spec = rig.node(Role::Init, "cp-0", 0);
    spec.cpus = 4;
    first_boot(&rig, &spec).await;
    restart_with_new_ip(&rig, &mut spec).await;
    let machine = rig.host.start(&spec).await.unwrap();
    rig.wait_for(&machine, support::API_READY, 60).await;
    assert!(
        rig.host.start(&spec).await.is_err(),
        "starting a running machine must fail"
    );
    disconnect_network(&rig, &spec, &machine).await;
    // Reboot from inside the guest.
    let _ = rig.shell(&machine, "systemctl reboot").await;
    assert_eq!(machine.wait().await, PowerState::Reboot);
    let machine = rig.host.start(&spec).await.unwrap();
    rig.wait_for(&machine, support::API_READY, 60).await;
    freeze_and_thaw(&rig, &spec, &machine).await;
    rig.down().await;
}

/// Checks the Node against the spec, the console log, and graceful shutdown.
async fn first_boot(rig: &Rig, spec: &MachineSpec) {
    let machine = rig.host.start(spec).await.unwrap();
    rig.wait_for(&machine, "test -e /run/bootstrapped", 240)
        .await;
    rig.wait_for(&machine, support::NODE_REPORTED, 60).await;
    let node = rig.shell(&machine, support::GET_NODE).await;
    for expected in [
        r#""cpu": "4""#.to_owned(),
        format!(r#""address": "{}""#, spec.address),
        format!(r#""machineID": "{}""#, support::UUID.replace('-', "")),
    ] {
        assert!(node.contains(&expected), "{expected} is not in {node}");
    }
    let console = fs::read_to_string(machine.console()).unwrap();
    assert!(console.contains("initialized successfully"), "{console}");
    machine.power_off().await.unwrap();
    assert_eq!(machine.wait().await, PowerState::PowerOff);
    rig.assert_cleaned_up("cp-0");
}

/// Checks that the machine keeps its state when it restarts with a new IP, then kills it.
async fn restart_with_new_ip(rig: &Rig, spec: &mut MachineSpec) {
    spec.address = rig.network.allocate_ip().unwrap();
    rig.route(user_data::ENDPOINT, spec.address);
    let machine = rig.host.start(spec).await.unwrap();
    let reported = format!("{} | grep -q {}", support::GET_NODE, spec.address);
    rig.wait_for(&machine, &reported, 60).await;
    assert_eq!(
        rig.shell(&machine, "cat /var/lib/boots").await,
        "1\n",
        "first-boot commands run once"
    );
    let boot_id = rig
        .shell(&machine, "cat /proc/sys/kernel/random/boot_id")
        .await;
    assert!(
        rig.shell(&machine, support::GET_NODE)
            .await
            .contains(boot_id.trim())
    );
    machine.kill().await.unwrap();
    assert_eq!(machine.exit_state(), Some(PowerState::Killed));
    rig.assert_cleaned_up("cp-0");
}

/// Checks that a disconnect drops traffic while the link stays up.
async fn disconnect_network(rig: &Rig, spec: &MachineSpec, machine: &Machine) {
    let netns = rig.network.netns_for(&spec.id);
    assert!(rig.accepts_tcp(spec.address));
    rig.network.disconnect(&netns).await.unwrap();
    assert!(!rig.accepts_tcp(spec.address));
    assert!(
        rig.shell(machine, "cat /sys/class/net/eth0/carrier")
            .await
            .starts_with('1')
    );
    rig.network.reconnect(&netns).await.unwrap();
    // The router must resolve the machine's MAC again.
    support::wait_until(10, || rig.accepts_tcp(spec.address));
}

/// Checks that a frozen machine is unresponsive, and can be thawed or killed.
async fn freeze_and_thaw(rig: &Rig, spec: &MachineSpec, machine: &Machine) {
    machine.freeze().await.unwrap();
    assert!(!rig.serves_https(spec.address));
    let run = tokio::time::timeout(Duration::from_secs(2), machine.exec(&["true"])).await;
    assert!(run.is_err(), "nothing runs in a frozen machine");
    machine.thaw().await.unwrap();
    assert!(rig.serves_https(spec.address));
    machine.freeze().await.unwrap();
    let started = Instant::now();
    machine.kill().await.unwrap();
    assert!(
        started.elapsed() < Duration::from_secs(5),
        "took {:?}",
        started.elapsed()
    );
    rig.assert_cleaned_up("cp-0");
}

/// Killing the runner kills its machines, and `clean_up` removes the rest.
#[tokio::test]
#[ignore = "needs machines"]
async fn cleans_up_after_killed_runner() {
    prepare();
    let dir = Path::new("/var/tmp/guestcluster-mt-kill");
    clean_up("mt-kill").await.unwrap();
    machine::delete_disk(dir).unwrap();
    let mut runner = in_pid_namespace("machines_until_killed")
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let up = dir.join("up");
    support::wait_until(60, || up.exists());
    runner.kill().unwrap();
    runner.wait().unwrap();
    support::wait_until(10, || support::processes("mt-kill") == 0);
    assert!(
        !support::leftovers("mt-kill").is_empty(),
        "a killed run cannot have cleaned up"
    );

    let removed = clean_up("mt-kill").await.unwrap();
    assert_ne!(removed, [""; 0]);
    assert_eq!(support::leftovers("mt-kill"), Vec::<String>::new());
    assert_eq!(
        clean_up("mt-kill").await.unwrap(),
        Vec::<String>::new(),
        "a second cleanup must find nothing"
    );
    machine::delete_disk(dir).unwrap();
}

#[tokio::test]
#[ignore = "started by cleans_up_after_killed_runner"]
async fn machines_until_killed() {
    let rig = Rig::up("mt-kill").await;
    let running = rig.host.start(&rig.plain("m-1")).await.unwrap();
    let frozen = rig.host.start(&rig.plain("m-2")).await.unwrap();
    frozen.freeze().await.unwrap();
    rig.wait_for(&running, "systemctl is-active containerd", 60)
        .await;
    fs::write(rig.dir.join("up"), "").unwrap();
    let _ = Command::new("sleep").arg("600").status();
}

/// Prints the boot time and resource usage of 3 control-plane machines, joined serially, and 3
/// workers.
#[test]
#[ignore = "benchmark; uses all CPUs for a minute"]
fn benchmark_six_nodes() {
    prepare();
    assert!(
        in_pid_namespace("boot_six_nodes")
            .status()
            .unwrap()
            .success()
    );
}

#[tokio::test]
#[ignore = "started by benchmark_six_nodes"]
async fn boot_six_nodes() {
    let rig = Rig::up("mt-six").await;
    let started = Instant::now();
    let first = rig
        .host
        .start(&rig.node(Role::Init, "cp-0", 0))
        .await
        .unwrap();
    rig.wait_for(&first, "test -e /run/bootstrapped", 240).await;
    eprintln!("cp-0 bootstrapped: {}", rig.usage("cp-0"));
    let mut machines = vec![first.clone()];
    for number in 3..6 {
        let spec = rig.node(Role::JoinWorker, &format!("w-{number}"), number);
        machines.push(rig.host.start(&spec).await.unwrap());
    }
    for number in 1..3 {
        let spec = rig.node(Role::JoinControlPlane, &format!("cp-{number}"), number);
        let machine = rig.host.start(&spec).await.unwrap();
        rig.wait_for(&machine, "test -e /run/bootstrapped", 240)
            .await;
        machines.push(machine);
    }
    let ready =
        "test $(kubectl --kubeconfig /etc/kubernetes/admin.conf get nodes | grep -cw Ready) = 6";
    rig.wait_for(&first, ready, 240).await;
    eprintln!("3 + 3 Ready after {:.1} s", started.elapsed().as_secs_f64());
    for name in ["cp-0", "cp-1", "cp-2", "w-3", "w-4", "w-5"] {
        eprintln!("{name}: {}", rig.usage(name));
    }
    for machine in &machines {
        machine.kill().await.unwrap();
    }
    rig.down().await;
}
