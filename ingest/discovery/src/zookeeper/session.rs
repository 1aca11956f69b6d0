//! A read-only session with a ZooKeeper server. It sends requests in order and collects the paths of watched nodes that
//! have changed.
//!
//! Each message consists of its length and the fields defined in ZooKeeper's `zookeeper.jute`. Integers are big-endian,
//! and strings and buffers are length-prefixed.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

const DEFAULT_PORT: u16 = 2181;
/// Maximum size of a received message.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of requests that are pipelined before their responses are read.
const PIPELINED_REQUESTS_MAX: usize = 100;

const EXISTS: i32 = 3;
const GET_DATA: i32 = 4;
const GET_CHILDREN: i32 = 8;
const PING: i32 = 11;
const EVENT_XID: i32 = -1;
const PING_XID: i32 = -2;
const NO_NODE: i32 = -101;

#[derive(Debug, thiserror::Error)]
pub(super) enum SessionError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("no response within {0:?}")]
    Silent(Duration),
    #[error("the server closed the session")]
    Expired,
    #[error("the server rejected a request with error {0}")]
    Rejected(i32),
    #[error("malformed message from the server")]
    Malformed,
}

/// The type of a request for a node. Each request also sets a one-time watch on the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestKind {
    Exists,
    Data,
    Children,
}

pub(super) struct Session {
    stream: TcpStream,
    received: BytesMut,
    /// The session timeout. The server is considered down after this long without a message.
    timeout: Duration,
    last_sent: Instant,
    next_xid: i32,
    changed: VecDeque<String>,
}

impl Session {
    /// Connects to a server and opens a session.
    pub(super) async fn open(server: &str, session_timeout: Duration) -> Result<Self, SessionError> {
        let has_port = server.rsplit_once(':').is_some_and(|(host, _)| !host.contains(':') || host.ends_with(']'));
        let server = if has_port { server.to_owned() } else { format!("{server}:{DEFAULT_PORT}") };
        let connected = timeout(session_timeout, TcpStream::connect(server)).await;
        let stream = connected.map_err(|_| SessionError::Silent(session_timeout))??;
        stream.set_nodelay(true)?;

        let mut session = Self {
            stream,
            received: BytesMut::new(),
            timeout: session_timeout,
            last_sent: Instant::now(),
            next_xid: 1,
            changed: VecDeque::new(),
        };

        let mut request = BytesMut::new();
        request.put_i32(0);
        request.put_i64(0);
        request.put_i32(i32::try_from(session_timeout.as_millis()).unwrap_or(i32::MAX));
        // Session ID 0 and an all-zero password request a new session.
        request.put_i64(0);
        put_bytes(&mut request, &[0; 16]);
        session.send(&request).await?;

        let mut response = session.receive(session_timeout).await?;
        let _version = take_i32(&mut response)?;
        let granted_ms = take_i32(&mut response)?;
        // The server may grant a shorter or longer timeout than requested.
        session.timeout = match u64::try_from(granted_ms) {
            Ok(granted_ms @ 1..) => Duration::from_millis(granted_ms),
            _ => return Err(SessionError::Expired),
        };
        Ok(session)
    }

    /// Sends the same request for several nodes. The result is `None` for each node that does not exist.
    pub(super) async fn request(
        &mut self,
        peer_request: RequestKind,
        paths: &[String],
    ) -> Result<Vec<Option<Bytes>>, SessionError> {
        let mut responses = Vec::with_capacity(paths.len());
        for paths in paths.chunks(PIPELINED_REQUESTS_MAX) {
            let first = self.next_xid;
            // Negative xids are reserved, so wrap around before they overflow.
            self.next_xid = first.checked_add(paths.len() as i32).filter(|xid| *xid < i32::MAX >> 1).unwrap_or(1);

            let mut requests = BytesMut::new();
            for (xid, path) in (first..).zip(paths) {
                let mut request = BytesMut::new();
                request.put_i32(xid);
                request.put_i32(match peer_request {
                    RequestKind::Exists => EXISTS,
                    RequestKind::Data => GET_DATA,
                    RequestKind::Children => GET_CHILDREN,
                });
                put_bytes(&mut request, path.as_bytes());
                request.put_u8(1);
                put_bytes(&mut requests, &request);
            }

            self.last_sent = Instant::now();
            self.stream.write_all(&requests).await?;
            for xid in (first..).take(paths.len()) {
                responses.push(self.read_response(xid).await?);
            }
        }

        Ok(responses)
    }

    /// Waits until a watched node changes, and returns the paths of all changed nodes.
    pub(super) async fn changed(&mut self) -> Result<Vec<String>, SessionError> {
        let pause = self.timeout / 3;
        let mut last_heard = Instant::now();
        while self.changed.is_empty() {
            match self.receive(pause.saturating_sub(self.last_sent.elapsed())).await {
                Ok(message) => {
                    last_heard = Instant::now();
                    self.take(message)?;
                }
                Err(SessionError::Silent(_)) if last_heard.elapsed() < self.timeout => {
                    let mut ping = BytesMut::new();
                    ping.put_i32(PING_XID);
                    ping.put_i32(PING);
                    self.send(&ping).await?;
                }
                Err(SessionError::Silent(_)) => return Err(SessionError::Silent(self.timeout)),
                Err(error) => return Err(error),
            }
        }

        // One change triggers several events, so also process those that have already arrived.
        while let Some(message) = self.take_message()? {
            self.take(message)?;
        }
        Ok(self.changed.drain(..).collect())
    }

    async fn read_response(&mut self, xid: i32) -> Result<Option<Bytes>, SessionError> {
        loop {
            let message = self.receive(self.timeout).await?;
            match self.take(message)? {
                Some((found, response)) if found == xid => return response,
                Some(_) => return Err(SessionError::Malformed),
                None => {}
            }
        }
    }

    /// Returns the xid and result of a response. Ping replies and watch events are handled here and yield `None`.
    #[expect(clippy::type_complexity, reason = "an answer may be that there is none")]
    fn take(&mut self, mut message: Bytes) -> Result<Option<(i32, Result<Option<Bytes>, SessionError>)>, SessionError> {
        let xid = take_i32(&mut message)?;
        let _transaction = message.try_get_i64().map_err(|_| SessionError::Malformed)?;
        let error = take_i32(&mut message)?;

        match xid {
            PING_XID => Ok(None),
            EVENT_XID => {
                let _kind = take_i32(&mut message)?;
                let _state = take_i32(&mut message)?;
                self.changed.push_back(take_text(&mut message)?);
                Ok(None)
            }
            _ => {
                let response = match error {
                    0 => Ok(Some(message)),
                    NO_NODE => Ok(None),
                    other => Err(SessionError::Rejected(other)),
                };
                Ok(Some((xid, response)))
            }
        }
    }

    async fn send(&mut self, message: &[u8]) -> Result<(), SessionError> {
        let mut framed = BytesMut::with_capacity(4 + message.len());
        put_bytes(&mut framed, message);
        self.last_sent = Instant::now();
        Ok(self.stream.write_all(&framed).await?)
    }

    /// Receives the next message. No data is lost if this times out.
    async fn receive(&mut self, within: Duration) -> Result<Bytes, SessionError> {
        let ends = Instant::now() + within;
        loop {
            if let Some(message) = self.take_message()? {
                return Ok(message);
            }
            match tokio::time::timeout_at(ends, self.stream.read_buf(&mut self.received)).await {
                Ok(Ok(0)) => return Err(SessionError::Expired),
                Ok(read) => _ = read?,
                Err(_) => return Err(SessionError::Silent(within)),
            }
        }
    }

    /// Removes one complete message from the receive buffer, if there is one.
    fn take_message(&mut self) -> Result<Option<Bytes>, SessionError> {
        let Some(length) = self.received.first_chunk::<4>() else { return Ok(None) };
        let length = usize::try_from(i32::from_be_bytes(*length)).map_err(|_| SessionError::Malformed)?;
        if length > MESSAGE_BYTES_MAX {
            return Err(SessionError::Malformed);
        }
        if self.received.len() < 4 + length {
            return Ok(None);
        }
        self.received.advance(4);
        Ok(Some(self.received.split_to(length).freeze()))
    }
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_i32(bytes.len() as i32);
    out.put_slice(bytes);
}

fn take_i32(message: &mut Bytes) -> Result<i32, SessionError> {
    message.try_get_i32().map_err(|_| SessionError::Malformed)
}

/// Reads a length-prefixed buffer. A null buffer has length -1 and is returned as empty.
pub(super) fn take_bytes(message: &mut Bytes) -> Result<Bytes, SessionError> {
    let length = usize::try_from(take_i32(message)?).unwrap_or(0);
    if length > message.len() { Err(SessionError::Malformed) } else { Ok(message.split_to(length)) }
}

fn take_text(message: &mut Bytes) -> Result<String, SessionError> {
    String::from_utf8(take_bytes(message)?.into()).map_err(|_| SessionError::Malformed)
}

/// Reads the names of a node's children.
pub(super) fn take_names(message: &mut Bytes) -> Result<Vec<String>, SessionError> {
    (0..take_i32(message)?).map(|_| take_text(message)).collect()
}
