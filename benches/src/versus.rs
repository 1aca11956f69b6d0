//! Runs the same workload against Pharos, Prometheus and VictoriaMetrics. Each server receives the same bytes over
//! loopback, and the query results are compared. CPU seconds, anonymous memory and bytes on disk are printed as ratios.
//! Wall time is only a sanity check, because it is noisy.

pub mod alerts;
pub mod cluster;
pub mod dashboards;
pub mod data;
pub mod day;
pub mod disk;
mod exporter;
pub mod history;
pub mod large_head;
pub mod process;
pub mod queries;
pub mod remote_write;
pub mod report;
pub mod rules;
pub mod scale;
pub mod scrape;
pub mod scrapes;
pub mod selectors;
pub mod soak;

use std::time::{SystemTime, UNIX_EPOCH};

pub fn now_ms() -> anyhow::Result<i64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis() as i64)
}
