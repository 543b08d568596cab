//! The addresses that a namespace's guests may ask for.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use guestcluster_api::labels::LOAD_BALANCER_ADDRESSES;
use ipnet::Ipv4Net;

use crate::model::observed::Observed;

/// Returns why a Service cannot have the address. `allowed` is the namespace's annotation.
pub(crate) fn refusal(requested: &str, allowed: Option<&str>) -> Option<String> {
    let Ok(address) = requested.parse::<Ipv4Addr>() else {
        return Some("spec.loadBalancerIP is not an IPv4 address".to_owned());
    };
    let entries = allowed.unwrap_or_default().split(',').map(str::trim);
    let entries: Vec<_> = entries.filter(|entry| !entry.is_empty()).collect();
    if entries
        .iter()
        .filter_map(|entry| range(entry))
        .any(|range| range.contains(&address))
    {
        return None;
    }
    let problem = match entries.iter().find(|entry| range(entry).is_none()) {
        Some(entry) => format!("has the invalid entry {entry:.60}"),
        None if entries.is_empty() => "is not set".to_owned(),
        None => format!("allows only {:.300}", entries.join(", ")),
    };
    Some(format!(
        "The address {address} is not allowed, because the infrastructure namespace's annotation \
         {LOAD_BALANCER_ADDRESSES} {problem}: change spec.loadBalancerIP, or ask the administrator"
    ))
}

/// Returns which Service outside the guest has the address. Those of other namespaces stay unnamed.
pub(crate) fn foreign_holder(observed: &Observed, address: &str) -> Option<String> {
    let is_own = |name: &String| observed.services.contains_key(name);
    let mut holders = observed.infra.held_addresses.iter();
    let (_, name) =
        holders.find(|(held, name)| held == address && !name.as_ref().is_some_and(is_own))?;
    let holder = name.as_ref().map_or_else(
        || "A Service of another infrastructure namespace".to_owned(),
        |name| format!("The infrastructure Service {name}"),
    );
    Some(format!(
        "{holder} has the address {address}: change spec.loadBalancerIP, or have it released"
    ))
}

/// Parses an address, a CIDR or `FIRST-LAST`.
fn range(text: &str) -> Option<RangeInclusive<Ipv4Addr>> {
    if let Ok(net) = text.parse::<Ipv4Net>() {
        // Host bits suggest that one address was meant, and not its whole subnet.
        return (net == net.trunc()).then(|| net.network()..=net.broadcast());
    }
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.trim().parse().ok()?..=last.trim().parse().ok()?).filter(|range| !range.is_empty())
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    #[rstest]
    #[case("192.0.2.9", Some("192.0.2.8/30"), None)]
    #[case("192.0.2.9", Some("oops, 192.0.2.1 - 192.0.2.9,"), None)]
    #[case("192.0.2.9", Some("192.0.2.8"), Some("allows only 192.0.2.8"))]
    #[case("192.0.2.9", Some("192.0.2.8/24"), Some("invalid entry"))]
    #[case("192.0.2.9", None, Some("is not set"))]
    #[case("192.0.2.09", Some("0.0.0.0/0"), Some("not an IPv4 address"))]
    fn allows_only_listed_addresses(
        #[case] address: &str,
        #[case] allowed: Option<&str>,
        #[case] cause: Option<&str>,
    ) {
        let refusal = super::refusal(address, allowed);
        assert_eq!(refusal.is_some(), cause.is_some(), "{refusal:?}");
        assert!(
            refusal
                .unwrap_or_default()
                .contains(cause.unwrap_or_default())
        );
    }
}
