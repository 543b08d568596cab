//! Per-machine overrides of the /proc and /sys files from which the kubelet reads Node capacity.

use std::fmt::Write as _;

/// Relative path and content.
pub(super) type File = (String, String);

/// The memory that a VM's kernel reserves, as measured on KubeVirt.
fn kernel_reserved(memory_bytes: u64) -> u64 {
    memory_bytes / 58 + 100 * 1024 * 1024
}

/// Rewrites the host's `/proc/meminfo` for a machine with `memory_bytes`.
pub(super) fn meminfo(host_meminfo: &str, memory_bytes: u64) -> String {
    let usable = memory_bytes.saturating_sub(kernel_reserved(memory_bytes)) / 1024;
    let mut text = String::new();
    for line in host_meminfo.lines() {
        let name = line.split(':').next().unwrap_or_default();
        let value = match name {
            "MemTotal" | "MemFree" | "MemAvailable" => usable,
            // A kubelet refuses to run with swap.
            "SwapTotal" | "SwapFree" => 0,
            _ => {
                let _ = writeln!(text, "{line}");
                continue;
            }
        };
        let _ = writeln!(text, "{:<16}{value:>8} kB", format!("{name}:"));
    }
    text
}

/// Builds `/proc/cpuinfo` by repeating the host's first CPU `cpus` times.
pub(super) fn cpuinfo(host_cpuinfo: &str, cpus: u32) -> String {
    let first = host_cpuinfo.split("\n\n").next().unwrap_or_default();
    let mut text = String::new();
    for cpu in 0..cpus {
        for line in first.lines() {
            let (name, _) = line.split_once(':').unwrap_or((line, ""));
            let _ = match name.trim_end() {
                "processor" | "core id" | "apicid" | "initial apicid" => {
                    writeln!(text, "{name}: {cpu}")
                }
                "siblings" | "cpu cores" => writeln!(text, "{name}: {cpus}"),
                _ => writeln!(text, "{line}"),
            };
        }
        text.push('\n');
    }
    text
}

/// Parses a kernel CPU list such as `0-3,8`.
pub(super) fn cpu_list(text: &str) -> Vec<u32> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse().ok()?..=last.parse().ok()?)
    };
    text.trim().split(',').filter_map(range).flatten().collect()
}

/// Builds `/sys/devices/system/{cpu,node}` with one socket and one NUMA node.
///
/// libc counts `cpu/online`. The kubelet counts `node*/cpu*` (cadvisor `utils/sysinfo`) and pins
/// Pods to those CPU numbers (the CPU manager's `GetAllCPUs`), which must exist on the host. A
/// machine with more CPUs than the host therefore repeats host CPUs with leading zeros, which count
/// separately but parse as the same number.
pub(super) fn topology(cpus: u32, host_cpus: &[u32], memory_bytes: u64) -> Vec<File> {
    let range = if cpus > 1 {
        format!("0-{}\n", cpus - 1)
    } else {
        "0\n".to_owned()
    };
    let mut files: Vec<File> = ["cpu/online", "cpu/present", "cpu/possible"]
        .into_iter()
        .map(|path| (path.to_owned(), range.clone()))
        .collect();
    let rounds = (0..).flat_map(|round| host_cpus.iter().map(move |cpu| (round, cpu)));
    for (cpu, (round, real)) in (0..cpus).zip(rounds) {
        let zeros = "0".repeat(round);
        for dir in [
            format!("cpu/cpu{cpu}"),
            format!("node/node0/cpu{zeros}{real}"),
        ] {
            files.push((format!("{dir}/topology/core_id"), format!("{cpu}\n")));
            files.push((
                format!("{dir}/topology/physical_package_id"),
                "0\n".to_owned(),
            ));
            files.push((format!("{dir}/topology/die_id"), "0\n".to_owned()));
        }
    }
    let total = memory_bytes.saturating_sub(kernel_reserved(memory_bytes)) / 1024;
    files.push(("node/online".to_owned(), "0\n".to_owned()));
    files.push(("node/possible".to_owned(), "0\n".to_owned()));
    files.push(("node/node0/cpulist".to_owned(), range));
    files.push(("node/node0/distance".to_owned(), "10\n".to_owned()));
    files.push((
        "node/node0/meminfo".to_owned(),
        format!("Node 0 MemTotal: {total:>15} kB\n"),
    ));
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1024 * 1024 * 1024;

    #[test]
    fn meminfo_excludes_kernel_reserve() {
        let rendered = meminfo(
            "MemTotal:       24000000 kB\nMemFree: 1 kB\nCached: 7 kB\nSwapTotal: 9 kB\n",
            4 * GIB,
        );
        assert_eq!(
            rendered,
            "MemTotal:        4019588 kB\nMemFree:         4019588 kB\nCached: 7 kB\nSwapTotal:             0 kB\n"
        );
    }

    #[test]
    fn meminfo_saturates_at_zero() {
        assert!(meminfo("MemTotal: 5 kB\n", 1024).contains(" 0 kB"));
    }

    #[test]
    fn cpuinfo_lists_machine_cpus() {
        let host = "processor\t: 0\nmodel name\t: fast\ncpu cores\t: 1\n\nprocessor\t: 1\n\n";
        let rendered = cpuinfo(host, 3);
        assert_eq!(rendered.matches("model name\t: fast").count(), 3);
        assert!(rendered.contains("processor\t: 2") && rendered.contains("cpu cores\t: 3"));
        assert!(!rendered.contains("processor\t: 3"));
    }

    #[test]
    fn parses_cpu_lists() {
        assert_eq!(cpu_list("0-1,4,6-7\n"), [0, 1, 4, 6, 7]);
        assert_eq!(cpu_list("0\n"), [0]);
        assert_eq!(cpu_list("\n"), Vec::<u32>::new());
    }

    #[test]
    fn topology_lists_cpus_for_libc_and_kubelet() {
        let files = topology(5, &[0, 1], GIB);
        let cores = |prefix: &str| -> Vec<String> {
            let dir = |path: &String| path.strip_suffix("/topology/core_id").map(str::to_owned);
            files
                .iter()
                .filter_map(|(path, _)| dir(path))
                .filter(|f| f.starts_with(prefix))
                .collect()
        };
        assert_eq!(
            cores("cpu/"),
            ["cpu/cpu0", "cpu/cpu1", "cpu/cpu2", "cpu/cpu3", "cpu/cpu4"]
        );
        let for_kubelet =
            ["cpu0", "cpu1", "cpu00", "cpu01", "cpu000"].map(|c| format!("node/node0/{c}"));
        assert_eq!(cores("node/"), for_kubelet);
        assert!(files.contains(&("cpu/online".to_owned(), "0-4\n".to_owned())));
        assert!(topology(1, &[0], GIB).contains(&("cpu/online".to_owned(), "0\n".to_owned())));
    }
}
