//! A cache of the rows of selectors and aggregations for a group of queries. The first query evaluates one, and later
//! queries reuse its rows.
//!
//! The caller forms a group by passing the same [`SharedScans`] to queries that need not see writes made after the
//! first of them started. The cache is dropped with the group, so it needs no invalidation.
//!
//! Only the rows of a completely read selector are cached. No query therefore waits for another, and two queries that
//! read the same selector concurrently both read it. Annotations about samples, and statistics, go only to the query
//! that did the read.

use std::sync::{Arc, OnceLock};

use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool};
use futures::{StreamExt, TryStreamExt};
use hashbrown::HashMap;
use parking_lot::Mutex;
use pharos_memory::Account;
use pharos_model::{TenantId, TenantScope};
use prometheus::IntCounterVec;

use super::RowStream;
use super::read_id::ReadId;
use crate::batch::RowBuffer;
use crate::functions::Grid;
use crate::memory::QueryPool;
use crate::plan::Op;
use crate::source::SeriesSource;

/// The scan results that a group of queries has read so far.
#[derive(Debug)]
pub struct SharedScans {
    /// The view of the source that all queries of the group read.
    pub(crate) source: Arc<dyn SeriesSource>,
    /// Lets workers give the group one view too.
    pub(super) read_id: OnceLock<ReadId>,
    kept: Mutex<HashMap<ScanKey, Arc<RowBuffer>>>,
    pool: Arc<dyn MemoryPool>,
    outcomes: IntCounterVec,
}

/// The cache key, which holds everything that determines the rows of a scan and of the operators above it.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct ScanKey {
    pub tenant: TenantId,
    pub scope: Option<Vec<TenantScope>>,
    /// The operators from the top to the scan, with their text positions removed.
    pub ops: Vec<Op>,
    pub grid: Grid,
    pub partition: usize,
    pub partitions: usize,
}

impl SharedScans {
    /// Creates a cache of at most `bytes_max` bytes that is charged to `memory`. `outcomes` counts selectors as `hit`
    /// or `miss`.
    pub(crate) fn new(
        source: Arc<dyn SeriesSource>,
        bytes_max: usize,
        memory: Account,
        outcomes: IntCounterVec,
    ) -> Self {
        Self {
            source,
            read_id: OnceLock::new(),
            kept: Mutex::default(),
            pool: Arc::new(QueryPool::new(bytes_max, Arc::new(memory))),
            outcomes,
        }
    }

    /// Empties the cache to free memory for a query.
    pub(crate) fn clear(&self) {
        self.kept.lock().clear();
    }

    /// Returns the rows of a scan from the cache, or calls `read` on a miss.
    pub(super) fn rows(self: Arc<Self>, key: ScanKey, read: impl FnOnce() -> Result<RowStream>) -> Result<RowStream> {
        let known = self.kept.lock().get(&key).cloned();
        // After a miss of an aggregation, its selector is looked up and counted.
        if key.partition == 0 && (known.is_some() || key.ops.len() == 1) {
            self.outcomes.with_label_values(&[if known.is_some() { "hit" } else { "miss" }]).inc();
        }
        match known {
            Some(rows) => {
                let batches = (0..rows.len()).map(move |at| Ok(rows.batch(at).expect("it keeps all of them").clone()));
                Ok(futures::stream::iter(batches).boxed())
            }
            None => Ok(self.keeping(key, read()?)),
        }
    }

    /// Forwards the rows and caches them when the stream ends. Rows that exceed the size limit are not cached, so the
    /// next query reads them again.
    fn keeping(self: Arc<Self>, key: ScanKey, rows: RowStream) -> RowStream {
        let kept = RowBuffer::new(MemoryConsumer::new("shared scan").register(&self.pool));
        let pass = |(mut rows, kept): (RowStream, Option<(Arc<Self>, ScanKey, RowBuffer)>)| async move {
            let batch = rows.try_next().await?;
            let kept = match (&batch, kept) {
                (Some(batch), Some((scans, key, mut kept))) => {
                    kept.push(batch.clone()).is_ok().then_some((scans, key, kept))
                }
                (None, Some((scans, key, kept))) => {
                    scans.kept.lock().insert(key, Arc::new(kept));
                    None
                }
                (_, None) => None,
            };
            Ok(batch.map(|batch| (batch, (rows, kept))))
        };
        futures::stream::try_unfold((rows, Some((self, key, kept))), pass).boxed()
    }
}
