//! Metrics of the partitions of a node. They use the names of Prometheus where the meaning is the same.

use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use pharos_append::RejectReason;
use pharos_model::metrics;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Gauge, IntCounter, IntGauge, Registry};

use super::late_heads::LateHeads;
use super::state::State;
use crate::head::AppendCounts;
use crate::record::AppendResponse;

/// The value of the `type` label of Prometheus' sample counters. Native histograms are counted under it too.
const FLOAT: &str = "float";

/// The metrics of all partitions of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics(Arc<Counters>);

#[derive(Debug)]
pub(super) struct Counters {
    samples: IntCounter,
    out_of_order_samples: IntCounter,
    late_samples: IntCounter,
    deferred_samples: IntCounter,
    out_of_order: IntCounter,
    too_old: IntCounter,
    out_of_bounds: IntCounter,
    duplicates: IntCounter,
    conflicts: IntCounter,
    over_series_limit: IntCounter,
    pub(super) stale_references: IntCounter,
    pub(super) revealed_scrapes: IntCounter,
    series_created: IntCounter,
    exemplars: IntCounter,
    exemplars_rejected: IntCounter,
    damaged_chunks: IntCounter,
    pub(super) series_removed: IntCounter,
    pub(super) series_released: IntCounter,
    pub(super) chunks_removed: IntCounter,
    pub(super) truncations: IntCounter,
    pub(super) malformed_commands: IntCounter,
    pub(super) failed_chunk_writes: IntCounter,
    pub(super) checkpoints: IntCounter,
    pub(super) failed_checkpoints: IntCounter,
    pub(super) quarantined_checkpoints: IntCounter,
    heads: Arc<Mutex<Vec<Weak<RwLock<State>>>>>,
}

impl Metrics {
    /// Creates and registers the metrics. Call it once per registry.
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let counter = |name: &str, help: &str| metrics::counter(registry, name, help);
        let float_counter = |name: &str, help: &str| {
            let counters = metrics::counters(registry, name, help, &["type"])?;
            Ok::<_, prometheus::Error>(counters.with_label_values(&[FLOAT]))
        };

        let heads = Arc::default();
        registry.register(Box::new(HeadGauges::new(Arc::clone(&heads))?))?;

        Ok(Self(Arc::new(Counters {
            samples: float_counter("prometheus_tsdb_head_samples_appended_total", "Samples appended to the heads.")?,
            out_of_order_samples: float_counter(
                "prometheus_tsdb_head_out_of_order_samples_appended_total",
                "Out-of-order samples appended to the heads.",
            )?,
            late_samples: counter(
                "pharos_storage_late_samples_total",
                "Samples that were stored although their block was already sealed.",
            )?,
            deferred_samples: counter(
                "pharos_storage_late_samples_deferred_total",
                "Late samples that their senders have to retry because the late heads were full.",
            )?,
            out_of_order: float_counter(
                "prometheus_tsdb_out_of_order_samples_total",
                "Samples rejected because they are out of order and out_of_order_time_window is 0.",
            )?,
            too_old: float_counter(
                "prometheus_tsdb_too_old_samples_total",
                "Samples refused because they are older than the out-of-order window.",
            )?,
            out_of_bounds: float_counter(
                "prometheus_tsdb_out_of_bound_samples_total",
                "Samples refused because they are too far in the future or the past.",
            )?,
            duplicates: counter(
                "pharos_storage_duplicate_samples_total",
                "Samples that the head already had with the same timestamp and value.",
            )?,
            conflicts: counter(
                "pharos_storage_conflicting_samples_total",
                "Samples refused because the head has a different value at their timestamp.",
            )?,
            over_series_limit: counter(
                "pharos_storage_series_limit_refusals_total",
                "Samples refused because their tenant is at its limit of active series.",
            )?,
            revealed_scrapes: counter(
                "pharos_storage_scrapes_revealed_total",
                "Scrapes that became visible to queries which had begun earlier, because too many were hidden.",
            )?,
            stale_references: counter(
                "prometheus_tsdb_head_series_not_found_total",
                "Samples whose series reference was stale.",
            )?,
            series_created: counter("prometheus_tsdb_head_series_created_total", "Series created in the heads.")?,
            series_removed: counter("prometheus_tsdb_head_series_removed_total", "Series removed from the heads.")?,
            series_released: counter(
                "pharos_storage_series_released_total",
                "Ended series that left the heads before their blocks were sealed.",
            )?,
            chunks_removed: counter("prometheus_tsdb_head_chunks_removed_total", "Full chunks removed.")?,
            truncations: counter("prometheus_tsdb_head_truncations_total", "Blocks dropped from the heads.")?,
            exemplars: counter("prometheus_tsdb_exemplar_exemplars_appended_total", "Exemplars appended.")?,
            exemplars_rejected: counter(
                "pharos_storage_refused_exemplars_total",
                "Exemplars refused: too long, out of order, or of an unknown series.",
            )?,
            damaged_chunks: counter(
                "pharos_storage_damaged_chunks_total",
                "Chunks that could not be read while storing an out-of-order sample.",
            )?,
            malformed_commands: counter(
                "pharos_storage_malformed_commands_total",
                "Committed commands that could not be decoded.",
            )?,
            failed_chunk_writes: counter(
                "prometheus_tsdb_head_chunks_storage_write_failures_total",
                "Failed writes of full chunks to their files.",
            )?,
            checkpoints: counter("pharos_storage_checkpoints_total", "Checkpoints written.")?,
            failed_checkpoints: counter("pharos_storage_checkpoints_failed_total", "Checkpoints that failed.")?,
            quarantined_checkpoints: counter(
                "pharos_storage_checkpoints_quarantined_total",
                "Damaged checkpoints found when a partition was opened.",
            )?,
            heads,
        })))
    }

    /// Includes a partition in the gauges until it is dropped.
    pub(super) fn watch(&self, state: &Arc<RwLock<State>>) {
        let mut heads = self.0.heads.lock();
        heads.retain(|head| head.strong_count() > 0);
        heads.push(Arc::downgrade(state));
    }

    /// Returns the number of samples appended since the process started, including out-of-order samples.
    pub fn samples_appended(&self) -> u64 {
        self.0.samples.get()
    }

    /// Returns the current number of series in all heads.
    pub fn series(&self) -> u64 {
        let heads: Vec<_> = self.0.heads.lock().iter().filter_map(Weak::upgrade).collect();
        let series = |state: &Arc<RwLock<State>>| {
            let state = state.read();
            state.tenant_heads().map(|head| head.index().len() as u64).sum::<u64>()
        };
        heads.iter().map(series).sum()
    }

    /// Counts samples that a series limit has refused before they reached a partition.
    pub fn count_over_series_limit(&self, samples: usize) {
        self.0.over_series_limit.inc_by(samples as u64);
    }

    pub(super) fn count_append(&self, response: &AppendResponse, counts: &AppendCounts) {
        let own = &self.0;
        own.samples.inc_by(counts.samples);
        own.out_of_order_samples.inc_by(counts.out_of_order_samples);
        if counts.late_samples > 0 || response.deferred > 0 {
            own.late_samples.inc_by(counts.late_samples);
            own.deferred_samples.inc_by(u64::from(response.deferred));
        }
        own.series_created.inc_by(counts.series_created);
        own.exemplars.inc_by(counts.exemplars);
        own.exemplars_rejected.inc_by(counts.exemplars_rejected);
        own.damaged_chunks.inc_by(counts.damaged_chunks);
        own.duplicates.inc_by(u64::from(response.duplicates));
        own.stale_references.inc_by(response.unknown_refs.len() as u64);

        for rejected in &response.rejected {
            match rejected.reason {
                RejectReason::OutOfOrder | RejectReason::UndecidableDelta => own.out_of_order.inc(),
                RejectReason::TooOld => own.too_old.inc(),
                RejectReason::OutOfBounds | RejectReason::TooFarAhead => own.out_of_bounds.inc(),
                RejectReason::DuplicateTimestamp => own.conflicts.inc(),
                RejectReason::SeriesLimit => own.over_series_limit.inc(),
                // These samples are tried again. The proposer counts those that it finally refuses.
                RejectReason::MemoryLimit | RejectReason::AwaitedDelta => {}
            }
        }
    }

    pub(super) fn counters(&self) -> &Counters {
        &self.0
    }
}

/// Gauges that are computed from the heads on each collection, so that they cannot drift.
#[derive(Debug)]
struct HeadGauges {
    heads: Arc<Mutex<Vec<Weak<RwLock<State>>>>>,
    series: IntGauge,
    chunks: IntGauge,
    min_time: IntGauge,
    max_time: IntGauge,
    min_time_seconds: Gauge,
    max_time_seconds: Gauge,
    exemplars: IntGauge,
    exemplars_complete_since: Gauge,
    unwritten_bytes: IntGauge,
    damaged_files: IntGauge,
    late_samples: IntGauge,
    late_bytes: IntGauge,
}

impl HeadGauges {
    fn new(heads: Arc<Mutex<Vec<Weak<RwLock<State>>>>>) -> Result<Self, prometheus::Error> {
        Ok(Self {
            heads,
            series: IntGauge::new("prometheus_tsdb_head_series", "Series in the heads.")?,
            chunks: IntGauge::new("prometheus_tsdb_head_chunks", "Chunks in the heads, open ones included.")?,
            min_time: IntGauge::new("prometheus_tsdb_head_min_time", "Oldest time in the heads, in milliseconds.")?,
            max_time: IntGauge::new("prometheus_tsdb_head_max_time", "Newest time in the heads, in milliseconds.")?,
            min_time_seconds: Gauge::new("prometheus_tsdb_head_min_time_seconds", "Oldest time in the heads.")?,
            max_time_seconds: Gauge::new("prometheus_tsdb_head_max_time_seconds", "Newest time in the heads.")?,
            exemplars: IntGauge::new(
                "prometheus_tsdb_exemplar_exemplars_in_storage",
                "Exemplars currently stored in the heads.",
            )?,
            exemplars_complete_since: Gauge::new(
                "pharos_storage_exemplars_complete_since_seconds",
                "Time before which a head at its limit has replaced exemplars with newer ones, or 0 if none is at its limit.",
            )?,
            unwritten_bytes: IntGauge::new(
                "pharos_storage_unwritten_chunk_bytes",
                "Full chunks in memory that wait to be written.",
            )?,
            damaged_files: IntGauge::new(
                "pharos_storage_damaged_chunk_files",
                "Chunk files of the heads in which a chunk could not be read.",
            )?,
            late_samples: IntGauge::new(
                "pharos_storage_late_head_samples",
                "Late samples that wait to be written to data files.",
            )?,
            late_bytes: IntGauge::new(
                "pharos_storage_late_head_bytes",
                "Memory used by the series of the late samples that wait to be written to data files.",
            )?,
        })
    }

    fn each(&self) -> [&dyn Collector; 12] {
        [
            &self.series,
            &self.chunks,
            &self.min_time,
            &self.max_time,
            &self.min_time_seconds,
            &self.max_time_seconds,
            &self.exemplars,
            &self.exemplars_complete_since,
            &self.unwritten_bytes,
            &self.damaged_files,
            &self.late_samples,
            &self.late_bytes,
        ]
    }

    fn refresh(&self) {
        let mut series = 0;
        let mut chunks = 0;
        let mut exemplars = 0;
        let mut unwritten = 0;
        let mut damaged = 0;
        let mut late_samples = 0;
        let mut late_bytes = 0;
        let mut min_ts = None::<i64>;
        let mut max_ts = None::<i64>;
        let mut exemplars_since_ms = None;

        let heads: Vec<_> = self.heads.lock().iter().filter_map(Weak::upgrade).collect();
        for state in heads {
            let state = state.read();
            unwritten += state.files.tail_bytes();
            damaged += state.files.list().damaged();
            for late in state.late.values().flat_map(LateHeads::in_use) {
                late_samples += late.samples;
                late_bytes += state.heads[late.number as usize].charged_bytes();
            }

            for head in state.tenant_heads() {
                let extent = head.extent(&state.files);
                series += extent.series;
                chunks += extent.chunks;
                exemplars += head.exemplars().len();
                exemplars_since_ms = exemplars_since_ms.max(head.exemplars().complete_since_ms());
                min_ts = min_ts.into_iter().chain(extent.min_ts).min();
                max_ts = max_ts.max(extent.max_ts);
            }
        }

        self.series.set(series as i64);
        self.chunks.set(chunks as i64);
        self.exemplars.set(exemplars as i64);
        self.exemplars_complete_since.set(exemplars_since_ms.unwrap_or(0) as f64 / 1e3);
        self.unwritten_bytes.set(unwritten as i64);
        self.damaged_files.set(damaged as i64);
        self.late_samples.set(late_samples as i64);
        self.late_bytes.set(late_bytes as i64);

        let min_ts = min_ts.unwrap_or(0);
        let max_ts = max_ts.unwrap_or(0);
        self.min_time.set(min_ts);
        self.max_time.set(max_ts);
        self.min_time_seconds.set(min_ts as f64 / 1e3);
        self.max_time_seconds.set(max_ts as f64 / 1e3);
    }
}

impl Collector for HeadGauges {
    fn desc(&self) -> Vec<&Desc> {
        self.each().into_iter().flat_map(Collector::desc).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        self.refresh();
        self.each().into_iter().flat_map(Collector::collect).collect()
    }
}
