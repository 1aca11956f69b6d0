//! Stores the reads of this node as series of their tenants (`docs/format/usage.md`).
//!
//! Invariant: only a tenant with other active series is written to. A read therefore never creates a tenant, and never
//! advances the newest sample of an idle one, from which its retention counts.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use pharos_append::{FreshSample, RejectReason, SampleBatch, Sink};
use pharos_model::labels::{METRIC_NAME, USAGE_METRIC};
use pharos_model::supervisor::Need;
use pharos_model::{LabelSet, Matcher, ReadScope, Sample, TenantId, TimeRange, TimestampMs, metrics};
use pharos_query::engine::Reader;
use pharos_replica::tasks::Tasks;
use prometheus::{IntCounter, IntGauge, Registry};
use tokio::time::{sleep, timeout};
use tracing::warn;

use super::Reads;
use super::heartbeats::{FIRST, LAST, LOST, NODE_LABEL};
use super::index::Index;
use super::pending::{Pending, Target, TenantReads};
use super::series_bound::{WINDOW_MS, remove_excess, series_max};

/// The number of tenants whose reads are stored at once.
const CONCURRENT_TENANTS: usize = 4;
/// The second write comes early, because a tenant may have no active series at the start.
const FIRST_PAUSE_MAX: Duration = Duration::from_secs(60);
/// How long a shutdown waits for the last reads to be stored.
const FINISH_MAX: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct Recorder {
    pending: Mutex<Pending>,
    /// The time of this process's newest heartbeat in each tenant.
    heartbeats_ms: Mutex<BTreeMap<TenantId, TimestampMs>>,
    /// Whether the last heartbeat has been sent. A write holds the lock, because overlapping writes could both be marked
    /// as the first, or end after the last, and either would look like a crash.
    is_finished: tokio::sync::Mutex<bool>,
    waiting_bytes: IntGauge,
    lost: IntCounter,
}

impl Recorder {
    pub(super) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let waiting_bytes = metrics::gauge(
            registry,
            "pharos_usage_waiting_bytes",
            "Size of the reads that wait to be stored for the usage report.",
        )?;
        let lost = metrics::counter(
            registry,
            "pharos_usage_lost_reads_total",
            "Reads that the usage report lacks, because they were too long, or too many different ones were waiting or stored.",
        )?;
        Ok(Self {
            pending: Mutex::default(),
            heartbeats_ms: Mutex::default(),
            is_finished: false.into(),
            waiting_bytes,
            lost,
        })
    }

    pub(super) fn record(&self, scope: &ReadScope, reader: Reader, selectors: &[&[Matcher]], now_ms: TimestampMs) {
        for (part, requested) in scope.tenants().iter().flat_map(|part| selectors.iter().map(move |it| (part, it))) {
            if super::is_browsing(reader, requested) {
                continue;
            }
            let Some(stored) = scope.borrowed_matchers(part, requested) else { continue };
            let tenant = &part.tenant;
            let targets = Target::of(&stored);
            let mut pending = self.pending.lock();
            for target in targets {
                if !pending.add(tenant, target, reader, now_ms) {
                    self.lost.inc();
                }
            }
            self.waiting_bytes.set(pending.bytes as i64);
        }
    }

    /// Stores the reads and a heartbeat with these bits in each tenant. After an error, they wait for the next time.
    async fn store(&self, reads: &Reads, bits: u8) {
        let mut is_finished = self.is_finished.lock().await;
        if *is_finished {
            return;
        }
        *is_finished = bits == LAST;

        let usage = reads.node.usage().collect(None).await;
        if usage.has_all_series {
            let exists = |tenant: &TenantId| usage.tenants.contains_key(tenant.as_str());
            self.pending.lock().retain_tenants(exists);
            self.heartbeats_ms.lock().retain(|tenant, _| exists(tenant));
        }

        let tenants: Vec<TenantId> = usage.tenants.keys().filter_map(|name| TenantId::new(name).ok()).collect();
        let mut errors = Vec::<String>::new();
        for some in tenants.chunks(CONCURRENT_TENANTS) {
            let mut stores = Vec::new();
            for tenant in some {
                stores.push(self.store_tenant(reads, tenant, bits));
            }
            let results = join_all(stores).await;
            errors.extend(results.into_iter().filter_map(Result::err));
        }

        if let Some(err) = errors.first() {
            warn!(tenants = errors.len(), %err, "cannot store all reads for the usage report");
        }
        self.waiting_bytes.set(self.pending.lock().bytes as i64);
    }

    async fn store_tenant(&self, reads: &Reads, tenant: &TenantId, mut bits: u8) -> Result<(), String> {
        let names =
            Index::of_active_series(reads, tenant).names(Vec::new()).await.map_err(|error| error.to_string())?;
        if names.iter().all(|name| name == USAGE_METRIC) || reads.node.meta().deletions().is_deleting(tenant.as_str()) {
            return Ok(());
        }

        let range = TimeRange::new(reads.node.clock().now_ms() - WINDOW_MS, TimestampMs::MAX);
        let existing = Index { reads, tenant, range }.series(vec![Matcher::equal(METRIC_NAME, USAGE_METRIC)]);
        let existing = existing.await.map_err(|error| error.to_string())?;

        let now_ms = reads.node.clock().now_ms();
        let previous_ms = self.heartbeats_ms.lock().get(tenant).copied();
        let (waiting, node_lost_ms) = {
            let pending = self.pending.lock();
            (pending.of(tenant), pending.lost_ms)
        };
        let mut fresh = samples(&waiting, now_ms);
        let excess =
            remove_excess(&mut fresh, &existing, series_max(reads.node.router().partition_series_limit(tenant)));

        if previous_ms.is_none() {
            bits |= FIRST;
        }
        if excess > 0 || waiting.lost_ms.is_some() || (node_lost_ms.is_some() && node_lost_ms >= previous_ms) {
            bits |= LOST;
        }
        // The heartbeat comes first, so that it is the last series that a limit refuses.
        fresh.insert(0, heartbeat(&reads.node.id().to_string(), bits, now_ms));

        // The nodes write the same series, each by its own clock.
        let batch = SampleBatch { tenant: tenant.clone(), fresh, may_be_any_age: true, ..SampleBatch::default() };
        let outcome = reads.node.router().append(Arc::new(batch)).await.map_err(|error| error.to_string())?;
        self.heartbeats_ms.lock().insert(tenant.clone(), now_ms);

        // A duplicate means that another node has stored the same read.
        let refused: Vec<_> =
            outcome.rejected.iter().filter(|(_, reason)| *reason != RejectReason::DuplicateTimestamp).collect();
        self.lost.inc_by((excess + refused.len()) as u64);

        // Refused reads are given up, because their retries would make every later period incomplete.
        let mut pending = self.pending.lock();
        pending.remove(tenant, &waiting);
        let Some((_, reason)) = refused.first() else { return Ok(()) };
        pending.note_loss(tenant, now_ms);
        Err(format!("tenant {tenant}: {reason}"))
    }
}

fn heartbeat(node: &str, bits: u8, ts: TimestampMs) -> FreshSample {
    let labels = LabelSet::from_pairs([(METRIC_NAME, USAGE_METRIC), (NODE_LABEL, node)]);
    FreshSample { labels, sample: Sample { ts, value: f64::from(bits) } }
}

fn samples(reads: &TenantReads, ts: TimestampMs) -> Vec<FreshSample> {
    let mut samples = Vec::new();
    for ((target, reader), last_ms) in &reads.last_ms {
        let labels = LabelSet::from_pairs([(METRIC_NAME, USAGE_METRIC), ("reader", reader.as_str()), target.label()]);
        samples.push(FreshSample { labels, sample: Sample { ts, value: *last_ms as f64 / 1000.0 } });
    }
    samples
}

impl Reads {
    pub fn start_recording(self: &Arc<Self>, tasks: &Tasks) {
        if self.recorder.is_none() {
            return;
        }
        tasks.spawn("usage recorder", Need::Optional, Arc::clone(self), |reads: Arc<Self>| async move {
            let mut pause = reads.interval.min(FIRST_PAUSE_MAX);
            while let Some(recorder) = &reads.recorder {
                // Without a heartbeat at the start, a crash after a clean shutdown would go unnoticed.
                Box::pin(recorder.store(&reads, 0)).await;
                sleep(pause).await;
                pause = reads.interval;
            }
        });
    }

    /// Stores the reads since the last time. Call it once the node takes no further requests.
    pub async fn finish_recording(&self) {
        let Some(recorder) = &self.recorder else { return };
        // Just after all clocks were set back, no series would seem active, and there is no later attempt.
        if let Some(member) = &self.node.member {
            member.confirm_time().await;
        }
        if timeout(FINISH_MAX, Box::pin(recorder.store(self, LAST))).await.is_err() {
            warn!("shutting down before the newest reads were stored for the usage report");
        }
    }
}
