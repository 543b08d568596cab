//! Mirrors VMIs, Services and EndpointSlices into the simulation.

use std::collections::{BTreeMap, HashMap};
use std::net::Ipv4Addr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use futures::StreamExt as _;
use guestcluster_api::{labels, names};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::watcher::{Config, Event, watcher};
use kube::{Api, ResourceExt};
use serde_json::Value;

use crate::restore;
use crate::runtime::Shared;
use crate::tls::TlsConfigs;
use crate::user_data::UserData;
use crate::world::{Key, PowerOn};

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Powers machines on and off with their VMIs.
pub async fn vmis(shared: Arc<Shared>) {
    let api =
        Api::<DynamicObject>::all_with(shared.client.clone(), &kubevirt("VirtualMachineInstance"));
    let config = Config::default().labels(labels::CLUSTER);
    let mut events = pin!(watcher(api, config));
    let mut running: HashMap<Key, (String, Ipv4Addr)> = HashMap::new();
    let mut listed: Vec<Key> = Vec::new();
    while let Some(event) = events.next().await {
        match event {
            Ok(Event::Init) => listed.clear(),
            Ok(Event::InitApply(vmi)) => {
                listed.push(key(&vmi));
                sync_vmi(&shared, &mut running, &vmi).await;
            }
            Ok(Event::Apply(vmi)) => sync_vmi(&shared, &mut running, &vmi).await,
            Ok(Event::Delete(vmi)) => stop(&shared, &mut running, &key(&vmi)).await,
            Ok(Event::InitDone) => {
                let gone: Vec<Key> = running
                    .keys()
                    .filter(|key| !listed.contains(key))
                    .cloned()
                    .collect();
                for key in gone {
                    stop(&shared, &mut running, &key).await;
                }
            }
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

async fn sync_vmi(
    shared: &Arc<Shared>,
    running: &mut HashMap<Key, (String, Ipv4Addr)>,
    vmi: &DynamicObject,
) {
    let (key, uid) = (key(vmi), vmi.uid().unwrap_or_default());
    let is_running = text(&vmi.data, "/status/phase") == Some("Running");
    let address = text(&vmi.data, "/status/interfaces/0/ipAddress");
    let address = address.and_then(|address| address.parse::<Ipv4Addr>().ok());
    let known = running.get(&key).is_some_and(|(known, _)| *known == uid);
    match address.filter(|_| is_running) {
        Some(_) if known => {}
        Some(address) => {
            stop(shared, running, &key).await;
            running.insert(key, (uid.clone(), address));
            tokio::spawn(start(shared.clone(), vmi.clone(), address));
        }
        None if known => stop(shared, running, &key).await,
        None => {}
    }
}

async fn stop(shared: &Shared, running: &mut HashMap<Key, (String, Ipv4Addr)>, key: &Key) {
    if let Some((_, address)) = running.remove(key) {
        shared.world().power_off(key);
        shared.stop_serving(address);
        // Fails if the address was never added.
        let _ = shared.network.remove(address).await;
    }
}

/// Powers a machine on once its disk and Secrets exist.
async fn start(shared: Arc<Shared>, vmi: DynamicObject, address: Ipv4Addr) {
    while let Err(error) = power_on(&shared, &vmi, address).await {
        if !is_still_running(&shared, &vmi).await {
            return;
        }
        shared
            .world()
            .unknown
            .push(format!("{}: cannot boot: {error:#}", vmi.name_any()));
        tokio::time::sleep(RETRY_DELAY).await;
    }
    // The VMI may have stopped in the meantime.
    if !is_still_running(&shared, &vmi).await {
        shared.world().power_off(&key(&vmi));
        shared.stop_serving(address);
        let _ = shared.network.remove(address).await;
    }
}

async fn is_still_running(shared: &Shared, vmi: &DynamicObject) -> bool {
    let resource = kubevirt("VirtualMachineInstance");
    let namespace = vmi.namespace().unwrap_or_default();
    let api = Api::<DynamicObject>::namespaced_with(shared.client.clone(), &namespace, &resource);
    match api.get_opt(&vmi.name_any()).await {
        Ok(Some(found)) => {
            found.uid() == vmi.uid() && text(&found.data, "/status/phase") == Some("Running")
        }
        Ok(None) => false,
        Err(_) => true,
    }
}

async fn power_on(
    shared: &Arc<Shared>,
    vmi: &DynamicObject,
    address: Ipv4Addr,
) -> anyhow::Result<()> {
    let namespace = vmi.namespace().unwrap_or_default();
    let cluster = vmi
        .labels()
        .get(labels::CLUSTER)
        .context("no cluster label")?;
    let secrets = Api::<Secret>::namespaced(shared.client.clone(), &namespace);
    let volume = |field: &str| {
        let volumes = vmi.data.pointer("/spec/volumes")?.as_array()?;
        volumes
            .iter()
            .find_map(|volume| text(volume, field).map(str::to_owned))
    };
    let user_data = volume("/cloudInitNoCloud/secretRef/name").context("no user-data")?;
    let user_data = secrets.get(&user_data).await?.data.unwrap_or_default();
    let user_data = user_data.get("userdata").context("no key userdata")?;
    let user_data = UserData::parse(std::str::from_utf8(&user_data.0)?)?;
    let root = volume("/dataVolume/name").context("no root disk")?;
    let pvcs = Api::<PersistentVolumeClaim>::namespaced(shared.client.clone(), &namespace);
    let disk = pvcs.get(&root).await?.uid().unwrap_or_default();
    let version = version(shared, &namespace, &root).await?;
    let boot = match &user_data {
        UserData::FirstBoot(boot) => Some((**boot).clone()),
        UserData::Restart => shared
            .world()
            .disks
            .get(&disk)
            .and_then(|disk| disk.boot.clone()),
    };
    if let Some(boot) = boot.filter(crate::user_data::FirstBoot::is_control_plane) {
        shared.serve(address, TlsConfigs::new(&boot)?);
        if let Some(server) = boot.snapshot_server {
            let config = crate::tls::client(&boot)?;
            tokio::spawn(restore::download(
                shared.clone(),
                disk.clone(),
                server,
                config,
            ));
        }
    }
    shared.network.add(address).await?;
    let machine = PowerOn {
        cluster: cluster.clone(),
        vmi_uid: vmi.uid().unwrap_or_default(),
        address,
        disk,
        version,
        user_data,
    };
    shared.world().power_on(&key(vmi), machine, Instant::now());
    Ok(())
}

/// Returns the Kubernetes version from the tag of the disk's source image.
async fn version(shared: &Shared, namespace: &str, disk: &str) -> anyhow::Result<Option<String>> {
    let resource = ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk("cdi.kubevirt.io", "v1beta1", "DataVolume"),
        "datavolumes",
    );
    let disks = Api::<DynamicObject>::namespaced_with(shared.client.clone(), namespace, &resource);
    let Some(disk) = disks.get_opt(disk).await? else {
        return Ok(None);
    };
    let Some(golden) = text(&disk.data, "/spec/source/pvc/name") else {
        return Ok(None);
    };
    let golden = disks.get_opt(golden).await?;
    let url = golden
        .as_ref()
        .and_then(|golden| text(&golden.data, "/spec/source/registry/url"));
    let tag = url.and_then(|url| url.split('@').next()?.rsplit_once(':'));
    Ok(tag
        .map(|(_, tag)| tag.to_owned())
        .filter(|tag| tag.starts_with('v')))
}

/// Watches the EndpointSlices of address Services. A Service can have two: the operator's, and
/// that of its selector.
pub async fn slices(shared: Arc<Shared>) {
    let api = Api::<EndpointSlice>::all(shared.client.clone());
    let config = Config::default().labels(labels::MACHINE);
    let mut events = pin!(watcher(api, config));
    let mut services: HashMap<Key, BTreeMap<String, Ipv4Addr>> = HashMap::new();
    while let Some(event) = events.next().await {
        let (address, slice) = match event {
            Ok(Event::InitApply(slice) | Event::Apply(slice)) => (ready_address(&slice), slice),
            Ok(Event::Delete(slice)) => (None, slice),
            Ok(Event::Init | Event::InitDone) => continue,
            Err(_) => {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        let Some(name) = slice.labels().get("kubernetes.io/service-name") else {
            continue;
        };
        let service = (slice.namespace().unwrap_or_default(), name.clone());
        let addresses = services.entry(service.clone()).or_default();
        match address {
            Some(address) => addresses.insert(slice.name_any(), address),
            None => addresses.remove(&slice.name_any()),
        };
        let address = addresses.values().next().copied();
        shared
            .world()
            .set_service_endpoint(&service, address, Instant::now());
    }
}

/// Watches which endpoint Services are closed.
pub async fn endpoints(shared: Arc<Shared>) {
    let api = Api::<Service>::all(shared.client.clone());
    let mut events = pin!(watcher(api, Config::default().labels(labels::CLUSTER)));
    while let Some(event) = events.next().await {
        let service = match event {
            Ok(Event::InitApply(service) | Event::Apply(service)) => service,
            Ok(Event::Delete(_) | Event::Init | Event::InitDone) => continue,
            Err(_) => {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        let (namespace, name) = key(&service);
        let cluster = service.labels().get(labels::CLUSTER).cloned();
        let Some(cluster) = cluster.filter(|own| names::endpoint_service(own) == name) else {
            continue;
        };
        let selects = service
            .spec
            .and_then(|spec| spec.selector?.remove(labels::ENDPOINT));
        if selects.as_deref() == Some(labels::ENDPOINT_CLOSED) {
            shared.world().closed.insert((namespace, cluster));
        } else {
            shared.world().closed.remove(&(namespace, cluster));
        }
    }
}

/// Skips the old launcher Pod, which stays listed during a restart.
fn ready_address(slice: &EndpointSlice) -> Option<Ipv4Addr> {
    let endpoints = slice.endpoints.iter().filter(|endpoint| {
        let conditions = endpoint.conditions.as_ref();
        conditions.is_none_or(|c| c.ready != Some(false) && c.terminating != Some(true))
    });
    let mut addresses = endpoints.flat_map(|endpoint| &endpoint.addresses);
    addresses.find_map(|address| address.parse().ok())
}

fn key<K: kube::Resource>(object: &K) -> Key {
    (object.namespace().unwrap_or_default(), object.name_any())
}

fn kubevirt(kind: &str) -> ApiResource {
    let plural = format!("{}s", kind.to_lowercase());
    ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk("kubevirt.io", "v1", kind), &plural)
}

fn text<'a>(value: &'a Value, path: &str) -> Option<&'a str> {
    value.pointer(path)?.as_str()
}
