//! Rows of selectors that several queries have in common: read and evaluated for the first of them, and there for all after it.
//!
//! Whoever asks queries says which of them may share, by giving them the same [`SharedScans`]: those that need not see what is written after
//! the first of them began. It ends with them, so nothing in it has to be found outdated.
//!
//! Only rows of a selector that was read to its end are kept. So nobody waits for another query: two that read the same at once both read it.
//! Remarks about samples, and statistics, are those of the query that has read them.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool};
use futures::{StreamExt, TryStreamExt};
use hashbrown::HashMap;
use parking_lot::Mutex;
use pharos_model::TenantId;
use prometheus::IntCounterVec;

use super::RowStream;
use crate::batch::RowBuffer;
use crate::functions::Grid;
use crate::memory::{Account, QueryPool};
use crate::plan::Op;

/// What queries that may share have read so far.
#[derive(Debug)]
pub struct SharedScans {
    kept: Mutex<HashMap<ScanKey, Arc<RowBuffer>>>,
    pool: Arc<dyn MemoryPool>,
    outcomes: IntCounterVec,
}

/// What rows follow from.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct ScanKey {
    pub tenant: TenantId,
    /// As if all text were at one place.
    pub op: Op,
    pub grid: Grid,
    pub partition: usize,
    pub partitions: usize,
}

impl SharedScans {
    /// Keeps at most `bytes_max`; `memory` pays. `outcomes` counts selectors as `hit` or `miss`.
    pub(crate) fn new(bytes_max: usize, memory: Account, outcomes: IntCounterVec) -> Self {
        Self { kept: Mutex::default(), pool: Arc::new(QueryPool::new(bytes_max, Arc::new(memory))), outcomes }
    }

    /// Gives up what is kept, for a query that needs the memory.
    pub(crate) fn clear(&self) {
        self.kept.lock().clear();
    }

    /// The rows of a scan, which reads series if no query has read them yet.
    pub(super) fn rows(self: Arc<Self>, key: ScanKey, read: impl FnOnce() -> Result<RowStream>) -> Result<RowStream> {
        let known = self.kept.lock().get(&key).cloned();
        if key.partition == 0 {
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

    /// Passes rows on, and keeps them once there are no more. More than may be kept are read again by the next query.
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
