//! Routes a request to a machine's API server or etcd.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use super::{ETCD_PORT, World};
use crate::gateway;
use crate::reply::Reply;
use crate::request::{Caller, Request};

/// How long an API server waits when etcd has no leader.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(7);
/// How long requests to a partitioned machine hang.
const PARTITION_DELAY: Duration = Duration::from_secs(3600);

impl World {
    /// Handles a request to a machine.
    pub fn handle(
        &mut self,
        address: Ipv4Addr,
        port: u16,
        request: &Request,
        caller: &Caller,
        now: Instant,
    ) -> Reply {
        self.now = now;
        let found = self.running.iter().find(|(_, run)| run.address == address);
        let Some((key, run)) = found.map(|(key, run)| (key.clone(), run.clone())) else {
            return Reply::Closed;
        };
        if run.partitioned {
            return Reply::Delayed(PARTITION_DELAY, Box::new(Reply::Closed));
        }
        let disk = self.disks.get(&run.disk).cloned().unwrap_or_default();
        let Some(id) = disk.guest.filter(|_| run.up_at <= now) else {
            return Reply::Closed;
        };
        match port {
            ETCD_PORT => self.handle_etcd(id, &key.1, request, now),
            _ => self.handle_api(id, &key.1, request, caller),
        }
    }

    fn handle_etcd(&mut self, id: u64, machine: &str, request: &Request, now: Instant) -> Reply {
        let connected = self.connected(id);
        let timing = self.timing.etcd;
        let Some(guest) = self.guests.get_mut(&id) else {
            return Reply::Closed;
        };
        let own = guest
            .etcd
            .member_on(machine)
            .filter(|m| m.started.is_some());
        // Removed and unstarted members do not listen.
        let Some(own) = own.cloned() else {
            return Reply::Closed;
        };
        if request.path == "/v3/maintenance/snapshot" {
            let objects = guest.objects.clone();
            return self.take_snapshot(objects);
        }
        let env = crate::etcd::Environment {
            connectivity: &connected,
            timing,
            now,
        };
        let new_id = rand::random();
        let (path, body) = (&request.path, &request.body);
        let reply = gateway::handle(&mut guest.etcd, &own, env, path, body, new_id);
        if reply.status() == Some(404) && reply.body().is_none() {
            self.unknown.push(format!("etcd: {}", request.path));
        }
        reply
    }

    fn handle_api(&mut self, id: u64, machine: &str, request: &Request, caller: &Caller) -> Reply {
        let serves = self.serves(id, machine);
        let Some(guest) = self.guests.get_mut(&id) else {
            return Reply::Closed;
        };
        if guest.etcd.member_on(machine).is_none_or(|own| own.learner) {
            // The API server listens only once its etcd member votes.
            return Reply::Closed;
        }
        let is_admin = match caller {
            Caller::Anonymous => false,
            Caller::Untrusted => return Reply::error(401, "Unauthorized", "Unauthorized"),
            Caller::Groups(groups) => groups.iter().any(|group| guest.is_admin(group)),
        };
        match &*request.path {
            "/readyz" | "/livez" | "/healthz" if serves => Reply::Text(200, "ok".to_owned()),
            "/readyz" | "/livez" | "/healthz" => {
                let checks = "[+]ping ok\n[-]etcd failed: reason withheld\nreadyz check failed\n";
                Reply::Text(500, checks.to_owned())
            }
            path if !is_admin => {
                let message = format!("{caller:?} cannot use path {path}");
                Reply::error(403, "Forbidden", message)
            }
            _ if !serves => {
                let reply = Reply::error(500, "", "etcdserver: request timed out");
                Reply::Delayed(NO_LEADER_TIMEOUT, Box::new(reply))
            }
            path if path.ends_with("/proxy/stats/summary") => {
                Reply::Text(200, crate::metrics::summary())
            }
            _ => {
                let reply = guest.objects.handle(request);
                if reply.status() == Some(405) {
                    self.unknown
                        .push(format!("{} {}", request.method, request.path));
                }
                reply
            }
        }
    }
}
