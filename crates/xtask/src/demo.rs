//! `cargo xtask demo`: creates a guest cluster on this machine.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use guestcluster_infra::progress::{Progress, Step};
use guestcluster_infra::tools::{self, Release};
use guestcluster_infra::up::{self, Infra, UpOptions};
use guestcluster_infra::{addresses, host_packages, node_image};
use serde_json::Value;

use crate::project::Project;
use crate::{build, process};

/// Starts a local KubeVirt cluster with four hosts, installs the operator with Helm, applies
/// examples/demo.yaml and shows the guest's nodes and their hosts. Needs root. The first run builds
/// Kubernetes and KubeVirt from source.
#[derive(Args)]
pub struct Options {
    /// Name of the local infrastructure; separate from the one that tests use.
    #[arg(long, default_value = "demo")]
    infra: String,
    /// GuestCluster manifest to apply. IMAGE in it is replaced with the built node image.
    #[arg(long, default_value = "examples/demo.yaml")]
    file: PathBuf,
    /// Also build the node image of the next Kubernetes minor, to try an upgrade.
    #[arg(long)]
    upgrades: bool,
    /// Take everything down at the end.
    #[arg(long)]
    down: bool,
}

const NAMESPACE: &str = "demo";
const CLUSTER: &str = "demo";
/// Long enough for a busy machine.
const READY_TIMEOUT: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    tokio::runtime::Runtime::new()?.block_on(perform(project, options))
}

async fn perform(project: &Project, options: &Options) -> Result<ExitCode> {
    host_packages::require_root("run the demo")?;
    let progress = Progress::detect();
    let announce = |number: u8, title: &str| progress.note(&format!("Step {number} of 6: {title}"));

    announce(1, "build the operator and the Debian base image");
    let operator = tools::in_parallel(
        || build::infra_only(project).and_then(|()| build::dev_operator(project)),
        // Spinners would overwrite cargo's progress bar.
        || node_image::ensure_base(&Progress::plain()),
    )?;
    announce(2, "build Kubernetes, KubeVirt and their tools");
    tools::ensure(&progress)?;
    announce(3, "build the node image");
    node_image::ensure(Release::Current, &progress)?;
    if options.upgrades {
        node_image::ensure(Release::Next, &progress)?;
    }
    announce(4, "start the infrastructure cluster");
    let up_options = UpOptions {
        name: options.infra.clone(),
        operator_binary: Some(operator),
        upgrades: options.upgrades,
        ..UpOptions::default()
    };
    let infra = up::up(up_options, &progress).await?;
    announce(5, "install the operator");
    install(project, &infra, &progress)?;
    announce(6, "create the guest cluster");
    apply(project, options, &infra)?;
    wait_until_ready(&infra, &progress)?;
    show(&infra).await?;
    if let Some(next) = &infra.options().next_image {
        println!("Node image for {}: {}", next.kubernetes, next.reference);
    }
    if options.down {
        up::down(&options.infra).await?;
    } else {
        print!("{}", next_steps(&options.infra));
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns commands to try next, and how to clean up.
fn next_steps(infra: &str) -> String {
    let at = match infra {
        "infra" => String::new(),
        name => format!(" --name {name}"),
    };
    format!(
        "
Next steps:
  cargo xtask infra{at} exec -- kubectl -n demo get guestcluster,vm,vmi,pod -o wide
  cargo xtask infra{at} exec -- kubectl -n demo describe guestcluster demo
  cargo xtask infra{at} exec -- kubectl --kubeconfig /var/tmp/guestcluster-{infra}/demo.kubeconfig get pods -A
  cargo xtask infra{at} fault restart demo/demo-cp-1
  cargo xtask infra{at} status
Clean up:
  cargo xtask infra{at} down
"
    )
}

fn install(project: &Project, infra: &Infra, progress: &Progress) -> Result<()> {
    let step = progress.step("helm install guestcluster-operator --wait");
    let mut helm = infra.command("helm");
    helm.args(["upgrade", "--install", "guestcluster-operator"]);
    helm.arg(project.path("charts/guestcluster-operator"));
    helm.args([
        "--namespace",
        "guestcluster-system",
        "--create-namespace",
        "--wait",
        "--timeout=5m",
    ]);
    helm.arg(format!("--set=infra.podCIDRs={{{}}}", addresses::POD_CIDR));
    process::quiet(&mut helm)?;
    step.done("");
    Ok(())
}

/// Applies the GuestCluster and its namespace.
fn apply(project: &Project, options: &Options, infra: &Infra) -> Result<()> {
    let image = infra
        .options()
        .image
        .as_ref()
        .context("the infrastructure has no node image")?;
    let file = project.path(&options.file.to_string_lossy());
    let text =
        std::fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
    let namespace = format!(
        "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n  labels:\n    guestcluster.dev/guests: \"true\"\n---\n"
    );
    let mut child = infra
        .command("kubectl")
        .args(["apply", "-f", "-"])
        .stdin(Stdio::piped())
        .spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all((namespace + &text.replace("IMAGE", &image.reference)).as_bytes())?;
    }
    if !child.wait()?.success() {
        bail!("kubectl apply failed");
    }
    Ok(())
}

/// Runs `kubectl wait` and shows the Ready condition's message meanwhile.
fn wait_until_ready(infra: &Infra, progress: &Progress) -> Result<()> {
    let step = progress.step(format!("kubectl wait --for=condition=Ready gc/{CLUSTER}"));
    let mut command = kubectl_guest_cluster(infra, &["wait", "--for=condition=Ready"]);
    command
        .arg(format!("--timeout={}s", READY_TIMEOUT.as_secs()))
        .stdout(Stdio::null());
    let ready = report_until_exit(infra, &mut command.spawn()?, &step)?;
    if !ready {
        process::run(infra.command("kubectl").args([
            "-n",
            NAMESPACE,
            "describe",
            "guestcluster",
            CLUSTER,
        ]))?;
        bail!("the guest did not become Ready; it was left running for debugging");
    }
    step.done("");
    Ok(())
}

fn report_until_exit(infra: &Infra, child: &mut Child, step: &Step) -> Result<bool> {
    let mut last_message = String::new();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status.success());
        }
        let message = ready_message(infra).unwrap_or_default();
        if message != last_message {
            step.detail(&message);
            last_message = message;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn ready_message(infra: &Infra) -> Result<String> {
    let json = process::output(&mut kubectl_guest_cluster(infra, &["get", "-o", "json"]))?;
    let object: Value = serde_json::from_str(&json)?;
    let conditions = object["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    let mut ready = conditions.filter(|condition| condition["type"] == "Ready");
    let message = ready
        .next()
        .and_then(|condition| condition["message"].as_str());
    Ok(message.unwrap_or_default().to_owned())
}

/// Builds `kubectl VERB guestcluster/demo`.
fn kubectl_guest_cluster(infra: &Infra, verb: &[&str]) -> Command {
    let mut command = infra.command("kubectl");
    command
        .args(["-n", NAMESPACE])
        .args(verb)
        .arg(format!("guestcluster/{CLUSTER}"));
    command
}

/// Prints the GuestCluster, its Nodes and their hosts.
async fn show(infra: &Infra) -> Result<()> {
    let kubeconfig = infra.run_dir().root().join(format!("{CLUSTER}.kubeconfig"));
    let secret = process::output(infra.command("kubectl").args([
        "-n",
        NAMESPACE,
        "get",
        "secret",
        &format!("{CLUSTER}-kubeconfig"),
        "-o",
        "go-template={{.data.value | base64decode}}",
    ]))?;
    std::fs::write(&kubeconfig, secret)
        .with_context(|| format!("write {}", kubeconfig.display()))?;
    println!("\n$ kubectl get guestcluster");
    process::run(
        infra
            .command("kubectl")
            .args(["-n", NAMESPACE, "get", "guestcluster"]),
    )?;
    println!(
        "\n$ kubectl --kubeconfig {} get nodes -L guestcluster.dev/host",
        kubeconfig.display()
    );
    let mut nodes = infra.command("kubectl");
    nodes.arg("--kubeconfig").arg(&kubeconfig).args([
        "get",
        "nodes",
        "-L",
        "guestcluster.dev/host",
    ]);
    process::run(&mut nodes)?;
    println!("\n{}", infra.status().await?);
    Ok(())
}
