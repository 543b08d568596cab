//! A range of static addresses within a subnet.

use std::net::Ipv4Addr;

use ipnet::{Ipv4AddrRange, Ipv4Net};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AddressRange {
    first: Ipv4Addr,
    last: Ipv4Addr,
    pub(super) subnet: Ipv4Net,
}

impl AddressRange {
    /// Parses `192.0.2.10-192.0.2.99/24`. Both ends must be host addresses of the subnet.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (first, rest) = text.split_once('-')?;
        let (last, prefix) = rest.trim().split_once('/')?;
        let (first, last): (Ipv4Addr, Ipv4Addr) = (first.trim().parse().ok()?, last.parse().ok()?);
        let subnet = Ipv4Net::new(first, prefix.parse().ok()?).ok()?.trunc();
        let range = Self {
            first,
            last,
            subnet,
        };
        (first <= last && range.is_on_link(first) && range.is_on_link(last)).then_some(range)
    }

    pub(super) fn contains(self, address: Ipv4Addr) -> bool {
        (self.first..=self.last).contains(&address)
    }

    /// Returns whether a host of the subnet can have this address.
    pub(super) fn is_on_link(self, address: Ipv4Addr) -> bool {
        self.subnet.network() < address && address < self.subnet.broadcast()
    }

    pub(super) const fn size(self) -> u32 {
        self.last.to_bits() - self.first.to_bits() + 1
    }

    /// Returns every address once, starting at `offset` and wrapping around.
    pub(super) fn starting_at(self, offset: u32) -> impl Iterator<Item = Ipv4Addr> {
        let start = self.first.to_bits() + offset % self.size();
        Ipv4AddrRange::new(start.into(), self.last)
            .chain((self.first.to_bits()..start).map(Ipv4Addr::from))
    }
}
