//! The client's released field names. Our own code uses its methods.

use std::collections::BTreeMap;

use guestcluster_shell::apply::Writer;

use super::MemberEndpoint;
use crate::guest::client_cache::ClientCache;

/// A client for one guest's etcd cluster.
#[derive(Debug)]
pub struct EtcdClient<'a> {
    /// The client cache.
    pub doors: &'a ClientCache,
    /// Applies a timeout to each call.
    pub calls: &'a Writer,
    /// Member endpoints by machine name.
    pub members: &'a BTreeMap<String, MemberEndpoint>,
}

impl<'a> EtcdClient<'a> {
    pub(crate) const fn new(
        clients: &'a ClientCache,
        calls: &'a Writer,
        members: &'a BTreeMap<String, MemberEndpoint>,
    ) -> Self {
        Self {
            doors: clients,
            calls,
            members,
        }
    }

    pub(super) const fn clients(&self) -> &ClientCache {
        self.doors
    }
}
