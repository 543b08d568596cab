//! IPv4 CIDRs.

use std::fmt;
use std::str::FromStr;

use ipnet::Ipv4Net;

/// An IPv4 CIDR such as `10.200.0.0/16`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cidr(Ipv4Net);

/// The text is not an IPv4 CIDR.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0:?} is not an IPv4 CIDR such as 10.200.0.0/16")]
pub struct NotACidr(String);

impl Cidr {
    /// Returns the fewest CIDRs that cover the same addresses, sorted.
    pub fn aggregate(cidrs: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let nets = cidrs.into_iter().map(|cidr| cidr.0).collect();
        Ipv4Net::aggregate(&nets).into_iter().map(Self).collect()
    }

    /// Returns whether the two share an address.
    pub fn overlaps(self, other: Self) -> bool {
        self.0.contains(&other.0) || other.0.contains(&self.0)
    }

    /// Returns the prefix length.
    pub const fn prefix_len(self) -> u8 {
        self.0.prefix_len()
    }
}

impl FromStr for Cidr {
    type Err = NotACidr;

    fn from_str(text: &str) -> Result<Self, NotACidr> {
        match text.parse::<Ipv4Net>() {
            // ipnet accepts octets with leading zeros, which other parsers read as octal.
            Ok(net) if text.starts_with(&format!("{}/", net.addr())) => Ok(Self(net.trunc())),
            _ => Err(NotACidr(text.to_owned())),
        }
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_cidrs_overlap() {
        let parse = |text: &str| text.parse::<Cidr>().unwrap();
        assert!(parse("10.0.0.0/8").overlaps(parse("10.200.0.0/16")));
        assert!(parse("10.200.1.0/24").overlaps(parse("10.200.0.0/16")));
        assert!(!parse("10.200.0.0/16").overlaps(parse("10.201.0.0/16")));
        assert!(parse("0.0.0.0/0").overlaps(parse("192.0.2.0/24")));
    }

    #[test]
    fn rejects_invalid_cidrs() {
        for text in [
            "10.0.0.0",
            "10.0.0.0/33",
            "fd00::/64",
            "010.0.0.0/8",
            "x/8",
            "",
        ] {
            assert_eq!(text.parse::<Cidr>(), Err(NotACidr(text.to_owned())));
        }
    }
}
