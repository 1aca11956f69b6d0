//! A loopback HTTP server for tests. It responds through a handler function and records the requests that it receives.

pub mod faulty_proxy;
pub mod kubernetes;
mod ports;
pub mod seaweed;

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use http::request::Parts;
use http::{Request, Response, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use reqwest::Url;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

pub use self::ports::free_port;

pub type Body = UnsyncBoxBody<Bytes, io::Error>;
type Handler = dyn Fn(&Parts, &Bytes) -> Response<Body> + Send + Sync;

/// A running test server, which stops when this value is dropped.
#[derive(Debug)]
pub struct TestServer {
    pub address: SocketAddr,
    scheme: &'static str,
    requests: Arc<Mutex<Vec<Parts>>>,
    _accepting: JoinSet<()>,
}

impl TestServer {
    pub async fn start(handler: impl Fn(&Parts) -> Response<Body> + Send + Sync + 'static) -> Self {
        Self::start_with(None, Arc::new(move |parts, _: &Bytes| handler(parts))).await
    }

    /// Starts a server like [`Self::start`], for a handler that needs the request body.
    pub async fn start_reading(handler: impl Fn(&Parts, &Bytes) -> Response<Body> + Send + Sync + 'static) -> Self {
        Self::start_with(None, Arc::new(handler)).await
    }

    pub async fn start_tls(
        config: rustls::ServerConfig,
        handler: impl Fn(&Parts) -> Response<Body> + Send + Sync + 'static,
    ) -> Self {
        Self::start_with(Some(TlsAcceptor::from(Arc::new(config))), Arc::new(move |parts, _: &Bytes| handler(parts)))
            .await
    }

    /// Starts a server on a Unix domain socket. Its `address` is a placeholder.
    pub fn start_unix(path: &Path, handler: impl Fn(&Parts) -> Response<Body> + Send + Sync + 'static) -> Self {
        let listener = UnixListener::bind(path).unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let mut accepting = JoinSet::new();
        let seen = requests.clone();
        let handler: Arc<Handler> = Arc::new(move |parts, _: &Bytes| handler(parts));
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                connections.spawn(serve(stream, handler.clone(), seen.clone()));
            }
        });
        Self { address: ([0, 0, 0, 0], 0).into(), scheme: "http", requests, _accepting: accepting }
    }

    async fn start_with(tls: Option<TlsAcceptor>, handler: Arc<Handler>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let scheme = if tls.is_some() { "https" } else { "http" };
        let mut accepting = JoinSet::new();
        let seen = requests.clone();
        accepting.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let tls = tls.clone();
                let handler = handler.clone();
                let seen = seen.clone();
                connections.spawn(async move {
                    match tls {
                        None => serve(stream, handler, seen).await,
                        Some(tls) => {
                            if let Ok(stream) = tls.accept(stream).await {
                                serve(stream, handler, seen).await;
                            }
                        }
                    }
                });
            }
        });
        Self { address, scheme, requests, _accepting: accepting }
    }

    pub fn url(&self, path: &str) -> Url {
        Url::parse(&format!("{}://{}{path}", self.scheme, self.address)).unwrap()
    }

    /// Returns the requests received so far, oldest first.
    pub fn requests(&self) -> Vec<Parts> {
        self.requests.lock().clone()
    }

    /// Returns the value of a header in the latest request, or an empty string if the header was not sent.
    pub fn last_header(&self, name: &str) -> String {
        let requests = self.requests.lock();
        let value = requests.last().expect("a request was made").headers.get(name);
        value.map_or(String::new(), |value| value.to_str().unwrap().to_owned())
    }
}

async fn serve<S>(stream: S, handler: Arc<Handler>, seen: Arc<Mutex<Vec<Parts>>>)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let handler = handler.clone();
        let seen = seen.clone();
        async move {
            let (parts, body) = request.into_parts();
            let body = body.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            seen.lock().push(parts.clone());
            Ok::<_, Infallible>(handler(&parts, &body))
        }
    });
    let builder = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
    // The client may disconnect at any time, which is not a test failure.
    let _ = builder.serve_connection(TokioIo::new(stream), service).await;
}

/// Builds a response with a complete body.
pub fn respond(status: u16, content_type: &str, body: impl Into<Bytes>) -> Response<Body> {
    let body = Full::new(body.into()).map_err(|never| match never {}).boxed_unsync();
    Response::builder()
        .status(StatusCode::from_u16(status).unwrap())
        .header(header::CONTENT_TYPE, content_type)
        .body(body)
        .unwrap()
}

/// Builds a response in the text exposition format.
pub fn metrics(body: impl Into<Bytes>) -> Response<Body> {
    respond(200, "text/plain; version=0.0.4", body)
}

/// Builds a response whose body is streamed and may never finish.
pub fn streamed(content_type: &str, pieces: impl Stream<Item = Bytes> + Send + 'static) -> Response<Body> {
    let body = StreamBody::new(futures::StreamExt::map(pieces, Ok::<_, io::Error>).map_ok(Frame::data)).boxed_unsync();
    Response::builder().header(header::CONTENT_TYPE, content_type).body(body).unwrap()
}

/// Builds a 302 redirect to `to`.
pub fn redirect(to: impl AsRef<str>) -> Response<Body> {
    let mut response = respond(302, "text/plain", "");
    response.headers_mut().insert(header::LOCATION, to.as_ref().parse().unwrap());
    response
}
