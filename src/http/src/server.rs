//! The HTTP server. It accepts connections, with TLS if `--web.config.file` configures it, serves HTTP/1 and HTTP/2, and
//! shuts down gracefully. At the limit on connections, a new one takes the place of one that waits for its client.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use futures::future::BoxFuture;
use http_body::Body as _;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use pharos_rpc::self_wake::repolling;
use rustix::io::Errno;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tower::Service as _;
use tracing::{debug, warn};

use super::authorization::credentials::VerifiedNames;
use super::connections::{ClientAddress, Connection, Connections, RECHECK_INTERVAL, Upload};
use super::error::ApiError;
use super::guarded_body::until_sent;
use super::head_memory::{ChargedReads, HeadAccount, HeadBudget};
use super::long_query::{self, HEAD_BYTES_MAX};
use super::request_line::Escaping;
use super::timed_writes::TimedWrites;
use super::unread::{SendTimeout, Watch, watched};
use super::web_config::access::ProtectedService;

/// Maximum time to wait for requests in flight on shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before retrying a failed accept, which usually means that file descriptors ran out.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Maximum number of concurrent requests on one HTTP/2 connection. This is Go's default.
const STREAMS_MAX: u32 = 250;
/// Maximum size of the headers of an HTTP/2 request. It leaves room for the longest URL that hyper can represent.
const HTTP2_HEADERS_BYTES_MAX: u32 = 80 << 10;
/// Timeout for the response to an HTTP/2 ping.
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// The limits of connections.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimits {
    /// The connections of all listeners.
    pub connections: Arc<Connections>,
    pub heads: Arc<HeadBudget>,
    /// Maximum time to read the headers of a request, and maximum time without a new request.
    pub read_timeout: Duration,
    /// Maximum time for which a client may stall while reading a response.
    pub send_timeout: SendTimeout,
}

/// Serves until `stop` is cancelled, then lets running requests finish for up to [`DRAIN_TIMEOUT`].
pub(crate) async fn serve(
    listeners: Vec<TcpListener>,
    guarded: ProtectedService,
    limits: ConnectionLimits,
    stop: CancellationToken,
) {
    let acceptor = Acceptor { guarded, limits, stop };
    let acceptors = listeners.iter().map(|listener| acceptor.run(listener));
    futures::future::join_all(acceptors).await;
    drop(listeners);
    if tokio::time::timeout(DRAIN_TIMEOUT, acceptor.limits.connections.all_ended()).await.is_err() {
        warn!(timeout = ?DRAIN_TIMEOUT, "some requests did not finish in time and were cut off");
    }
}

/// The state that the accept loops share.
struct Acceptor {
    guarded: ProtectedService,
    limits: ConnectionLimits,
    stop: CancellationToken,
}

impl Acceptor {
    async fn run(&self, listener: &TcpListener) {
        while let Some(accepted) = self.stop.run_until_cancelled(self.accept(listener)).await {
            match accepted {
                Ok((stream, address)) => self.spawn(stream, address),
                Err(error) => {
                    warn!(%error, "accept failed");
                    if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) {
                        self.limits.connections.free_descriptors();
                    }
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
    }

    async fn accept(&self, listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
        let connections = &self.limits.connections;
        loop {
            connections.make_room().await;
            if !connections.exceeds_limit() {
                return listener.accept().await;
            }
            if let Ok(accepted) = tokio::time::timeout(RECHECK_INTERVAL, listener.accept()).await {
                return accepted;
            }
        }
    }

    fn spawn(&self, stream: TcpStream, address: SocketAddr) {
        let slot = self.limits.connections.open();
        let peer = Peer { address, names: None, connection: slot.connection(), heads: self.limits.heads.account() };
        let closing = self.stop.child_token();
        let serving = Box::pin(connection(stream, peer, self.guarded.clone(), self.limits.clone(), closing.clone()));
        tokio::spawn(async move {
            tokio::select! {
                // A request that has just arrived saves its connection.
                biased;
                ended = serving => if let Err(error) = ended {
                    debug!(peer = %address, error, "connection ended");
                },
                () = slot.evicted(&closing) => debug!(peer = %address, "closed a connection to make room for another"),
            }
        });
    }
}

async fn connection(
    stream: TcpStream,
    mut peer: Peer,
    guarded: ProtectedService,
    limits: ConnectionLimits,
    stop: CancellationToken,
) -> Result<(), axum::BoxError> {
    // Responses are written in large pieces, so Nagle's algorithm would only delay them.
    let _ = stream.set_nodelay(true);
    let watch = limits.send_timeout.clone().with(peer.address);
    let builder = builder(limits.read_timeout, watch.clone());

    let Some(access) = guarded.access.clone().filter(|access| access.uses_tls()) else {
        let stream = TimedWrites::new(stream, watch, peer.connection.clone());
        return serve_one(stream, peer, guarded, builder, limits.read_timeout, stop).await;
    };

    let (stream, names) = tokio::select! {
        accepted = access.accept(stream, limits.read_timeout) => accepted?,
        () = stop.cancelled() => return Ok(()),
    };
    peer.names = names;
    let builder = if access.http2() { builder } else { builder.http1_only() };
    let stream = TimedWrites::new(stream, watch, peer.connection.clone());
    serve_one(stream, peer, guarded, builder, limits.read_timeout, stop).await
}

/// The client of a connection.
#[derive(Clone)]
struct Peer {
    address: SocketAddr,
    names: Option<VerifiedNames>,
    connection: Connection,
    heads: Arc<HeadAccount>,
}

/// Serves one connection until the client disconnects, the connection is idle for too long, or `stop` is cancelled. In
/// the last two cases, requests in flight are completed.
async fn serve_one(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    peer: Peer,
    guarded: ProtectedService,
    builder: auto::Builder<Watch>,
    read_timeout: Duration,
    stop: CancellationToken,
) -> Result<(), axum::BoxError> {
    let last_request = Arc::new(Mutex::new(Instant::now()));
    let stream = ChargedReads::new(Escaping::new(stream), peer.heads.clone());
    let service = IdleTracker { guarded, peer, last_request: last_request.clone() };
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        ended = repolling(connection.as_mut()) => return ended,
        () = idle(&last_request, read_timeout) => {}
        () = stop.cancelled() => {}
    }
    connection.as_mut().graceful_shutdown();
    connection.await
}

fn builder(read_timeout: Duration, watch: Watch) -> auto::Builder<Watch> {
    let mut builder = auto::Builder::new(watch);
    builder.http1().timer(TokioTimer::new()).header_read_timeout(read_timeout).max_buf_size(HEAD_BYTES_MAX);
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(HTTP2_HEADERS_BYTES_MAX)
        // Pings detect a client that vanished without closing the connection, or that never acknowledges the shutdown.
        .keep_alive_interval(read_timeout)
        .keep_alive_timeout(PING_TIMEOUT);
    builder
}

/// Returns once no request has started for `limit`. This frees the slot of a client that sends nothing, stalls within
/// its first bytes, or only responds to pings.
async fn idle(last_request: &Mutex<Instant>, limit: Duration) {
    loop {
        let until = *last_request.lock() + limit;
        if until <= Instant::now() {
            return;
        }
        tokio::time::sleep_until(until).await;
    }
}

/// Records when the requests of a connection start and end, and attaches what is known of the client to each request.
/// hyper calls it as soon as it has parsed a head, and before it reads on, which [`ChargedReads`] relies on.
struct IdleTracker {
    guarded: ProtectedService,
    peer: Peer,
    last_request: Arc<Mutex<Instant>>,
}

impl hyper::service::Service<http::Request<Incoming>> for IdleTracker {
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn call(&self, mut request: http::Request<Incoming>) -> Self::Future {
        *self.last_request.lock() = Instant::now();
        let parsed_as = request.version();
        let is_http1 = parsed_as < http::Version::HTTP_2;
        let head = match self.peer.heads.admit(&request) {
            Ok(head) => head,
            Err(refused) => {
                let response = ApiError::temporary(refused.to_string()).into_response();
                return Box::pin(std::future::ready(Ok(if is_http1 { with_close(response) } else { response })));
            }
        };

        request.extensions_mut().insert(ClientAddress(self.peer.address));
        if let Some(names) = self.peer.names.clone() {
            request.extensions_mut().insert(names);
        }

        long_query::rejoin(&mut request);
        let is_misread = request.version() != parsed_as;
        let connection = self.peer.connection.clone();
        let ongoing = connection.begin_request();
        let request = request.map(|body| Upload::new(body, connection.clone()));
        let mut guarded = self.guarded.clone();
        Box::pin(async move {
            let mut response = watched(guarded.call(request).await?);
            // hyper took a long HTTP/1.0 request for HTTP/1.1, and would send chunks and keep the connection open.
            if is_misread {
                *response.version_mut() = http::Version::HTTP_10;
            }
            // A client that is told of the close does not send its next request into a closed connection.
            if is_misread || (is_http1 && (head.is_long() || connection.is_surplus())) {
                response = with_close(response);
            }
            Ok(if response.body().is_end_stream() { response } else { until_sent(response, (ongoing, head)) })
        })
    }
}

/// Makes an HTTP/1 response the last of its connection.
fn with_close(mut response: Response) -> Response {
    response.headers_mut().insert(http::header::CONNECTION, http::HeaderValue::from_static("close"));
    response
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use axum::Router;
    use axum::body::Body;
    use axum::routing::get;
    use http_body_util::{BodyExt as _, Empty};
    use hyper::client::conn::http2;
    use hyper_util::rt::TokioExecutor;
    use prometheus::Registry;

    use super::*;
    use crate::startup_service::StartupService;

    const LIMIT: Duration = Duration::from_secs(60);
    /// The flow control window: the number of response bytes that the client accepts before it reads any.
    const WINDOW_BYTES: u32 = 1 << 10;
    const RESPONSE_BYTES: usize = 100 << 10;

    /// A guard that sets its flag when the response has been sent or abandoned.
    struct Memory(Arc<AtomicBool>);

    impl Drop for Memory {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    /// Sends a request from a client with a window of one kilobyte. Returns the response, and a flag that is set once
    /// the server has released the response's memory.
    async fn send_request(registry: &Registry) -> (http::Response<Incoming>, Arc<AtomicBool>) {
        let is_free = Arc::new(AtomicBool::new(false));
        let shared = is_free.clone();
        let respond = move || {
            let memory = Memory(shared.clone());
            async move { until_sent(Response::new(Body::from(vec![0; RESPONSE_BYTES])), memory) }
        };
        let gate = StartupService::new(tokio::sync::watch::Sender::default().subscribe());
        gate.open(Router::new().route("/", get(respond)));
        let (near, far) = tokio::io::duplex(1 << 20);
        let watch = SendTimeout::register(LIMIT, registry).unwrap().with(([127, 0, 0, 1], 1).into());
        let builder = builder(LIMIT, watch);
        let slot = Connections::register(1, &Registry::new()).unwrap().open();
        let heads = HeadBudget::register(0, &Registry::new()).unwrap().account();
        tokio::spawn(async move {
            serve_one(
                near,
                Peer { address: ([127, 0, 0, 1], 1).into(), names: None, connection: slot.connection(), heads },
                ProtectedService { gate, access: None, meta: Default::default() },
                builder,
                LIMIT,
                CancellationToken::new(),
            )
            .await
        });
        let (mut client, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .handshake(TokioIo::new(far))
            .await
            .unwrap();
        tokio::spawn(connection);
        let request = http::Request::get("http://node/").body(Empty::<bytes::Bytes>::new()).unwrap();
        (client.send_request(request).await.unwrap(), is_free)
    }

    fn given_up(registry: &Registry) -> f64 {
        registry.gather()[0].get_metric()[0].get_counter().get_value()
    }

    #[tokio::test(start_paused = true)]
    async fn over_http2_an_unread_response_is_aborted() {
        let registry = Registry::new();
        let (_response, is_free) = send_request(&registry).await;
        tokio::time::sleep(LIMIT / 2).await;
        assert!(!is_free.load(Ordering::Relaxed));
        tokio::time::sleep(LIMIT).await;
        assert!(is_free.load(Ordering::Relaxed));
        assert_eq!(given_up(&registry), 1.0);
    }

    #[tokio::test(start_paused = true)]
    async fn over_http2_a_slow_client_gets_its_response() {
        let registry = Registry::new();
        let (mut response, is_free) = send_request(&registry).await;
        let mut taken = 0;
        while let Some(frame) = response.body_mut().frame().await {
            taken += frame.unwrap().into_data().unwrap().len();
            tokio::time::sleep(LIMIT / 20).await;
        }
        assert_eq!((taken, given_up(&registry)), (RESPONSE_BYTES, 0.0));
        assert!(is_free.load(Ordering::Relaxed));
    }
}
