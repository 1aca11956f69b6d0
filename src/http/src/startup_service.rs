//! Serves requests before the node's storage is open. It reports that the node is healthy but not ready, and the
//! progress of WAL replay.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, StatusCode};
use pharos_cluster::member::Phase;
use pharos_watch::Latest;
use serde_json::json;
use tokio::sync::watch;
use tower::Service;

use super::error::with_retry_after;

/// The header that says whether a node is unready because it is shutting down, as in Prometheus.
pub(crate) const STOPPING: &str = "x-prometheus-stopping";
/// The `Retry-After` of responses during startup.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The service that handles requests from process start. It responds by itself until `open` is called, and forwards to
/// the real router afterwards.
#[derive(Clone, Debug)]
pub struct StartupService {
    router: Arc<ArcSwapOption<Router>>,
    /// The progress of bootstrapping or joining a cluster.
    phase: watch::Receiver<Phase>,
}

impl StartupService {
    pub fn new(phase: watch::Receiver<Phase>) -> Self {
        Self { router: Arc::default(), phase }
    }

    /// Forwards all further requests to `router`.
    pub fn open(&self, router: Router) {
        self.router.store(Some(Arc::new(router)));
    }
}

impl<B> Service<Request<B>> for StartupService
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    type Response = Response;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        match self.router.load_full() {
            Some(router) => {
                let mut router = Router::clone(&router);
                Box::pin(async move { router.call(request.map(Body::new)).await })
            }
            None => {
                let response = before_ready(request.uri().path(), &self.phase.latest());
                Box::pin(async move { Ok(response) })
            }
        }
    }
}

fn before_ready(path: &str, phase: &Phase) -> Response {
    if path.ends_with("/-/healthy") {
        "Prometheus Server is Healthy.\n".into_response()
    } else if path.ends_with("/status/walreplay") {
        super::api::success(&json!({"min": 0, "max": 1, "current": 0}))
    } else {
        let response = (StatusCode::SERVICE_UNAVAILABLE, [(STOPPING, "false")], unavailable(phase));
        with_retry_after(response.into_response(), Some(RETRY_AFTER))
    }
}

/// Returns Prometheus' text for an unready server, followed by the phase if the node is waiting for other nodes.
fn unavailable(phase: &Phase) -> String {
    match phase {
        Phase::Waiting { .. }
        | Phase::Joining { .. }
        | Phase::Forming { .. }
        | Phase::Restoring { .. }
        | Phase::CatchingUp { .. } => {
            format!("Service Unavailable: {phase}")
        }
        Phase::Asking | Phase::Opening | Phase::Member => "Service Unavailable".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use pharos_cluster::bootstrap::WaitReason;

    use super::*;

    #[test]
    fn a_starting_node_reports_what_it_waits_for() {
        assert_eq!(unavailable(&Phase::Opening), "Service Unavailable");
        let nodes = vec!["a:1".to_owned(), "b:1".to_owned()];
        let waiting = Phase::Waiting { nodes, reason: WaitReason::ForResponses };
        assert_eq!(
            unavailable(&waiting),
            "Service Unavailable: waiting for a:1, b:1 to answer: start them, or correct --cluster.initial-nodes"
        );
        let joining = Phase::Joining { through: "a:1".into(), reason: Some("no leader".into()) };
        assert_eq!(
            unavailable(&joining),
            "Service Unavailable: cannot join the cluster through a:1 yet, retrying: no leader"
        );
    }
}
