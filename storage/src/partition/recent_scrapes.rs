//! Hides a scrape from the queries that began before it was applied. A query reads the head once for each selector, and
//! would otherwise compare two metrics of a target from different scrapes.
//!
//! This is not replicated state, and it is empty while no query runs. Invariant: every scrape that is applied after a
//! [`ScrapePin`] was taken is hidden from it, unless the log has had to forget it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::TimestampMs;
use prometheus::IntCounter;

use crate::head::AddedSamples;

/// Beyond this many runs of 16 bytes, the oldest scrapes are forgotten, and the oldest queries see them.
const RUNS_MAX: usize = 1 << 17;

#[derive(Clone, Debug, Default)]
pub(super) struct RecentScrapes(Arc<Mutex<Log>>);

#[derive(Debug, Default)]
struct Log {
    /// The position of the first of `scrapes`.
    first: u64,
    scrapes: VecDeque<AddedSamples>,
    runs: usize,
    /// The number of pins at each position.
    pins: BTreeMap<u64, usize>,
}

/// The moment at which a query began to read a partition.
#[derive(Debug)]
pub(crate) struct ScrapePin {
    log: Arc<Mutex<Log>>,
    /// The position of the first hidden scrape.
    position: u64,
}

impl RecentScrapes {
    pub(super) fn pin(&self) -> ScrapePin {
        let mut log = self.0.lock();
        let position = log.first + log.scrapes.len() as u64;
        *log.pins.entry(position).or_default() += 1;
        ScrapePin { log: Arc::clone(&self.0), position }
    }

    pub(super) fn is_pinned(&self) -> bool {
        !self.0.lock().pins.is_empty()
    }

    /// Adds a scrape. The caller holds the partition's write lock, so that no reader sees its samples earlier.
    pub(super) fn push(&self, added: AddedSamples, forgotten: &IntCounter) {
        let mut log = self.0.lock();
        if added.is_empty() || log.pins.is_empty() {
            return;
        }
        log.runs += added.len();
        log.scrapes.push_back(added);
        while log.runs > RUNS_MAX && log.scrapes.len() > 1 {
            log.forget_oldest();
            forgotten.inc();
        }
    }

    /// Stops hiding the samples so far that are not newer than `until_ms`.
    pub(super) fn reveal_until(&self, until_ms: TimestampMs) {
        let Log { scrapes, runs, .. } = &mut *self.0.lock();
        for added in scrapes {
            let revealed = added.partition_point(|run| run.ts <= until_ms);
            if revealed > 0 {
                *added = added[revealed..].into();
                *runs -= revealed;
            }
        }
    }
}

impl Log {
    fn forget_oldest(&mut self) {
        self.runs -= self.scrapes.pop_front().map_or(0, |added| added.len());
        self.first += 1;
    }
}

impl ScrapePin {
    /// Returns the samples to leave out. The caller holds the partition's lock until it has selected.
    pub(super) fn hidden(&self) -> Vec<AddedSamples> {
        let log = self.log.lock();
        log.scrapes.iter().skip(self.position.saturating_sub(log.first) as usize).cloned().collect()
    }
}

impl Drop for ScrapePin {
    fn drop(&mut self) {
        let mut log = self.log.lock();
        let count = log.pins.get_mut(&self.position).expect("the pin was counted");
        *count -= 1;
        if *count == 0 {
            log.pins.remove(&self.position);
        }
        let needed_from = log.pins.keys().next().copied().unwrap_or(u64::MAX);
        while log.first < needed_from && !log.scrapes.is_empty() {
            log.forget_oldest();
        }
    }
}
