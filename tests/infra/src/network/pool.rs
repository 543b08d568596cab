//! IP allocation for machines and Pods.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// First and last allocatable IP. The lowest few are reserved.
const POOL: (Ipv4Addr, Ipv4Addr) = (
    Ipv4Addr::new(10, 244, 0, 10),
    Ipv4Addr::new(10, 244, 255, 250),
);

/// A round-robin IP allocator.
#[derive(Debug)]
pub(super) struct IpPool {
    used: BTreeSet<Ipv4Addr>,
    next: Ipv4Addr,
}

impl Default for IpPool {
    fn default() -> Self {
        Self {
            used: BTreeSet::new(),
            next: POOL.0,
        }
    }
}

impl IpPool {
    /// Makes `address` the next one to allocate.
    pub(super) fn continue_at(&mut self, address: Ipv4Addr) {
        self.next = address;
    }

    /// Releases an IP for reuse after the pool wraps around.
    pub(super) fn release(&mut self, address: Ipv4Addr) {
        self.used.remove(&address);
    }

    /// Allocates the next free IP, or returns `None` if the pool is exhausted.
    pub(super) fn allocate(&mut self) -> Option<Ipv4Addr> {
        let size = POOL.1.to_bits() - POOL.0.to_bits() + 1;
        for _ in 0..size {
            let candidate = self.next;
            self.next = if candidate == POOL.1 {
                POOL.0
            } else {
                Ipv4Addr::from_bits(candidate.to_bits() + 1)
            };
            if self.used.insert(candidate) {
                return Some(candidate);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wraps_around_and_skips_used_ips() {
        let mut pool = IpPool {
            next: POOL.1,
            ..IpPool::default()
        };
        pool.used.insert(POOL.0);
        assert_eq!(pool.allocate(), Some(POOL.1));
        assert_eq!(pool.allocate(), Some(Ipv4Addr::new(10, 244, 0, 11)));
    }

    #[test]
    fn exhausted_pool_returns_none() {
        let mut pool = IpPool::default();
        while pool.allocate().is_some() {}
        assert_eq!(pool.allocate(), None);
        pool.used.remove(&Ipv4Addr::new(10, 244, 4, 4));
        assert_eq!(pool.allocate(), Some(Ipv4Addr::new(10, 244, 4, 4)));
    }
}
