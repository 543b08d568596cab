#![allow(
    clippy::unwrap_used,
    clippy::panic,
    unreachable_pub,
    reason = "test helpers"
)]
//! Fixtures and assertions for the machine tests.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use guestcluster_infra::machine::{
    Machine, MachineHost, MachineSpec, Seed, SeedFormat, clean_up, delete_disk, raise_limits,
};
use guestcluster_infra::network::{Binding, Network};
use guestcluster_infra::node_image::{self, NodeImage};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::Release;

use crate::user_data::{Role, render, service_address};

/// Firmware UUID of every machine of these tests.
pub const UUID: &str = "0f8a9c5e-7d43-4a0b-9d51-3b1f6e2a7c10";

/// Prints the Node, using the kubelet's credentials.
pub const GET_NODE: &str = "curl -sf --cacert /etc/kubernetes/pki/ca.crt \
    --cert /var/lib/kubelet/pki/kubelet-client-current.pem https://10.96.0.10:6443/api/v1/nodes/cp-0";

/// Succeeds once the kubelet has reported its Node status.
pub const NODE_REPORTED: &str = "curl -sf --cacert /etc/kubernetes/pki/ca.crt \
    --cert /var/lib/kubelet/pki/kubelet-client-current.pem https://10.96.0.10:6443/api/v1/nodes/cp-0 \
    | grep -q containerRuntimeVersion";

/// Succeeds once the machine's API server is ready.
pub const API_READY: &str = "curl -skf https://10.96.0.10:6443/readyz";

/// Builds the node image before a test enters its PID namespace.
pub fn prepare() {
    assert!(nix::unistd::geteuid().is_root(), "machines need root");
    image();
}

fn image() -> NodeImage {
    static IMAGE: OnceLock<NodeImage> = OnceLock::new();
    let build = || node_image::ensure(Release::Current, &Progress::plain()).unwrap();
    IMAGE.get_or_init(build).clone()
}

/// Builds a command that runs `test` as PID 1 of a new PID namespace, which dies with its parent.
pub fn in_pid_namespace(test: &str) -> Command {
    let mut command = Command::new("unshare");
    command
        .args(["--pid", "--fork", "--kill-child", "--mount-proc"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", test, "--ignored", "--nocapture"]);
    command
}

/// Lists the network namespaces, cgroups and mounts of an infrastructure.
pub fn leftovers(name: &str) -> Vec<String> {
    let namespaces = Command::new("ip")
        .args(["netns", "list"])
        .output()
        .unwrap()
        .stdout;
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap();
    let mut found: Vec<String> = String::from_utf8(namespaces)
        .unwrap()
        .lines()
        .chain(mounts.lines())
        .filter(|line| {
            line.contains(&format!("gc-{name}")) || line.contains(&format!("guestcluster-{name}"))
        })
        .map(str::to_owned)
        .collect();
    found.extend(
        cgroups(name)
            .iter()
            .map(|group| group.display().to_string()),
    );
    found
}

/// Lists the run's cgroups in all hierarchies.
fn cgroups(name: &str) -> Vec<PathBuf> {
    let hierarchies = fs::read_dir("/sys/fs/cgroup")
        .unwrap()
        .map(|entry| entry.unwrap().path());
    hierarchies
        .map(|path| path.join(format!("gc-{name}")))
        .filter(|path| path.is_dir())
        .collect()
}

/// Counts the processes in the run's cgroups.
pub fn processes(name: &str) -> usize {
    fn count(group: &Path) -> usize {
        let own =
            fs::read_to_string(group.join("cgroup.procs")).map_or(0, |text| text.lines().count());
        let children = fs::read_dir(group)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path());
        own + children
            .filter(|path| path.is_dir())
            .map(|path| count(&path))
            .sum::<usize>()
    }
    cgroups(name).iter().map(|group| count(group)).sum()
}

pub fn wait_until(seconds: u64, mut done: impl FnMut() -> bool) {
    let started = Instant::now();
    while !done() {
        assert!(
            started.elapsed() < Duration::from_secs(seconds),
            "timed out after {seconds} s"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// A minimal infrastructure: network and machine host.
pub struct Rig {
    name: &'static str,
    pub dir: PathBuf,
    pub network: Arc<Network>,
    pub host: MachineHost,
}

impl Rig {
    pub async fn up(name: &'static str) -> Self {
        for changed in raise_limits().unwrap() {
            eprintln!("{changed}");
        }
        clean_up(name).await.unwrap();
        let dir = PathBuf::from(format!("/var/tmp/guestcluster-{name}"));
        delete_disk(&dir).unwrap();
        fs::create_dir_all(&dir).unwrap();
        let network = Arc::new(Network::create(name, 2).await.unwrap());
        let helper = Path::new(env!("CARGO_BIN_EXE_guestcluster-machine-init"));
        let host = MachineHost::new(Arc::clone(&network), helper).unwrap();
        Self {
            name,
            dir,
            network,
            host,
        }
    }

    pub async fn down(self) {
        self.network.destroy().await.unwrap();
        clean_up(self.name).await.unwrap();
        assert_eq!(leftovers(self.name), Vec::<String>::new());
        delete_disk(&self.dir).unwrap();
    }

    /// Builds the spec of a machine with empty user-data.
    pub fn plain(&self, name: &str) -> MachineSpec {
        let address = self.network.allocate_ip().unwrap();
        let [_, _, third, fourth] = address.octets();
        MachineSpec {
            id: format!("test.{name}"),
            hostname: name.to_owned(),
            cpus: 2,
            memory_bytes: 2 << 30,
            address,
            binding: Binding::Bridge,
            mac: format!("02:00:00:00:{third:02x}:{fourth:02x}"),
            image: image(),
            disk: self.dir.join("disks").join(name),
            etcd_disk: None,
            volumes: Vec::new(),
            secondary_nics: Vec::new(),
            shared: Vec::new(),
            seed: Seed {
                format: SeedFormat::NoCloud,
                user_data: b"#cloud-config\n{}\n".to_vec(),
                meta_data: format!("{{\"instance-id\":\"{UUID}\",\"local-hostname\":\"{name}\"}}"),
                network_config: None,
            },
            run: self.dir.join("machines").join(name),
        }
    }

    /// Builds the spec of Kubernetes node number `number`.
    pub fn node(&self, role: Role, name: &str, number: u8) -> MachineSpec {
        let mut spec = self.plain(name);
        spec.memory_bytes = 3 << 30;
        spec.seed.user_data = render(role, name, number, &image().kubernetes).into_bytes();
        let uuid = format!("0f8a9c5e-7d43-4a0b-9d51-3b1f6e2a7c{:02x}", 16 + number);
        spec.seed.meta_data = spec.seed.meta_data.replace(UUID, &uuid);
        if role != Role::JoinWorker {
            spec.etcd_disk = Some(self.dir.join("disks").join(format!("{name}-etcd")));
            self.route(&service_address(number), spec.address);
        }
        spec
    }

    /// Routes the stable IP `service` to a machine.
    pub fn route(&self, service: &str, machine: Ipv4Addr) {
        let (namespace, machine) = (self.network.namespace(), machine.to_string());
        let argv = [
            "-n", &namespace, "route", "replace", service, "via", &machine,
        ];
        assert!(Command::new("ip").args(argv).status().unwrap().success());
    }

    /// Runs a shell command in the machine and returns its stdout.
    pub async fn shell(&self, machine: &Machine, command: &str) -> String {
        let output = machine.exec(&["sh", "-c", command]).await.unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Waits until a shell command succeeds in the machine. Panics with the console log otherwise.
    pub async fn wait_for(&self, machine: &Machine, command: &str, seconds: u64) {
        let started = Instant::now();
        loop {
            let output = machine.exec(&["sh", "-c", command]).await.unwrap();
            if output.status.success() {
                eprintln!("{:5.1} s {command}", started.elapsed().as_secs_f64());
                return;
            }
            let timed_out = started.elapsed() > Duration::from_secs(seconds);
            let failed = machine
                .exec(&["test", "-e", "/run/failed"])
                .await
                .unwrap()
                .status
                .success();
            if timed_out || failed || machine.exit_state().is_some() {
                let console = fs::read_to_string(machine.console()).unwrap_or_default();
                let tail: Vec<&str> = console.lines().rev().take(60).collect();
                let tail: Vec<&str> = tail.into_iter().rev().collect();
                panic!(
                    "{command}: failed, or not within {seconds} s: {output:?}\n{}",
                    tail.join("\n")
                );
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }

    /// Returns whether the machine's API server port accepts connections from the router.
    pub fn accepts_tcp(&self, address: Ipv4Addr) -> bool {
        self.run_on_router(&format!("exec 3<>/dev/tcp/{address}/6443"))
    }

    /// Returns whether the API server responds to HTTPS requests.
    pub fn serves_https(&self, address: Ipv4Addr) -> bool {
        self.run_on_router(&format!(
            "curl -sk -o /dev/null https://{address}:6443/readyz"
        ))
    }

    fn run_on_router(&self, command: &str) -> bool {
        let namespace = self.network.namespace();
        let argv = [
            "netns", "exec", &namespace, "timeout", "3", "bash", "-c", command,
        ];
        let output = Command::new("ip").args(argv).output().unwrap();
        if !output.status.success() {
            eprintln!("{command}: {output:?}");
        }
        output.status.success()
    }

    /// Reads a machine's resource usage from cgroup v1.
    pub fn usage(&self, name: &str) -> String {
        let read = |controller: &str, file: &str| {
            let group = format!("/sys/fs/cgroup/{controller}/gc-{}/test.{name}", self.name);
            fs::read_to_string(Path::new(&group).join(file)).unwrap()
        };
        let statistics = read("memory", "memory.stat");
        let mebibytes = |key: &str| -> u64 {
            let value = statistics
                .lines()
                .find_map(|line| line.strip_prefix(key))
                .unwrap();
            value.trim().parse::<u64>().unwrap() >> 20
        };
        let (resident, cache) = (mebibytes("total_rss "), mebibytes("total_cache "));
        let nanoseconds: u64 = read("cpuacct", "cpuacct.usage").trim().parse().unwrap();
        let processor = Duration::from_nanos(nanoseconds).as_secs_f64();
        format!("{resident} MiB resident, {cache} MiB page cache, {processor:.1} s of CPU")
    }

    /// Asserts that a stopped machine left no namespace, cgroup or process.
    pub fn assert_cleaned_up(&self, name: &str) {
        let left: Vec<String> = leftovers(self.name)
            .into_iter()
            .filter(|leftover| leftover.contains(&format!("test.{name}")))
            .collect();
        assert!(left.is_empty(), "{left:?}");
        let cgroups: Vec<PathBuf> = cgroups(self.name)
            .iter()
            .map(|group| group.join(format!("test.{name}")))
            .collect();
        assert!(cgroups.iter().all(|group| !group.exists()), "{cgroups:?}");
        assert_eq!(processes(self.name), 0);
    }
}
