//! Reads the address of a target as Go does.
//!
//! [`Url`] follows the rules of browsers. They trim white space, end the host at `?`, read `127.0.0.010` as octal and
//! know no IPv6 zones, so an address is checked before and after it is parsed.

use std::net::{Ipv4Addr, Ipv6Addr};

use pharos_config::credentials::address_without_password;
use pharos_config::error::Invalid;
use pharos_model::labels::quote;
use reqwest::Url;

/// Where the requests for a target go.
#[derive(Clone, Debug, PartialEq)]
pub struct Endpoint {
    pub url: Url,
    /// The network interface of a link-local address, which a [`Url`] cannot hold.
    pub zone: Option<String>,
}

impl Endpoint {
    /// Returns the endpoint of an address, without a path.
    pub(super) fn from_address(scheme: &str, address: &str) -> Result<Self, Invalid> {
        let shown = || quote(&address_without_password(address));
        if !["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known)) {
            return Err(Invalid::new(format!("invalid scheme: {}", quote(scheme))));
        }
        if address.is_empty() {
            return Err(Invalid::new("no address"));
        }
        if address.contains('/') {
            return Err(Invalid::new(format!("{} is not a valid hostname", shown())));
        }
        parse(scheme, address).map_err(|reason| Invalid::new(format!("invalid address {}: {reason}", shown())))
    }
}

fn parse(scheme: &str, address: &str) -> Result<Endpoint, String> {
    let (user, server) = address.split_at(address.rfind('@').map_or(0, |at| at + 1));
    let (host, port) = split_port(server)?;
    let (host, zone) = split_zone(host);

    let is_misread = |c: char| c.is_whitespace() || c.is_control() || "%?#\\".contains(c);
    let in_user = user.chars().find(|c| "?#\\".contains(*c));
    if let Some(found) = in_user.or_else(|| host.chars().chain(port.chars()).find(|c| is_misread(*c))) {
        return Err(format!("invalid character {found:?}"));
    }

    // Go connects to the local machine if there is only a port.
    let host = if host.is_empty() { "127.0.0.1" } else { &host };
    let url = Url::parse(&format!("{scheme}://{user}{host}{port}")).map_err(|error| error.to_string())?;
    let is_ipv4 = |text: &str| text.parse::<Ipv4Addr>().is_ok();
    if url.host_str().is_some_and(is_ipv4) && !is_ipv4(host) {
        return Err("an IPv4 address must be four decimal numbers without leading zeros".to_owned());
    }

    // The kernel ignores the zone of other addresses.
    let is_link_local = host.trim_matches(['[', ']']).parse().is_ok_and(|ip: Ipv6Addr| ip.is_unicast_link_local());
    Ok(Endpoint { url, zone: zone.filter(|_| is_link_local).map(str::to_owned) })
}

/// Returns the host, and the port with its colon. The port is empty if there is none.
fn split_port(server: &str) -> Result<(&str, &str), &'static str> {
    let host_end = server.find(']').unwrap_or(0);
    let (host, port) = server.split_at(server[host_end..].find(':').map_or(server.len(), |at| host_end + at));
    if port.matches(':').count() > 1 {
        return Err("too many colons; an IPv6 address must be in brackets");
    }
    Ok((host, port))
}

/// Splits `[fe80::5%eth0]` into `[fe80::5]` and `eth0`.
fn split_zone(host: &str) -> (String, Option<&str>) {
    let parts = host.strip_suffix(']').and_then(|host| host.split_once('%'));
    match parts.filter(|(_, zone)| !zone.is_empty()) {
        Some((ip, zone)) => (format!("{ip}]"), Some(zone)),
        None => (host.to_owned(), None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_go_reads_are_accepted() {
        for (address, url, zone) in [
            ("h", "http://h/", None),
            ("my_host.:09100", "http://my_host.:9100/", None),
            ("h:", "http://h/", None),
            (":9100", "http://127.0.0.1:9100/", None),
            ("10.0.0.10:1", "http://10.0.0.10:1/", None),
            ("ann:p%40ss@[::1]:1", "http://ann:p%40ss@[::1]:1/", None),
            ("[fe80::5%eth0.100]:9100", "http://[fe80::5]:9100/", Some("eth0.100")),
            ("[fe80::5%2]", "http://[fe80::5]/", Some("2")),
            ("[2001:db8::5%eth0]:1", "http://[2001:db8::5]:1/", None),
        ] {
            let endpoint = Endpoint::from_address("http", address).unwrap();
            assert_eq!((endpoint.url.as_str(), endpoint.zone.as_deref()), (url, zone), "{address}");
        }
    }

    #[test]
    fn no_address_is_rewritten_to_another() {
        for (reason, addresses) in [
            ("four decimal numbers", &["127.0.0.010:1", "127.1:1", "0x7f.0.0.1", "2130706433", "127.0.0.1.:1"][..]),
            ("too many colons", &["::1:9100", "127.0.0.1:9100,127.0.0.2:9100", "fe80::5%lo"]),
            ("invalid character", &[" h:1", "h:1 ", "h\t1", "h:1\n", "h?x", "h:1#x", "h\\x", "%68", "[fe80::5%]:1"]),
            ("invalid character", &["other?@h:1"]),
            ("invalid port number", &["h:91000", "h:port"]),
            ("invalid IPv4 address", &["127.0.0.256:1"]),
            ("invalid IPv6 address", &["[h%lo]:1"]),
        ] {
            for address in addresses {
                let error = Endpoint::from_address("http", address).unwrap_err().to_string();
                assert!(error.contains(reason), "{address:?}: {error}");
            }
        }
    }

    #[test]
    fn an_error_hides_the_password() {
        for address in ["ann:hidden@h:port", "ann:hidden@h/metrics"] {
            let error = Endpoint::from_address("http", address).unwrap_err().to_string();
            assert!(error.contains("ann:xxxxx@h") && !error.contains("hidden"), "{error}");
        }
    }
}
