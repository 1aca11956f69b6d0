//! Appends one scrape to the store: its samples, the target's report series, and staleness markers for the series that
//! disappeared. The store returns handles for new series and reports the handles that it no longer accepts. Both are
//! handled here, within the same scrape.
//!
//! `whole` stores a scrape as one unit. If the store cannot do that, as in an emergency evaluation, the markers follow
//! the samples in a batch of their own. They come last because they need the handles of all currently exposed series.
//! Markers are never stored out of order, because a series may have continued in another target's scrape.

mod dropped_samples;
mod whole;

use std::sync::Arc;
use std::time::Duration;

use pharos_append::{AppendError, AppendOutcome, KnownSample, SampleBatch, SamplePosition, SeriesHandle, Sink};
use pharos_model::sample::stale_nan;
use pharos_model::{TenantId, TimestampMs};
use tokio::time::Instant;

use dropped_samples::DroppedSamples;
pub(super) use dropped_samples::DuplicateScraper;

use super::metrics::ScrapeMetrics;
use super::parse_body::{Body, ParsedBody, SampleRules};
use super::report::{TargetSeries, Values};
use super::series_lists::{ListKey, ListLog, ListTracker};
use super::target::Target;
use crate::exposition::cache::{LineCache, Slot};

/// Minimum delay before an append is retried.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(100);
/// Maximum time that a scrape waits to share its commit with others. A commit costs the same wake-ups and one sync for
/// one scrape as for a hundred. In return, queries see the scrape this much later, and a crash can lose this much more
/// unacknowledged data.
const LINGER_MAX: Duration = Duration::from_secs(1);

/// Tracks the series of one target and appends its scrapes to the store.
#[derive(Debug)]
pub(super) struct Appender {
    pub(super) sink: Arc<dyn Sink>,
    pub(super) tenant: TenantId,
    pub(super) metrics: ScrapeMetrics,
    pub(super) cache: LineCache,
    pub(super) report: TargetSeries,
    /// Series that get a staleness marker with the next stored scrape, unless it exposes them again. These are the
    /// series produced under replaced rules, those of the previous owner, and those whose markers could not be appended.
    pub(super) ending: Vec<SeriesHandle>,
    pub(super) rival: DuplicateScraper,
    pub(super) list: ListTracker,
    /// Whether the series may have changed since they were passed to `list`.
    pub(super) has_changed: bool,
}

/// The result of one scrape. If the scrape failed, `body` is `None` and `reading` holds no samples.
pub(super) struct Scrape<'a> {
    pub(super) target: &'a Target,
    pub(super) pool: &'a str,
    pub(super) reading: ParsedBody,
    pub(super) body: Option<(SampleRules<'a>, Body<'a>)>,
    pub(super) report: Values,
    pub(super) with_extra: bool,
    pub(super) at: TimestampMs,
    /// The deadline for retrying a batch that the store cannot accept yet.
    pub(super) deadline: Instant,
}

impl Appender {
    /// Stores a scrape. If the store accepts nothing before the deadline, the next scrape is compared with the last one
    /// that was stored.
    pub(super) async fn append(&mut self, scrape: Scrape<'_>, log: Option<&dyn ListLog>) -> Result<(), AppendError> {
        let Scrape { target, pool, at, deadline, .. } = scrape;
        if scrape.body.is_none() {
            self.cache.abort();
        }
        self.store(scrape, log).await.inspect_err(|_| self.abandon())?;
        self.has_changed |= self.cache.commit();

        let Some(log) = log else { return self.mark_disappeared_stale(at, deadline).await };
        let former = self.list.follow(ListKey::new(pool, target));
        // The list is read after the append, by which a new leader has applied all records of the previous one.
        self.ending.extend(self.list.inherit(log, target));

        let marked = self.mark_disappeared_stale(at, deadline).await;
        if std::mem::take(&mut self.has_changed) {
            self.list.set_series(self.unmarked_series());
        }

        self.list.save(log, target).await;
        if let Some(former) = former {
            former.remove(log, target).await;
        }
        marked
    }

    /// Stores the samples of a scrape, and leaves the series in `ending` that still need a marker.
    async fn store(&mut self, mut scrape: Scrape<'_>, log: Option<&dyn ListLog>) -> Result<(), AppendError> {
        if self.sink.stores_whole_scrapes() && self.append_whole(&mut scrape, log).await? {
            return Ok(());
        }
        self.append_samples(scrape).await?;
        self.ending.append(&mut self.cache.disappeared());
        Ok(())
    }

    /// Forgets a scrape that the store has not acknowledged. It may have been stored, so its new series need markers.
    fn abandon(&mut self) {
        self.ending.append(&mut self.cache.appeared());
        self.ending.sort_unstable_by_key(|handle| handle.0);
        self.ending.dedup();
        self.cache.abort();
    }

    async fn append_samples(&mut self, scrape: Scrape<'_>) -> Result<(), AppendError> {
        let Scrape { target, pool, reading, body, report, with_extra, at, deadline } = scrape;
        let lines = reading.known.len();
        let mut refusals = DroppedSamples::of(&reading);

        let mut batch = SampleBatch {
            tenant: self.tenant.clone(),
            known: reading.known,
            fresh: reading.fresh,
            exemplars: reading.exemplars,
            histograms: reading.histograms,
            start_timestamps: reading.start_timestamps,
            ..SampleBatch::default()
        };
        let placed = self.report.push(&mut batch, at, &report, with_extra);

        let outcome = self.send(batch, deadline).await?;
        self.take_handles(&reading.fresh_slots, &outcome.handles);
        refusals.add(&outcome, |position| match position {
            SamplePosition::Known(at) => at < lines,
            SamplePosition::Fresh(at) => at < reading.fresh_slots.len(),
        });

        let stale_lines = outcome.unknown_handles.iter().filter(|position| **position < lines);
        stale_lines.clone().for_each(|position| self.cache.forget(reading.slots[*position]));
        let report_is_stale = self.report.take_handles(placed, &outcome.handles, &outcome.unknown_handles);
        let again = RetryBatch {
            body: if stale_lines.count() > 0 { body } else { None },
            report: report_is_stale.then_some((report, with_extra)),
        };
        let sent = self.send_again(again, at, deadline, &mut refusals).await;

        let is_new_rivals = self.rival.is_new(refusals.has_rival, target.interval);
        refusals.log(&self.metrics, pool, target, is_new_rivals);
        sent
    }

    fn take_handles(&mut self, slots: &[Slot], handles: &[Option<SeriesHandle>]) {
        self.has_changed |= !handles.is_empty();
        for (slot, handle) in slots.iter().zip(handles) {
            if let Some(handle) = handle {
                self.cache.insert(*slot, *handle);
            }
        }
    }

    /// Resends, by labels, the samples whose handles the store no longer knew.
    async fn send_again(
        &mut self,
        again: RetryBatch<'_>,
        at: TimestampMs,
        deadline: Instant,
        refusals: &mut DroppedSamples,
    ) -> Result<(), AppendError> {
        let RetryBatch { body, report } = again;
        if body.is_none() && report.is_none() {
            return Ok(());
        }

        let reading = body.map(|(rules, body)| rules.read_forgotten(body, &mut self.cache)).unwrap_or_default();
        let mut batch = SampleBatch {
            tenant: self.tenant.clone(),
            fresh: reading.fresh,
            histograms: reading.histograms,
            start_timestamps: reading.start_timestamps,
            ..SampleBatch::default()
        };
        let placed = report.map(|(values, with_extra)| self.report.push(&mut batch, at, &values, with_extra));

        let outcome = self.send(batch, deadline).await?;
        self.take_handles(&reading.fresh_slots, &outcome.handles);
        if let Some(placed) = placed {
            self.report.take_handles(placed, &outcome.handles, &outcome.unknown_handles);
        }
        refusals
            .add(&outcome, |position| matches!(position, SamplePosition::Fresh(at) if at < reading.fresh_slots.len()));
        Ok(())
    }

    /// Appends staleness markers for the series in `ending` that are no longer exposed.
    async fn mark_disappeared_stale(&mut self, at: TimestampMs, deadline: Instant) -> Result<(), AppendError> {
        if self.ending.is_empty() {
            return Ok(());
        }
        self.has_changed = true;
        let mut ending = std::mem::take(&mut self.ending);
        self.remove_alive(&mut ending, self.cache.current());
        self.ending = ending;
        self.send_markers(&self.ending, at, deadline).await?;
        self.ending.clear();
        Ok(())
    }

    /// Removes the `exposed` series and the report series from `handles`.
    fn remove_alive(&self, handles: &mut Vec<SeriesHandle>, mut exposed: Vec<SeriesHandle>) {
        exposed.extend(self.report.handles());
        exposed.sort_unstable_by_key(|handle| handle.0);
        handles.retain(|handle| exposed.binary_search_by_key(&handle.0, |alive| alive.0).is_err());
    }

    /// Appends staleness markers for every series of the target.
    pub(super) async fn mark_all_stale(&mut self, at: TimestampMs, deadline: Instant) -> Result<(), AppendError> {
        self.send_markers(&self.unmarked_series(), at, deadline).await?;
        self.ending.clear();
        Ok(())
    }

    fn unmarked_series(&self) -> Vec<SeriesHandle> {
        let mut all = self.cache.current();
        all.extend(&self.ending);
        all.extend(self.report.handles());
        all
    }

    /// Resets the series after the rules that produce them have changed. All existing series came from the old rules
    /// and are scheduled to end.
    pub(super) fn inherit(&mut self, report: TargetSeries) {
        self.ending.extend(self.cache.current());
        self.ending.extend(self.report.handles());
        self.cache.clear();
        self.report = report;
    }

    /// Appends staleness markers. A rejected marker is harmless, because its series has continued elsewhere or is
    /// already gone.
    async fn send_markers(
        &self,
        handles: &[SeriesHandle],
        ts: TimestampMs,
        deadline: Instant,
    ) -> Result<(), AppendError> {
        if handles.is_empty() {
            return Ok(());
        }
        self.send(markers(self.tenant.clone(), handles, ts), deadline).await.map(drop)
    }

    /// Appends the batch, retrying until the store accepts it or the deadline would pass. Retrying is always safe.
    async fn send(&self, mut batch: SampleBatch, deadline: Instant) -> Result<AppendOutcome, AppendError> {
        // Staleness markers do not wait, because a series counts beside its replacement until they arrive. Neither does
        // the creation of series, because their samples will.
        if !batch.in_order_only && !batch.creates_series_only {
            batch.linger = linger_for(deadline.saturating_duration_since(Instant::now()));
        }

        let batch = Arc::new(batch);
        loop {
            let error = match self.sink.append(Arc::clone(&batch)).await {
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };

            let wait = match &error {
                AppendError::Overloaded { retry_after, .. }
                | AppendError::DiskFull { retry_after, .. }
                | AppendError::Unavailable { retry_after, .. } => (*retry_after).max(RETRY_AFTER_MIN),
                AppendError::Timeout(_) => RETRY_AFTER_MIN,
                AppendError::TooManyTenants { .. } | AppendError::TooLarge { .. } | AppendError::View(_) => {
                    return Err(error);
                }
            };
            if Instant::now() + wait >= deadline {
                self.metrics.append_failed.inc();
                return Err(error);
            }
            tokio::time::sleep(wait).await;
        }
    }
}

/// Returns a batch that ends the series at `ts`, except those that have continued.
pub(super) fn markers(tenant: TenantId, handles: &[SeriesHandle], ts: TimestampMs) -> SampleBatch {
    let known = handles.iter().map(|series| KnownSample { series: *series, ts, value: stale_nan() }).collect();
    SampleBatch { tenant, known, in_order_only: true, ..SampleBatch::default() }
}

/// Returns how long a scrape may wait to share its commit with others. Only the target's next scrape waits for the
/// result. Commits are due at multiples of their linger, and each linger divides the longer ones, so scrapes of all
/// intervals share commits. The longest also share their wake-ups with heartbeats.
fn linger_for(until_next_scrape: Duration) -> Duration {
    let lingers = [1, 2, 4, 20, 100].map(|parts| LINGER_MAX / parts);
    lingers.into_iter().find(|linger| *linger <= until_next_scrape / 10).unwrap_or_default()
}

/// The parts of a scrape that must be resent.
struct RetryBatch<'a> {
    body: Option<(SampleRules<'a>, Body<'a>)>,
    report: Option<(Values, bool)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linger_divides_all_longer_ones_and_takes_at_most_a_tenth_of_the_interval() {
        let linger_ms = |interval_ms| linger_for(Duration::from_millis(interval_ms)).as_millis();
        assert_eq!([60_000, 14_980, 4_990, 997, 930, 9].map(linger_ms), [1_000, 1_000, 250, 50, 50, 0]);
    }
}
