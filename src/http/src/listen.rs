//! Listening sockets. As in Go, an address without a host listens on all interfaces, on both IPv6 and IPv4.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, TcpSocket, lookup_host};
use tracing::info;

/// Maximum number of connections that wait to be accepted. All senders connect at once after a restart. The kernel
/// lowers the number to `net.core.somaxconn`.
const BACKLOG: u32 = 65_535;

/// Binds all addresses, or fails without binding any.
pub(crate) async fn bind(addresses: &[String]) -> io::Result<Vec<TcpListener>> {
    let mut listeners = Vec::with_capacity(addresses.len());
    for text in addresses {
        let listener =
            bind_one(text).await.map_err(|error| io::Error::new(error.kind(), format!("listen on {text}: {error}")))?;
        info!(address = %listener.local_addr()?, "Listening on");
        listeners.push(listener);
    }
    Ok(listeners)
}

pub(crate) fn is_on_loopback(listener: &TcpListener) -> bool {
    listener.local_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback())
}

async fn bind_one(text: &str) -> io::Result<TcpListener> {
    let address = resolve(text).await?;
    let Some(both) = of_both_families(address) else { return listen(address) };
    match listen(both) {
        // Fall back to IPv4 on a machine without IPv6.
        Err(error) if !is_taken(&error) => listen(address),
        listener => listener,
    }
}

/// Returns the dual-stack wildcard address if `address` is the IPv4 wildcard.
fn of_both_families(address: SocketAddr) -> Option<SocketAddr> {
    let is_any = address.ip() == IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    is_any.then(|| (Ipv6Addr::UNSPECIFIED, address.port()).into())
}

fn is_taken(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied)
}

/// Resolves a listen address. `:9090` means all interfaces. For a host name, the first IPv4 address is preferred, and
/// otherwise the first address is used.
async fn resolve(text: &str) -> io::Result<SocketAddr> {
    let full = if text.starts_with(':') { format!("0.0.0.0{text}") } else { text.to_owned() };
    let found: Vec<SocketAddr> = lookup_host(full).await?.collect();
    let preferred = found.iter().find(|address| address.is_ipv4()).or(found.first()).copied();
    preferred.ok_or_else(|| io::Error::new(io::ErrorKind::AddrNotAvailable, "the name has no address"))
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        // Otherwise a system setting decides whether the socket also accepts IPv4.
        socket2::SockRef::from(&socket).set_only_v6(false)?;
    }
    // Do not wait for half-closed connections of a previous process.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn an_address_without_a_host_is_that_of_both_families() {
        for (text, expected) in [
            (":9090", Some("[::]:9090")),
            ("0.0.0.0:9090", Some("[::]:9090")),
            ("[::]:9090", None),
            ("127.0.0.1:9090", None),
        ] {
            let both = of_both_families(resolve(text).await.unwrap());
            assert_eq!(both, expected.map(|address| address.parse().unwrap()), "{text}");
        }
    }

    #[tokio::test]
    async fn an_ipv6_socket_also_accepts_ipv4() {
        if let Err(error) = TcpSocket::new_v6() {
            return pharos_test_skip::skip(&format!("the kernel has no IPv6 sockets: {error}"));
        }
        let listener = listen((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0).into()).unwrap();
        TcpStream::connect((Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port())).await.unwrap();
    }

    #[tokio::test]
    async fn a_taken_port_is_an_error() {
        let first = bind_one("127.0.0.1:0").await.unwrap();
        let address = first.local_addr().unwrap();
        assert_eq!(bind_one(&address.to_string()).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        assert!(bind_one("no port").await.is_err());
    }
}
