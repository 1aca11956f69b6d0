//! Opens outgoing connections: a byte stream from the transport, TLS on top of it, and HTTP/2 on top of that.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use http::uri::{Authority, Scheme};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioIo, TokioTimer};
use pharos_model::causes::with_causes;
use tonic::body::Body;
use tonic::codegen::Service;

use super::Shared;
use super::executor::{Executor, RunOn};
use super::peer_record::{ConnectionMeter, CutOnDrop, MeteredIo};

/// Maximum size of an HTTP/2 frame, which bounds how long one stream can delay another.
pub(super) const FRAME_BYTES_MAX: u32 = 64 << 10;

/// Maximum total size of the headers of a request or response.
pub(super) const HEADERS_BYTES_MAX: u32 = 32 << 10;

/// A connection to another node. `driver` must be polled, and resolves to the reason why the connection closed.
pub(super) struct OpenConnection {
    pub(super) channel: Channel,
    pub(super) driver: Pin<Box<dyn Future<Output = String> + Send>>,
    pub(super) wire: Arc<ConnectionMeter>,
    pub(super) executor: Executor,
    /// Aborts the connection on drop. HTTP/2 runs a task per connection until all of its requests have finished, which
    /// never happens if the network has gone silent.
    _cut: CutOnDrop,
}

/// Opens a connection. With [`RunOn::ConnectionTask`], it and its first requests run only while `driver` is polled.
pub(super) async fn open(shared: &Shared, address: &str, place: RunOn) -> Result<OpenConnection, String> {
    shared.guard.check_address(address).map_err(|error| error.to_string())?;
    let io = shared.transport.connect(address).await.map_err(|error| format!("connect to {address}: {error}"))?;
    let io = shared.guard.secure_outgoing(io, address).await.map_err(|error| format!("TLS with {address}: {error}"))?;

    let wire = ConnectionMeter::new(Arc::clone(&shared.clock));
    let options = &shared.options;
    let (executor, streams) = Executor::new(shared.tasks.clone());
    executor.run_next_on(place);
    let (send, connection) = Builder::new(executor.clone())
        .timer(TokioTimer::new())
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes())
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(HEADERS_BYTES_MAX)
        .max_send_buf_size(options.stream_window_bytes as usize)
        // Cancelled downloads do not indicate an attack, however many accumulate over the lifetime of the connection.
        .max_concurrent_reset_streams(4 * options.streams_max() as usize)
        .max_local_error_reset_streams(None)
        .handshake(TokioIo::new(MeteredIo::new(io, Arc::clone(&wire))))
        .await
        .map_err(|error| format!("HTTP/2 with {address}: {error}"))?;

    let driver = async move {
        let ended = tokio::select! {
            biased;
            ended = connection => ended,
            never = streams => match never {},
        };
        match ended {
            Ok(()) => "the connection was closed".to_owned(),
            Err(error) => format!("the connection broke: {}", with_causes(&error)),
        }
    };

    let cut = CutOnDrop(Arc::clone(&wire));
    Ok(OpenConnection { channel: Channel(send), driver: Box::pin(driver), wire, executor, _cut: cut })
}

/// Sends requests on one connection.
#[derive(Clone, Debug)]
pub(super) struct Channel(SendRequest<Body>);

impl Service<http::Request<Body>> for Channel {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        // HTTP/2 requires an authority. The intended node is named in the request's `Caller`.
        let mut uri = std::mem::take(request.uri_mut()).into_parts();
        (uri.scheme, uri.authority) = (Some(Scheme::HTTP), Some(Authority::from_static("pharos")));
        match Uri::from_parts(uri) {
            Ok(uri) => *request.uri_mut() = uri,
            Err(error) => unreachable!("a method's path is a path: {error}"),
        }
        Box::pin(self.0.send_request(request))
    }
}
