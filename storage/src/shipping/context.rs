//! The settings, limits and metrics that the shippers of one node share.

use std::sync::Arc;
use std::time::Duration;

use pharos_model::{Clock, metrics};
use prometheus::{IntCounter, IntCounterVec, IntGauge, Registry};
use tokio::sync::Semaphore;

use super::names::ObjectKind;
use crate::partition::RecordingBudget;

/// Number of bases that are uploaded at once. Each holds a checkpoint of its partition in memory.
const BASES_AT_ONCE: usize = 1;

/// The state that all shippers of a node share.
#[derive(Debug)]
pub struct ShippingContext {
    /// The longest time that a command waits to be shipped, or `None` if shipping is off.
    pub(super) interval: Option<Duration>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) budget: Arc<RecordingBudget>,
    pub(super) bases: Semaphore,
    pub(super) metrics: ShippingMetrics,
}

#[derive(Debug)]
pub(super) struct ShippingMetrics {
    age_seconds: IntGauge,
    interval_seconds: IntGauge,
    buffer_bytes: IntGauge,
    objects: IntCounterVec,
    bytes: IntCounterVec,
    pub(super) failures: IntCounter,
    pub(super) overflows: IntCounter,
}

impl ShippingContext {
    /// Creates the context and registers its metrics. Fails only if they are already registered.
    ///
    /// `buffer_bytes_max` is the memory for commands that wait to be shipped, over all partitions. A partition that
    /// finds it full drops its commands and ships a new base instead.
    pub fn new(
        interval: Option<Duration>,
        buffer_bytes_max: usize,
        clock: Arc<dyn Clock>,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        Ok(Self {
            interval,
            clock,
            budget: Arc::new(RecordingBudget::new(buffer_bytes_max)),
            bases: Semaphore::new(BASES_AT_ONCE),
            metrics: ShippingMetrics::register(registry)?,
        })
    }

    /// Returns the configured interval, or `None` if shipping is off.
    pub fn interval(&self) -> Option<Duration> {
        self.interval
    }

    /// Updates the gauges with the interval in effect and the greatest age among the partitions that this node leads.
    pub fn observe(&self, interval: Option<Duration>, unshipped_age: Duration) {
        self.metrics.interval_seconds.set(interval.map_or(0, |interval| interval.as_secs_f64().ceil() as i64));
        self.metrics.age_seconds.set(unshipped_age.as_secs() as i64);
        self.metrics.buffer_bytes.set(self.budget.used_bytes() as i64);
    }

    /// Returns the monotonic time in milliseconds. It is signed, because samples may be older than the process.
    pub(super) fn monotonic_ms(&self) -> i64 {
        self.clock.monotonic().as_millis() as i64
    }
}

impl ShippingMetrics {
    fn register(registry: &Registry) -> prometheus::Result<Self> {
        let gauge = |name, help| metrics::gauge(registry, name, help);
        let counter = |name, help| metrics::counter(registry, name, help);
        let by_kind = |name, help| -> prometheus::Result<IntCounterVec> {
            let counters = metrics::counters(registry, name, help, &["kind"])?;
            ObjectKind::ALL.iter().for_each(|kind| counters.with_label_values(&[kind.as_str()]).reset());
            Ok(counters)
        };

        Ok(Self {
            age_seconds: gauge(
                "pharos_storage_unshipped_age_seconds",
                "Age of the oldest sample that is not in the object store, among the partitions that this node leads.",
            )?,
            interval_seconds: gauge(
                "pharos_storage_shipping_interval_seconds",
                "Interval at which the WAL is shipped to the object store, or 0 if it is not shipped.",
            )?,
            buffer_bytes: gauge(
                "pharos_storage_shipping_buffer_bytes",
                "Memory used by WAL records that wait to be shipped.",
            )?,
            objects: by_kind("pharos_storage_shipped_objects_total", "Objects written by WAL shipping.")?,
            bytes: by_kind("pharos_storage_shipped_bytes_total", "Bytes written by WAL shipping.")?,
            failures: counter("pharos_storage_shipping_failures_total", "Failed attempts to ship the WAL.")?,
            overflows: counter(
                "pharos_storage_shipping_overflows_total",
                "Times that a partition had to be shipped in full because the shipping buffer was full.",
            )?,
        })
    }

    pub(super) fn count(&self, kind: ObjectKind, bytes: usize) {
        self.objects.with_label_values(&[kind.as_str()]).inc();
        self.bytes.with_label_values(&[kind.as_str()]).inc_by(bytes as u64);
    }
}
