//! Tracks changes to past samples, so that caches of query results can be invalidated.
//!
//! A reader registers the time up to which it depends on samples ([`ChangeLog::track`]). From then on, every change to
//! a sample at or before that time is recorded, whatever its cause: an out-of-order sample, a source that catches up, a
//! deletion or retention. No clock is involved, and a change that no reader depends on costs one comparison. The change
//! log is not replicated state: it exists only in the memory of this process.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;
use pharos_model::{TenantId, TimeRange, TimestampMs};

/// Maximum number of separate changes per tenant. Beyond it, the oldest changes are merged into one range.
const CHANGES_MAX: usize = 32;

/// A counter of recorded changes. A store that is opened later in the same process starts at a higher revision, so a
/// revision of a closed store is never mistaken for a revision of its successor.
pub type Revision = u64;

/// Number of stores that this process has opened.
static STORES: AtomicU64 = AtomicU64::new(0);
/// Number of revisions reserved for each store: enough for a million changes per second for twelve days.
const STORE_REVISIONS: Revision = 1 << 40;

/// The current revision, and the changes since the revision that a reader saw last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesSince {
    pub revision: Revision,
    /// Time ranges that may have changed. Samples outside these ranges are unchanged.
    pub changed_ranges: Vec<TimeRange>,
}

/// The recorded changes of one store.
#[derive(Debug)]
pub struct ChangeLog {
    /// The latest time that any reader depends on.
    tracked_until_ms: AtomicI64,
    tracked: Mutex<TrackedChanges>,
}

#[derive(Debug)]
struct TrackedChanges {
    revision: Revision,
    /// The last revision at which any sample may have changed. Initially the revision at which the store was opened.
    everything: Revision,
    /// The changes of each tenant that a reader has tracked.
    by_tenant: HashMap<TenantId, TenantChanges>,
}

#[derive(Debug)]
struct TenantChanges {
    tracked_until_ms: TimestampMs,
    /// Changed ranges with their revisions, oldest first.
    changes: VecDeque<(Revision, TimeRange)>,
}

impl Default for ChangeLog {
    fn default() -> Self {
        let first = STORES.fetch_add(1, Ordering::Relaxed) * STORE_REVISIONS;
        let tracked = TrackedChanges { revision: first, everything: first, by_tenant: HashMap::new() };
        Self { tracked_until_ms: AtomicI64::new(TimestampMs::MIN), tracked: Mutex::new(tracked) }
    }
}

impl ChangeLog {
    /// Starts recording changes up to `until_ms`, and returns the changes after revision `since`. The caller must
    /// ensure that its later reads see every change that was not recorded.
    pub fn track(&self, tenant: &TenantId, until_ms: TimestampMs, since: Option<Revision>) -> ChangesSince {
        self.tracked_until_ms.fetch_max(until_ms, Ordering::SeqCst);
        self.tracked.lock().track(tenant, until_ms, since)
    }

    /// Records that samples in `range` may have changed, if a reader depends on them.
    pub fn note(&self, tenant: &TenantId, range: TimeRange) {
        if range.start_ms <= self.tracked_until_ms.load(Ordering::SeqCst) && !range.is_empty() {
            self.tracked.lock().add(tenant, range);
        }
    }

    /// Records that samples were appended at the given times.
    pub fn note_samples(&self, tenant: &TenantId, times: impl Iterator<Item = TimestampMs>) {
        let tracked_until_ms = self.tracked_until_ms.load(Ordering::SeqCst);
        if tracked_until_ms == TimestampMs::MIN {
            return;
        }
        let none = TimeRange::new(TimestampMs::MAX, TimestampMs::MIN);
        let old = times.filter(|ts| *ts <= tracked_until_ms);
        self.note(tenant, old.fold(none, |all, ts| all.union(TimeRange::new(ts, ts))));
    }

    /// Records that any sample of any tenant may have changed.
    pub fn mark_all_changed(&self) {
        let mut tracked = self.tracked.lock();
        tracked.revision += 1;
        tracked.everything = tracked.revision;
        tracked.by_tenant.values_mut().for_each(|tracked| tracked.changes.clear());
    }
}

impl TrackedChanges {
    fn track(&mut self, tenant: &TenantId, until_ms: TimestampMs, since: Option<Revision>) -> ChangesSince {
        let new = TenantChanges { tracked_until_ms: until_ms, changes: VecDeque::new() };
        let tracked = self.by_tenant.entry(tenant.clone()).or_insert(new);
        tracked.tracked_until_ms = tracked.tracked_until_ms.max(until_ms);
        let changed_ranges = match since {
            None => Vec::new(),
            Some(since) if self.everything > since => vec![TimeRange::ALL],
            Some(since) => tracked.since(since),
        };
        ChangesSince { revision: self.revision, changed_ranges }
    }

    fn add(&mut self, tenant: &TenantId, range: TimeRange) {
        let tracked = self.by_tenant.get_mut(tenant).filter(|tracked| range.start_ms <= tracked.tracked_until_ms);
        if let Some(tracked) = tracked {
            self.revision += 1;
            tracked.add(self.revision, range);
        }
    }
}

impl TenantChanges {
    fn add(&mut self, revision: Revision, range: TimeRange) {
        if let Some((newest, known)) = self.changes.back_mut()
            && known.union(range) == *known
        {
            *newest = revision;
            return;
        }
        self.changes.push_back((revision, range));
        if self.changes.len() > CHANGES_MAX
            && let (Some((_, oldest)), Some((_, next))) = (self.changes.pop_front(), self.changes.front_mut())
        {
            *next = next.union(oldest);
        }
    }

    fn since(&self, since: Revision) -> Vec<TimeRange> {
        self.changes.iter().filter(|(revision, _)| *revision > since).map(|(_, range)| *range).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(start_ms: i64, end_ms: i64) -> TimeRange {
        TimeRange::new(start_ms, end_ms)
    }

    fn since(change_log: &ChangeLog, revision: Revision) -> Vec<TimeRange> {
        change_log.track(&TenantId::anonymous(), TimestampMs::MIN, Some(revision)).changed_ranges
    }

    #[test]
    fn only_changes_to_tracked_ranges_are_recorded() {
        let tenant = TenantId::anonymous();
        let change_log = ChangeLog::default();
        change_log.note_samples(&tenant, [1, 2].into_iter());
        change_log.note(&tenant, range(1, 5));
        let before = change_log.track(&tenant, 100, None).revision;
        change_log.note_samples(&tenant, [101, 102].into_iter());
        change_log.note(&tenant, range(101, 200));
        assert_eq!(since(&change_log, before), []);
        change_log.note_samples(&tenant, [101, 90, 100, 95].into_iter());
        change_log.note(&tenant, range(50, 200));
        assert_eq!(since(&change_log, before), [range(90, 100), range(50, 200)]);
        // A later reader with an earlier bound does not lower the bound of previous readers.
        let after = change_log.track(&tenant, 10, None).revision;
        change_log.note(&tenant, range(60, 60));
        assert_eq!(since(&change_log, after), [range(50, 200)]);
    }

    #[test]
    fn tenants_do_not_disturb_each_other_unless_everything_changes() {
        let tenant = TenantId::anonymous();
        let change_log = ChangeLog::default();
        let other = TenantId::new("other").unwrap();
        let before = change_log.track(&tenant, 100, None).revision;
        change_log.note(&other, range(1, 2));
        change_log.track(&other, 100, None);
        change_log.note(&other, range(1, 2));
        assert_eq!((since(&change_log, before), change_log.tracked.lock().revision), (vec![], before + 1));
        change_log.mark_all_changed();
        assert_eq!(since(&change_log, before), [TimeRange::ALL]);
        let after = change_log.track(&tenant, 100, None).revision;
        change_log.note(&tenant, range(1, 2));
        assert_eq!(since(&change_log, after), [range(1, 2)]);
    }

    #[test]
    fn revisions_of_a_previous_store_invalidate_everything() {
        let tenant = TenantId::anonymous();
        let gone = ChangeLog::default();
        let before = gone.track(&tenant, 100, None).revision;
        gone.note(&tenant, range(1, 2));
        let after = gone.track(&tenant, 100, None).revision;
        let successor = ChangeLog::default();
        for earlier in [before, after] {
            assert_eq!(since(&successor, earlier), [TimeRange::ALL]);
        }
        let own = successor.track(&tenant, 100, None).revision;
        assert_eq!(since(&successor, own), []);
    }

    #[test]
    fn many_changes_are_kept_in_little_room_and_none_is_forgotten() {
        let tenant = TenantId::anonymous();
        let change_log = ChangeLog::default();
        let revisions: Vec<Revision> = (0..200)
            .map(|i| {
                let revision = change_log.track(&tenant, 10_000, None).revision;
                change_log.note(&tenant, range(i * 10, i * 10 + 1));
                revision
            })
            .collect();
        assert_eq!(change_log.tracked.lock().by_tenant[&tenant].changes.len(), CHANGES_MAX);
        for (i, revision) in revisions.into_iter().enumerate() {
            let changed_ranges = since(&change_log, revision);
            for later in i as i64..200 {
                assert!(changed_ranges.iter().any(|range| range.contains(later * 10)), "{later} after {revision}");
            }
        }
    }
}
