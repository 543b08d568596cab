//! Checks that each API server can read what any has stored or signed, and can use every kubelet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::labels::Role;
use guestcluster_planner::manifests::bootstrap_options;
use guestcluster_planner::model::action::UserData;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::version::minor_release;

use super::super::World;
use super::super::kubevirt::role_of;

const DEFAULT_ISSUER: &str = "https://kubernetes.default.svc";

/// What the user-data gives a machine's API server.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Server {
    /// 0 if the spec has no version.
    minor: u32,
    has_key: bool,
    encrypts: bool,
    /// The first one signs.
    issuers: Vec<String>,
    verifies_kubelets: bool,
}

#[derive(Clone, Debug, Default)]
pub(in crate::world) struct Servers {
    all: BTreeMap<String, Arc<Server>>,
    self_signed: BTreeSet<String>,
    /// Until two differ, there is nothing to check.
    are_mixed: bool,
}

/// What the API servers have left in the guest's data.
#[derive(Clone, Debug, Default)]
pub(in crate::world) struct Traces {
    has_ciphertext: bool,
    /// Stored Secrets, or etcd's history, may be in plain text.
    has_plain_text: bool,
    issuers: BTreeSet<String>,
}

impl World {
    pub(in crate::world) fn note_server(&mut self, desired: &Desired, data: &UserData) {
        let Some(pool) = desired.pool(&data.pool) else {
            return;
        };
        let (options, servers) = (
            bootstrap_options(desired, pool, None),
            &mut self.invariants.servers,
        );
        if !options.kubelet.requests_certificate {
            servers.self_signed.insert(data.machine.clone());
        }
        if pool.role == Role::Worker {
            return;
        }
        let own = options.api_server;
        let default = format!("{DEFAULT_ISSUER}.{}", desired.network.dns_domain);
        let server = Arc::new(Server {
            minor: minor_release(&desired.version).unwrap_or_default().1,
            has_key: own.encryption_at_rest,
            encrypts: own.encryption_at_rest && !own.only_decrypts,
            issuers: [own.issuer.unwrap_or(default)]
                .into_iter()
                .chain(own.other_issuer)
                .collect(),
            verifies_kubelets: own.verifies_kubelets,
        });
        servers.are_mixed |= servers.all.values().any(|other| *other != server);
        servers.all.insert(data.machine.clone(), server);
    }

    fn serving(&self) -> Vec<(String, Arc<Server>)> {
        let all = self.invariants.servers.all.clone().into_iter();
        all.filter(|(name, _)| self.serves(name)).collect()
    }

    pub(in crate::world) fn check_servers(&mut self) {
        if !self.invariants.servers.are_mixed {
            return;
        }
        let serving = self.serving();
        for (_, server) in &serving {
            let traces = &mut self.guest.traces;
            traces.has_ciphertext |= server.encrypts;
            traces.has_plain_text |= !server.encrypts;
            traces.issuers.insert(server.issuers[0].clone());
        }
        for (name, server) in &serving {
            let traces = &self.guest.traces;
            let is_far = |(_, other): &(String, Arc<Server>)| {
                (1..server.minor.saturating_sub(1)).contains(&other.minor)
            };
            let problem = if traces.has_ciphertext && !server.has_key {
                Some("cannot read the encrypted Secrets".to_owned())
            } else if let Some(issuer) = traces
                .issuers
                .iter()
                .find(|own| !server.issuers.contains(own))
            {
                Some(format!("refuses the tokens of {issuer}"))
            } else if serving.iter().any(is_far) {
                Some("is two minors ahead of another".to_owned())
            } else {
                self.unusable_kubelet(server)
                    .map(|node| format!("cannot use the kubelet of {node}"))
            };
            if let Some(problem) = problem {
                self.violate(format!("the API server of {name} {problem}"));
            }
        }
    }

    fn unusable_kubelet(&self, server: &Server) -> Option<&String> {
        let mut nodes = self
            .guest
            .nodes
            .iter()
            .filter(|(name, node)| node.ready && self.powered(name));
        let (name, _) = nodes.find(|(name, node)| {
            (server.verifies_kubelets && self.invariants.servers.self_signed.contains(*name))
                || (role_of(name) == Role::Worker
                    && minor_release(&node.kubelet_version)
                        .is_some_and(|(_, own)| own + 3 < server.minor))
        })?;
        Some(name)
    }

    /// Any API server may get a request of the rewrite.
    pub(in crate::world) fn check_rewrite(&mut self) {
        if let Some((name, _)) = self.serving().iter().find(|(_, own)| !own.encrypts) {
            self.violate(format!("{name} may rewrite Secrets in plain text"));
        }
    }

    /// Ends a rewrite. Its plain text is gone if each member has been defragmented since the compaction.
    pub(in crate::world) fn note_retired(&mut self) {
        let history = &self.etcd_maintenance;
        let is_clean = |name: &String| {
            history
                .compacted
                .is_some_and(|(at, _)| history.defragmented.get(name) >= Some(&at))
        };
        if history.rewritten.is_some()
            && self.guest.members.iter().all(|own| is_clean(&own.machine))
        {
            self.guest.traces.has_plain_text = false;
        }
    }

    /// Whether a new backup would have a Secret in plain text, although the guest encrypts.
    pub fn has_plain_text(&self) -> bool {
        self.guest.traces.has_plain_text
            && self
                .in_force()
                .is_some_and(|own| own.running.encrypts_at_rest())
    }
}
