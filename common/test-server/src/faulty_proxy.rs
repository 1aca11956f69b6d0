//! A loopback proxy that injects the faults of an unreliable service or network into HTTP requests.
//!
//! Each connection carries one request. The sequence number of a request determines its fault.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// A fault that is injected into a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The proxy responds with 500 and does not forward the request.
    Error,
    /// The proxy responds with 503 and `Retry-After`.
    Busy,
    Slow,
    /// The connection is closed before the request is forwarded.
    Cut,
    /// The request is executed, but the response is dropped.
    ResponseLost,
    /// The request is executed, but the response is cut off halfway.
    ResponseCut,
    /// A conditional create gets 409 (or 412 for `Exists`), as if another client were creating the same object.
    Conflict,
    Exists,
}

impl Fault {
    const ALL: [Self; 8] = [
        Self::Error,
        Self::Busy,
        Self::Slow,
        Self::Cut,
        Self::ResponseLost,
        Self::ResponseCut,
        Self::Conflict,
        Self::Exists,
    ];
}

const DELAY: Duration = Duration::from_millis(300);
/// On average, one in this many requests gets a fault.
const FAULTS_EVERY: u64 = 5;

#[derive(Debug)]
pub struct FaultyProxy {
    pub address: SocketAddr,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    service: SocketAddr,
    is_faulty: AtomicBool,
    is_down: AtomicBool,
    requests: AtomicU64,
    faults: [AtomicU64; Fault::ALL.len()],
}

/// A request as it was received.
struct Request {
    head: String,
    body: Vec<u8>,
}

impl FaultyProxy {
    /// Starts a proxy that forwards requests to `service` and relays its responses. The proxy runs until the process
    /// exits.
    pub fn start(service: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let is_faulty = AtomicBool::new(true);
        let requests = AtomicU64::new(0);
        let state = Arc::new(State {
            service,
            is_faulty,
            is_down: AtomicBool::new(false),
            requests,
            faults: Default::default(),
        });
        let shared = Arc::clone(&state);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                // An error means that the client or the service disconnected, which is expected here.
                std::thread::spawn(move || drop(state.serve(client)));
            }
        });
        Self { address, state }
    }

    /// Stops injecting faults.
    pub fn heal(&self) {
        self.state.is_faulty.store(false, Ordering::SeqCst);
    }

    /// Starts or ends an outage, during which every request gets a 503.
    pub fn set_down(&self, is_down: bool) {
        self.state.is_down.store(is_down, Ordering::SeqCst);
    }

    /// Returns how often each fault has been injected.
    pub fn faults(&self) -> Vec<(Fault, u64)> {
        let counts = self.state.faults.iter().map(|count| count.load(Ordering::SeqCst));
        Fault::ALL.into_iter().zip(counts).collect()
    }
}

impl State {
    fn serve(&self, client: TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(client);
        let request = read_request(&mut reader)?;
        let mut client = reader.into_inner();
        if self.is_down.load(Ordering::SeqCst) {
            return refuse(&mut client, "503 Slow Down", "");
        }
        let fault = self.fault(&request);
        match fault {
            Some(Fault::Cut) => return client.shutdown(Shutdown::Both),
            Some(Fault::Error) => return refuse(&mut client, "500 Internal Server Error", ""),
            Some(Fault::Busy) => return refuse(&mut client, "503 Slow Down", "Retry-After: 1\r\n"),
            Some(Fault::Conflict) => return refuse(&mut client, "409 Conflict", ""),
            Some(Fault::Exists) => return refuse(&mut client, "412 Precondition Failed", ""),
            Some(Fault::Slow) => std::thread::sleep(DELAY),
            Some(Fault::ResponseLost | Fault::ResponseCut) | None => {}
        }
        let mut service = TcpStream::connect(self.service)?;
        let head = request.head.trim_end();
        service.write_all(format!("{head}\r\nConnection: close\r\n\r\n").as_bytes())?;
        service.write_all(&request.body)?;
        let response = read_response(&mut BufReader::new(service), head.starts_with("HEAD "))?;
        match fault {
            Some(Fault::ResponseLost) => {}
            Some(Fault::ResponseCut) => client.write_all(&response[..response.len() / 2])?,
            _ => client.write_all(&response)?,
        }
        client.shutdown(Shutdown::Both)
    }

    fn fault(&self, request: &Request) -> Option<Fault> {
        let number = self.requests.fetch_add(1, Ordering::SeqCst);
        // Hash the request number, so that a client with a regular pattern does not always get the same fault.
        let drawn = (number ^ 0x5eed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        if !self.is_faulty.load(Ordering::SeqCst) || !drawn.is_multiple_of(FAULTS_EVERY) {
            return None;
        }
        let is_creation = request.head.to_ascii_lowercase().contains("\r\nif-none-match:");
        let kinds = if is_creation { Fault::ALL.len() } else { Fault::ALL.len() - 2 };
        // Conditional creates are rare, so each kind of fault is injected once before any kind repeats.
        let unseen = (0..kinds).rev().find(|at| self.faults[*at].load(Ordering::SeqCst) == 0);
        let at = unseen.unwrap_or((drawn / FAULTS_EVERY) as usize % kinds);
        self.faults[at].fetch_add(1, Ordering::SeqCst);
        Some(Fault::ALL[at])
    }
}

fn refuse(client: &mut TcpStream, status: &str, header: &str) -> io::Result<()> {
    let response = format!("HTTP/1.1 {status}\r\n{header}Content-Length: 0\r\nConnection: close\r\n\r\n");
    client.write_all(response.as_bytes())?;
    client.shutdown(Shutdown::Both)
}

/// Reads one response as it was sent. The end is taken from its framing, because SeaweedFS sometimes keeps the
/// connection open in spite of `Connection: close`.
fn read_response(reader: &mut impl BufRead, is_head: bool) -> io::Result<Vec<u8>> {
    let mut response = Vec::new();
    let status = append_line(reader, &mut response)?;
    let mut body_len = None;
    let mut is_chunked = false;
    loop {
        let line = append_line(reader, &mut response)?.to_ascii_lowercase();
        match line.split_once(':') {
            Some(("content-length", len)) => body_len = Some(len.trim().parse().map_err(io::Error::other)?),
            Some(("transfer-encoding", coding)) => is_chunked = coding.contains("chunked"),
            Some(_) => {}
            None => break,
        }
    }
    if is_head || matches!(status.split(' ').nth(1), Some("204" | "304")) {
        return Ok(response);
    }
    if !is_chunked {
        reader.take(body_len.unwrap_or(u64::MAX)).read_to_end(&mut response)?;
        return Ok(response);
    }
    loop {
        let len = u64::from_str_radix(&append_line(reader, &mut response)?, 16).map_err(io::Error::other)?;
        reader.take(len).read_to_end(&mut response)?;
        append_line(reader, &mut response)?;
        if len == 0 {
            return Ok(response);
        }
    }
}

/// Appends the next line to `bytes`, and returns it without its line ending.
fn append_line(reader: &mut impl BufRead, bytes: &mut Vec<u8>) -> io::Result<String> {
    let start = bytes.len();
    if reader.read_until(b'\n', bytes)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(String::from_utf8_lossy(&bytes[start..]).trim_end().to_owned())
}

fn read_request(reader: &mut BufReader<TcpStream>) -> io::Result<Request> {
    let mut head = String::new();
    let mut body_len = 0;
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if line == "\r\n" {
            break;
        }
        let lower = line.to_ascii_lowercase();
        if let Some(len) = lower.strip_prefix("content-length:") {
            body_len = len.trim().parse().map_err(io::Error::other)?;
        }
        // The proxy sends its own `Connection` header to the service.
        if !lower.starts_with("connection:") {
            head.push_str(&line);
        }
    }
    let mut body = vec![0; body_len];
    reader.read_exact(&mut body)?;
    Ok(Request { head, body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_ends_with_its_framing_and_not_with_the_connection() {
        let cases = [
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nab", false),
            ("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n", true),
            ("HTTP/1.1 204 No Content\r\n\r\n", false),
            ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\na\r\n0123456\r\n9\r\n0\r\n\r\n", false),
        ];
        for (response, is_head) in cases {
            let stream = format!("{response}more");
            assert_eq!(read_response(&mut stream.as_bytes(), is_head).unwrap(), response.as_bytes());
        }
    }
}
