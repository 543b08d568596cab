//! One Cluster as the stores and its guest show it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels;
use guestcluster_bridge::capi as names;
use guestcluster_bridge::serve::{self, Guest, Infra, Machine, REFUSED, Refusal, Seen, UserData};
use guestcluster_foreign::capk::{KubevirtCluster, KubevirtMachine};
use guestcluster_foreign::core::LauncherPod;
use guestcluster_planner::foresight::Foresight;
use guestcluster_planner::maintenance;
use guestcluster_planner::observed::Probe;
use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::{Instant, monotonic};
use k8s_openapi::api::core::v1::Secret;
use kube::core::PartialObjectMeta;
use kube::{Resource, ResourceExt};

use super::elsewhere::Place;
use super::memory::Memory;
use super::site::Site;
use super::stores::{cluster_of, of_cluster, owner};
use super::{Context, FRESH};
use crate::guest_api::{EVICTION_RETRY, GuestApi, Way};

/// Label of hosts that may take machines. KubeVirt sets it to `false` while a host is away.
const TAKES_MACHINES: &str = "kubevirt.io/schedulable";

impl Context {
    /// What is to be planned on; `None` if nothing of such a Cluster is ours.
    pub(super) async fn observe(&self, key: &NamespacedName, memory: &mut Memory) -> Option<Seen> {
        let cluster = self.stores.clusters.get(key);
        let infra = self.infra(key);
        let objects = of_cluster(&self.stores.infra_machines, key);
        if infra.is_none() && objects.is_empty() {
            return None;
        }
        let mut places = BTreeMap::new();
        let mut machine = |object: &Arc<KubevirtMachine>| {
            let place = place_of(key, infra.as_ref(), object);
            let around = places
                .entry(place)
                .or_insert_with_key(|place| Around::of(self.site(key, place.as_ref()), key));
            self.machine(object, around, memory)
        };
        let mut seen = Seen {
            dialect: self.dialect,
            contract: self.contract,
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
            cluster: cluster.map(|cluster| (*cluster).clone()),
            machines: objects
                .values()
                .map(|object| (object.name_any(), machine(object)))
                .collect(),
            emptied: self.emptied(),
            refused: memory.refused.get("").map(refusal),
            ..Seen::default()
        };
        if let Some(infra) = &infra {
            self.endpoint(key, infra, &mut seen);
        }
        seen.infra = infra;
        self.look_up(key, &mut seen, &mut memory.lookups).await;
        if serve::asks_guest(&seen) {
            seen.guest = self.guest(key, memory).await;
        }
        if serve::asks_extras(&seen) {
            seen.extras = self.extras(key).await;
        }
        Some(seen)
    }

    /// Looks for the endpoint's Service, and for the zones there.
    fn endpoint(&self, key: &NamespacedName, infra: &KubevirtCluster, seen: &mut Seen) {
        let place = place_of_service(key, infra);
        let site = self.site(key, place.as_ref());
        seen.place = infra_of(&site);
        if let Ok(site) = &site {
            let namespace = serve::service_namespace(seen.place.namespace(&key.namespace), infra);
            let name = NamespacedName::new(namespace, &names::endpoint_service(&key.name));
            let service = site.services.get(&name);
            seen.service = service.map(|service| (*service).clone());
            seen.namesake = self.namesake(key, infra);
        }
        // Hosts of other clusters are not ours to see.
        if place.is_none() {
            seen.zones = self.zones();
        }
    }

    /// Where machines run, or why that is not known.
    pub(super) fn site(
        &self,
        key: &NamespacedName,
        place: Option<&Place>,
    ) -> Result<Arc<Site>, String> {
        match place {
            None => Ok(Arc::clone(&self.here)),
            Some(place) => self.elsewhere.at(place, key),
        }
    }

    /// The Cluster's infrastructure, if it is of our kind.
    fn infra(&self, key: &NamespacedName) -> Option<KubevirtCluster> {
        let store = &self.stores.infra_clusters;
        if let Some(cluster) = self.stores.clusters.get(key) {
            let reference = &cluster.spec.infrastructure_ref;
            let is_ours =
                reference.kind == "KubevirtCluster" && reference.api_group == names::INFRASTRUCTURE;
            let name = NamespacedName::new(&key.namespace, &reference.name);
            let found = store.get(&name).filter(|_| is_ours)?;
            // Before Cluster API has taken it over it may be anybody's.
            let is_owned = owner(found.as_ref(), "Cluster") == Some(&*key.name);
            return is_owned.then(|| (*found).clone());
        }
        let all = of_cluster(store, key);
        all.into_values().next().map(|found| (*found).clone())
    }

    fn machine(&self, object: &KubevirtMachine, around: &Around, memory: &Memory) -> Machine {
        let namespace = object.namespace().unwrap_or_default();
        let owner = owner(object, "Machine").map(|name| NamespacedName::new(&namespace, name));
        let owner = owner.and_then(|name| self.stores.machines.get(&name));
        let mut machine = Machine {
            object: object.clone(),
            owner: owner.map(|owner| (*owner).clone()),
            place: infra_of(&around.site),
            refused: memory.refused.get(&object.name_any()).map(refusal),
            restore_refused: memory.restore_refused.get(&object.name_any()).map(refusal),
            ..Machine::default()
        };
        let Ok(site) = &around.site else {
            return machine;
        };
        let place = NamespacedName::new(machine.vm_namespace(), machine.name());
        machine.vm = site.vms.get(&place).map(|vm| (*vm).clone());
        machine.instance = site.instances.get(&place).map(|one| (*one).clone());
        machine.launcher = around.launcher(&place);
        machine.user_data = around.user_data(site, &machine);
        machine
    }

    /// Zones of all hosts that KubeVirt has prepared: one that is away is still a zone.
    fn zones(&self) -> BTreeSet<String> {
        self.hosts.fold(BTreeSet::new(), |mut zones, host| {
            if host.labels().contains_key(TAKES_MACHINES)
                && let Some(zone) = host.labels().get(labels::ZONE)
            {
                zones.insert(zone.clone());
            }
            zones
        })
    }

    /// Hosts that are being emptied, and whether their machines would find others.
    fn emptied(&self) -> BTreeMap<String, (CapacityPolicy, Foresight)> {
        let all = self.maintenances.all();
        let all = maintenance::emptied(all.iter().map(AsRef::as_ref));
        let foresee = |(host, policy): (String, _)| {
            let foresight = self.forecast.last_without(&host);
            (host, (policy, foresight))
        };
        all.into_iter().map(foresee).collect()
    }

    /// Another Cluster of that name whose Service would be in the same place.
    fn namesake(&self, key: &NamespacedName, infra: &KubevirtCluster) -> Option<String> {
        let place = |key: &NamespacedName, infra: &KubevirtCluster| {
            let place = place_of_service(key, infra);
            let here = serve::service_namespace(&key.namespace, infra).to_owned();
            (place.is_none().then_some(here), place)
        };
        let own = place(key, infra);
        let all = self.stores.infra_clusters.labelled(&key.name);
        all.iter().find_map(|infra| {
            let other = cluster_of(infra.as_ref())?;
            (other != *key && other.name == key.name && place(&other, infra) == own)
                .then(|| other.to_string())
        })
    }

    /// The guest's Nodes and Pods that are to leave, asked no more often than it can matter.
    async fn guest(&self, key: &NamespacedName, memory: &mut Memory) -> Probe<Guest> {
        let name = names::kubeconfig_secret(&key.name);
        let Some(secret) = self
            .stores
            .secrets
            .get(&NamespacedName::new(&key.namespace, &name))
        else {
            return Probe::NotAsked;
        };
        let time = monotonic();
        if let Some((asked, answer)) = &memory.guest
            && time.saturating_duration_since(*asked) < FRESH
        {
            return answer.clone();
        }
        let version = secret.resource_version().unwrap_or_default();
        let answer = match self.guests.client(key, (&name, &version)).await {
            Ok(client) => {
                let guest = GuestApi {
                    way: Way::Client(client),
                    calls: &self.guest_calls,
                };
                guest.drains().await
            }
            Err(error) => Err(error),
        };
        let mut answer = match answer {
            Ok((nodes, pods, servers)) => Probe::Known(Guest {
                nodes,
                pods,
                servers,
            }),
            Err(error) => Probe::Unreachable(error.explain()),
        };
        if let Probe::Known(guest) = &mut answer {
            for pod in guest.pods.values_mut().flatten() {
                let refusal = memory.refusals.get(&pod.uid);
                pod.refused = refusal.map(|(_, why)| why.clone());
                pod.due = refusal
                    .is_none_or(|(at, _)| time.saturating_duration_since(*at) >= EVICTION_RETRY);
            }
        }
        memory.guest = Some((time, answer.clone()));
        answer
    }
}

/// Where the machine of an object runs, if not in this cluster.
pub(super) fn place_of(
    key: &NamespacedName,
    infra: Option<&KubevirtCluster>,
    machine: &KubevirtMachine,
) -> Option<Place> {
    let template = machine.spec.virtual_machine_template.metadata.as_ref();
    let written = template.and_then(|meta| meta.namespace.as_deref());
    let secret = serve::infra_secret(infra, machine)?;
    Some(Place::behind(secret, &key.namespace, written))
}

/// The same of the endpoint's Service.
pub(super) fn place_of_service(key: &NamespacedName, infra: &KubevirtCluster) -> Option<Place> {
    let spec = &infra.spec;
    let written = &spec.control_plane_service_template.metadata.namespace;
    let secret = spec.infra_cluster_secret_ref.as_ref()?;
    Some(Place::behind(secret, &key.namespace, written.as_deref()))
}

fn infra_of(site: &Result<Arc<Site>, String>) -> Infra {
    match site {
        Ok(site) => match &site.namespace {
            Some(namespace) => Infra::Elsewhere(namespace.clone()),
            None => Infra::Here,
        },
        Err(why) => Infra::Unknown(why.clone()),
    }
}

/// Objects of one Cluster in one place, among which those of its machines are looked for.
struct Around {
    site: Result<Arc<Site>, String>,
    pods: BTreeMap<(String, String), Arc<LauncherPod>>,
    secrets: BTreeMap<(String, String), Arc<PartialObjectMeta<Secret>>>,
}

impl Around {
    fn of(site: Result<Arc<Site>, String>, key: &NamespacedName) -> Self {
        let known = site.as_ref().ok();
        Self {
            pods: known.map_or_else(BTreeMap::new, |site| of_cluster(&site.launchers, key)),
            secrets: known.map_or_else(BTreeMap::new, |site| of_cluster(&site.secrets, key)),
            site,
        }
    }

    /// The Secret that a machine boots from: by its label, or, made by CAPK, by its name.
    fn user_data(&self, site: &Site, machine: &Machine) -> Option<UserData> {
        let namespace = machine.vm_namespace();
        let mut labelled = Self::of_machine(&self.secrets, (namespace, machine.name()));
        let by_name = || {
            let owner = machine.owner.as_ref()?;
            let bootstrap = owner.spec.bootstrap.data_secret_name.as_deref()?;
            let name = NamespacedName::new(namespace, &names::user_data_secret(bootstrap));
            site.secrets.get(&name)
        };
        let secret = labelled.next().cloned().or_else(by_name)?;
        Some(user_data(&secret))
    }

    /// Those that say by a label that they are a machine's, in the namespace of its virtual machine.
    fn of_machine<'a, K: Resource>(
        all: &'a BTreeMap<(String, String), Arc<K>>,
        (namespace, machine): (&'a str, &'a str),
    ) -> impl Iterator<Item = &'a Arc<K>> {
        all.values().filter(move |object| {
            object.meta().namespace.as_deref() == Some(namespace)
                && object.labels().get(names::MACHINE_NAME).map(String::as_str) == Some(machine)
        })
    }

    /// The Pod of a machine, the newest if there are several.
    fn launcher(&self, place: &NamespacedName) -> Option<LauncherPod> {
        let pods = Self::of_machine(&self.pods, (&place.namespace, &place.name));
        let newest = pods.max_by_key(|pod| pod.metadata.creation_timestamp.clone());
        newest.map(|pod| (**pod).clone())
    }
}

fn refusal((at, why): &(Instant, String)) -> Refusal {
    Refusal {
        why: why.clone(),
        is_due: monotonic().saturating_duration_since(*at) >= REFUSED.unsigned_abs(),
    }
}

fn user_data(secret: &PartialObjectMeta<Secret>) -> UserData {
    UserData {
        name: secret.name_any(),
        uid: secret.uid().unwrap_or_default(),
        resource_version: secret.resource_version().unwrap_or_default(),
        is_scrubbed: [labels::SCRUBBED, names::FOR_EACH_START]
            .iter()
            .all(|mark| secret.annotations().contains_key(*mark)),
        joined: secret.annotations().get(names::JOINED).cloned(),
        address: secret
            .annotations()
            .get(names::KNOWN_ADDRESS)
            .and_then(|address| address.parse().ok()),
        machine: secret.labels().get(names::MACHINE_NAME).cloned(),
        content: None,
    }
}
