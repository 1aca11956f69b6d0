//! The views that a worker keeps for the next requests of the same read.
//!
//! A new view waits for read indexes, which takes a call to every node that leads one of the worker's partitions. All
//! requests of a read follow its start, so the view of its first request has every write that the read must see.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::exec::ReadId;
use crate::source::SeriesSource;

/// A view keeps data files from being deleted, so it is dropped when it has been unused for once to twice this time.
/// On nodes that are short of CPU, the requests of a read are seconds apart, and new read indexes would slow them further.
const KEPT_FOR: Duration = Duration::from_secs(8);
/// Beyond this many reads, the least recently used view is dropped. Its read then only gets its read indexes again.
const READS_MAX: usize = 256;

#[derive(Debug)]
pub(super) struct RecentReads {
    state: Arc<Mutex<State>>,
    pub evictions: IntCounter,
}

#[derive(Debug, Default)]
struct State {
    /// The least recently used comes first.
    reads: VecDeque<RecentRead>,
    /// Runs only while there are reads, so that an idle worker stays asleep.
    expiry: Option<JoinHandle<()>>,
}

#[derive(Debug)]
struct RecentRead {
    id: ReadId,
    used: Instant,
    view: Arc<dyn SeriesSource>,
}

impl Default for RecentReads {
    fn default() -> Self {
        let help = "Read indexes that a worker forgot early, because 256 other queries had used theirs since.";
        let evictions = IntCounter::new("pharos_query_read_index_evictions_total", help).expect("the name is valid");
        Self { state: Arc::default(), evictions }
    }
}

impl RecentReads {
    /// Returns the view of `source` that belongs to a read.
    pub(super) fn view(&self, id: ReadId, source: &Arc<dyn SeriesSource>) -> Arc<dyn SeriesSource> {
        let mut state = self.state.lock();
        let known = state.reads.iter().rposition(|read| read.id == id).and_then(|at| state.reads.remove(at));
        let Some(view) = known.map(|read| read.view).or_else(|| source.view()) else { return Arc::clone(source) };
        if state.reads.len() == READS_MAX {
            state.reads.pop_front();
            self.evictions.inc();
        }
        state.reads.push_back(RecentRead { id, used: Instant::now(), view: Arc::clone(&view) });
        state.expiry.get_or_insert_with(|| tokio::spawn(expire(Arc::clone(&self.state))));
        view
    }
}

async fn expire(state: Arc<Mutex<State>>) {
    loop {
        sleep(KEPT_FOR).await;
        // The views are dropped after the lock, because this task may run at a low priority.
        let mut expired = Vec::new();
        let mut state = state.lock();
        let count = state.reads.partition_point(|read| read.used.elapsed() >= KEPT_FOR);
        expired.extend(state.reads.drain(..count));
        if state.reads.is_empty() {
            state.expiry = None;
            return;
        }
    }
}

impl Drop for RecentReads {
    fn drop(&mut self) {
        let state = std::mem::take(&mut *self.state.lock());
        if let Some(expiry) = state.expiry {
            expiry.abort();
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_storage::select::PartitionReader;

    use super::*;
    use crate::source::Local;

    #[tokio::test(start_paused = true)]
    async fn a_slow_read_keeps_its_view_while_others_come_and_go() {
        let source: Arc<dyn SeriesSource> = Arc::new(Local::new(Arc::new(Vec::<PartitionReader>::new())));
        let reads = RecentReads::default();
        let slow = ReadId::unique();
        let first = reads.view(slow, &source);
        for _ in 0..10 {
            sleep(Duration::from_secs(5)).await;
            (0..100).for_each(|_| drop(reads.view(ReadId::unique(), &source)));
            assert!(Arc::ptr_eq(&first, &reads.view(slow, &source)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_has_its_own_view_until_that_is_old_or_displaced() {
        let source: Arc<dyn SeriesSource> = Arc::new(Local::new(Arc::new(Vec::<PartitionReader>::new())));
        let reads = RecentReads::default();
        let view = |low: usize| Arc::downgrade(&reads.view(ReadId { high: 0, low: low as u64 }, &source));
        for _ in 0..2 {
            let all: Vec<_> = (0..=READS_MAX).map(view).collect();
            assert_eq!(all[0].strong_count(), 0);
            assert!(all[1].ptr_eq(&view(1)) && !all[1].ptr_eq(&view(2)));
            sleep(2 * KEPT_FOR).await;
            assert!(all.iter().all(|view| view.strong_count() == 0));
        }
        assert_eq!(reads.evictions.get(), 2);
    }
}
