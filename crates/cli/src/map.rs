//! `kubectl guestcluster map`: shows which host runs each guest machine.

mod html;
mod rows;
mod table;

use clap::{Args, ValueEnum};
use guestcluster_api::labels;
use guestcluster_external_apis::core::{HostNode, LauncherPod};
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_planner::facts::inventory::{self, Objects};
use kube::{Api, Client, ResourceExt};

use crate::connection::{Connection, explain, is_forbidden, list};
use crate::output;
use rows::rows;
use table::table;

/// List guest machines with their tenant, VMI, launcher Pod, host and zone.
///
/// A machine has the same name as its VM and its guest Node. NOTES flags control-plane machines
/// that share a host, machines that are migrating, stopped or unscheduled, and hosts that are
/// cordoned or NotReady. `-` means none and `?` means unknown.
#[derive(Args)]
pub struct Options {
    /// Namespace to list; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", conflicts_with = "all_namespaces")]
    namespace: Option<String>,
    /// List machines in all namespaces.
    #[arg(short = 'A', long)]
    all_namespaces: bool,
    /// Output format.
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    output: Output,
    /// Sort order.
    #[arg(long, value_name = "KEY", default_value = "guest")]
    by: SortBy,
    /// The host label to show as the zone, such as example.com/rack.
    #[arg(long, value_name = "LABEL", default_value = labels::ZONE)]
    topology_key: String,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    /// One line per machine.
    Table,
    /// Also show role, pool and VM.
    Wide,
    /// A list of objects.
    Json,
    /// The same as YAML.
    Yaml,
    /// A self-contained page with free capacity and the impact of losing each host.
    Html,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SortBy {
    /// Guest, then machine.
    Guest,
    /// Host, then guest; machines without a host come last.
    Host,
}

/// Runs the subcommand.
pub async fn run(connection: &Connection, options: &Options) -> anyhow::Result<()> {
    let (client, default_namespace) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default_namespace);
    let namespace = (!options.all_namespaces).then_some(namespace.as_str());
    let (links, hosts) = read(&client, namespace, &options.topology_key).await?;
    let scope = namespace.map(|name| format!("namespace {name}"));
    if links.is_empty() {
        let scope = scope.as_deref().unwrap_or("any namespace");
        eprintln!("no guest machines found in {scope}");
    }
    let rows = rows(&links, hosts.as_deref(), options.by);
    output::write(&match options.output {
        Output::Json => output::json(&rows)?,
        Output::Yaml => output::yaml(&rows)?,
        Output::Html => {
            let scope = scope.as_deref().unwrap_or("all namespaces");
            Box::pin(html::page(&client, scope, &rows, hosts.as_deref())).await?
        }
        Output::Table | Output::Wide => {
            let layout = table::Layout {
                by: options.by,
                wide: options.output == Output::Wide,
                namespaces: namespace.is_none(),
            };
            table(&rows, layout)
        }
    })
}

/// Returns the rows of one guest.
pub async fn of_guest(
    client: &Client,
    namespace: &str,
    name: &str,
) -> anyhow::Result<Vec<rows::Row>> {
    let (mut links, hosts) = read(client, Some(namespace), labels::ZONE).await?;
    links.retain(|link| link.cluster == name);
    Ok(rows(&links, hosts.as_deref(), SortBy::Guest))
}

async fn read(
    client: &Client,
    namespace: Option<&str>,
    zone_key: &str,
) -> anyhow::Result<(Vec<inventory::Link>, Option<Vec<HostNode>>)> {
    let selector = Some(labels::MACHINE);
    let (vms, vmis, launchers, hosts) = tokio::join!(
        list(api::<VirtualMachine>(client, namespace), selector),
        list(api::<VirtualMachineInstance>(client, namespace), selector),
        list(api::<LauncherPod>(client, namespace), selector),
        list(Api::<HostNode>::all(client.clone()), None),
    );
    let vms = vms.map_err(explain::<VirtualMachine>)?;
    let vmis = vmis.map_err(explain::<VirtualMachineInstance>)?;
    let launchers = launchers.map_err(explain::<LauncherPod>)?;
    let hosts = match hosts {
        Ok(hosts) => Some(with_zones(hosts, zone_key)),
        Err(error) if is_forbidden(&error) => {
            eprintln!("note: listing nodes is forbidden, so zones and host status are unknown");
            None
        }
        Err(error) => return Err(explain::<HostNode>(error)),
    };
    let links = inventory::links(&Objects {
        vms: vms.iter().collect(),
        vmis: vmis.iter().collect(),
        launchers: launchers.iter().collect(),
    });
    Ok((links, hosts))
}

fn with_zones(mut hosts: Vec<HostNode>, key: &str) -> Vec<HostNode> {
    for labels in hosts.iter_mut().map(ResourceExt::labels_mut) {
        let zone = labels.get(key).cloned();
        labels.remove(labels::ZONE);
        labels.extend(zone.map(|zone| (labels::ZONE.to_owned(), zone)));
    }
    hosts
}

fn api<K>(client: &Client, namespace: Option<&str>) -> Api<K>
where
    K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
{
    match namespace {
        Some(name) => Api::namespaced(client.clone(), name),
        None => Api::all(client.clone()),
    }
}
