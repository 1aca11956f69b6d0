//! Stores a scrape as one unit. See `docs/adr/0061-whole-scrapes.md`.
//!
//! Its new series are created first, without samples. That may take many rounds and may be refused, but nothing of it
//! is visible. With all handles known, the samples, the report series and the staleness markers follow in one batch.

use std::sync::Arc;

use parking_lot::Mutex;
use pharos_append::{AppendError, BatchHistograms, FreshSample, SampleBatch, SamplePosition, SeriesHandle};
use pharos_model::Sample;
use pharos_model::sample::is_stale;

use super::super::parse_body::{Creation, ParsedBody};
use super::super::series_lists::ListLog;
use super::super::target::Target;
use super::dropped_samples::DroppedSamples;
use super::{Appender, Scrape, markers};

/// A second attempt follows stale handles, and a third those that have become stale in the meantime.
const ATTEMPTS_MAX: usize = 3;

impl Appender {
    /// Returns `false` if `scrape` has to be appended in several steps instead.
    pub(super) async fn append_whole(
        &mut self,
        scrape: &mut Scrape<'_>,
        log: Option<&dyn ListLog>,
    ) -> Result<bool, AppendError> {
        for _ in 0..ATTEMPTS_MAX {
            let mut refusals = DroppedSamples::of(&scrape.reading);
            if !self.create_series(scrape, &mut refusals).await? {
                return Ok(false);
            }
            if self.commit(scrape, refusals, log).await? {
                return Ok(true);
            }
            if let Some((rules, body)) = scrape.body {
                self.cache.abort();
                // The first pass has found no error, and has recorded the metadata.
                scrape.reading = rules.read(body, &mut self.cache, &Mutex::default()).0;
            }
        }
        Ok(false)
    }

    /// Returns `false` if handles were stale, and forgets those.
    async fn commit(
        &mut self,
        scrape: &mut Scrape<'_>,
        mut refusals: DroppedSamples,
        log: Option<&dyn ListLog>,
    ) -> Result<bool, AppendError> {
        let mut reading = std::mem::take(&mut scrape.reading);
        self.append_unresolved(scrape, &mut reading, &mut refusals).await?;

        // A new owner has just created series, by which its replica has applied all records of the previous one.
        if let Some(log) = log {
            self.ending.extend(self.list.inherit(log, scrape.target));
            self.list_new_series(log, scrape.target).await;
        }
        let ended = self.ended_series();
        let mut batch = SampleBatch {
            tenant: self.tenant.clone(),
            known: reading.known,
            exemplars: reading.exemplars,
            histograms: reading.histograms,
            start_timestamps: reading.start_timestamps,
            scrape_markers: Some(Arc::new(markers(self.tenant.clone(), &ended, scrape.at))),
            ..SampleBatch::default()
        };
        let placed = self.report.push(&mut batch, scrape.at, &scrape.report, scrape.with_extra);
        // The report series that still lack a handle have just been refused.
        batch.fresh.clear();
        let outcome = self.send(batch, scrape.deadline).await?;

        if !outcome.unknown_handles.is_empty() {
            let stale_slots = outcome.unknown_handles.iter().filter_map(|position| reading.slots.get(*position));
            stale_slots.for_each(|slot| self.cache.forget(*slot));
            self.report.take_handles(placed, &[], &outcome.unknown_handles);
            return Ok(false);
        }
        self.has_changed |= !ended.is_empty() || !self.ending.is_empty();
        self.ending.clear();
        refusals.add(&outcome, |position| matches!(position, SamplePosition::Known(at) if at < reading.slots.len()));
        let is_new_rivals = self.rival.is_new(refusals.has_rival, scrape.target.interval);
        refusals.log(&self.metrics, scrape.pool, scrape.target, is_new_rivals);
        Ok(true)
    }

    /// Lists the new series of a scrape before it is stored, so that they get their markers even if this node then dies.
    async fn list_new_series(&mut self, log: &dyn ListLog, target: &Target) {
        let appeared = self.cache.appeared();
        if appeared.is_empty() && !self.has_changed {
            return;
        }

        self.list.set_series([self.unmarked_series(), appeared].concat());
        self.has_changed = true;
        self.list.save(log, target).await;
    }

    /// Gets handles for the fresh samples of a scrape, which become known samples, and for the report series.
    ///
    /// Returns `false` if that fails for a scrape with several partitions. One that is down must not cost the others their
    /// samples.
    async fn create_series(
        &mut self,
        scrape: &mut Scrape<'_>,
        refusals: &mut DroppedSamples,
    ) -> Result<bool, AppendError> {
        let reading = &mut scrape.reading;
        // The report series come first, so that the lines of the target cannot use up a series limit before them.
        let mut report = SampleBatch::default();
        let placed = self.report.push(&mut report, scrape.at, &scrape.report, scrape.with_extra);
        let lines_from = report.fresh.len();
        if lines_from == 0 && reading.fresh.is_empty() {
            return Ok(true);
        }

        let without_value = |fresh: &FreshSample| FreshSample {
            labels: fresh.labels.clone(),
            sample: Sample { value: 0.0, ..fresh.sample },
        };
        let histograms = reading.histograms.fresh.iter().map(|(at, histogram)| (lines_from + at, histogram.emptied()));
        // This sample is not stored. It tells the memory guard that live series wait for the new ones.
        let waiting = report.known.iter().chain(&reading.known).find(|known| !is_stale(known.value));
        let batch = SampleBatch {
            tenant: self.tenant.clone(),
            known: waiting.copied().into_iter().collect(),
            fresh: report.fresh.iter().chain(&reading.fresh).map(without_value).collect(),
            histograms: BatchHistograms { known: Vec::new(), fresh: histograms.collect() },
            creates_series_only: true,
            ..SampleBatch::default()
        };
        let batch = Arc::new(batch);
        let attempt = self.sink.append(Arc::clone(&batch)).await;
        let outcome = match attempt {
            Ok(outcome) => outcome,
            Err(error) => {
                let all = SampleBatch { known: [&report.known[..], &reading.known[..]].concat(), ..(*batch).clone() };
                if !matches!(error, AppendError::Overloaded { .. }) && self.sink.spans_partitions(&all) {
                    return Ok(false);
                }
                drop(all);
                self.send(Arc::unwrap_or_clone(batch), scrape.deadline).await?
            }
        };

        self.report.take_handles(placed, &outcome.handles, &[]);
        self.take_handles(&reading.fresh_slots, &outcome.handles[lines_from..]);
        self.has_changed = true;
        refusals.add(&outcome, |position| matches!(position, SamplePosition::Fresh(at) if at >= lines_from));
        let mut creations: Vec<_> =
            outcome.handles.iter().map(|handle| handle.map_or(Creation::Undecided, Creation::Created)).collect();
        for (position, _) in &outcome.rejected {
            if let SamplePosition::Fresh(at) = position {
                creations[*at] = Creation::Refused;
            }
        }
        reading.resolve(&creations[lines_from..]);
        Ok(true)
    }

    /// Appends by their labels the samples for which the store has neither created nor refused a series. Most of them
    /// have a timestamp of their own that is too old for the head.
    async fn append_unresolved(
        &mut self,
        scrape: &Scrape<'_>,
        reading: &mut ParsedBody,
        refusals: &mut DroppedSamples,
    ) -> Result<(), AppendError> {
        if reading.fresh.is_empty() {
            return Ok(());
        }
        let mut batch = SampleBatch { tenant: self.tenant.clone(), ..SampleBatch::default() };
        batch.fresh = std::mem::take(&mut reading.fresh);
        batch.histograms.fresh = std::mem::take(&mut reading.histograms.fresh);
        batch.start_timestamps.fresh = std::mem::take(&mut reading.start_timestamps.fresh);
        let outcome = self.send(batch, scrape.deadline).await?;
        self.take_handles(&reading.fresh_slots, &outcome.handles);
        refusals.add(&outcome, |_| true);
        Ok(())
    }

    /// Returns the series that need a staleness marker with the current scrape.
    fn ended_series(&self) -> Vec<SeriesHandle> {
        let mut ended = self.cache.disappeared();
        if !self.ending.is_empty() {
            ended.extend(&self.ending);
            ended.sort_unstable_by_key(|handle| handle.0);
            ended.dedup();
            self.remove_alive(&mut ended, self.cache.exposed());
        }
        ended
    }
}
