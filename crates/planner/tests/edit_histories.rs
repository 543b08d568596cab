//! Random histories of edits, reverts and operations in a closed window, also through a class.

#![cfg(test)]

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::defaults::Defaults;
use guestcluster_api::labels::Role;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec, RotationStep};
use guestcluster_planner::lifecycle::history::KEPT;
use guestcluster_planner::manifests::template_hash;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::{ReconcileFault, RestoreKind, Step, World};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::{Value, from_value, json};

use crate::invariants::config;

/// They sort after the control plane, so that the last machine is a worker.
const POOLS: [&str; 3] = ["x", "y", "z"];
const GROUPS: [&str; 3] = ["ops", "dev", "admin"];
const KEYS: [&str; 2] = ["ssh-ed25519 AAAA1 ann", "ssh-ed25519 AAAA2 bob"];
const OPERATIONS: [Step; 8] = [
    Step::Replace(Role::Worker, true),
    Step::Restart(Role::Worker, true),
    Step::Freeze(usize::MAX),
    Step::Rotate(Some(RotationStep::Drop)),
    Step::Orphan,
    Step::LoseStatus,
    Step::Restore(RestoreKind::Plain),
    Step::Revoke,
];

/// A change of one field. A name or key is added if it is absent, and otherwise removed.
#[derive(Clone, Debug)]
enum Change {
    Cpu(Index, i32),
    Replicas(Index, i32),
    Label(Index),
    Pool(&'static str),
    Group(&'static str),
    Key(&'static str),
    SignIn(&'static str, &'static str),
    Upgrade,
}

#[derive(Clone, Debug)]
enum Event {
    Edit(Vec<Change>),
    Revert(Index),
    Operation(Step),
    /// The window is open for this many reconciles.
    Window(u8),
}

fn event() -> impl Strategy<Value = Event> {
    let sign_in = [
        ("issuerURL", "https://one.example"),
        ("issuerURL", "https://two.example"),
        ("groupsClaim", "groups"),
        ("groupsClaim", "roles"),
    ];
    let change = prop_oneof![
        (any::<Index>(), 1..4).prop_map(|(pool, cpu)| Change::Cpu(pool, cpu)),
        (any::<Index>(), 0..4).prop_map(|(pool, count)| Change::Replicas(pool, count)),
        any::<Index>().prop_map(Change::Label),
        select(POOLS.to_vec()).prop_map(Change::Pool),
        select(GROUPS.to_vec()).prop_map(Change::Group),
        select(KEYS.to_vec()).prop_map(Change::Key),
        select(sign_in.to_vec()).prop_map(|(field, value)| Change::SignIn(field, value)),
        Just(Change::Upgrade),
    ];
    prop_oneof![
        6 => prop::collection::vec(change, 1..4).prop_map(Event::Edit),
        2 => any::<Index>().prop_map(Event::Revert),
        3 => select(OPERATIONS.to_vec()).prop_map(Event::Operation),
        1 => (1_u8..30).prop_map(Event::Window),
    ]
}

fn toggle<T>(list: &mut Vec<T>, is_it: impl Fn(&T) -> bool, new: Value)
where
    T: serde::de::DeserializeOwned,
{
    match list.iter().position(is_it) {
        Some(index) => drop(list.remove(index)),
        None => list.push(from_value(new).unwrap()),
    }
}

fn apply(change: &Change, spec: &mut GuestClusterSpec) {
    let count = spec.workers.len().max(1);
    match change {
        Change::Cpu(index, _) | Change::Replicas(index, _) | Change::Label(index) => {
            let Some(pool) = spec.workers.get_mut(index.index(count)) else {
                return;
            };
            match change {
                Change::Cpu(_, cpu) => pool.machine.cpu = *cpu,
                Change::Replicas(_, replicas) => pool.replicas = *replicas,
                _ => drop(
                    pool.labels
                        .insert(format!("l{}", pool.labels.len()), "x".to_owned()),
                ),
            }
        }
        Change::Pool(name) => {
            let new = json!({ "name": name, "replicas": 1 });
            toggle(&mut spec.workers, |own| own.name == *name, new);
        }
        Change::Group(group) => {
            let new = json!({ "group": group, "clusterRole": "edit" });
            toggle(
                &mut spec.security.group_bindings,
                |own| own.group == *group,
                new,
            );
        }
        Change::Key(key) => toggle(
            &mut spec.node.ssh_authorized_keys,
            |own| own == key,
            json!(key),
        ),
        Change::SignIn(field, value) => {
            let mut oidc = json!(spec.control_plane.oidc);
            oidc[field] = json!(value);
            spec.control_plane.oidc = from_value(oidc).unwrap();
        }
        Change::Upgrade => "v1.36.4".clone_into(&mut spec.version),
    }
}

fn with_defaults(spec: &GuestClusterSpec) -> GuestClusterSpec {
    Defaults::for_new_guest(spec).filled(spec)
}

/// Returns what the changes can alter of the machines' half.
fn machines(spec: &GuestClusterSpec) -> Value {
    let spec = with_defaults(spec);
    json!([spec.version, spec.node, spec.control_plane, spec.workers])
}

fn groups(spec: &GuestClusterSpec) -> BTreeSet<String> {
    let bindings = spec.security.group_bindings.iter();
    bindings
        .map(|own| format!("{}/oidc:{}", own.cluster_role, own.group))
        .collect()
}

struct History {
    world: World,
    written: Vec<GuestClusterSpec>,
    /// The template hashes of every revision that was stored, with their SSH keys.
    templates: BTreeMap<String, Vec<String>>,
}

impl History {
    fn new(has_class: bool) -> Self {
        let guest = cluster("prod")
            .control_plane(1)
            .without_cni()
            .workers("x", 2);
        let mut guest = guest.build();
        let oidc =
            json!({ "issuerURL": "https://one.example", "clientID": "a", "groupsClaim": "groups" });
        guest.spec.control_plane.oidc = from_value(oidc).unwrap();
        guest.spec.capacity_policy = from_value(json!("Ignore")).unwrap();
        for change in [Change::Group("ops"), Change::Key(KEYS[0])] {
            apply(&change, &mut guest.spec);
        }
        let written = vec![guest.spec.clone()];
        let mut world = World::new(0, guest)
            .single_step()
            .with_controllers()
            .with_history();
        let class = has_class.then_some(Step::AddClass);
        for step in [Step::Advance(1), Step::Backup]
            .into_iter()
            .chain(class)
            .chain([Step::CloseWindow(true)])
        {
            world.step(step);
            settle(&mut world);
        }
        let mut history = Self {
            world,
            written,
            templates: BTreeMap::new(),
        };
        history.note_revision();
        history
    }

    fn revision(&self) -> Option<GuestClusterSpec> {
        serde_json::from_str(&self.world.status().revision?.spec?).ok()
    }

    fn note_revision(&mut self) {
        let Some(spec) = self.revision() else {
            return;
        };
        let is_written = self
            .written
            .iter()
            .any(|own| machines(own) == machines(&spec));
        assert!(is_written, "nobody wrote the revision {}", machines(&spec));
        let guest = GuestCluster {
            spec,
            status: None,
            ..self.world.cluster().unwrap().clone()
        };
        let desired = Desired::parse(&guest, &Settings::default()).unwrap();
        let hashes = desired.pools.iter().map(|pool| {
            (
                template_hash(&desired, pool),
                guest.spec.node.ssh_authorized_keys.clone(),
            )
        });
        self.templates.extend(hashes);
    }

    fn write(&mut self, spec: GuestClusterSpec) {
        self.world.edit(|guest| {
            let (own, new) = (&mut guest.spec, spec.clone());
            (own.version, own.node, own.workers) = (new.version, new.node, new.workers);
            (own.control_plane, own.security) = (new.control_plane, new.security);
        });
        self.written.push(spec);
    }

    fn play(&mut self, event: &Event) {
        let mut newest = self.written.last().unwrap().clone();
        match event {
            Event::Edit(changes) => {
                for change in changes {
                    apply(change, &mut newest);
                }
                self.write(newest);
            }
            Event::Revert(index) => {
                let mut earlier = index.get(&self.written).clone();
                // Kubernetes is never downgraded.
                if self
                    .revision()
                    .is_some_and(|own| own.version == newest.version)
                {
                    earlier.version = newest.version;
                }
                self.write(earlier);
            }
            // Nothing repairs the only control-plane machine.
            Event::Operation(Step::Freeze(_)) if self.world.usable_workers() == 0 => {}
            Event::Operation(step) => self.world.step(*step),
            Event::Window(reconciles) => {
                self.world.step(Step::CloseWindow(false));
                for _ in 0..*reconciles {
                    self.world.step(Step::Reconcile(ReconcileFault::None));
                    self.world.advance(1);
                    self.note_revision();
                }
                self.world.step(Step::CloseWindow(true));
            }
        }
        settle(&mut self.world);
        self.note_revision();
    }

    fn check(&self) {
        let (world, running) = (&self.world, self.revision().unwrap());
        assert_eq!(world.violations().first(), None, "{}", world.log());
        let history = world.history();
        assert!(history.len() <= KEPT);
        assert_eq!(
            history.last().map(|(_, own)| machines(&own.spec)),
            Some(machines(&running))
        );
        let vms = world.observe().vms;
        for (name, vm) in &vms {
            let is_stored = vm
                .template_hash
                .iter()
                .all(|hash| self.templates.contains_key(hash));
            assert!(is_stored, "{name} is of no stored revision");
        }
        for pool in &running.workers {
            let is_usable = |name: &&String| {
                vms[*name].meta.pool.as_ref() == Some(&pool.name) && world.has_node(name)
            };
            let usable = world.running().iter().filter(is_usable).count();
            let conditions = world.status().conditions;
            assert!(
                usable >= pool.replicas.try_into().unwrap(),
                "pool {} has {usable} workers: {conditions:?}",
                pool.name
            );
        }
        self.check_access(&running);
    }

    fn check_access(&self, running: &GuestClusterSpec) {
        let (newest, bound) = (self.written.last().unwrap(), self.world.bound_groups());
        let conditions = self.world.status().conditions;
        let named = conditions
            .iter()
            .find(|c| c.type_ == "CredentialsUpToDate" && c.status == "False");
        let named = named.map_or("", |c| &c.message);
        let same_sign_in = |own: &&GuestClusterSpec| {
            with_defaults(own).control_plane.oidc == running.control_plane.oidc
        };
        let meant: BTreeSet<_> = self
            .written
            .iter()
            .filter(same_sign_in)
            .flat_map(groups)
            .collect();
        assert!(
            bound.is_subset(&meant),
            "{bound:?} were not meant for these sign-in settings"
        );
        assert!(
            bound == groups(newest) || bound == groups(running),
            "{bound:?} are of neither spec"
        );
        for grant in bound.difference(&groups(newest)) {
            assert!(
                named.contains(&format!("group {}", &grant["edit/oidc:".len()..])),
                "{grant}: {named}"
            );
        }
        let vms = self.world.observe().vms;
        let hashes = vms.values().flat_map(|vm| &vm.template_hash);
        let on_machines = hashes.flat_map(|hash| &self.templates[hash]);
        for key in on_machines.chain(&running.node.ssh_authorized_keys) {
            assert!(
                newest.node.ssh_authorized_keys.contains(key) || named.contains(key),
                "{key}: {named}"
            );
        }
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn a_guest_runs_only_what_someone_wrote(
        has_class: bool,
        events in prop::collection::vec(event(), 2..9),
    ) {
        let mut history = History::new(has_class);
        for event in &events {
            history.play(event);
            history.check();
        }
        history.world.step(Step::CloseWindow(false));
        settle(&mut history.world);
        history.note_revision();
        history.check();
        let world = &history.world;
        prop_assert_eq!(history.revision().as_ref().map(machines), history.written.last().map(machines));
        prop_assert!(world.is_ready() && world.is_up_to_date(), "{:?}", world.status().conditions);
    }
}
