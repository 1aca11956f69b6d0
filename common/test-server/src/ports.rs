//! Ports for the programs that tests start.

use std::net::TcpListener;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use parking_lot::Mutex;

/// Returns a free loopback port, for programs that do not accept port 0. The port is below the ephemeral range, so that
/// the system does not assign it to another socket before it is used.
///
/// The port is reserved until this process exits, also against tests in other processes. The reservation is an abstract
/// Unix socket with the port in its name, which `free_port` in `tests/compat/servers.py` respects too.
pub fn free_port() -> u16 {
    const PORTS: std::ops::Range<u16> = 10_000..32_000;
    static RESERVATIONS: Mutex<Vec<UnixDatagram>> = Mutex::new(Vec::new());
    // Each process starts at a different port, so that a port is rarely reused while old connections to it linger.
    let first = (std::process::id() as usize * 97) % PORTS.len();
    for port in PORTS.cycle().skip(first).take(PORTS.len()) {
        let name = SocketAddr::from_abstract_name(format!("pharos-test-port-{port}")).unwrap();
        if let Ok(reservation) = UnixDatagram::bind_addr(&name)
            && TcpListener::bind(("127.0.0.1", port)).is_ok()
        {
            RESERVATIONS.lock().push(reservation);
            return port;
        }
    }
    panic!("no port in {PORTS:?} is free");
}
