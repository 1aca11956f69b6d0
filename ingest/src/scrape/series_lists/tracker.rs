//! Keeps the list of one target equal to the series that its scrape loop knows.
//!
//! The loop compares the two after every scrape, so it needs no notice of a failover, and a record that arrives late or
//! is lost is corrected by the next scrape.

use bytes::Bytes;
use pharos_append::SeriesHandle;
use pharos_model::TimestampMs;

use super::super::metrics::ScrapeMetrics;
use super::super::target::Target;
use super::handles;
use super::log::{ListLog, commit};
use super::table::{Change, ListKey, SeriesList};

#[derive(Debug)]
pub(crate) struct ListTracker {
    key: ListKey,
    metrics: ScrapeMetrics,
    /// The encoded series of the loop. `None` until they are first set.
    own: Option<Bytes>,
    /// The encoded series that the list had when it was last read.
    seen: Bytes,
}

impl ListTracker {
    pub(crate) fn new(key: ListKey, metrics: ScrapeMetrics) -> Self {
        Self { key, metrics, own: None, seen: Bytes::new() }
    }

    /// Returns the series that another loop has listed since the last call. The caller becomes responsible for them.
    pub(crate) fn inherit(&mut self, log: &dyn ListLog, target: &Target) -> Vec<SeriesHandle> {
        let Some(stored) = self.stored(log, target) else { return Vec::new() };
        let inherited = if self.knows(&stored) { Vec::new() } else { stored.series() };
        self.seen = stored.handles;
        inherited
    }

    pub(crate) fn set_series(&mut self, series: Vec<SeriesHandle>) {
        self.own = Some(handles::encode(series));
    }

    /// Replaces the list if it differs from the loop's series.
    pub(crate) async fn save(&self, log: &dyn ListLog, target: &Target) {
        let Some(wanted) = self.own_list(target) else { return };
        if self.stored(log, target).is_none_or(|stored| stored != wanted && self.knows(&stored)) {
            commit(
                log,
                log.partition_of(&target.tenant, target.key()),
                &self.key,
                Change::Replace(wanted),
                &self.metrics,
            )
            .await;
        }
    }

    /// Copies the list to the partition that has the target in a new era, if that starts within an interval of the scrape at `at`.
    /// Ownership follows the start a moment later, so a scrape on either side of it can be the last of this loop.
    pub(crate) async fn pass_on(&self, log: &dyn ListLog, target: &Target, at: TimestampMs) {
        let key = target.key();
        let interval_ms = target.interval.as_millis() as i64;
        let next = log.partition_at(&target.tenant, key, at + interval_ms);
        if next != log.partition_at(&target.tenant, key, at - interval_ms)
            && let Some(list) = self.own_list(target)
        {
            commit(log, next, &self.key, Change::Replace(list), &self.metrics).await;
        }
    }

    /// Removes the list, unless it has series that the loop does not know.
    pub(crate) async fn remove(&self, log: &dyn ListLog, target: &Target) {
        if self.stored(log, target).is_some_and(|stored| self.knows(&stored)) {
            commit(log, log.partition_of(&target.tenant, target.key()), &self.key, Change::Remove(()), &self.metrics)
                .await;
        }
    }

    /// Switches to the list with this key. Returns the tracker of the former list if that is another one.
    pub(crate) fn follow(&mut self, key: ListKey) -> Option<Self> {
        if key == self.key {
            return None;
        }
        let next = Self { own: self.own.clone(), ..Self::new(key, self.metrics.clone()) };
        Some(std::mem::replace(self, next))
    }

    fn own_list(&self, target: &Target) -> Option<SeriesList> {
        Some(SeriesList { handles: self.own.clone()?, interval_ms: target.interval.as_millis() as i64, ends_at: None })
    }

    fn knows(&self, list: &SeriesList) -> bool {
        list.handles == self.seen || self.own.as_ref() == Some(&list.handles)
    }

    fn stored(&self, log: &dyn ListLog, target: &Target) -> Option<SeriesList> {
        log.lists(log.partition_of(&target.tenant, target.key()))?.get(&self.key)
    }
}
