//! Counts and logs the samples of a scrape that are not stored.

use std::collections::HashMap;
use std::time::Duration;

use pharos_append::{AppendOutcome, RejectReason, SamplePosition};
use pharos_config::label_limits::LabelLimitError;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::super::metrics::ScrapeMetrics;
use super::super::parse_body::ParsedBody;
use super::super::target::Target;
use crate::exposition::Unconverted;

/// Grace period during which samples lost to another scraper of the same target are not reported as errors. It is
/// extended to one scrape interval if that is longer. While a target moves between nodes, both may scrape it.
const DUPLICATE_SCRAPER_GRACE: Duration = Duration::from_secs(10);

/// Detects another scraper of the same target, which shows as report series that already have a sample.
#[derive(Debug, Default)]
pub(in super::super) struct DuplicateScraper {
    /// The time since which the other scraper has been first at every scrape.
    since: Option<Instant>,
}

impl DuplicateScraper {
    /// Records whether another scraper was first at this scrape. Returns `true` if it was and the grace period has not
    /// elapsed.
    pub(super) fn is_new(&mut self, is_first: bool, interval: Duration) -> bool {
        if !is_first {
            self.since = None;
            return false;
        }
        self.since.get_or_insert_with(Instant::now).elapsed() < DUPLICATE_SCRAPER_GRACE.max(interval)
    }
}

/// The exposed samples of a scrape that were not stored, by reason. Rejected staleness markers and report samples are
/// not counted, because they are expected when a target moves.
#[derive(Debug, Default)]
pub(super) struct DroppedSamples {
    /// Samples dropped before the append: those too far in the future (`ahead`), and duplicates within the scrape
    /// (`repeated`).
    ahead: usize,
    repeated: usize,
    /// Samples of series whose labels exceed the store's limits, and the error for the first of them.
    too_large: usize,
    first_too_large: Option<LabelLimitError>,
    unconverted: Unconverted,
    by_store: HashMap<RejectReason, usize>,
    /// The store's explanation of why it has no memory for new series.
    memory_refusal: Option<String>,
    /// The store's explanation of which series limit is reached.
    limit_refusal: Option<String>,
    /// Whether a report series already had a sample at this time or later, which indicates another scraper.
    pub(super) has_rival: bool,
}

impl DroppedSamples {
    pub(super) fn of(reading: &ParsedBody) -> Self {
        Self {
            ahead: reading.ahead,
            repeated: reading.repeated,
            too_large: reading.too_large,
            first_too_large: reading.first_too_large.clone(),
            unconverted: reading.unconverted.clone(),
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, outcome: &AppendOutcome, is_line: impl Fn(SamplePosition) -> bool) {
        self.memory_refusal = self.memory_refusal.take().or_else(|| outcome.memory_refusal.clone());
        self.limit_refusal = self.limit_refusal.take().or_else(|| outcome.limit_refusal.clone());
        for (position, refusal) in &outcome.rejected {
            if is_line(*position) {
                *self.by_store.entry(*refusal).or_default() += 1;
            } else {
                self.has_rival |= matches!(refusal, RejectReason::DuplicateTimestamp | RejectReason::OutOfOrder);
            }
        }
    }

    /// Counts and logs the dropped samples, with the log texts of Prometheus where it has them. Conflicts with another
    /// scraper during the grace period are not blamed on the target.
    pub(super) fn log(mut self, metrics: &ScrapeMetrics, pool: &str, target: &Target, is_new_rivals: bool) {
        if is_new_rivals {
            let lost = [RejectReason::DuplicateTimestamp, RejectReason::OutOfOrder]
                .map(|refusal| self.by_store.remove(&refusal));
            let lost: usize = lost.into_iter().flatten().sum();
            metrics.other_owner.inc_by(lost as u64);
            debug!(scrape_pool = pool, target = target.url_text, num_dropped = lost, "another node scraped the target");
        }

        if let Some(reason) = &self.first_too_large {
            metrics.exceeded_series_size.inc_by(self.too_large as u64);
            let num_dropped = self.too_large;
            warn!(scrape_pool = pool, target = target.url_text, num_dropped, %reason, "Error on ingesting samples of series with too many or too long labels");
        }

        if let Some(reason) = &self.unconverted.first {
            let num_dropped = self.unconverted.count;
            metrics.histograms_unconverted.inc_by(num_dropped as u64);
            warn!(scrape_pool = pool, target = target.url_text, num_dropped, %reason, "Error on converting classic histograms");
        }

        if let Some(reason) = &self.limit_refusal {
            let num_dropped = self.by_store.remove(&RejectReason::SeriesLimit).unwrap_or_default();
            metrics.exceeded_series_limit.inc_by(num_dropped as u64);
            warn!(scrape_pool = pool, target = target.url_text, num_dropped, %reason, "Error on ingesting samples beyond the limit of active series");
        }

        let refused = |refusal| self.by_store.get(&refusal).copied().unwrap_or_default();
        if let Some(reason) = &self.memory_refusal {
            let num_dropped = refused(RejectReason::MemoryLimit);
            warn!(scrape_pool = pool, target = target.url_text, num_dropped, %reason, "Error on ingesting new series beyond the memory budget");
        }

        let bounds = self.ahead
            + refused(RejectReason::TooOld)
            + refused(RejectReason::OutOfBounds)
            + refused(RejectReason::TooFarAhead);
        let duplicates = self.repeated + refused(RejectReason::DuplicateTimestamp);
        for (count, counter, problem) in [
            (refused(RejectReason::OutOfOrder), &metrics.out_of_order, "Error on ingesting out-of-order samples"),
            (
                duplicates,
                &metrics.duplicate_timestamp,
                "Error on ingesting samples with different value but same timestamp",
            ),
            (
                bounds,
                &metrics.out_of_bounds,
                "Error on ingesting samples that are too old or are too far into the future",
            ),
            (
                refused(RejectReason::SeriesLimit),
                &metrics.exceeded_series_limit,
                "Error on ingesting samples beyond the limit of active series",
            ),
        ] {
            if count > 0 {
                counter.inc_by(count as u64);
                warn!(scrape_pool = pool, target = target.url_text, num_dropped = count, "{problem}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_rival_is_new_for_a_while_and_again_after_it_was_gone() {
        let mut rival = DuplicateScraper::default();
        for (interval, quiet) in [(1, 10), (15, 15)] {
            let interval = Duration::from_secs(interval);
            assert!(!rival.is_new(false, interval));
            let begun = Instant::now();
            while rival.is_new(true, interval) {
                tokio::time::advance(interval).await;
            }
            assert_eq!(begun.elapsed().as_secs(), quiet);
        }
    }

    #[test]
    fn conflicts_in_the_report_series_reveal_a_rival_target() {
        for (places, rival, lines) in [
            (vec![(0, RejectReason::DuplicateTimestamp)], false, 1),
            (vec![(1, RejectReason::DuplicateTimestamp)], true, 0),
            (vec![(0, RejectReason::OutOfOrder), (1, RejectReason::OutOfOrder)], true, 1),
            (vec![(0, RejectReason::TooOld), (1, RejectReason::TooOld)], false, 1),
        ] {
            let rejected = places.into_iter().map(|(at, refusal)| (SamplePosition::Known(at), refusal)).collect();
            let mut refusals = DroppedSamples::default();
            refusals.add(&AppendOutcome { rejected, ..AppendOutcome::default() }, |position| {
                position == SamplePosition::Known(0)
            });
            assert_eq!((refusals.has_rival, refusals.by_store.values().sum::<usize>()), (rival, lines));
        }
    }
}
