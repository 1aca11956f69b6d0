//! Announces the expiry of the web certificate, in a metric and in the cluster status.

use std::sync::Arc;
use std::time::Duration;

use pharos_model::metrics;
use pharos_node::Node;
use prometheus::{IntGaugeVec, Registry};
use tokio_util::sync::CancellationToken;

use super::access::Access;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct ExpiryMonitor {
    access: Arc<Access>,
    node: Arc<Node>,
    /// It has no labels. Unlike a plain gauge, it is absent instead of 0 while the time is unknown.
    expiry: IntGaugeVec,
}

impl ExpiryMonitor {
    /// Checks the certificate once, so that the first request already sees the result.
    pub(crate) fn new(access: Arc<Access>, node: Arc<Node>, registry: &Registry) -> prometheus::Result<Self> {
        let name = "pharos_http_certificate_expiry_timestamp_seconds";
        let help = "Earliest expiry time in the certificate chain of --web.config.file.";
        let monitor = Self { access, node, expiry: metrics::gauges(registry, name, help, &[])? };
        monitor.check();
        Ok(monitor)
    }

    pub(crate) async fn run(self, stop: CancellationToken) {
        while stop.run_until_cancelled(pharos_tick::tick(CHECK_INTERVAL)).await.is_some() {
            self.check();
        }
    }

    fn check(&self) {
        let Some(validity) = self.access.certificate_validity() else { return };
        self.expiry.with_label_values::<&str>(&[]).set(validity.until_ms / 1000);

        let what = "a web certificate (--web.config.file)";
        self.node.set_web_certificate_problem(pharos_rpc::expiry_problem(what, validity, self.node.clock().now_ms()));
    }
}
