//! Recognizes the requests of somebody on the node's own machine or in its pod, including `kubectl port-forward`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use http::request::Parts;
use http::uri::Authority;
use http::{HeaderName, header};

use crate::connections::ClientAddress;

/// Returns whether a request comes from loopback, has passed no proxy, and addresses the node by a local name.
///
/// The name matters because of DNS rebinding, with which any web page can make a browser connect to loopback.
pub(crate) fn is_local(request: &Parts) -> bool {
    request.extensions.get().is_some_and(|ClientAddress(address)| is_localhost(address.ip()))
        && !request.headers.keys().any(is_forwarding_header)
        && host(request).is_some_and(|host| is_local_name(host.host()))
}

/// Returns the host that a request addresses. HTTP/2 has it in the URI.
pub(crate) fn host(request: &Parts) -> Option<Authority> {
    let from_header = || request.headers.get(header::HOST)?.as_bytes().try_into().ok();
    request.uri.authority().cloned().or_else(from_header)
}

/// Returns whether a name means this machine, whatever a DNS server says.
pub(crate) fn is_local_name(name: &str) -> bool {
    let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
    match name.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_loopback() || ip.is_unspecified(),
        Err(_) => name == "localhost" || name.ends_with(".localhost"),
    }
}

/// Other loopback addresses do not count, because Istio's sidecar forwards the connections of other pods from 127.0.0.6.
fn is_localhost(ip: IpAddr) -> bool {
    ip.to_canonical() == Ipv4Addr::LOCALHOST || ip == Ipv6Addr::LOCALHOST
}

fn is_forwarding_header(name: &HeaderName) -> bool {
    matches!(name.as_str(), "forwarded" | "via" | "x-real-ip") || name.as_str().starts_with("x-forwarded-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(client: &str, uri: &str, headers: &[(&str, &str)]) -> bool {
        let request = http::Request::get(uri).extension(ClientAddress((client.parse::<IpAddr>().unwrap(), 1).into()));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        is_local(&request.body(()).unwrap().into_parts().0)
    }

    #[test]
    fn only_a_client_at_localhost_is_local() {
        let from = |client| local(client, "/", &[("host", "localhost:9090")]);
        assert_eq!(["127.0.0.1", "::1", "::ffff:127.0.0.1"].map(from), [true; 3]);
        assert_eq!(["10.0.0.1", "::ffff:10.0.0.1", "127.0.0.6"].map(from), [false; 3]);
    }

    #[test]
    fn a_forwarded_request_is_not_local() {
        for name in ["forwarded", "via", "x-real-ip", "x-forwarded-for", "x-forwarded-proto"] {
            assert!(!local("127.0.0.1", "/", &[("host", "localhost"), (name, "127.0.0.1")]), "{name}");
        }
    }

    #[test]
    fn a_request_for_a_foreign_host_is_not_local() {
        let to = |host| local("127.0.0.1", "/", &[("host", host)]);
        assert_eq!(["LocalHost.", "a.localhost:1", "127.0.0.2:1", "[::1]:1", "0.0.0.0:1"].map(to), [true; 5]);
        assert_eq!(["localhost.example", "127.0.0.1.example", "notlocalhost", "10.0.0.1", ""].map(to), [false; 5]);
        assert!(local("127.0.0.1", "http://localhost/", &[]));
        assert!(!local("127.0.0.1", "http://other.example/", &[("host", "localhost")]));
        assert!(!local("127.0.0.1", "/", &[]));
    }
}
