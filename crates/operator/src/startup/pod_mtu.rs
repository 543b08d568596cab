//! Detects a CNI that lowers the MTU only on a Pod's route, as Cilium does. KubeVirt's DHCP announces
//! the interface's, so a VM would send packets that are too large.

/// Returns the MTU of this Pod's default route, if it is below the interface's.
#[cfg(target_os = "linux")]
pub(super) fn detect() -> Option<u16> {
    let interface = std::fs::read_to_string("/sys/class/net/eth0/mtu").ok()?;
    let interface: u16 = interface.trim().parse().ok()?;
    // This sends nothing. An address for documentation has no route or learned path MTU of its own.
    let socket = std::net::UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect("192.0.2.1:9").ok()?;
    let route = nix::sys::socket::getsockopt(&socket, nix::sys::socket::sockopt::IpMtu).ok()?;
    let mtu = u16::try_from(route)
        .ok()
        .filter(|route| *route < interface)?;
    tracing::info!(
        mtu,
        interface,
        "new machines get the MTU of this Pod's route"
    );
    Some(mtu)
}

/// Only the plugin is built for other systems.
#[cfg(not(target_os = "linux"))]
pub(super) const fn detect() -> Option<u16> {
    None
}
