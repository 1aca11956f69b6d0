//! Serves scrape targets from this process.

use std::convert::Infallible;
use std::sync::Arc;

use anyhow::Result;
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use tokio::net::TcpListener;

/// Starts to serve the page that `render` returns for a path, and returns the port.
pub(super) async fn start(render: impl Fn(&str) -> Bytes + Send + Sync + 'static) -> Result<u16> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let port = listener.local_addr()?.port();
    let render = Arc::new(render);
    let service = service_fn(move |request: http::Request<Incoming>| {
        let response = http::Response::builder().header("content-type", "text/plain; version=0.0.4");
        let response = response.body(Full::new(render(request.uri().path()))).expect("the header is valid");
        std::future::ready(Ok::<_, Infallible>(response))
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = service.clone();
            tokio::spawn(async move {
                let _ = auto::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service).await;
            });
        }
    });
    Ok(port)
}
