//! The `/metrics` endpoint and the HTTP request metrics.

pub(crate) mod alertmanager;

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use pharos_model::metrics;
use pharos_node::App;
use prometheus::{
    Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, Registry, TextEncoder, exponential_buckets,
};

use super::guarded_body::observed_until_sent;

/// HTTP request metrics, with the names that Prometheus uses.
#[derive(Clone, Debug)]
pub struct HttpMetrics {
    requests: IntCounterVec,
    duration: HistogramVec,
    size: HistogramVec,
    pub cross_origin_refused: IntCounter,
    /// The metrics of the Alertmanager API.
    pub alertmanager: alertmanager::Metrics,
}

impl HttpMetrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let requests = metrics::counters(
            registry,
            "prometheus_http_requests_total",
            "Counter of HTTP requests.",
            &["handler", "code"],
        )?;

        let duration = metrics::register(
            registry,
            HistogramVec::new(
                HistogramOpts::new(
                    "prometheus_http_request_duration_seconds",
                    "Histogram of latencies for HTTP requests.",
                )
                .buckets(vec![0.1, 0.2, 0.4, 1.0, 3.0, 8.0, 20.0, 60.0, 120.0]),
                &["handler"],
            )?,
        )?;

        let size = metrics::register(
            registry,
            HistogramVec::new(
                HistogramOpts::new(
                    "prometheus_http_response_size_bytes",
                    "Histogram of response size for HTTP requests.",
                )
                .buckets(exponential_buckets(100.0, 10.0, 8)?),
                &["handler"],
            )?,
        )?;

        let cross_origin_refused = metrics::counter(
            registry,
            "pharos_http_cross_origin_refused_total",
            "State-changing requests rejected because they came from a page of another origin.",
        )?;

        Ok(Self {
            requests,
            duration,
            size,
            cross_origin_refused,
            alertmanager: alertmanager::Metrics::register(registry)?,
        })
    }
}

/// Records each request under its route pattern, so that the cardinality of the label stays bounded.
pub(crate) async fn count(
    State(app): State<Arc<App>>,
    State(metrics): State<Arc<HttpMetrics>>,
    path: Option<MatchedPath>,
    request: Request,
    next: Next,
) -> Response {
    let handler = path.map_or_else(|| "unmatched".to_owned(), |path| path.as_str().to_owned());
    let started = app.clock.monotonic();
    let response = next.run(request).await;
    let elapsed = app.clock.monotonic().saturating_sub(started);
    metrics.duration.with_label_values(&[&handler]).observe(elapsed.as_secs_f64());
    metrics.requests.with_label_values(&[handler.as_str(), response.status().as_str()]).inc();
    let sent = ResponseSize { size: metrics.size.with_label_values(&[&handler]), bytes: 0 };
    observed_until_sent(response, sent, |sent, bytes| sent.bytes += bytes)
}

/// The size of a response before compression. It is observed on drop, when the response has been sent or abandoned.
struct ResponseSize {
    size: Histogram,
    bytes: usize,
}

impl Drop for ResponseSize {
    fn drop(&mut self) {
        self.size.observe(self.bytes as f64);
    }
}

/// Serves the node's own metrics in the text format 0.0.4.
pub(crate) async fn exposition(State(app): State<Arc<App>>) -> Response {
    match TextEncoder::new().encode_to_string(&app.registry.gather()) {
        Ok(text) => {
            let mut response = text.into_response();
            let format = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
            response.headers_mut().insert(header::CONTENT_TYPE, format);
            response
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}
