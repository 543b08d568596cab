//! `cargo xtask demo`: creates a guest cluster on this machine.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use guestcluster_infra::host_packages::{Marker, package};
use guestcluster_infra::progress::{Progress, Step};
use guestcluster_infra::real_hosts::{self, RealHostOptions};
use guestcluster_infra::tools::{self, Release};
use guestcluster_infra::up::{self, Infra, UpOptions};
use guestcluster_infra::{host_packages, node_image};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::project::Project;
use crate::{build, process};

/// Starts a local KubeVirt cluster with four hosts, installs the operator with Helm, applies
/// examples/demo.yaml and fetches a page from an application in the guest.
/// Needs root. The first run compiles KubeVirt, and also Kubernetes unless micromamba is installed.
#[derive(Args)]
#[command(mut_group("real-hosts", |group| group.requires("kubevirt")))]
#[allow(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Options {
    /// Name of the local infrastructure; separate from the one that tests use.
    #[arg(long, default_value = "demo")]
    infra: String,
    /// GuestCluster manifest to apply instead of examples/demo.yaml. IMAGE in it is replaced with the
    /// built node image. The demo waits for the guest `demo` in the namespace `demo`.
    #[arg(long)]
    file: Option<PathBuf>,
    /// Compile the current Kubernetes and Helm, instead of taking older ones from conda-forge.
    /// --upgrades and --kubevirt imply it, and so does --file unless the demo is already running.
    #[arg(long)]
    from_source: bool,
    /// Also build the node image of the next Kubernetes minor, to try an upgrade.
    #[arg(long)]
    upgrades: bool,
    /// Take everything down at the end.
    #[arg(long)]
    down: bool,
    /// Use two real hosts, which run all of KubeVirt, and a guest of one VM.
    #[arg(long, conflicts_with_all = ["upgrades", "file"])]
    kubevirt: bool,
    #[command(flatten)]
    real: RealHostOptions,
}

const DURATION: &str =
    "On two cores the first run takes 10 to 30 more minutes, and later runs about two.";
const NAMESPACE: &str = "demo";
const CLUSTER: &str = "demo";
/// Long enough for software emulation on a busy machine.
const READY_TIMEOUT: Duration = Duration::from_mins(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the subcommand.
pub fn run(project: &Project, options: &Options) -> Result<ExitCode> {
    host_packages::require_root("run the demo")?;
    let (runtime, progress) = (Runtime::new()?, Progress::detect());
    progress.note(DURATION);
    announce(&progress, 1, "build the operator, Kubernetes and KubeVirt");
    host_packages::ensure(&progress)?;
    host_packages::install(&[package("curl", Marker::Binary("curl"))], &progress)?;
    build::infra(project)?;
    let mut operator = PathBuf::new();
    // The operator is needed last, so its build takes the time that the others leave.
    let infra = tools::in_parallel(
        || start_infra(options, &runtime),
        || build::dev_operator(project).map(|binary| operator = binary),
    )?;
    runtime.block_on(infra.set_operator_binary(&operator))?;
    runtime.block_on(perform(project, options, &infra, &progress))
}

fn announce(progress: &Progress, number: u8, title: &str) {
    progress.note(&format!("Step {number} of 6: {title}"));
}

fn start_infra(options: &Options, runtime: &Runtime) -> Result<Infra> {
    // Spinners would overwrite cargo's progress bar.
    let progress = &Progress::plain();
    let from_source = options.from_source || options.upgrades || options.kubevirt;
    let release = match runtime.block_on(Infra::open(&options.infra)) {
        Ok(running) if !from_source => running.options().release,
        _ => Release::quickest(from_source || options.file.is_some(), progress),
    };
    tools::in_parallel(
        || tools::ensure_for(release, progress),
        || node_image::debian_root(progress).map(drop),
    )?;
    announce(progress, 2, "build the node image");
    node_image::ensure(release, progress)?;
    if options.upgrades {
        node_image::ensure(Release::Next, progress)?;
    }
    announce(progress, 3, "start the infrastructure cluster");
    let up_options = UpOptions {
        name: options.infra.clone(),
        release,
        upgrades: options.upgrades,
        ..UpOptions::new(options.kubevirt.then(|| options.real.clone()))
    };
    runtime.block_on(up::up(up_options, progress))
}

async fn perform(
    project: &Project,
    options: &Options,
    infra: &Infra,
    progress: &Progress,
) -> Result<ExitCode> {
    announce(progress, 4, "install the operator");
    install(project, infra, progress)?;
    announce(progress, 5, "create the guest cluster");
    apply(project, options, infra)?;
    wait_until_ready(infra, progress)?;
    show(infra).await?;
    if let Some(next) = &infra.options().next_image {
        println!("Node image for {}: {}", next.kubernetes, next.reference);
    }
    announce(progress, 6, "run an application behind a load balancer");
    fetch_page(project, infra)?;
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
    helm.args(real_hosts::chart_flags(infra));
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
    let file = options.file.as_deref();
    let file = project
        .root()
        .join(file.unwrap_or("examples/demo.yaml".as_ref()));
    let text = if options.kubevirt {
        let spec = real_hosts::guest_spec(infra)?;
        let guest = json!({
            "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
            "metadata": {"name": CLUSTER, "namespace": NAMESPACE}, "spec": spec,
        });
        guest.to_string()
    } else {
        let text =
            std::fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
        text.replace(tools::KUBERNETES_VERSION, &image.kubernetes)
            .replace("IMAGE", &image.reference)
    };
    let namespace = format!(
        "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: {NAMESPACE}\n  labels:\n    guestcluster.dev/guests: \"true\"\n---\n"
    );
    apply_manifest(infra.command("kubectl"), &(namespace + &text))
}

fn apply_manifest(mut kubectl: Command, manifest: &str) -> Result<()> {
    let mut child = kubectl
        .args(["apply", "-f", "-"])
        .stdin(Stdio::piped())
        .spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(manifest.as_bytes())?;
    }
    if !child.wait()?.success() {
        bail!("kubectl apply failed");
    }
    Ok(())
}

/// Runs `kubectl wait` and shows the Ready condition's message meanwhile.
fn wait_until_ready(infra: &Infra, progress: &Progress) -> Result<()> {
    let step = progress.step(format!(
        "kubectl wait --for=condition=Ready guestcluster/{CLUSTER}"
    ));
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
    let kubeconfig = guest_kubeconfig(infra);
    let secret = process::output(infra.command("kubectl").args([
        "-n",
        NAMESPACE,
        "get",
        "secret",
        &format!("{CLUSTER}-kubeconfig"),
        "-o",
        "go-template={{.data.value | base64decode}}",
    ]))?;
    std::fs::File::create(&kubeconfig)
        .and_then(|mut file| {
            file.set_permissions(PermissionsExt::from_mode(0o600))?;
            file.write_all(secret.as_ref())
        })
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
    process::run(kubectl_in_guest(infra).args(["get", "nodes", "-L", "guestcluster.dev/host"]))?;
    println!("\n{}", infra.status().await?);
    Ok(())
}

fn guest_kubeconfig(infra: &Infra) -> PathBuf {
    infra.run_dir().root().join(format!("{CLUSTER}.kubeconfig"))
}

fn kubectl_in_guest(infra: &Infra) -> Command {
    let mut command = infra.command("kubectl");
    command.arg("--kubeconfig").arg(guest_kubeconfig(infra));
    command
}

/// Deploys the example application, and prints its page.
fn fetch_page(project: &Project, infra: &Infra) -> Result<()> {
    const ADDRESS: &str = "jsonpath={.status.loadBalancer.ingress[0].ip}";
    let enabled = ["get", "-o", "jsonpath={.spec.loadBalancers.enabled}"];
    if process::output(&mut kubectl_guest_cluster(infra, &enabled))?.trim() == "false" {
        println!("Skipped: the guest has turned off spec.loadBalancers.enabled");
        return Ok(());
    }
    let manifest = std::fs::read_to_string(project.path("examples/apps/hello.yaml"))?;
    // The guest reaches no registry, but its node image contains busybox.
    apply_manifest(
        kubectl_in_guest(infra),
        &manifest.replace("image: ", "image: registry.local/"),
    )?;
    for (object, state) in [
        ("deployment/hello", "condition=Available"),
        ("service/hello", ADDRESS),
    ] {
        process::quiet(kubectl_in_guest(infra).args([
            "wait",
            object,
            "--timeout=5m",
            "--for",
            state,
        ]))?;
    }
    let address =
        process::output(kubectl_in_guest(infra).args(["get", "service/hello", "-o", ADDRESS]))?;
    let url = format!("http://{}/", address.trim());
    println!("\n$ curl {url}");
    let flags =
        "--silent --fail --noproxy * --max-time 5 --retry 30 --retry-delay 1 --retry-all-errors";
    let page = process::output(infra.command("curl").args(flags.split(' ')).arg(url))?;
    println!("{}", page.trim());
    Ok(())
}
