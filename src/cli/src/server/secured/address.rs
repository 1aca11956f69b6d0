//! Chooses the address that a node advertises if no flag names one.
//!
//! It is an IP address, because machines often cannot resolve each other's host names.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};

use anyhow::Context as _;
use pharos_authority::Settings;
use pharos_node::flags::{FlagValues, names_a_host};

pub(super) const LISTEN: &str = "cluster.listen-address";
pub(super) const ADVERTISE: &str = "cluster.advertise-address";
pub(super) const PEERS: &str = "cluster.join";
const LISTEN_DEFAULT: &str = ":9095";
/// An address that is reserved for documentation, so only the default route leads to it.
const ELSEWHERE: &str = "192.0.2.1:9";

/// Returns the defaults of both addresses. The first address that the node detects is recorded in `settings`.
pub(super) fn defaults(given: &FlagValues, settings: &mut Settings) -> anyhow::Result<FlagValues> {
    let remembered = settings.flags.get(LISTEN).map_or(LISTEN_DEFAULT, String::as_str);
    let listen = given.get(LISTEN).map_or(remembered, String::as_str).to_owned();
    // The remembered address does not lead to a node that listens elsewhere now.
    let named = given.get(ADVERTISE).or(settings.flags.get(ADVERTISE).filter(|_| listen == remembered));

    let advertise = match named {
        Some(named) => named.clone(),
        None if names_a_host(&listen) => listen.clone(),
        None => {
            let peers = given.get(PEERS).or(settings.flags.get(PEERS)).map_or(ELSEWHERE, String::as_str);
            let ip = choose(settings.detected_ip, is_own, || peers.split(',').find_map(ip_towards));
            let ip = ip.context("cannot tell how other nodes reach this one: set --cluster.advertise-address")?;
            settings.detected_ip.get_or_insert(ip);
            format!("{ip}:{}", listen.rsplit(':').next().unwrap_or_default())
        }
    };
    Ok(FlagValues::from([(LISTEN.to_owned(), listen), (ADVERTISE.to_owned(), advertise)]))
}

/// A node keeps its address while the machine has it, because routes change with every VPN. It also keeps it while the
/// network is down.
fn choose(
    recorded: Option<IpAddr>,
    is_own: impl FnOnce(&IpAddr) -> bool,
    detect: impl FnOnce() -> Option<IpAddr>,
) -> Option<IpAddr> {
    recorded.filter(is_own).or_else(detect).or(recorded)
}

fn is_own(ip: &IpAddr) -> bool {
    UdpSocket::bind((*ip, 0)).is_ok()
}

/// Returns this machine's IPv4 address on the route to `peer`.
fn ip_towards(peer: &str) -> Option<IpAddr> {
    let peer = peer.to_socket_addrs().ok()?.find(SocketAddr::is_ipv4)?;
    // Connecting a UDP socket selects the route, and sends nothing.
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect(peer).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_changes_its_address_only_if_it_has_lost_it_and_has_another() {
        let old = Some(IpAddr::from([10, 0, 0, 1]));
        let new = Some(IpAddr::from([10, 0, 0, 2]));
        assert_eq!(choose(None, |_| true, || new), new);
        assert_eq!(choose(old, |_| true, || new), old);
        assert_eq!(choose(old, |_| false, || new), new);
        assert_eq!(choose(old, |_| false, || None), old);
    }
}
