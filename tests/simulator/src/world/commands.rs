//! Simulates `preKubeadmCommands` that fail, and `postKubeadmCommands` that take a minute.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::World;
use super::guest::Stage;

pub(super) const FAILING: &str = "exit 1";
const DURATION: SignedDuration = SignedDuration::from_mins(1);

#[derive(Clone, Debug, Default)]
pub(super) struct Commands {
    pub(super) failing: BTreeSet<String>,
    /// The machines with `postKubeadmCommands`.
    pub(super) slow: BTreeSet<String>,
    /// When those that have not ended began.
    unfinished: BTreeMap<String, Option<Timestamp>>,
}

impl World {
    /// Puts the spec's commands into a new machine.
    pub(super) fn note_commands(&mut self, machine: &str) {
        let node = self
            .in_force()
            .map_or_default(|cluster| cluster.running.node.clone());
        if node.pre_kubeadm_commands == [FAILING] {
            self.commands.failing.insert(machine.to_owned());
        }
        if !node.post_kubeadm_commands.is_empty() {
            self.commands.slow.insert(machine.to_owned());
            self.commands.unfinished.insert(machine.to_owned(), None);
        }
    }

    pub(super) fn run_commands(&mut self) {
        self.commands.unfinished.retain(|name, began| {
            let machine = self
                .machines
                .get_mut(name)
                .filter(|m| m.stage == Stage::Done);
            let (Some(machine), Some(vmi)) = (machine, self.objects.vmis.get(name)) else {
                return true;
            };
            let Some(began) = *began else {
                machine
                    .console
                    .push("guestcluster: postKubeadmCommands started".to_owned());
                *began = Some(self.now);
                return true;
            };
            let ends = vmi.meta.created < Some(began) && self.now.duration_since(began) >= DURATION;
            machine
                .console
                .extend(ends.then(|| "guestcluster: bootstrap succeeded".to_owned()));
            !ends
        });
    }

    /// Returns the machines whose `postKubeadmCommands` have not run to their end.
    pub fn unfinished_commands(&self) -> Vec<&str> {
        self.commands
            .unfinished
            .keys()
            .map(String::as_str)
            .collect()
    }
}
