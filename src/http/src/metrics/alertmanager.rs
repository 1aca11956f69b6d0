//! The `alertmanager_*` metrics of the Alertmanager API, with the names and labels that existing dashboards use.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use pharos_alertmanager::alerts::merge::PostedAlert;
use pharos_model::{TimestampMs, metrics};
use pharos_node::{App, build_info};
use prometheus::{HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry};

use super::HttpMetrics;

const VERSION: &str = "v2";

#[derive(Clone, Debug)]
pub struct Metrics {
    duration: HistogramVec,
    in_flight: IntGauge,
    received: IntCounterVec,
    invalid: IntCounter,
    limited: IntCounter,
}

impl Metrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let opts = |name: &str, help: &str| Opts::new(name, help);
        let of_version = |name: &str, help: &str| opts(name, help).const_label("version", VERSION);

        let build = opts("alertmanager_build_info", "The version of the Alertmanager whose API this node implements.")
            .const_label("version", build_info::ALERTMANAGER_VERSION)
            .const_label("revision", build_info::REVISION)
            .const_label("branch", build_info::BRANCH);
        let build = IntGauge::with_opts(build)?;
        build.set(1);

        let duration = HistogramOpts::new(
            "alertmanager_http_request_duration_seconds",
            "Histogram of latencies for HTTP requests.",
        );
        let metrics = Self {
            duration: metrics::register(registry, HistogramVec::new(duration, &["handler", "method", "code"])?)?,
            in_flight: metrics::register(
                registry,
                IntGauge::with_opts(
                    opts("alertmanager_http_requests_in_flight", "Current number of HTTP requests being processed.")
                        .const_label("method", "get"),
                )?,
            )?,
            received: metrics::register(
                registry,
                IntCounterVec::new(
                    of_version("alertmanager_alerts_received_total", "The total number of received alerts."),
                    &["status"],
                )?,
            )?,
            invalid: metrics::register(
                registry,
                IntCounter::with_opts(of_version(
                    "alertmanager_alerts_invalid_total",
                    "The total number of received alerts that were invalid.",
                ))?,
            )?,
            limited: metrics::register(
                registry,
                IntCounter::with_opts(opts(
                    "alertmanager_alerts_limited_total",
                    "Posted alerts that were dropped because of the limit per alertname or the total size.",
                ))?,
            )?,
        };

        for status in ["firing", "resolved"] {
            metrics.received.with_label_values(&[status]);
        }
        registry.register(Box::new(build))?;
        Ok(metrics)
    }

    pub fn received(&self, alerts: &[PostedAlert], now: TimestampMs) {
        let resolved = alerts.iter().filter(|alert| alert.is_resolved(now)).count();
        self.received.with_label_values(&["resolved"]).inc_by(resolved as u64);
        self.received.with_label_values(&["firing"]).inc_by((alerts.len() - resolved) as u64);
    }

    pub fn rejected(&self, invalid: usize, limited: usize) {
        self.invalid.inc_by(invalid as u64);
        self.limited.inc_by(limited as u64);
    }
}

/// Records each request under its route pattern.
pub(crate) async fn count(
    State(app): State<Arc<App>>,
    State(metrics): State<Arc<HttpMetrics>>,
    path: MatchedPath,
    request: Request,
    next: Next,
) -> Response {
    let metrics = &metrics.alertmanager;
    let path = path.as_str().strip_prefix(&*app.flags.web_route_prefix).unwrap_or(path.as_str());
    let handler = path.trim_end_matches('/').replace("{id}", "{silenceID}");
    let method = request.method().as_str().to_ascii_lowercase();
    let _in_flight = (method == "get").then(|| InFlight::of(&metrics.in_flight));
    let started = app.clock.monotonic();
    let response = next.run(request).await;
    let elapsed = app.clock.monotonic().saturating_sub(started);
    let code = response.status();
    metrics.duration.with_label_values(&[&*handler, &*method, code.as_str()]).observe(elapsed.as_secs_f64());
    response
}

/// A guard that counts a request as in flight. It also decrements the gauge if the client disconnects.
struct InFlight<'a>(&'a IntGauge);

impl<'a> InFlight<'a> {
    fn of(requests: &'a IntGauge) -> Self {
        requests.inc();
        Self(requests)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}
