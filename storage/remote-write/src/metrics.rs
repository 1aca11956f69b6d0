//! The `prometheus_remote_storage_*` metrics. They have the same names as in Prometheus, because dashboards and alerts
//! depend on them.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::TimestampMs;
use prometheus::core::Collector;
use prometheus::{
    DEFAULT_BUCKETS, Gauge, GaugeVec, Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge,
    IntGaugeVec, Opts, Registry,
};

use crate::batch::Counts;

const LABELS: [&str; 2] = ["remote_name", "url"];
const LABELS_WITH_REASON: [&str; 3] = ["remote_name", "url", "reason"];

/// The reason why samples were not sent. The label values match those of Prometheus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropReason {
    TooOld,
    /// The series was dropped by `write_relabel_configs`.
    DroppedSeries,
    /// Version 1.0 does not support custom buckets.
    CustomBuckets,
    /// This reason and the next two are violations of the destination's `mode`.
    ClassicHistogram,
    MissingType,
    MissingStart,
    /// An exemplar that can be sent only with a sample has none.
    DetachedExemplar,
    /// Too many exemplars were waiting. Prometheus lacks this reason.
    QueueFull,
}

impl DropReason {
    pub(crate) const ALL: [Self; 8] = [
        Self::TooOld,
        Self::DroppedSeries,
        Self::CustomBuckets,
        Self::ClassicHistogram,
        Self::MissingType,
        Self::MissingStart,
        Self::DetachedExemplar,
        Self::QueueFull,
    ];

    fn as_str(self) -> &'static str {
        match self {
            Self::TooOld => "too_old",
            Self::DroppedSeries => "dropped_series",
            Self::CustomBuckets => "nhcb_in_rw1_not_supported",
            Self::ClassicHistogram => "classic_histogram_not_allowed",
            Self::MissingType => "missing_metadata_type",
            Self::MissingStart => "missing_start_timestamp",
            Self::DetachedExemplar => "detached_exemplar_not_allowed",
            Self::QueueFull => "queue_full",
        }
    }
}

/// One value each for float samples, histograms and exemplars.
#[derive(Clone, Debug)]
struct PerKind<T> {
    floats: T,
    histograms: T,
    exemplars: T,
}

/// The metrics of all destinations.
#[derive(Clone, Debug)]
pub struct Metrics(Arc<All>);

#[derive(Debug)]
struct All {
    sent: PerKind<IntCounterVec>,
    failed: PerKind<IntCounterVec>,
    retried: PerKind<IntCounterVec>,
    dropped: PerKind<IntCounterVec>,
    pending: PerKind<IntGaugeVec>,
    metadata_sent: IntCounterVec,
    metadata_failed: IntCounterVec,
    metadata_retried: IntCounterVec,
    bytes: IntCounterVec,
    metadata_bytes: IntCounterVec,
    enqueue_retries: IntCounterVec,
    duration: HistogramVec,
    highest: GaugeVec,
    highest_sent: GaugeVec,
    shards: IntGaugeVec,
    shards_min: IntGaugeVec,
    shards_max: IntGaugeVec,
    shards_desired: GaugeVec,
    shard_capacity: IntGaugeVec,
    samples_per_send_max: IntGaugeVec,
    repeated_ranges: IntCounterVec,
    /// The reference count of each destination's metrics. A replaced task may exit after its successor has started.
    in_use: Mutex<HashMap<[String; 2], usize>>,
    /// The highest timestamp across all destinations, which older dashboards compare against.
    highest_of_all: Gauge,
}

/// The metrics of one destination. They are removed when the destination is.
#[derive(Debug)]
pub(crate) struct DestinationMetrics {
    all: Metrics,
    labels: [String; 2],
    sent: PerKind<IntCounter>,
    failed: PerKind<IntCounter>,
    retried: PerKind<IntCounter>,
    dropped: [PerKind<IntCounter>; DropReason::ALL.len()],
    pending: PerKind<IntGauge>,
    pub metadata_sent: IntCounter,
    pub metadata_failed: IntCounter,
    pub metadata_retried: IntCounter,
    pub bytes: IntCounter,
    pub metadata_bytes: IntCounter,
    /// The number of times that reading had to wait for a shard.
    pub enqueue_retries: IntCounter,
    pub duration: Histogram,
    highest: Gauge,
    highest_sent: Gauge,
    pub shards: IntGauge,
    pub shards_min: IntGauge,
    pub shards_max: IntGauge,
    pub shards_desired: Gauge,
    pub shard_capacity: IntGauge,
    pub samples_per_send_max: IntGauge,
    /// The number of times that a time range was resent for all series, because too many series had late-arriving
    /// samples to track them individually.
    pub repeated_ranges: IntCounter,
}

impl Metrics {
    pub fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let make = Make { registry };
        let per_kind = |floats, histograms, exemplars, labels: &[&str]| -> Result<_, prometheus::Error> {
            let [floats, histograms, exemplars] =
                [floats, histograms, exemplars].map(|(name, help)| make.counter(name, help, labels));
            Ok(PerKind { floats: floats?, histograms: histograms?, exemplars: exemplars? })
        };

        Ok(Self(Arc::new(All {
            sent: per_kind(
                ("prometheus_remote_storage_samples_total", "Total number of samples sent to remote storage, including retries."),
                ("prometheus_remote_storage_histograms_total", "Total number of histograms sent to remote storage."),
                ("prometheus_remote_storage_exemplars_total", "Total number of exemplars sent to remote storage."),
                &LABELS,
            )?,
            failed: per_kind(
                ("prometheus_remote_storage_samples_failed_total", "Total number of samples that remote storage permanently rejected."),
                ("prometheus_remote_storage_histograms_failed_total", "Total number of histograms that remote storage permanently rejected."),
                ("prometheus_remote_storage_exemplars_failed_total", "Total number of exemplars that remote storage rejected, or that were dropped because their request was split."),
                &LABELS,
            )?,
            retried: per_kind(
                ("prometheus_remote_storage_samples_retried_total", "Total number of samples which were sent again because a request failed."),
                ("prometheus_remote_storage_histograms_retried_total", "Total number of histograms which were sent again because a request failed."),
                ("prometheus_remote_storage_exemplars_retried_total", "Total number of exemplars which were sent again because a request failed."),
                &LABELS,
            )?,
            dropped: per_kind(
                ("prometheus_remote_storage_samples_dropped_total", "Total number of samples which were not sent: dropped by relabelling, or too old."),
                ("prometheus_remote_storage_histograms_dropped_total", "Total number of histograms which were not sent: dropped by relabelling, too old, or not supported by the protocol version."),
                ("prometheus_remote_storage_exemplars_dropped_total", "Total number of exemplars which were not sent, by reason."),
                &LABELS_WITH_REASON,
            )?,
            pending: PerKind {
                floats: make.int_gauge("prometheus_remote_storage_samples_pending", "Number of samples that wait in shards to be sent.")?,
                histograms: make.int_gauge("prometheus_remote_storage_histograms_pending", "Number of histograms that wait in shards to be sent.")?,
                exemplars: make.int_gauge("prometheus_remote_storage_exemplars_pending", "Number of exemplars that wait in shards to be sent.")?,
            },
            metadata_sent: make.counter(
                "prometheus_remote_storage_metadata_total",
                "Total number of metadata entries sent by version 1.0.",
                &LABELS,
            )?,
            metadata_failed: make.counter(
                "prometheus_remote_storage_metadata_failed_total",
                "Total number of metadata entries which could not be sent.",
                &LABELS,
            )?,
            metadata_retried: make.counter(
                "prometheus_remote_storage_metadata_retried_total",
                "Total number of metadata entries which were sent again because a request failed.",
                &LABELS,
            )?,
            bytes: make.counter(
                "prometheus_remote_storage_bytes_total",
                "Total number of compressed bytes sent with samples.",
                &LABELS,
            )?,
            metadata_bytes: make.counter(
                "prometheus_remote_storage_metadata_bytes_total",
                "Total number of compressed bytes sent with metadata.",
                &LABELS,
            )?,
            enqueue_retries: make.counter(
                "prometheus_remote_storage_enqueue_retries_total",
                "Total number of times that reading had to wait because a shard was full.",
                &LABELS,
            )?,
            duration: make.histogram("prometheus_remote_storage_sent_batch_duration_seconds", "Duration of requests to remote storage.")?,
            highest: make.gauge(
                "prometheus_remote_storage_queue_highest_timestamp_seconds",
                "Highest timestamp of a sample that is to be sent, in seconds since the epoch.",
            )?,
            highest_sent: make.gauge(
                "prometheus_remote_storage_queue_highest_sent_timestamp_seconds",
                "Timestamp up to which all samples have been sent, in seconds since the epoch.",
            )?,
            shards: make.int_gauge("prometheus_remote_storage_shards", "Number of shards that send concurrently.")?,
            shards_min: make.int_gauge("prometheus_remote_storage_shards_min", "Minimum number of shards.")?,
            shards_max: make.int_gauge("prometheus_remote_storage_shards_max", "Maximum number of shards.")?,
            shards_desired: make.gauge("prometheus_remote_storage_shards_desired", "Number of shards needed for the current load, before min_shards and max_shards apply.")?,
            shard_capacity: make.int_gauge("prometheus_remote_storage_shard_capacity", "Maximum number of samples queued for one shard.")?,
            samples_per_send_max: make.int_gauge("prometheus_remote_storage_max_samples_per_send", "Maximum number of samples in one request.")?,
            repeated_ranges: make.counter(
                "pharos_remote_storage_repeated_ranges_total",
                "Total number of rounds that resent a whole time range because too many series had late samples to track them individually.",
                &LABELS,
            )?,
            in_use: Mutex::default(),
            highest_of_all: make.register(Gauge::new(
                "prometheus_remote_storage_highest_timestamp_in_seconds",
                "Highest timestamp of a sample that is to be sent to any remote storage, in seconds since the epoch.",
            )?)?,
        })))
    }

    pub(crate) fn of(&self, remote_name: &str, url: &str) -> DestinationMetrics {
        let all = &self.0;
        let labels = [remote_name, url];
        let mut in_use = all.in_use.lock();
        *in_use.entry(labels.map(str::to_owned)).or_default() += 1;

        let counters = |kinds: &PerKind<IntCounterVec>| PerKind {
            floats: kinds.floats.with_label_values(&labels),
            histograms: kinds.histograms.with_label_values(&labels),
            exemplars: kinds.exemplars.with_label_values(&labels),
        };
        let dropped = |reason: DropReason| PerKind {
            floats: all.dropped.floats.with_label_values(&[remote_name, url, reason.as_str()]),
            histograms: all.dropped.histograms.with_label_values(&[remote_name, url, reason.as_str()]),
            exemplars: all.dropped.exemplars.with_label_values(&[remote_name, url, reason.as_str()]),
        };

        DestinationMetrics {
            all: self.clone(),
            labels: labels.map(str::to_owned),
            sent: counters(&all.sent),
            failed: counters(&all.failed),
            retried: counters(&all.retried),
            dropped: DropReason::ALL.map(dropped),
            pending: PerKind {
                floats: all.pending.floats.with_label_values(&labels),
                histograms: all.pending.histograms.with_label_values(&labels),
                exemplars: all.pending.exemplars.with_label_values(&labels),
            },
            metadata_sent: all.metadata_sent.with_label_values(&labels),
            metadata_failed: all.metadata_failed.with_label_values(&labels),
            metadata_retried: all.metadata_retried.with_label_values(&labels),
            bytes: all.bytes.with_label_values(&labels),
            metadata_bytes: all.metadata_bytes.with_label_values(&labels),
            enqueue_retries: all.enqueue_retries.with_label_values(&labels),
            duration: all.duration.with_label_values(&labels),
            highest: all.highest.with_label_values(&labels),
            highest_sent: all.highest_sent.with_label_values(&labels),
            shards: all.shards.with_label_values(&labels),
            shards_min: all.shards_min.with_label_values(&labels),
            shards_max: all.shards_max.with_label_values(&labels),
            shards_desired: all.shards_desired.with_label_values(&labels),
            shard_capacity: all.shard_capacity.with_label_values(&labels),
            samples_per_send_max: all.samples_per_send_max.with_label_values(&labels),
            repeated_ranges: all.repeated_ranges.with_label_values(&labels),
        }
    }
}

impl DestinationMetrics {
    pub(crate) fn count_sent(&self, counts: Counts) {
        self.sent.add(counts);
    }

    pub(crate) fn count_failed(&self, counts: Counts) {
        self.failed.add(counts);
    }

    pub(crate) fn count_retried(&self, counts: Counts) {
        self.retried.add(counts);
    }

    pub(crate) fn count_dropped(&self, reason: DropReason, counts: Counts) {
        self.dropped[reason as usize].add(counts);
    }

    /// Adds `counts` to the pending gauges if `sign` is 1, or subtracts them if it is -1.
    pub(crate) fn change_pending(&self, counts: Counts, sign: i64) {
        self.pending.floats.add(sign * counts.floats as i64);
        self.pending.histograms.add(sign * counts.histograms as i64);
        self.pending.exemplars.add(sign * counts.exemplars as i64);
    }

    pub(crate) fn clear_pending(&self) {
        self.pending.floats.set(0);
        self.pending.histograms.set(0);
        self.pending.exemplars.set(0);
    }

    pub(crate) fn set_highest(&self, ts: TimestampMs) {
        self.highest.set(ts as f64 / 1000.0);
        self.all.0.highest_of_all.set(ts as f64 / 1000.0);
    }

    /// Records that there is no backlog.
    pub(crate) fn set_all_sent(&self) {
        self.highest_sent.set(self.highest.get());
    }

    pub(crate) fn set_highest_sent(&self, ts: TimestampMs) {
        self.highest_sent.set(ts as f64 / 1000.0);
    }
}

impl PerKind<IntCounter> {
    fn add(&self, counts: Counts) {
        self.floats.inc_by(counts.floats as u64);
        self.histograms.inc_by(counts.histograms as u64);
        self.exemplars.inc_by(counts.exemplars as u64);
    }
}

impl Drop for DestinationMetrics {
    fn drop(&mut self) {
        let all = &self.all.0;
        let mut in_use = all.in_use.lock();
        let others = in_use.get_mut(&self.labels).map(|count| {
            *count -= 1;
            *count
        });
        if others != Some(0) {
            return;
        }
        in_use.remove(&self.labels);

        let labels: Vec<&str> = self.labels.iter().map(String::as_str).collect();
        let counters = [&all.sent, &all.failed, &all.retried];
        let counters = counters.into_iter().flat_map(|kinds| [&kinds.floats, &kinds.histograms, &kinds.exemplars]);
        let others = [
            &all.metadata_sent,
            &all.metadata_failed,
            &all.metadata_retried,
            &all.bytes,
            &all.metadata_bytes,
            &all.enqueue_retries,
            &all.repeated_ranges,
        ];
        counters.chain(others).for_each(|vec| drop(vec.remove_label_values(&labels)));

        for reason in DropReason::ALL {
            let labels = [labels[0], labels[1], reason.as_str()];
            let _ = all.dropped.floats.remove_label_values(&labels);
            let _ = all.dropped.histograms.remove_label_values(&labels);
            let _ = all.dropped.exemplars.remove_label_values(&labels);
        }

        let gauges = [
            &all.pending.floats,
            &all.pending.histograms,
            &all.pending.exemplars,
            &all.shards,
            &all.shards_min,
            &all.shards_max,
            &all.shard_capacity,
            &all.samples_per_send_max,
        ];
        gauges.into_iter().for_each(|vec| drop(vec.remove_label_values(&labels)));
        [&all.highest, &all.highest_sent, &all.shards_desired]
            .into_iter()
            .for_each(|vec| drop(vec.remove_label_values(&labels)));
        let _ = all.duration.remove_label_values(&labels);
    }
}

struct Make<'a> {
    registry: &'a Registry,
}

impl Make<'_> {
    fn register<C: Collector + Clone + 'static>(&self, metric: C) -> Result<C, prometheus::Error> {
        pharos_model::metrics::register(self.registry, metric)
    }

    fn counter(&self, name: &str, help: &str, labels: &[&str]) -> Result<IntCounterVec, prometheus::Error> {
        self.register(IntCounterVec::new(Opts::new(name, help), labels)?)
    }

    fn int_gauge(&self, name: &str, help: &str) -> Result<IntGaugeVec, prometheus::Error> {
        self.register(IntGaugeVec::new(Opts::new(name, help), &LABELS)?)
    }

    fn gauge(&self, name: &str, help: &str) -> Result<GaugeVec, prometheus::Error> {
        self.register(GaugeVec::new(Opts::new(name, help), &LABELS)?)
    }

    fn histogram(&self, name: &str, help: &str) -> Result<HistogramVec, prometheus::Error> {
        let buckets = [&DEFAULT_BUCKETS[..], &[25.0, 60.0, 120.0, 300.0]].concat();
        self.register(HistogramVec::new(HistogramOpts::from(Opts::new(name, help)).buckets(buckets), &LABELS)?)
    }
}
