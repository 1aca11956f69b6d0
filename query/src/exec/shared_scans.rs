//! A cache of the rows of selectors and aggregations for a group of queries. The first query evaluates one, and later
//! queries reuse its rows.
//!
//! The caller forms a group by passing the same [`SharedScans`] to queries that need not see writes made after the
//! first of them started. The cache is dropped with the group, so it needs no invalidation.
//!
//! Only the rows of a completely read selector are cached. No query therefore waits for another, and two queries that
//! read the same selector concurrently both read it. Annotations about samples, and statistics, go only to the query
//! that did the read. The rows of a query with a warning about its input are not cached, so that each query gets it.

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

/// Returns whether the query that reads a scan has a warning about its input by now.
pub(super) type InputWarningCheck = Box<dyn Fn() -> bool + Send>;

/// The rows of a scan that a query is still reading.
struct PendingRows {
    scans: Arc<SharedScans>,
    key: ScanKey,
    has_input_warning: InputWarningCheck,
    rows: RowBuffer,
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

    pub(super) fn contains(&self, key: &ScanKey) -> bool {
        self.kept.lock().contains_key(key)
    }

    /// Returns the rows of a scan from the cache, or calls `read` on a miss.
    pub(super) fn rows(
        self: Arc<Self>,
        key: ScanKey,
        has_input_warning: InputWarningCheck,
        read: impl FnOnce() -> Result<RowStream>,
    ) -> Result<RowStream> {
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
            None => Ok(self.keeping(key, has_input_warning, read()?)),
        }
    }

    /// Forwards the rows and caches them when the stream ends. Rows that exceed the size limit are not cached, so the
    /// next query reads them again.
    fn keeping(self: Arc<Self>, key: ScanKey, has_input_warning: InputWarningCheck, rows: RowStream) -> RowStream {
        let kept = RowBuffer::new(MemoryConsumer::new("shared scan").register(&self.pool));
        let pending = PendingRows { scans: self, key, has_input_warning, rows: kept };
        let pass = |(mut rows, pending): (RowStream, Option<PendingRows>)| async move {
            let batch = rows.try_next().await?;
            let pending = match (&batch, pending) {
                (Some(batch), Some(mut pending)) => pending.rows.push(batch.clone()).is_ok().then_some(pending),
                (None, Some(pending)) if !(pending.has_input_warning)() => {
                    pending.scans.kept.lock().insert(pending.key, Arc::new(pending.rows));
                    None
                }
                _ => None,
            };
            Ok(batch.map(|batch| (batch, (rows, pending))))
        };
        futures::stream::try_unfold((rows, Some(pending)), pass).boxed()
    }
}
