//! A stub for any external service that nodes call: a target, a service discovery endpoint, a remote store, an
//! Alertmanager or a receiver.

use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

/// The stub server, which stops when this value is dropped.
#[derive(Debug)]
pub(super) struct Service {
    pub address: SocketAddr,
    listening: JoinSet<()>,
}

impl Service {
    pub(super) async fn start(host: IpAddr) -> Result<Self> {
        let mut service = Self { address: SocketAddr::new(host, 0), listening: JoinSet::new() };
        service.respond_with(StatusCode::OK).await?;
        Ok(service)
    }

    /// Restarts the server at the same address, and makes it respond to every request with `status`.
    pub(super) async fn respond_with(&mut self, status: StatusCode) -> Result<()> {
        self.stop().await;
        let listener = TcpListener::bind(self.address).await?;
        self.address = listener.local_addr()?;
        self.listening.spawn(accept(listener, status));
        Ok(())
    }

    /// Closes all connections and stops accepting new ones.
    pub(super) async fn stop(&mut self) {
        self.listening.shutdown().await;
    }
}

async fn accept(listener: TcpListener, status: StatusCode) {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else { continue };
        let service = service_fn(move |request| respond(request, status));
        connections.spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        while connections.try_join_next().is_some() {}
    }
}

async fn respond(request: Request<Incoming>, status: StatusCode) -> Result<Response<Full<Bytes>>, hyper::Error> {
    let is_scrape = request.uri().path() == "/metrics";
    request.into_body().collect().await?;
    let (kind, text) = if is_scrape { ("text/plain; version=0.0.4", "jepsen 1\n") } else { ("application/json", "[]") };
    let response = Response::builder().status(status).header("content-type", kind);
    Ok(response.body(Full::new(text.into())).expect("a well-formed response"))
}
