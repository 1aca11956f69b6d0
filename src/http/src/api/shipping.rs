//! `status/shipping`: how far the object store is behind each partition.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_node::App;
use serde::Serialize;

use super::warned;

#[derive(Serialize)]
struct Shipping {
    /// The interval of the node that responds, or 0 if it does not ship.
    interval_seconds: f64,
    /// The greatest age among the partitions.
    unshipped_age_seconds: f64,
    partitions: Vec<Partition>,
}

#[derive(Serialize)]
struct Partition {
    partition: u16,
    leader: String,
    unshipped_age_seconds: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

pub(super) async fn status(State(app): State<Arc<App>>) -> Response {
    let reports = app.node.admin().shipping().await;
    let mut interval_seconds = 0.0;
    let mut partitions = Vec::new();
    for (node, report) in reports.merged {
        if node == app.node.id() {
            interval_seconds = report.interval_seconds;
        }
        partitions.extend(report.partitions.into_iter().map(|led| Partition {
            partition: led.partition,
            leader: node.to_string(),
            unshipped_age_seconds: led.unshipped_age_seconds,
            error: led.error,
        }));
    }
    partitions.sort_by_key(|led| led.partition);
    let unshipped_age_seconds = partitions.iter().map(|led| led.unshipped_age_seconds).fold(0.0, f64::max);
    warned(&Shipping { interval_seconds, unshipped_age_seconds, partitions }, &reports.warnings)
}
