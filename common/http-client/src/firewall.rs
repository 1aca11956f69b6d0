//! Restricts the addresses that a client with an untrusted configuration may connect to.
//!
//! Invariant: a connection uses the very addresses that were checked, so a DNS answer that changes gains nothing.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};

use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use serde::Deserialize;

/// The IPv4 networks that are not on the public internet. The single address is Azure's platform endpoint.
const PRIVATE_V4: &str = "0.0.0.0/8 10.0.0.0/8 100.64.0.0/10 127.0.0.0/8 168.63.129.16/32 169.254.0.0/16 \
                          172.16.0.0/12 192.0.0.0/24 192.168.0.0/16 198.18.0.0/15 224.0.0.0/3";
/// Everything outside of global unicast, and the tunnels Teredo and 6to4.
const PRIVATE_V6: &str = "::/3 4000::/2 8000::/1 2001::/32 2002::/16";

static PRIVATE: LazyLock<Vec<Network>> = LazyLock::new(|| {
    let networks = PRIVATE_V4.split(' ').chain(PRIVATE_V6.split(' '));
    networks.map(|text| Network::parse(text).expect("the constants are valid")).collect()
});

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Firewall {
    pub blocks_private_addresses: bool,
    pub blocked_networks: Networks,
}

/// Networks in CIDR notation, which are written with commas between them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct Networks(Arc<[Network]>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Network {
    address: IpAddr,
    prefix_bits: u32,
}

impl Firewall {
    /// Returns the allowed addresses of a host. Fails if there are none.
    pub async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let found = tokio::net::lookup_host((host, port)).await?;
        let allowed: Vec<_> = found.filter(|address| self.allows(address.ip())).collect();
        if allowed.is_empty() { Err(blocked()) } else { Ok(allowed) }
    }

    /// Checks a URL whose host is an IP address, for which a client does not call its resolver.
    pub(super) fn check_literal(&self, url: &Url) -> io::Result<()> {
        match url.host_str().unwrap_or_default().trim_matches(['[', ']']).parse() {
            Ok(address) if !self.allows(address) => Err(blocked()),
            _ => Ok(()),
        }
    }

    fn allows(&self, address: IpAddr) -> bool {
        let reached = destination(address);
        let is_private = self.blocks_private_addresses && PRIVATE.iter().any(|network| network.contains(reached));
        !is_private && !self.blocked_networks.0.iter().any(|it| it.contains(reached) || it.contains(address))
    }
}

impl Resolve for Firewall {
    fn resolve(&self, name: Name) -> Resolving {
        let firewall = self.clone();
        Box::pin(async move { Ok(Box::new(firewall.addresses(name.as_str(), 0).await?.into_iter()) as Addrs) })
    }
}

/// The error does not name the address, which would reveal the content of internal DNS zones.
fn blocked() -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, "the address is blocked by the firewall for receivers")
}

/// Returns the address that a connection ends up at, which differs for mapped, NAT64 and unspecified addresses.
fn destination(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(v6) if v6.segments()[..6] == [0x64, 0xff9b, 0, 0, 0, 0] => {
            Ipv4Addr::from(v6.to_bits() as u32).into()
        }
        IpAddr::V6(v6) if v6.is_unspecified() => std::net::Ipv6Addr::LOCALHOST.into(),
        IpAddr::V4(v4) if v4.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        other => other,
    }
}

impl TryFrom<String> for Networks {
    type Error = String;

    fn try_from(list: String) -> Result<Self, String> {
        let parse = |text| Network::parse(text).ok_or_else(|| format!("{text:?} is not a network such as 10.0.0.0/8"));
        list.split(',').map(str::trim).filter(|text| !text.is_empty()).map(parse).collect::<Result<_, _>>().map(Self)
    }
}

impl Network {
    fn parse(text: &str) -> Option<Self> {
        let (address, prefix_bits) = text.split_once('/')?;
        let network = Self { address: address.parse().ok()?, prefix_bits: prefix_bits.parse().ok()? };
        (network.prefix_bits <= if network.address.is_ipv4() { 32 } else { 128 }).then_some(network)
    }

    fn contains(&self, address: IpAddr) -> bool {
        let common_bits = match (self.address, address) {
            (IpAddr::V4(own), IpAddr::V4(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            (IpAddr::V6(own), IpAddr::V6(other)) => (own.to_bits() ^ other.to_bits()).leading_zeros(),
            _ => return false,
        };
        common_bits >= self.prefix_bits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allows(blocks_private_addresses: bool, networks: &str, host: &str) -> bool {
        let firewall = Firewall { blocks_private_addresses, blocked_networks: networks.to_owned().try_into().unwrap() };
        firewall.check_literal(&Url::parse(&format!("http://{host}/")).unwrap()).is_ok()
    }

    #[test]
    fn private_addresses_are_blocked_in_every_notation() {
        let v4 = "127.0.0.1 127.1 2130706433 0x7f.1 0.0.0.0 10.1.2.3 172.31.0.1 192.168.0.1 169.254.1.1 100.64.0.1";
        let v6 = "[::] [::1] [::ffff:10.0.0.1] [64:ff9b::10.0.0.1] [fd00::1] [fe80::1] [2002:a00:1::]";
        for host in v4.split(' ').chain(v6.split(' ')) {
            assert!(!allows(true, "", host) && allows(false, "", host), "{host}");
        }
        for host in ["192.0.2.1", "172.32.0.1", "[2001:db8::1]", "[64:ff9b::192.0.2.1]"] {
            assert!(allows(true, "", host), "{host}");
        }
    }

    #[test]
    fn listed_networks_are_blocked() {
        let hosts = ["192.0.2.127", "[::ffff:192.0.2.1]", "0.0.0.0", "192.0.2.128"];
        assert_eq!(hosts.map(|host| allows(false, "192.0.2.0/25, 127.0.0.0/8", host)), [false, false, false, true]);
        for invalid in ["10.0.0.0", "10.0.0.0/33", "host/8"] {
            assert!(Networks::try_from(invalid.to_owned()).unwrap_err().contains(invalid));
        }
    }
}
