//! `tenfold`: the plugin's commands and the operator's loops, at a usual size and at ten times that,
//! on a slow and on a flaky API server.

mod operator;
mod proxy;

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::spec::GuestCluster;
use guestcluster_envtest::Server;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use super::copies::{NAMESPACE, copies, manifest_of};
use crate::bench::Results;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::apply;
use proxy::{Fault, Proxy};

const USUAL_GUESTS: u32 = 30;
/// Of each log, and of the node file, whose lines have 100 bytes.
const USUAL_LINES: u32 = 500;
/// Each command's name, its arguments and its exit code.
const COMMANDS: [(&str, &str, &str); 7] = [
    ("plan", "plan -f guests.json", "1"),
    ("list", "list -A", "0"),
    ("map", "map -A", "0"),
    ("capacity", "capacity", "0"),
    ("describe", "describe guest -n tenant-0", "0"),
    ("history", "history guest -n tenant-0", "0"),
    (
        "bundle",
        "bundle guest -n tenant-1 --file bundle.tar.gz",
        "0",
    ),
];

/// Runs the benchmark with each named binary of the plugin.
pub async fn run(env: &TestEnv, results: &mut Results, plugins: &[(&str, &Path)]) -> Result<()> {
    let original = Cluster::new(env, NAMESPACE, "guest");
    let _fakes = original.fake_machines().await?;
    apply(env, &manifest_of(NAMESPACE, 3)).await?;
    original.settle().await?;
    for (size, factor) in [("usual", 1), ("tenfold", 10)] {
        let scratch = tempfile::tempdir_in(env.infra()?.run_dir().root())?;
        let (dir, guests) = (scratch.path(), USUAL_GUESTS * factor);
        operator::run(results, dir, size, factor).await?;
        let server = copies(&original, dir, guests).await?;
        add_node_file(&server, USUAL_LINES * factor).await?;
        let scaled = (2..guests).map(|number| manifest_of(&format!("tenant-{number}"), 4));
        let scaled: Vec<_> = scaled.map(|guest| guest.to_string()).collect();
        std::fs::write(dir.join("guests.json"), scaled.join("\n"))?;
        for fault in [Fault::Slow, Fault::Flaky] {
            let proxy = Proxy::start(server.admin(), fault, USUAL_LINES * factor).await?;
            std::fs::write(dir.join("proxied"), proxy.kubeconfig().to_string())?;
            for (plugin, binary) in plugins {
                for (command, arguments, code) in COMMANDS {
                    let name = format!("{size}_{plugin}_{command}");
                    let times = time(binary, arguments, dir, code).await?;
                    let (requests, lists) = proxy.take_counts();
                    let Some([cpu, wall]) = times else {
                        ensure!(*plugin == "baseline", "{name} failed");
                        continue;
                    };
                    if fault == Fault::Flaky {
                        results.add(&format!("{name}_flaky_seconds"), wall);
                        continue;
                    }
                    let figures = [
                        ("cpu_seconds", cpu),
                        ("slow_seconds", wall),
                        ("requests", requests.into()),
                        ("lists", lists.into()),
                    ];
                    for (figure, value) in figures {
                        results.add(&format!("{name}_{figure}"), value);
                    }
                }
            }
        }
    }
    results.compare("tenfold", "usual");
    Ok(())
}

async fn add_node_file(server: &Server, lines: u32) -> Result<()> {
    let mut content = String::new();
    for line in 0..lines {
        writeln!(content, "key = {line:093}")?;
    }
    let files = json!([{ "path": "/etc/settings", "content": content }]);
    let edit = Patch::Merge(json!({ "spec": { "node": { "files": files } } }));
    let api = Api::<GuestCluster>::namespaced(server.admin(), "tenant-1");
    api.patch("guest", &PatchParams::default(), &edit).await?;
    Ok(())
}

/// Returns the CPU time and the elapsed time, unless the command fails.
async fn time(plugin: &Path, arguments: &str, dir: &Path, code: &str) -> Result<Option<[f64; 2]>> {
    let script = format!(
        r#"rm -f bundle.tar.gz; TIMEFORMAT='%U %S %R'; time "$0" {arguments} >/dev/null; echo $?"#
    );
    let mut command = tokio::process::Command::new("bash");
    command.args(["-c", &script]).arg(plugin).current_dir(dir);
    let output = command.env("KUBECONFIG", "proxied").output().await?;
    let stderr = String::from_utf8(output.stderr)?;
    if output.stdout.trim_ascii() != code.as_bytes() {
        println!("  {arguments} failed: {stderr:.300}");
        return Ok(None);
    }
    let times = stderr.lines().last().context("no times")?.split(' ');
    let times: Vec<f64> = times.map(str::parse).collect::<Result<_, _>>()?;
    Ok(Some([times[0] + times[1], times[2]]))
}
